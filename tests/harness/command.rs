//! The command line, as a user has it.

use crate::cluster::Cluster;
use crate::{binaries, child};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// How a command ended.
#[derive(Clone, Debug)]
pub struct Ended {
    /// What was asked.
    pub asked: String,
    /// Its exit code.
    pub code: Option<i32>,
    /// What it printed.
    pub out: String,
    /// What it said of failures and progress.
    pub errors: String,
}

impl Ended {
    /// The same, which must have ended well.
    pub fn succeeded(self) -> Self {
        assert_eq!(self.code, Some(0), "{self:?}");
        self
    }

    /// The answer of a command that was asked for JSON and succeeded.
    pub fn json(&self) -> Value {
        assert_eq!(self.code, Some(0), "{self:?}");
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Like [`Self::json`], without the effects of a change.
    pub fn result(&self) -> Value {
        let mut result = self.json();
        result.as_object_mut().expect("an object").remove("effects");
        result
    }

    /// Why a command failed that was asked for JSON: the reason, and its exit code.
    pub fn refused(&self) -> (String, i64) {
        assert_ne!(self.code, Some(0), "{self:?}");
        let told: Value =
            serde_json::from_str(&self.errors).unwrap_or_else(|error| panic!("{error}: {self:?}"));
        let told = &told["error"];
        let reason = told["reason"].as_str().unwrap_or_default().to_owned();
        (reason, told["exit_code"].as_i64().unwrap_or_default())
    }
}

fn command(endpoints: &str, arguments: &[&str]) -> Command {
    let mut command = binaries::command(&binaries::plain().cli);
    command.args(arguments).args(["--endpoints", endpoints]);
    command
}

/// Runs `flotilla` with these arguments, gives it `input`, and waits until it ends.
pub fn run(cluster: &Cluster, arguments: &[&str], input: &str) -> Ended {
    run_at(&cluster.endpoints().join(","), arguments, input)
}

/// The same with the arguments in one line, separated by spaces.
pub fn flotilla(cluster: &Cluster, line: &str, input: &str) -> Ended {
    run(cluster, &line.split(' ').collect::<Vec<_>>(), input)
}

/// Like [`run`], for nodes that the test has not started itself.
pub fn run_at(endpoints: &str, arguments: &[&str], input: &str) -> Ended {
    ended(&mut command(endpoints, arguments), arguments, input)
}

/// Runs a command, gives it `input`, and waits until it ends; `arguments` are what is told of it.
pub fn ended(command: &mut Command, arguments: &[&str], input: &str) -> Ended {
    let pipes = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = child::start(pipes);
    let mut stdin = child.stdin.take().expect("it is piped");
    // A command that does not read its input is no failure.
    stdin.write_all(input.as_bytes()).ok();
    drop(stdin);
    let ended = child.wait_with_output().expect("a child of this process");
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Ended {
        asked: arguments.join(" "),
        code: ended.status.code(),
        out: text(ended.stdout),
        errors: text(ended.stderr),
    }
}

/// A command that goes on until it is told to stop. Dropped, it is killed.
#[derive(Debug)]
pub struct Going {
    child: Child,
    out: PathBuf,
}

impl Going {
    /// Starts `flotilla` with these arguments; what it prints goes into a file of this name beside the nodes.
    pub fn start(cluster: &Cluster, name: &str, arguments: &[&str]) -> Self {
        Self::start_at(&cluster.endpoints().join(","), cluster.path(), name, arguments)
    }

    /// The same for nodes that the test has not started itself, and for a directory of the test's.
    pub fn start_at(endpoints: &str, directory: &Path, name: &str, arguments: &[&str]) -> Self {
        Self::spawn(command(endpoints, arguments).stdin(Stdio::null()), directory, name)
    }

    /// Starts any program. Its output goes into files of this name in `directory`.
    pub fn spawn(command: &mut Command, directory: &Path, name: &str) -> Self {
        let place = |end: &str| directory.join(format!("{name}.{end}"));
        let file = |path: &Path| std::fs::File::create(path).expect("the directory can be written");
        let out = place("out");
        Self { child: child::start(command.stdout(file(&out)).stderr(file(&place("err")))), out }
    }

    /// The whole lines that it has printed so far.
    pub fn lines(&self) -> Vec<String> {
        let text = std::fs::read_to_string(&self.out).unwrap_or_default();
        let whole = text.rfind('\n').map_or("", |end| &text[..end]);
        whole.lines().map(str::to_owned).collect()
    }

    /// What it has said on stderr so far.
    pub fn errors(&self) -> String {
        std::fs::read_to_string(self.out.with_extension("err")).unwrap_or_default()
    }

    /// Asks it to stop as an operator does, and gives its exit code.
    pub fn terminate(mut self) -> Option<i32> {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, Signal::TERM).expect("a child that was not waited for is there");
        self.wait()
    }

    /// Waits until it exits, and returns its exit code.
    pub fn wait(&mut self) -> Option<i32> {
        self.child.wait().expect("a child of this process").code()
    }
}

impl Drop for Going {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}
