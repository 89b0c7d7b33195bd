//! Bits that flip in segment files are repaired from the other nodes.

use crate::identity::{assert_recovers, produce};
use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Every batch of these tests goes to a segment.
const SETTINGS: &str = "[store]\nsegment_from_bytes = \"4KiB\"\n";
const RECORDS: u32 = 6;

/// Hexadecimal digits that do not compress.
fn value(number: u32) -> String {
    let mut dice = flotilla_tests::dice::Dice::new(u64::from(number) + 1);
    (0..1000).map(|_| format!("{:016x}", dice.below(u64::MAX))).collect::<Vec<_>>().concat()
}

fn all_values() -> String {
    (0..RECORDS).map(|number| value(number) + "\n").collect()
}

/// A cluster in which each node's only segment holds [`RECORDS`] batches of about the same size.
async fn cluster_with_segments() -> Cluster {
    let cluster = Cluster::start(3, SETTINGS).await;
    flotilla(&cluster, "topic create orders --replication-factor 3", "").succeeded();
    for number in 0..RECORDS {
        produce(&cluster, &value(number));
    }
    until("segments of the same size", async || {
        let sizes: Vec<_> =
            cluster.nodes.iter().map(|node| segment(&node.data).map(|(_, len)| len)).collect();
        if sizes.iter().all(|len| len.is_some() && *len == sizes[0]) {
            Ok(())
        } else {
            Err(format!("{sizes:?}"))
        }
    })
    .await;
    cluster
}

/// The node's first segment and its length.
fn segment(data: &Path) -> Option<(File, u64)> {
    let path = fs::read_dir(data.join("segments")).ok()?.flatten().map(|entry| entry.path()).min()?;
    let file = File::options().read(true).write(true).open(path).ok()?;
    let len = file.metadata().ok()?.len();
    Some((file, len))
}

/// Flips a bit in the middle of a batch.
fn flip(data: &Path, batch: u32) {
    let (file, len) = segment(data).expect("the node has a segment");
    let (at, mut byte) = (len * u64::from(2 * batch + 1) / u64::from(2 * RECORDS), [0]);
    file.read_exact_at(&mut byte, at).expect("within the file");
    file.write_all_at(&[byte[0] ^ 1], at).expect("within the file");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_reads_everything_although_every_node_has_a_flipped_bit() {
    let mut cluster = cluster_with_segments().await;
    for id in 1..=3 {
        cluster.node(id).kill();
        flip(&cluster.node(id).data, id);
    }
    assert_recovers(&mut cluster, &all_values()).await;
    flotilla(&cluster, "cluster scrub", "").succeeded();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scrub_repairs_what_has_a_copy_and_reports_the_rest() {
    let mut cluster = cluster_with_segments().await;
    flip(&cluster.node(2).data, 1);
    for repaired in [1, 0] {
        let replicas = flotilla(&cluster, "cluster scrub orders -o json", "").succeeded().json();
        let counts: Vec<_> = (0..3_usize).map(|node| replicas[node]["repaired_entries"].as_u64()).collect();
        assert_eq!(counts, [Some(0), Some(repaired), Some(0)], "{replicas}");
    }

    for id in 1..=3 {
        flip(&cluster.node(id).data, 3);
    }
    let scrub = flotilla(&cluster, "cluster scrub orders", "");
    assert_eq!(scrub.code, Some(10), "{}", scrub.errors);
    assert!(scrub.errors.contains("damage remains in 3 of 3 replicas"), "{}", scrub.errors);

    flip(&cluster.node(3).data, 3);
    assert_recovers(&mut cluster, &all_values()).await;
}
