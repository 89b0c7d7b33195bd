//! The demonstration that the first page promises, run as a user runs it.

use flotilla_tests::binaries;
use flotilla_tests::provided;
use std::path::Path;

#[test]
#[ignore = "long: scripts/soak"]
fn the_demonstration_gives_every_line_back() {
    let jaeger = provided::jaeger();
    let told = demonstrated(jaeger.as_deref());
    let expected = match jaeger {
        Some(jaeger) if provided::is_released_jaeger(&jaeger) => "It serves its own UI",
        Some(_) if provided::jaeger_ui_files().is_some() => "It serves the UI of Jaeger 1.31.0",
        _ => "No Jaeger UI is available",
    };
    assert!(told.contains(expected), "{expected}: {told}");
    // Only Jaeger has the client's spans.
    assert_eq!(told.contains("send parting"), expected.starts_with("It serves"), "{told}");
    assert!(!told.contains("/trace/"), "without --keep there is nothing to link to: {told}");
}

/// Runs it with this Jaeger or without any, and gives what it told.
fn demonstrated(jaeger: Option<&Path>) -> String {
    let root = flotilla_tests::root();
    let here = std::env::current_exe().expect("a running program has a path");
    let target = here.ancestors().nth(3).expect("test programs are in target/release/deps");
    let directory = tempfile::tempdir().expect("temporary directory");
    let file = directory.path().join("lines");
    // No last line end, an empty line, tabs and bytes that are no text.
    let mut lines: Vec<u8> =
        (0..3000).flat_map(|n| format!("line {n}\tof the file\n").into_bytes()).collect();
    lines.extend_from_slice(b"\n\xff\xfe not UTF-8\n  spaces before\nlast");
    std::fs::write(&file, &lines).expect("temporary directory can be written");
    let programs = binaries::plain().server.parent().expect("programs are in a directory");
    let done = binaries::command(&root.join("scripts/demo"))
        .arg(&file)
        .env("FLOTILLA_BIN", programs)
        .env("CARGO_TARGET_DIR", target)
        .env("TMPDIR", directory.path())
        .env("FLOTILLA_TEST_JAEGER", jaeger.unwrap_or_else(|| Path::new("none")))
        .output()
        .expect("the script is there");
    let told = String::from_utf8_lossy(&done.stdout);
    let progress = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{told}\n{progress}");
    assert_eq!(
        told.matches("byte for byte").count(),
        3,
        "after failover, by a group and after healing: {told}"
    );
    for scene in [
        "Three consumers in group \"readers\" share",
        "was killed with SIGKILL. Its partitions",
        "Consumer 4 joined",
    ] {
        assert!(told.contains(scene), "{scene}: {told}");
    }
    assert!(told.contains("killed with SIGKILL 3 times and restarted. The totals are exact"), "{told}");
    for scene in [
        "Jobs 7 17 27 37 were redelivered",
        "Job 13 was dead-lettered after two attempts",
        "All 40 jobs completed",
        "its data directory was deleted",
        "rebuilt its replicas from the other nodes",
        "A breaking change was refused",
        "received only its 2 of the 4 payments",
    ] {
        assert!(told.contains(scene), "{scene}: {told}");
    }
    for hop in
        ["flotilla.v1.Log/Produce", "raft append", "raft append_entries", "raft commit", "deliver parting"]
    {
        assert!(told.contains(hop), "{hop}: {told}");
    }
    println!("{told}");
    told.into_owned()
}
