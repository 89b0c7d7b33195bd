//! A compacted partition moves between four nodes while their power fails.
//!
//! The chunk files are compared before a node can repair them. A cut must discard an unsynced file in their directory.

use super::Powered;
use crate::capabilities;
use flotilla_client::Isolation;
use flotilla_testkit::until;
use flotilla_tests::command::flotilla;
use flotilla_tests::compaction::workload::{TOPIC, Workload, read};
use flotilla_tests::disk::Format;
use flotilla_tests::history::History;
use flotilla_tests::wire::Wire;
use flotilla_tests::workload::client;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Passes run almost continuously.
const SETTINGS: &str = r#"
[broker.compaction]
interval = "50ms"
min_dirty_bytes = 0
max_delay = "100ms"
chunk_bytes = "4KiB"
"#;
const NODES: [u32; 4] = [1, 2, 3, 4];
const ROUNDS: u32 = 9;
const TOMBSTONE_RETENTION: Duration = Duration::from_secs(3);

#[tokio::test(flavor = "multi_thread")]
async fn last_values_survive_power_cuts_and_moves() {
    capabilities::require_all_faults();
    for format in [Format::Ext4, Format::Xfs] {
        run_on(format).await;
    }
}

async fn run_on(format: Format) {
    let mut powered = Powered::new(format, NODES.len() as u32, SETTINGS);
    powered.cluster.start_all().await;
    let retention = TOMBSTONE_RETENTION.as_secs();
    command(
        &powered,
        &format!("topic create {TOPIC} -p 1 -r 3 --cleanup compact --tombstone-retention {retention}s"),
    )
    .await;
    let client = client(&powered.cluster).await;
    let workload = Workload::start(&client, TOMBSTONE_RETENTION);
    let mut cuts = Cuts::default();
    for round in 0..ROUNDS {
        workload.await_removal().await;
        let leader = powered.cluster.leader(TOPIC, 0).await;
        let [first, second, new] = target(round);
        let request = format!("cluster move {TOPIC} 0 --to {first},{second},{new}");
        command(&powered, &format!("{request} --no-wait")).await;
        tokio::time::sleep(Duration::from_millis(u64::from(round * round * 10))).await;
        match round % 3 {
            0 => cuts.cut(&mut powered, &[leader]).await,
            1 => cuts.cut(&mut powered, &[new]).await,
            _ => cuts.cut(&mut powered, &NODES).await,
        }
        // Waits for the end of the move.
        command(&powered, &request).await;
    }
    workload.await_removal().await;
    let mut history = workload.stop().await;

    // The first pass seals the last tombstones, and the second one removes them. Only chunks then contain records.
    let compact = format!("topic compact {TOPIC} --wait");
    command(&powered, &compact).await;
    tokio::time::sleep(TOMBSTONE_RETENTION + Duration::from_secs(1)).await;
    command(&powered, &compact).await;
    cuts.cut(&mut powered, &NODES).await;
    for node in target(ROUNDS - 1) {
        Wire::to(&powered.cluster.node(node).client()).transfer(TOPIC, 0, node).await;
        for isolation in [Isolation::ReadCommitted, Isolation::ReadUncommitted] {
            history.final_reads.push(read(&client, isolation).await);
        }
    }
    assert_eq!(history.check(), [""; 0]);
    assert!(cuts.intact_chunks > 0, "no power cut affected a disk with chunks");
    assert!(cuts.lost_controls > 0, "no power cut discarded an unsynced file in the chunk directory");
    powered.cluster.assert_healthy();
    println!(
        "figure: compaction on {}: {ROUNDS} moves with power cuts, {} records written, {} kept, {} full reads",
        format.name(),
        history.writes.iter().map(|write| write.records.len()).sum::<usize>(),
        history.final_reads[0].records.len(),
        history.reads.len()
    );
}

/// The replicas after a round. The last one is new.
fn target(round: u32) -> [u32; 3] {
    [1, 2, 3].map(|step| NODES[(round + step) as usize % NODES.len()])
}

/// Retries a command until it succeeds.
async fn command(powered: &Powered, line: &str) {
    until(line, async || {
        let ended = flotilla(&powered.cluster, line, "");
        if ended.code == Some(0) { Ok(()) } else { Err(ended.errors) }
    })
    .await;
}

/// The effect of the power cuts on the chunk directories.
#[derive(Default)]
struct Cuts {
    intact_chunks: usize,
    /// Files that the test wrote there without a sync, and that a cut discarded.
    lost_controls: usize,
}

impl Cuts {
    /// Cuts the power and restarts the nodes. Chunks are compared in between, because a repair would hide a missing sync.
    async fn cut(&mut self, powered: &mut Powered, nodes: &[u32]) {
        const CONTROL: &str = "not synced";
        let roots = nodes.iter().map(|node| powered.cluster.node(*node).data.join("chunks"));
        let roots: Vec<PathBuf> = roots.filter(|root| root.is_dir()).collect();
        let before = chunk_files(&roots);
        for root in &roots {
            fs::write(root.join("control"), CONTROL).expect("the disk has space");
        }
        powered.cut(nodes, &History::default());
        for control in roots.iter().map(|root| root.join("control")) {
            self.lost_controls += usize::from(fs::read_to_string(&control).unwrap_or_default() != CONTROL);
            fs::remove_file(control).ok();
        }
        for (path, content) in chunk_files(&roots) {
            let Some(expected) = before.get(&path) else { continue };
            assert_eq!(content, *expected, "the power cut changed {}", path.display());
            self.intact_chunks += 1;
        }
        powered.start_again(nodes).await;
    }
}

/// The content of each finished chunk. A running node can delete any of them meanwhile.
fn chunk_files(roots: &[PathBuf]) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = roots.iter().flat_map(entries).flat_map(entries);
    let chunks = files.filter(|path| path.extension().is_some_and(|extension| extension == "chunk"));
    chunks.filter_map(|path| fs::read(&path).ok().map(|content| (path, content))).collect()
}

fn entries(directory: impl AsRef<Path>) -> Vec<PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}
