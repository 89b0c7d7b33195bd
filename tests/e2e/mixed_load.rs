//! Producers, a reader, a consumer group, a queue worker and a transactional worker on one topic, and their checks.

use crate::txn_killed::{self, INPUT, OUTPUT, PARTITIONS, WORKER};
use flotilla_client::{Client, Isolation};
use flotilla_proto::v1;
use flotilla_testkit::{PROGRESS, until};
use flotilla_tests::cluster::Cluster;
use flotilla_tests::digest::{Digest, Outcome};
use flotilla_tests::exactly_once::Written;
use flotilla_tests::group::{all_done, settled};
use flotilla_tests::history::{History, Operation};
use flotilla_tests::member::{Manner, Member};
use flotilla_tests::queue::{self, Part, Verdict, Workers};
use flotilla_tests::strikes;
use flotilla_tests::wire::Wire;
use flotilla_tests::worker::{Task, Worker};
use flotilla_tests::workload::{Load, Running, client, judge, scan, scan_replicas};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const GROUP: &str = "billing";

/// The running clients. Their seeds are the nodes that the cluster had when they started.
pub(crate) struct MixedLoad {
    client: Client,
    running: Running,
    members: [Member; 2],
    workers: Workers,
    transactions: Worker,
}

/// What the cluster must contain after a [`MixedLoad`].
pub(crate) struct Expected {
    history: Arc<History>,
    records: u64,
    aborted: BTreeSet<u64>,
}

impl MixedLoad {
    /// Creates the topics with replication factor 3, and starts the clients.
    pub(crate) async fn start(cluster: &mut Cluster) -> Self {
        let mut wire = Wire::to(&cluster.nodes[0].client());
        for topic in [INPUT, OUTPUT] {
            wire.create_topic(topic, PARTITIONS as i32, 3, v1::TopicConfig::default()).await;
        }
        let client = client(cluster).await;
        let load = Load { pause: Duration::from_millis(5), ..Load::to(INPUT, PARTITIONS) };
        let running = Running::start(cluster, load).await;
        let manner = Manner::of(cluster.endpoints(), GROUP, INPUT);
        let members = [100, 101].map(|process| Member::start(&client, &manner, &running.history, process));
        let part = Part { lease: Duration::from_secs(5), ..Part::of(cluster, "shipping", INPUT) };
        let workers = Workers::start(&part, 1, |_| Verdict::Ack).await;
        let transactions = start_transactions(cluster);
        settled(cluster, GROUP, members.len(), PROGRESS).await;
        Self { client, running, members, workers, transactions }
    }

    pub(crate) fn history(&self) -> &History {
        &self.running.history
    }

    /// Waits until further records have been acknowledged, leased and read.
    pub(crate) async fn wait_for_progress(&self) {
        let since = self.history().now();
        tokio::join!(self.running.acknowledges(200, PROGRESS), self.workers.handle(200));
        until("a poll that returns records", async || {
            let events = self.history().events_after(since);
            let has_read = events.iter().any(|event| matches!(event.operation, Operation::Poll { .. }));
            has_read.then_some(()).ok_or("the reader has received nothing")
        })
        .await;
    }

    /// Stops the producers, and asserts that no send failed and that the group and both workers process every record.
    pub(crate) async fn finish(self, cluster: &mut Cluster) -> Expected {
        let Self { client, running, members, workers, mut transactions } = self;
        let history = running.stop().await;

        // A member exits on a fatal error.
        settled(cluster, GROUP, members.len(), PROGRESS).await;
        all_done(&history, PROGRESS).await;
        for member in members {
            member.stop().await;
        }
        let acknowledged = Digest::of(&history.events()).sent.into_iter().map(|sent| match sent.outcome {
            Outcome::Acknowledged(offset) => (sent.partition, offset),
            _ => panic!("a send failed: {sent:?}"),
        });
        let records: BTreeSet<_> = acknowledged.collect();
        let count = records.len();

        workers.finish(&client).await;
        let facts = queue::Facts { records, hand_outs: workers.stop().await, leader_died: true };
        assert_eq!(queue::check(&facts), Vec::<String>::new());

        until("a committed result for each record", async || {
            assert!(transactions.runs(), "the transactional worker exited: see its log");
            let output = txn_killed::scan(&client, OUTPUT, Isolation::ReadCommitted).await;
            let written = output.iter().flatten().filter_map(|(_, value)| Written::parse(value));
            let results = written.filter(|written| matches!(written, Written::Result { .. })).count();
            if results >= count { Ok(()) } else { Err(format!("{results} of {count}")) }
        })
        .await;
        strikes::stable(cluster, OUTPUT, PARTITIONS, PROGRESS).await;
        Expected { history, records: count as u64, aborted: transactions.kill() }
    }
}

impl Expected {
    /// Reads both topics, the input also from each node in `replicas`, and runs all checkers.
    pub(crate) async fn verify(&self, cluster: &Cluster, replicas: &[u32]) {
        scan(cluster, INPUT, PARTITIONS, &self.history).await;
        scan_replicas(cluster, INPUT, PARTITIONS, replicas, &self.history).await;
        judge(cluster, &self.history);
        txn_killed::judge(&client(cluster).await, self.records, Vec::new(), self.aborted.clone()).await;
    }
}

/// Starts a process that transforms `INPUT` into `OUTPUT` in transactions, and aborts some of them.
fn start_transactions(cluster: &Cluster) -> Worker {
    let task = Task {
        endpoints: cluster.endpoints(),
        id: "totals-1".to_owned(),
        group: "totals".to_owned(),
        input: INPUT.to_owned(),
        output: OUTPUT.to_owned(),
        partitions: PARTITIONS,
        incarnation: 1,
        give_up: 5,
        commit_every: Duration::from_millis(50),
        records: 2000,
    };
    let log = std::fs::File::create(cluster.path().join("worker.log")).expect("within the test's directory");
    Worker::start(WORKER, &task, log)
}
