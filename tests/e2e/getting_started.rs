//! Runs the commands of `docs/getting-started.md` in one Bash session and compares their output with the page.
//!
//! Each `sh` block is a step. A `text` block after it is its expected stdout, in which `*` matches any text within a
//! line, a line `...` matches any number of lines, and the width of whitespace is ignored. The line
//! `<!-- test: skip -->` before a block excludes it, and `<!-- test: TOOL -->` runs it only in the test of that tool.
//! A step that starts with `python` runs only if Python is available, and uses the package in this checkout.

use flotilla_testkit::until;
use flotilla_tests::cluster::own_network;
use flotilla_tests::jaeger::Jaeger;
use flotilla_tests::{binaries, child, provided};
use rustix::process::{Pid, Signal, kill_process_group};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Stdio};
use tempfile::TempDir;

/// The watchdog kills the session's process group when its stdin closes, so no node survives a killed test.
const PRELUDE: &str = "set -eo pipefail
exec 3<&0 </dev/null
( { read -r _ <&3 || kill -KILL 0; } & )
exec 3<&-
trap 'tail -n 20 ./*.log >&2' ERR
";

struct Step {
    commands: String,
    expected: Option<String>,
    /// The external tool that it needs.
    tool: Option<String>,
}

/// The steps of a page, without the skipped ones.
fn parse(page: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let mut lines = page.lines();
    let mut marker = None;
    while let Some(line) = lines.next() {
        if let Some(name) = line.strip_prefix("<!-- test: ") {
            marker = Some(name.trim_end_matches(" -->"));
        }
        let Some(language) = line.strip_prefix("```") else { continue };
        let body = lines.by_ref().take_while(|line| *line != "```").collect::<Vec<_>>().join("\n");
        match (language, marker.take()) {
            (_, Some("skip")) => {}
            ("sh", mark @ (None | Some("jaeger" | "grpcurl"))) => {
                steps.push(Step { commands: body, expected: None, tool: mark.map(str::to_owned) });
            }
            ("text", None) => {
                let step = steps.last_mut().expect("output follows a command");
                assert!(step.expected.is_none(), "two output blocks follow:\n{}", step.commands);
                step.expected = Some(body);
            }
            other => panic!("unknown kind of block {other:?}:\n{body}"),
        }
    }
    steps
}

/// Whether `items` match `pattern`, in which `wildcard` matches any sequence of items.
fn glob<T: PartialEq>(pattern: &[T], items: &[T], wildcard: &T, same: fn(&T, &T) -> bool) -> bool {
    match pattern.split_first() {
        None => items.is_empty(),
        Some((first, rest)) if first == wildcard => {
            (0..=items.len()).any(|skipped| glob(rest, &items[skipped..], wildcard, same))
        }
        Some((first, rest)) => {
            items.first().is_some_and(|item| same(first, item)) && glob(rest, &items[1..], wildcard, same)
        }
    }
}

fn output_matches(expected: &str, actual: &str) -> bool {
    let normalize = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    let expected: Vec<String> = expected.lines().map(normalize).collect();
    let actual: Vec<String> = actual.lines().map(normalize).collect();
    glob(&expected, &actual, &"...".to_owned(), |pattern, line| {
        glob(pattern.as_bytes(), line.as_bytes(), &b'*', |left, right| left == right)
    })
}

/// Bash in its own process group and home directory. Dropping it kills everything that it started.
struct Session {
    bash: Child,
    home: TempDir,
}

