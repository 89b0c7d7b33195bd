//! Runs `scripts/demo` as a user does, and checks its output.

use flotilla_tests::binaries;
use flotilla_tests::provided;
use std::path::Path;

#[test]
#[ignore = "needs Jaeger: scripts/soak once jaeger"]
fn the_demo_sends_its_traces_to_an_available_jaeger() {
    let jaeger = provided::jaeger();
    let story = run_demo(Some(&jaeger));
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
    let story = run_demo(None);
    assert!(story.ends_with("23. Jaeger was skipped.\n"), "{story}");
}

/// Runs the demo with this Jaeger or with `--no-jaeger`, checks every scene, and returns the standard output.
fn run_demo(jaeger: Option<&Path>) -> String {
    let root = flotilla_tests::root();
    let here = std::env::current_exe().expect("a running program has a path");
    let target = here.ancestors().nth(3).expect("test programs are in target/PROFILE/deps");
    let directory = tempfile::tempdir().expect("temporary directory");
    let file = directory.path().join("lines");
    // No final newline, an empty line, tabs and invalid UTF-8.
    let mut lines: Vec<u8> =
        (0..3000).flat_map(|n| format!("line {n}\tof the file\n").into_bytes()).collect();
    lines.extend_from_slice(b"\n\xff\xfe not UTF-8\n  spaces before\nlast");
    std::fs::write(&file, &lines).expect("temporary directory can be written");
    let programs = binaries::plain().server.parent().expect("programs are in a directory");
    let script = root.join("scripts/demo");
    // Two demos that start at the same time would select the same ports.
    let lock = std::fs::File::open(&script).expect("the script exists");
    lock.lock().expect("the script can be locked");
    let mut command = binaries::command(&script);
    command.arg(&file).env("FLOTILLA_BIN", programs).env("CARGO_TARGET_DIR", target);
    match jaeger {
        Some(jaeger) => command.env("FLOTILLA_TEST_JAEGER", jaeger),
        None => command.arg("--no-jaeger"),
    };
    let output = command.env("TMPDIR", directory.path()).output().expect("the script is executable");
    let story = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{story}\n{errors}");
    assert!(!errors.contains("nodes to be ready"), "start-up messages belong in the log: {errors}");
    assert!(story.contains("Console: http://127.0.0.1:"), "{story}");
    assert!(!story.contains("/trace/"), "without --keep there is nothing to link to: {story}");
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
    println!("{story}");
    story.into_owned()
}
