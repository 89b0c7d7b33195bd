//! A node with sample data, and shell command lines that run against it.

use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Ended, ended};
use flotilla_tests::{binaries, child};
use rustix::process::{Pid, Signal, kill_process};
use std::cell::Cell;
use std::fs::File;
use std::io::{PipeReader, PipeWriter};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

const HOSTILE: &str = "=1+1\x1b[31m\u{9b}\u{202e}\",@a";

/// `orders` has three records in partition 0 and none in partition 1.
const SETUP: &str = "echo $TEXT >line
flotilla topic create orders -p 2 --label a=$TEXT
flotilla topic create sink -p 2
flotilla topic create load -p 1
cat line line line | flotilla produce orders -p 0 -k $TEXT -H a=$TEXT --linger 1s --trace-ratio 1
flotilla produce sink -i line --transactional-id committed
flotilla topic create routed -p 1; flotilla produce routed -i line --routing-key eu.paid -H correlation-id=trip-7
flotilla consume orders -g readers -n 1
flotilla queue receive orders -g workers -n 1 --reject $TEXT
flotilla access grant =1+1 read topic:orders
flotilla quota set =1+1 --requests 10
flotilla token create =1+1
for type in int long string; do printf '\"%s\"' $type >$type.avsc; done
for type in int long; do flotilla schema register numbers $type.avsc --description $TEXT; done
flotilla cert ca
mkdir endless; ln -s /dev/zero endless/ca.crt; ln -s /dev/zero endless/ca.key
until flotilla dead-letter show orders 0 -g workers; do sleep 0.05; done";

pub(super) struct Fixture {
    pub(super) cluster: Cluster,
    directory: TempDir,
    token: String,
    runs: Cell<u32>,
}

impl Fixture {
    pub(super) async fn start() -> Self {
        let mut generate = binaries::command(&binaries::plain().cli);
        let token = ended(generate.args(["token", "generate"]), &[], "").succeeded().out;
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = directory.path().join("admin.token");
        std::fs::write(&file, &token).expect("the directory is writable");
        let settings = format!("[auth]\nmode = \"required\"\nadmin_token_file = \"{}\"\n", file.display());
        let fixture =
            Self { cluster: Cluster::start(1, &settings).await, directory, token, runs: Cell::new(0) };
        fixture.flotilla("").script(SETUP).await;
        fixture
    }

    /// Prepares a run with a new `$ID` and `$DIR`.
    pub(super) fn flotilla(&self, args: &str) -> Run<'_> {
        self.runs.set(self.runs.get() + 1);
        self.shell(&format!("run{}", self.runs.get()), "cli", &format!("exec \"$CLI\" {args}"))
    }

    /// Stdin is endless, and no signal is ignored. Stdout and stderr are files in `$DIR` that are called `name`.
    fn shell(&self, id: &str, name: &str, line: &str) -> Run<'_> {
        let own = self.directory.path().join(id);
        std::fs::create_dir_all(&own).expect("the directory is writable");
        let output = own.join(name);
        let create =
            |extension| File::create(output.with_extension(extension)).expect("the directory is writable");
        let mut command = binaries::command(Path::new("env"));
        command.args([
            "--default-signal",
            "sh",
            "-efc",
            &format!("flotilla() {{ \"$CLI\" \"$@\"; }}\n{line}"),
        ]);
        command.current_dir(self.directory.path()).env("CLI", &binaries::plain().cli);
        command.env("FLOTILLA_ENDPOINTS", self.cluster.nodes[0].client()).env("XDG_CONFIG_HOME", &own);
        command.envs([("FLOTILLA_TOKEN", self.token.trim()), ("TEXT", HOSTILE), ("ID", id), ("DIR", id)]);
        command
            .stdin(File::open("/dev/zero").expect("/dev/zero exists"))
            .stdout(create("out"))
            .stderr(create("err"));
        Run { fixture: self, id: id.to_owned(), line: line.to_owned(), output, command }
    }
}

pub(super) struct Run<'a> {
    fixture: &'a Fixture,
    id: String,
    line: String,
    output: PathBuf,
    pub(super) command: Command,
}

impl Run<'_> {
    /// Runs shell commands with the same `$ID` and `$DIR`. They must succeed.
    pub(super) async fn script(&self, script: &str) {
        if !script.is_empty() {
            self.fixture.shell(&self.id, "script", script).expect(0, "").await;
        }
    }

    pub(super) fn start(&mut self) -> Process {
        Process {
            child: child::start(&mut self.command),
            line: self.line.clone(),
            output: self.output.clone(),
        }
    }

    /// Starts the command with a pipe as its stdout.
    pub(super) fn start_piped(&mut self) -> (Process, PipeReader) {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        self.command.stdout(writer);
        let process = self.start();
        self.command.stdout(Stdio::null()); // closes this process's copy
        (process, reader)
    }

    pub(super) async fn finish(&mut self) -> Ended {
        self.start().finish().await
    }

    pub(super) async fn expect(&mut self, code: i32, text: &str) -> Ended {
        let ended = self.finish().await;
        expect(&ended, code, text);
        ended
    }
}

pub(super) struct Process {
    pub(super) child: Child,
    line: String,
    output: PathBuf,
}

impl Process {
    pub(super) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("the child has not been reaped");
    }

    pub(super) async fn wait_for_stderr(&self, text: &str) {
        until(&self.line, async || {
            let errors = self.read("err");
            if errors.contains(text) { Ok(()) } else { Err(errors) }
        })
        .await;
    }

    /// Waits for the exit. A fatal signal has the code that a shell reports.
    pub(super) async fn finish(mut self) -> Ended {
        let child = &mut self.child;
        let status = until(&self.line, async || child.try_wait().ok().flatten().ok_or("still running")).await;
        let code = status.code().or(status.signal().map(|signal| 128 + signal));
        Ended { code, out: self.read("out"), errors: self.read("err"), asked: self.line }
    }

    fn read(&self, extension: &str) -> String {
        let bytes = std::fs::read(self.output.with_extension(extension)).expect("the file was created");
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

pub(super) fn expect(ended: &Ended, code: i32, text: &str) {
    let has_text = ended.out.contains(text) || ended.errors.contains(text);
    assert!(ended.code == Some(code) && has_text, "expected {code} and {text:?}: {ended:?}");
}

pub(super) fn closed_pipe() -> PipeWriter {
    std::io::pipe().expect("a pipe").1
}

/// Waits until the pipe contains data, without reading it.
pub(super) async fn wait_for_output(pipe: &PipeReader) {
    until("output", async || rustix::io::ioctl_fionread(pipe).ok().filter(|bytes| *bytes > 0).ok_or("none"))
        .await;
}