impl Session {
    /// Step N writes `N.out` and `N.err`, and creates `N.done` when it has succeeded.
    fn start(steps: &[Step], host: &str) -> Self {
        let home = tempfile::tempdir().expect("temporary directory");
        let mut script = PRELUDE.to_owned();
        for (number, Step { commands, .. }) in steps.iter().enumerate() {
            script.push_str(&format!(
                "{{\n{commands}\n}} >~/{number}.out 2>~/{number}.err\n: >~/{number}.done\n"
            ));
        }
        std::fs::write(home.path().join("script"), script).expect("the temporary directory is writable");
        let programs = binaries::plain().server.parent().expect("programs are in a directory");
        let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap_or_default());
        let mut command = binaries::command(Path::new("bash"));
        command
            .arg("script")
            .current_dir(home.path())
            .env("PATH", path)
            .env("no_proxy", host)
            .stdin(Stdio::piped())
            .process_group(0);
        for name in ["HOME", "TMPDIR", "XDG_CACHE_HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME"] {
            command.env(name, home.path());
        }
        // The `--dev` node and its clients use default addresses, which do not appear in the commands.
        command.env("FLOTILLA_ENDPOINTS", format!("{host}:7401"));
        for (listener, port) in [("CLIENT", 7401), ("PEER", 7501), ("HTTP", 7601)] {
            command.env(format!("FLOTILLA_LISTEN__{listener}"), format!("{host}:{port}"));
        }
        // That node must also work on a test machine whose disk is nearly full.
        for limit in ["SOFT_FREE_PERCENT", "SOFT_FREE_BYTES", "HARD_FREE_PERCENT", "HARD_FREE_BYTES"] {
            command.env(format!("FLOTILLA_BROKER__DISK__{limit}"), "0");
        }
        Self { bash: child::start(&mut command), home }
    }

    fn read(&self, number: usize, extension: &str) -> Option<String> {
        let bytes = std::fs::read(self.home.path().join(format!("{number}.{extension}"))).ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Waits until a step has succeeded and returns its stdout.
    async fn output(&mut self, number: usize, step: &Step) -> String {
        until("the end of a step", async || {
            // In this order: Bash also exits after the last step has succeeded.
            let exit = self.bash.try_wait().expect("a child can be waited for");
            let is_done = self.read(number, "done").is_some();
            let stdout = self.read(number, "out").unwrap_or_default();
            if is_done {
                return Ok(stdout);
            }
            let stderr = self.read(number, "err").unwrap_or_default();
            let report = format!("\n{}\nstdout:\n{stdout}\nstderr:\n{stderr}", step.commands);
            assert!(exit.is_none(), "a step failed with {exit:?}:{report}");
            Err(report)
        })
        .await
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // The watchdog is still in the group, so the group's ID has not been reused.
        kill_process_group(Pid::from_child(&self.bash), Signal::KILL).ok();
        self.bash.wait().ok();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_print_what_the_page_shows() {
    follow_the_page(None, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Jaeger: scripts/soak once shipped"]
async fn the_commands_that_use_jaeger_print_what_the_page_shows() {
    let jaeger = Jaeger::start().await;
    follow_the_page(
        Some("jaeger"),
        &[("http://127.0.0.1:4317", &jaeger.endpoint), ("127.0.0.1:16686", &jaeger.page)],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs grpcurl: scripts/soak once stubs"]
async fn the_commands_that_use_grpcurl_print_what_the_page_shows() {
    let grpcurl = format!("\n'{}' ", provided::stub_programs().join("bin/grpcurl").display());
    follow_the_page(Some("grpcurl"), &[("\ngrpcurl ", &grpcurl)]).await;
}

/// Omits the steps that need another tool than `tool`.
async fn follow_the_page(tool: Option<&str>, replacements: &[(&str, &str)]) {
    // As in the other tests, a loopback address of its own keeps the default ports free.
    let host = format!("{}.1", own_network());
    let path = flotilla_tests::root().join("docs/getting-started.md");
    let mut page = std::fs::read_to_string(path).expect("the page exists");
    for (from, to) in replacements {
        page = page.replace(from, to);
    }
    let package = provided::python_package();
    let python = format!("\nPYTHONPATH='{}' '{}' -B ", package.display(), provided::python().display());
    page = page.replace("\npython ", &python);
    // The web port of a `--dev` node is on 127.0.0.1, whatever its other addresses are.
    page = page.replace("flotilla-server --dev ", "flotilla-server --dev --set listen.web=127.0.0.1:7801 ");
    let mut steps = parse(&page.replace("127.0.0.1:", &format!("{host}:")));
    steps.retain(|step| step.tool.is_none() || step.tool.as_deref() == tool);
    assert!(steps.iter().any(|step| step.expected.is_some()), "the page shows no output");

    let mut session = Session::start(&steps, &host);
    for (number, step) in steps.iter().enumerate() {
        let actual = session.output(number, step).await;
        println!("{}\n{actual}", step.commands);
        if let Some(expected) = &step.expected {
            assert!(
                output_matches(expected, &actual),
                "the page shows:\n{expected}\nthe output is:\n{actual}"
            );
        }
    }
}

#[test]
fn wildcards_match_only_what_they_replace() {
    assert!(output_matches("...\na  *  c\n...", "first\na b b c\n"));
    assert!(!output_matches("a * c", "a b\nb c\n"), "a star stays within its line");
    assert!(!output_matches("a", "a\nb\n"), "extra lines need dots");
    assert!(!output_matches("...\nb\n...\na", "a\nb\n"), "order matters");
}
