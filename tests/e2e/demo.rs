//! Runs `scripts/demo` as a user does, and checks its output.

use flotilla_testkit::eventually;
use flotilla_tests::node::http_get;
use flotilla_tests::{binaries, command, provided};
use std::path::Path;
use std::process::Command;

#[test]
#[ignore = "needs Jaeger: scripts/soak once jaeger"]
fn the_demo_sends_its_traces_to_an_available_jaeger() {
    let jaeger = provided::jaeger();
    let story = Demo::new(&sample()).run(Some(&jaeger), false);
    let expected = if provided::is_released_jaeger(&jaeger) {
        "It serves its own UI"
    } else if provided::jaeger_ui_files().is_some() {
        "It serves the UI of Jaeger 1.31.0"
    } else {
        "No Jaeger UI is available"
    };
    assert!(story.contains(expected), "{expected}: {story}");
    // Only Jaeger has the client's spans.
    assert_eq!(story.contains("send parting"), expected.starts_with("It serves"), "{story}");
}

#[test]
#[ignore = "long: scripts/soak"]
fn the_demo_runs_every_scene_without_jaeger() {
    for content in [sample(), b"x".to_vec(), b"\xef\xbb\xbfa\r\nb\r\n".to_vec()] {
        let story = Demo::new(&content).run(None, false);
        assert!(story.ends_with("23. Jaeger was skipped.\n"), "{story}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Jaeger: scripts/soak once jaeger"]
async fn a_kept_demo_has_a_trace_and_traffic_until_it_is_stopped() {
    let demo = Demo::new(&sample());
    let story = demo.run(Some(&provided::jaeger()), true);
    let link = story.rsplit("http://").next().unwrap().trim();
    let (jaeger, trace) = link.split_once("/trace/").expect("the output ends with the link");
    let (status, spans) = http_get(jaeger, &format!("/api/traces/{trace}")).expect("Jaeger is running");
    assert!(status == 200 && spans.contains("deliver parting"), "{status}: {spans}");
    // Jaeger's port is 500 above the first node's.
    let port: u16 = jaeger.rsplit(':').next().unwrap().parse().unwrap();
    let consume = ["consume", "live", "-o", "end", "-n", "3", "--idle-timeout", "2m"];
    let consumed = command::run_at(&format!("127.0.0.1:{}", port - 500), &consume, "").succeeded();
    assert_eq!(consumed.out.matches("order").count(), 3, "{consumed:?}");

    assert!(demo.processes("") >= 7, "three nodes, three clients and Jaeger");
    let stopped = demo.stop();
    let data = stopped.strip_prefix("Stopped the demo, and deleted its data in ").expect(&stopped);
    assert!(!Path::new(data.trim_end_matches(".\n")).exists(), "{stopped}");
    eventually("all processes of the demo have exited", || demo.processes("") == 0).await;
    assert_eq!(demo.stop(), "No demo is running.\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Jaeger: scripts/soak once jaeger"]
async fn a_demo_leaves_no_process_however_it_ends() {
    // With job control, the demo has its own process group and does not ignore SIGINT, as in a terminal.
    const PRELUDE: &str = r#"set -em
        reach() { until grep -qs "^$1\. " "$2"; do kill -0 $!; sleep 0.1; done; sleep 0.5; }"#;
    for script in [
        r#""$0" lines --keep >a & reach 8 a; "$0" --stop"#,
        r#""$0" lines --keep >a & "$0" lines --keep >b & reach 2 a; reach 2 b; "$0" --stop"#,
        r#""$0" lines >a & reach 8 a; while kill -INT -- -$!; do sleep 0.5; done"#,
        r#""$0" lines --keep; mv flotilla-demo.* deleted; "$0" --stop"#,
    ] {
        let demo = Demo::new(&sample());
        let mut bash = demo.command_for(Path::new("bash"));
        bash.args(["-c", &format!("{PRELUDE}; {script}")]).arg(demo.command().get_program());
        assert!(bash.env("FLOTILLA_TEST_JAEGER", provided::jaeger()).status().unwrap().success(), "{script}");
        // A client would also exit by itself, at its delivery timeout.
        assert_eq!(demo.processes("produce\0shared"), 0, "{script}");
        eventually(script, || demo.processes("") == 0).await;
    }
}

/// Lines with tabs, CRLF, NUL and invalid UTF-8, an empty line, and no final newline.
fn sample() -> Vec<u8> {
    let mut lines: Vec<u8> =
        (0..3000).flat_map(|n| format!("line {n}\tof the file\n").into_bytes()).collect();
    lines.extend_from_slice(b"\n\xff\xfe not UTF-8\nWindows\r\na\0b\n  spaces before\nlast");
    lines
}

/// The files and the state of one demo.
struct Demo {
    directory: tempfile::TempDir,
}

impl Demo {
    fn new(content: &[u8]) -> Self {
        let directory = tempfile::tempdir().expect("temporary directory");
        std::fs::write(directory.path().join("lines"), content).expect("temporary directory can be written");
        Self { directory }
    }

    fn command(&self) -> Command {
        self.command_for(&flotilla_tests::root().join("scripts/demo"))
    }

    fn command_for(&self, program: &Path) -> Command {
        let here = std::env::current_exe().expect("a running program has a path");
        let target = here.ancestors().nth(3).expect("test programs are in target/PROFILE/deps");
        let programs = binaries::plain().server.parent().expect("programs are in a directory");
        let mut command = binaries::command(program);
        command.env("FLOTILLA_BIN", programs).env("CARGO_TARGET_DIR", target);
        command.current_dir(self.directory.path());
        command.env("TMPDIR", self.directory.path()).env("XDG_STATE_HOME", self.directory.path());
        command
    }

    /// Runs the demo with this Jaeger or with `--no-jaeger`, checks every scene, and returns the standard output.
    fn run(&self, jaeger: Option<&Path>, keep: bool) -> String {
        let mut command = self.command();
        // Two demos with different state directories could select the same ports.
        let lock = std::fs::File::open(command.get_program()).expect("the script exists");
        lock.lock().expect("the script can be locked");
        command.arg("lines").args(keep.then_some("--keep"));
        match jaeger {
            Some(jaeger) => command.env("FLOTILLA_TEST_JAEGER", jaeger),
            None => command.arg("--no-jaeger"),
        };
        let output = command.output().expect("the script is executable");
        let story = String::from_utf8_lossy(&output.stdout);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{story}\n{errors}");
        assert!(!errors.contains("nodes to be ready"), "start-up messages belong in the log: {errors}");
        assert_eq!(story.contains("/trace/"), keep, "without --keep there is nothing to link to: {story}");
        assert_scenes(&story);
        println!("{story}");
        story.into_owned()
    }

    fn stop(&self) -> String {
        let output = self.command().arg("--stop").output().expect("the script is executable");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// The number of processes that have inherited the demo's environment, and whose command line has this text.
    fn processes(&self, text: &str) -> usize {
        let marker = format!("XDG_STATE_HOME={}", self.directory.path().display());
        let entries = std::fs::read_dir("/proc").expect("Linux has /proc").flatten();
        let has = |file, text: &str| {
            std::fs::read(file).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text))
        };
        let paths = entries.map(|entry| entry.path());
        paths.filter(|path| has(path.join("environ"), &marker) && has(path.join("cmdline"), text)).count()
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        self.stop();
    }
}

fn assert_scenes(story: &str) {
    assert!(story.contains("Console: http://127.0.0.1:"), "{story}");
    assert_eq!(
        story.matches("byte for byte").count(),
        4,
        "after failover, by a group, after healing and after a restore: {story}"
    );
    for scene in [
        "Three consumers in group \"readers\" share",
        "was killed with SIGKILL. Its partitions",
        "Consumer 4 joined",
    ] {
        assert!(story.contains(scene), "{scene}: {story}");
    }
    assert!(story.contains("killed with SIGKILL 3 times and restarted. The totals are exact"), "{story}");
    for scene in [
        "Jobs 7 17 27 37 were redelivered",
        "Job 13 was dead-lettered after two attempts",
        "All 40 jobs completed",
        "its data directory was deleted",
        "rebuilt its replicas from the other nodes",
        "A breaking change was refused",
        "received only its 2 of the 4 payments",
    ] {
        assert!(story.contains(scene), "{scene}: {story}");
    }
    for hop in
        ["flotilla.v1.Log/Produce", "raft append", "raft append_entries", "raft commit", "deliver parting"]
    {
        assert!(story.contains(hop), "{hop}: {story}");
    }
}
