//! Consumers that reject every tenth record throughout the upgrade. Each of these must become a dead letter with its value.

use super::applications::{Producer, python};
use super::resources::Principal;
use flotilla_testkit::until;
use flotilla_tests::binaries::Binaries;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Ended, Going};
use flotilla_tests::root;
use std::collections::BTreeSet;
use std::process::{Command, Stdio};
use std::time::Duration;

const SOURCE: &str = "payments";
/// Exists before the queue group that names it.
const DESTINATION: &str = "failed-payments";
const QUEUE_GROUP: &str = "workers";
const KAFKA_PORT: u16 = 7701;
const RECORD_INTERVAL: Duration = Duration::from_millis(100);
/// Records that a consumer receives before the test continues, which includes rejected ones.
const RECORDS_MIN: usize = 20;

/// Adds a Kafka listener to the configuration of each node.
pub fn enable_kafka(cluster: &Cluster) {
    for node in &cluster.nodes {
        let config = std::fs::read_to_string(node.config()).expect("the node is configured");
        let listen = format!("[listen]\nkafka = \"{}:{KAFKA_PORT}\"\n", node.ip);
        std::fs::write(node.config(), config.replace("[listen]\n", &listen)).expect("the file is writable");
    }
}

pub struct DeadLetters {
    old: Binaries,
    admin: Principal,
    /// It may read [`DESTINATION`], but not [`SOURCE`].
    reader: Principal,
    producer: Producer,
    consumers: Vec<Consumer>,
}

impl DeadLetters {
    /// Starts a gRPC worker and a Kafka share consumer, each in its own group.
    pub async fn start(cluster: &Cluster, old: &Binaries, admin: Principal) -> Self {
        let run = |line: &str| admin.run(cluster, line, "").succeeded();
        run(&format!("topic create {SOURCE} --partitions 1"));
        run(&format!("topic create {DESTINATION}"));
        // A value is copied only to a labeled topic, which such a reader needs an ACL with the exact name for.
        run(&format!("topic update {DESTINATION} --label dead-letters-of={SOURCE}"));
        run(&format!("access grant support read topic:{DESTINATION}"));
        let reader = admin.create(cluster, "support");
        run(&format!("queue create {SOURCE} --group {QUEUE_GROUP} --dead-letter-topic {DESTINATION}"));

        let mut produce = admin.command(cluster);
        let producer = Producer::start(cluster, produce.args(["produce", SOURCE]), SOURCE, RECORD_INTERVAL);
        let consumers = vec![Consumer::worker(cluster, old).await];
        let mut letters = Self { old: old.clone(), admin, reader, producer, consumers };
        letters.add_share_consumer(cluster, "share-before").await;
        letters
    }

    /// Creates the group first, because one that a share consumer creates stores no dead letters.
    pub async fn add_share_consumer(&mut self, cluster: &Cluster, group: &'static str) {
        self.admin.run(cluster, &format!("queue create {SOURCE} --group {group}"), "").succeeded();
        self.consumers.push(Consumer::share(cluster, &self.old, group).await);
    }

    /// Verifies the dead letters of each group, and that the reader receives those of the queue group.
    pub async fn finish(self, cluster: &Cluster) {
        let count = self.producer.finish();
        for Consumer { group, first, process } in &self.consumers {
            // A rejected record stays in its queue until its dead letter is stored.
            until(&format!("the queue of {group} to drain"), async || {
                let stats = self.admin.run(cluster, &format!("queue stats --group {group} -o json"), "");
                let is_drained = stats.code == Some(0) && stats.json()[0]["total"] == 0;
                is_drained.then_some(()).ok_or_else(|| format!("{stats:?}: {}", process.errors()))
            })
            .await;
            let rejected: BTreeSet<u64> = (*first..count).filter(|number| number % 10 == 3).collect();
            let list = format!("dead-letter list {SOURCE} --group {group} -n {count} -f %v\\n");
            assert_values(self.admin.run(cluster, &list, ""), &rejected);
            println!("figure: {} dead letters of {group}", rejected.len());
            if *group == QUEUE_GROUP {
                let letters = self.reader.run(cluster, &format!("consume {DESTINATION} --until-end"), "");
                assert_values(letters, &rejected);
                let source = self.reader.run(cluster, &format!("topic describe {SOURCE} -o json"), "");
                assert_eq!(source.refused().0, "PERMISSION_DENIED");
            }
        }
    }
}

/// Further values are allowed, because restarts can use up the attempts of another record. An empty one is not.
fn assert_values(letters: Ended, wanted: &BTreeSet<u64>) {
    let letters = letters.succeeded();
    let parse =
        |line: &str| line.parse().unwrap_or_else(|_| panic!("a dead letter has no value: {letters:?}"));
    let found: BTreeSet<u64> = letters.out.lines().map(parse).collect();
    let missing: Vec<_> = wanted.difference(&found).collect();
    assert!(missing.is_empty(), "`{}` lacks {missing:?}", letters.asked);
}

/// A process that rejects the numbers that end in 3.
struct Consumer {
    group: &'static str,
    /// The first number of the group. One that a share consumer creates starts at the end of the topic.
    first: u64,
    process: Going,
}

impl Consumer {
    /// Uses the Python package of the old release.
    async fn worker(cluster: &Cluster, old: &Binaries) -> Self {
        let mut command = python(old);
        command.arg(root().join("tests/interop/released.py")).args(["reject", SOURCE, QUEUE_GROUP]);
        command.env("FLOTILLA_ENDPOINTS", cluster.endpoints().join(",")).stdin(Stdio::null());
        Self::start(cluster, command, QUEUE_GROUP).await
    }

    /// Uses `confluent-kafka`, and runs until its input ends.
    async fn share(cluster: &Cluster, old: &Binaries, group: &'static str) -> Self {
        let bootstrap: Vec<_> =
            cluster.nodes.iter().map(|node| format!("{}:{KAFKA_PORT}", node.ip)).collect();
        let mut command = python(old);
        command.args(["-m", "drivers.share", &bootstrap.join(","), SOURCE, "share", group, group, "-"]);
        command.current_dir(root().join("tests/clients")).stdin(Stdio::piped());
        Self::start(cluster, command, group).await
    }

    async fn start(cluster: &Cluster, mut command: Command, group: &'static str) -> Self {
        let process = Going::spawn(&mut command, cluster.path(), group);
        let first = until(&format!("the records of {group}"), async || {
            let received: Vec<u64> =
                process.lines().iter().filter_map(|line| received_number(line)).collect();
            let first = received.iter().copied().min().filter(|_| received.len() >= RECORDS_MIN);
            first.ok_or_else(|| format!("it has {}: {}", received.len(), process.errors()))
        })
        .await;
        Self { group, first, process }
    }
}

/// The worker prints only the value, and a share consumer `NAME record PARTITION OFFSET VALUE COUNT`.
fn received_number(line: &str) -> Option<u64> {
    line.split_once(" record ").map_or(Some(line), |(_, fields)| fields.split(' ').nth(2))?.parse().ok()
}
