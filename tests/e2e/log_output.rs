//! A node serves and exits as usual while its stdout and stderr block or fail.

use flotilla_proto::v1::TopicConfig;
use flotilla_testkit::{PROGRESS, eventually, until};
use flotilla_tests::cluster::Cluster;
use flotilla_tests::node::Node;
use flotilla_tests::wire::{Wire, batch, request};
use rustix::fs::{CWD, FileType, Mode, OFlags};
use serde_json::Value;
use std::fs::File;
use std::io::{Read, Write};

const DROPPED: &str = "flotilla_log_lines_dropped_total";

/// Creates a named pipe in the node's directory, and opens both ends without blocking.
fn create_pipe(node: &Node, name: &str) -> File {
    let path = node.directory.join(name);
    rustix::fs::mknodat(CWD, &path, FileType::Fifo, Mode::RWXU, 0).expect("the name is unused");
    let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
    rustix::fs::open(&path, flags, Mode::empty()).expect("the pipe exists").into()
}

/// Starts the node after the shell command `setup`, and writes to a new topic.
async fn start(node: &mut Node, setup: &str, topic: &str) -> Wire {
    let script = format!("cd \"$0\" && {setup} && exec \"$@\"");
    node.run_within(vec!["sh".to_owned(), "-c".to_owned(), script, node.directory.display().to_string()]);
    node.start();
    node.wait_ready(PROGRESS).await;
    let mut wire = Wire::to(&node.client());
    wire.create_topic(topic, 1, 1, TopicConfig::default()).await;
    produce(&mut wire, topic).await;
    wire
}

async fn produce(wire: &mut Wire, topic: &str) {
    assert_eq!(wire.produce_in_time(request(topic, 0, batch(&[b"value"]))).await.error, None, "{topic}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_serves_and_exits_whatever_happens_to_its_output() {
    let mut cluster = Cluster::new(1, "");
    let node = cluster.node(1);
    let mut full = create_pipe(node, "full");
    while full.write_all(&[b'\n'; 4096]).is_ok() {}
    drop(create_pipe(node, "broken"));
    File::create(node.directory.join("sparse")).unwrap().set_len(4 << 30).unwrap();
    for (name, setup, drops, code) in [
        ("closed", "exec >&- 2>&-", false, 0),
        ("broken-pipe", "exec 3<>broken >broken 2>&1 3<&-", true, 0),
        ("file-size-limit", "ulimit -f 4000000 && exec >>sparse 2>&1", true, 0),
        ("blocked", "exec >full 2>&1", false, 0),
        ("blocked-and-fatal", "exec >full 2>&1", false, 70),
    ] {
        println!("{name}");
        let mut wire = start(node, setup, name).await;
        until(name, async || (node.metric(DROPPED, "") > 0.0) == drops).await;
        if code == 0 {
            node.terminate();
        } else {
            std::fs::rename(&node.data, node.data.with_extension("moved")).unwrap();
            let response = wire.produce(request(name, 0, batch(&[b"lost"]))).await;
            assert!(!response.is_ok_and(|response| response.error.is_none()), "it was acknowledged");
        }
        assert_eq!(node.wait_exit(PROGRESS).await.and_then(|status| status.code()), Some(code), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_lines_are_counted_and_reported_when_the_reader_resumes() {
    let mut cluster = Cluster::new(1, "[log]\nformat = \"json\"\nlevel = \"debug\"\n");
    let node = cluster.node(1);
    let mut pipe = create_pipe(node, "pipe");
    let mut wire = start(node, "exec 2>pipe", "orders").await;
    until("the buffer overflows", async || {
        for _ in 0..20 {
            produce(&mut wire, "orders").await;
        }
        node.metric(DROPPED, "") > 0.0
    })
    .await;
    let dropped = node.metric(DROPPED, "");
    let mut log: Vec<u8> = Vec::new();
    let notice: Value = eventually("the gap is reported", || {
        // It returns `WouldBlock` after the available bytes.
        pipe.read_to_end(&mut log).ok();
        log.split_inclusive(|byte| *byte == b'\n')
            .filter(|line| line.ends_with(b"\n"))
            .map(|line| serde_json::from_slice::<Value>(line).expect("every line is JSON"))
            .find(|line| line["message"] == "log lines dropped")
    })
    .await;
    assert_eq!(notice["level"], "WARN");
    assert!((dropped..=node.metric(DROPPED, "")).contains(&notice["lines"].as_f64().unwrap()), "{notice}");
}
