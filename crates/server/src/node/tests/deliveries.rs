//! Every kind of queue worker, against every event in the life of a job, on three nodes in this process.
//!
//! Each cell has its own topic and group. Unless it is the event, a lease outlasts the test, so a job that waits for one never arrives. Jobs are
//! delivered in log order, so the arrival of a new job shows that no earlier one was available.

mod cell;
mod share;
mod stream;
mod worker;

use super::entrances::{self, forwarding, grpc_error, http, item_error};
use super::*;
use cell::{Cell, Position, job};
use flotilla_broker::queue::JobState;
use flotilla_broker::testing::administrator;
use flotilla_proto::v1::queue_client::QueueClient;
use flotilla_proto::v1::settle_request::Outcome;
use flotilla_testkit::until;
use futures::FutureExt;
use futures::future::{LocalBoxFuture, join_all};
use worker::{Api, Leased, Worker};

const LEASE_MS: i64 = 600_000;
const GRACE: Duration = Duration::from_millis(200);
const ATTEMPTS: i32 = 5;
const BREAKER_FAILURES: i32 = 3;
/// The first leader of every topic, which is killed in the end, and the node that takes over or leads a second partition.
const LEADER: NodeId = NodeId(3);
const OTHER: NodeId = NodeId(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    LeaderTransfer,
    LeaderKill,
    FailingJob,
    FailingTenant,
    CancelWaiting,
    CancelLeased,
    CancelBehindTransaction,
    AddedPartition,
    UrgentJobs,
    ExpiredLease,
    RevokedLease,
    DuplicateJobs,
}

impl Event {
    const WITH_ALL_NODES: [Self; 11] = [
        Self::LeaderTransfer,
        Self::FailingJob,
        Self::FailingTenant,
        Self::CancelWaiting,
        Self::CancelLeased,
        Self::CancelBehindTransaction,
        Self::AddedPartition,
        Self::UrgentJobs,
        Self::ExpiredLease,
        Self::RevokedLease,
        Self::DuplicateJobs,
    ];

    /// Other topics have one replica, so that a slow machine causes no election.
    fn is_replicated(self) -> bool {
        matches!(self, Self::LeaderTransfer | Self::LeaderKill)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_worker_has_the_same_delivery_guarantees() {
    let home = tempfile::tempdir().unwrap();
    let mut nodes =
        entrances::start(home.path(), |config| config.broker.queues.reconnect_grace = GRACE).await;
    let ports: Vec<_> =
        nodes.iter().map(|node| (node.addresses.client, node.addresses.kafka.unwrap())).collect();
    let (leader, node) = (nodes.pop(), &nodes[0]);
    entrances::await_voters(node).await;
    let column = |event: Event| join_all(Api::ALL.map(|api| Cell::create(node, &ports, api, event)));

    let mut cells = Vec::new();
    for event in Event::WITH_ALL_NODES {
        cells.extend(column(event).await);
    }
    let mut failed = join_all(cells.iter().map(|cell| failure(cell, check(cell)))).await;

    let cells = column(Event::LeaderKill).await;
    let held = join_all(cells.iter().map(Held::new)).await;
    // Unlike `stop`, this hands nothing over.
    drop(leader);
    let checks = cells.iter().zip(held).map(|(cell, held)| failure(cell, held.check(cell).boxed_local()));
    failed.extend(join_all(checks).await);

    let failed: Vec<String> = failed.into_iter().flatten().collect();
    assert!(failed.is_empty(), "{failed:#?}");
}

async fn failure(cell: &Cell<'_>, check: LocalBoxFuture<'_, ()>) -> Option<String> {
    match tokio::time::timeout(PROGRESS, std::panic::AssertUnwindSafe(check).catch_unwind()).await {
        Ok(Ok(())) => None,
        Ok(Err(panic)) => Some(format!("{}: {:?}", cell.name, panic.downcast_ref::<String>())),
        Err(_) => Some(format!("{}: no progress after {}", cell.name, cell.last_step.borrow())),
    }
}

fn check<'a>(cell: &'a Cell<'a>) -> LocalBoxFuture<'a, ()> {
    match cell.event {
        Event::LeaderTransfer => leader_transfer(cell).boxed_local(),
        Event::LeaderKill => unreachable!("its cells share one kill"),
        Event::FailingJob => failing_job(cell).boxed_local(),
        Event::FailingTenant => failing_tenant(cell).boxed_local(),
        Event::CancelWaiting => cancel_waiting(cell).boxed_local(),
        Event::CancelLeased => cancel_leased(cell).boxed_local(),
        Event::CancelBehindTransaction => cancel_behind_transaction(cell).boxed_local(),
        Event::AddedPartition => added_partition(cell).boxed_local(),
        Event::UrgentJobs => urgent_jobs(cell).boxed_local(),
        Event::ExpiredLease => expired_lease(cell).boxed_local(),
        Event::RevokedLease => revoked_lease(cell).boxed_local(),
        Event::DuplicateJobs => duplicate_jobs(cell).boxed_local(),
    }
}

/// A leased job, the next job with its key, and a job with another key.
struct Held<'a> {
    holder: Worker<'a>,
    leased: Position,
    successor: Position,
    unrelated: Position,
}

impl<'a> Held<'a> {
    async fn new(cell: &'a Cell<'a>) -> Self {
        let (leased, successor, unrelated) =
            (cell.send("a").await, cell.send("a").await, cell.send("b").await);
        let mut holder = Worker::new(cell, "holder");
        cell.transfer(LEADER).await;
        holder.expect(leased, 1).await;
        Self { holder, leased, successor, unrelated }
    }

    /// The holder does not contact the new leader before it acknowledges.
    async fn check(mut self, cell: &Cell<'_>) {
        let mut rival = Worker::new(cell, "rival");
        rival.process(self.unrelated).await;
        rival.process(cell.send_delayed("c", 3 * GRACE).await).await;
        assert_eq!(cell.state(self.leased).await, JobState::Running);
        self.holder.acknowledge(self.leased).await;
        rival.process(self.successor).await;
    }
}

async fn leader_transfer(cell: &Cell<'_>) {
    let held = Held::new(cell).await;
    cell.transfer(OTHER).await;
    held.check(cell).await;
}

/// Every attempt runs beside a long job and a quick one.
async fn failing_job(cell: &Cell<'_>) {
    let (long, failing, successor) = (cell.send("long").await, cell.send("a").await, cell.send("a").await);
    let mut worker = Worker::new(cell, "worker");
    worker.expect(long, 1).await;
    for attempt in 1..=ATTEMPTS {
        worker.expect(failing, attempt).await;
        worker.process(cell.send("quick").await).await;
        worker.fail(failing).await;
    }
    worker.process(successor).await;
    assert_eq!(cell.state(failing).await, JobState::Dead);
    worker.acknowledge(long).await;
}

/// Tenants take turns. A stream also has a breaker, which pauses the failing one.
async fn failing_tenant(cell: &Cell<'_>) {
    let (long, mut worker) = (cell.send("long").await, Worker::new(cell, "worker"));
    worker.expect(long, 1).await;
    let failing = cell.send_all(0, &vec![job("failing"); 20]).await;
    for _ in 0..BREAKER_FAILURES {
        let next = worker.next().await.position;
        assert!(failing.contains(&next), "{next:?}");
        worker.fail(next).await;
    }
    for _ in 0..ATTEMPTS {
        let healthy = cell.send("healthy").await;
        let next = worker.next().await.position;
        if next != healthy {
            assert!(failing.contains(&next) && !matches!(cell.api, Api::Stream | Api::Forwarded), "{next:?}");
            worker.fail(next).await;
            worker.expect(healthy, 1).await;
        }
        worker.acknowledge(healthy).await;
    }
    worker.acknowledge(long).await;
}

async fn cancel_waiting(cell: &Cell<'_>) {
    let mut held = Held::new(cell).await;
    assert_eq!(cell.cancel("b").await, (1, 0));
    held.holder.process(cell.send("b").await).await;
    assert_eq!(cell.state(held.unrelated).await, JobState::Cancelled);
    held.holder.acknowledge(held.leased).await;
    held.holder.process(held.successor).await;
}

/// A cancelled job keeps its lease and blocks its key. It can still succeed, but it is not retried.
async fn cancel_leased(cell: &Cell<'_>) {
    let Held { mut holder, leased, successor, unrelated } = Held::new(cell).await;
    holder.expect(unrelated, 1).await;
    assert_eq!((cell.cancel("a").await, cell.cancel("b").await), ((1, 1), (0, 1)));
    // The protocols of Kafka and SQS cannot report it.
    assert!(matches!(cell.api, Api::Share | Api::Sqs) || holder.is_cancelled(leased).await);
    let (replacement, mut rival) = (cell.send("a").await, Worker::new(cell, "rival"));
    rival.process(cell.send("c").await).await;
    holder.fail(leased).await;
    rival.process(replacement).await;
    assert_eq!([cell.state(leased).await, cell.state(successor).await], [JobState::Cancelled; 2]);
    holder.acknowledge(unrelated).await;
}

async fn cancel_behind_transaction(cell: &Cell<'_>) {
    let (transaction, uncommitted) = cell.send_in_transaction("a").await;
    let (cancelled, mut worker) = (cell.send("b").await, Worker::new(cell, "worker"));
    worker.connect().await;
    assert_eq!(cell.cancel("b").await, (1, 0));
    let replacement = cell.send("b").await;
    cell.commit(transaction).await;
    worker.process(uncommitted).await;
    worker.process(replacement).await;
    assert_eq!(cell.state(cancelled).await, JobState::Cancelled);
}

/// The new partition has the group's policy, and starts at its first job.
async fn added_partition(cell: &Cell<'_>) {
    let (old, mut holder) = (cell.send("a").await, Worker::new(cell, "holder"));
    holder.expect(old, 1).await;
    cell.add_partition().await;
    let (new, mut rival) = (cell.send_all(1, &[job("b")]).await[0], Worker::new(cell, "rival"));
    rival.expect(new, 1).await;
    let found = cell.get(new).await;
    assert!(found.lease_expires.unwrap() - found.enqueued.unwrap() >= LEASE_MS, "{found:?}");
    rival.process(cell.send("c").await).await;
    rival.acknowledge(new).await;
    holder.acknowledge(old).await;
}

/// A leader that responds slowly is left out of the comparison for a while, so a round may have to be repeated. A random
/// choice of the partition would pass one round in 2^15.
async fn urgent_jobs(cell: &Cell<'_>) {
    const URGENT: usize = 16;
    cell.add_partition().await;
    let mut worker = Worker::new(cell, "worker");
    worker.connect().await;
    let headers = vec![v1::Header { key: "priority".to_owned(), value: "9".into() }];
    let records = vec![v1::Record { headers, ..job("urgent") }; URGENT];
    until("a round in priority order", async || {
        let sent = [cell.send_all(1, &records).await, cell.send_all(0, &[job("a"), job("b")]).await].concat();
        let mut received = Vec::new();
        for _ in &sent {
            received.push(worker.next().await.position);
        }
        assert!(sent.iter().all(|position| received.contains(position)), "{received:?}");
        // Once the last urgent job is leased, another stream may overtake it.
        if received.starts_with(&sent[..URGENT - 1]) { Ok(()) } else { Err(format!("{received:?}")) }
    })
    .await;
}

/// Finished work counts, also if its acknowledgement is repeated. A share consumer gets the job again, as from Kafka.
async fn expired_lease(cell: &Cell<'_>) {
    let (job, mut worker) = (cell.send("a").await, Worker::new(cell, "worker"));
    worker.expect(job, 1).await;
    until("the end of the lease", async || cell.state(job).await != JobState::Running).await;
    if cell.api == Api::Share {
        assert!(worker.settle(job, Outcome::Ack).await.is_err());
        return worker.expect(job, 2).await;
    }
    for _ in 0..2 {
        worker.settle(job, Outcome::Ack).await.unwrap();
        assert_eq!(cell.state(job).await, JobState::Finished);
    }
}

async fn revoked_lease(cell: &Cell<'_>) {
    let Held { mut holder, leased, successor, unrelated } = Held::new(cell).await;
    cell.revoke(leased).await;
    let mut rival = Worker::new(cell, "rival");
    rival.process(successor).await;
    rival.process(unrelated).await;
    // In SQS, a delete with an outdated handle succeeds without an effect.
    assert_eq!(holder.settle(leased, Outcome::Ack).await.is_ok(), cell.api == Api::Sqs);
    assert_eq!(cell.state(leased).await, JobState::Cancelled);
}

/// A key's job is skipped while another waits, but not while that one runs.
async fn duplicate_jobs(cell: &Cell<'_>) {
    let (sent, mut worker) = (join_all([(); 5].map(|()| cell.send("a"))).await, Worker::new(cell, "worker"));
    let first = *sent.iter().min().unwrap();
    worker.expect(first, 1).await;
    let next = cell.send("a").await;
    worker.acknowledge(first).await;
    worker.process(next).await;
    assert_eq!(cell.state(*sent.iter().max().unwrap()).await, JobState::Skipped);
}
