//! Workers that pull, or that have a stream for each partition. Some jobs take long enough to span a change of leader.

use super::history::Lease;
use super::producers::transactor;
use super::{BACKOFF, Group, LEASE, topic};
use crate::calls::{Caller, context};
use crate::clock::BEGUN_AT;
use crate::streams::Stream;
use crate::transactors::{Fate, Transactor};
use crate::workers::is_all_settled;
use flotilla_broker::queue::{
    Delivery, Event, Open, Outcome, Pull, Settlement, Side, StreamOptions, TenantBreaker,
};
use flotilla_types::error::Describe;
use flotilla_types::record::Parts;
use flotilla_types::{MemberId, PartitionId, TimestampMs};
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const SNOOZE: Duration = Duration::from_secs(2);
const BREAKER: TenantBreaker = TenantBreaker { failures: 2, pause: BACKOFF, pause_max: SNOOZE };
const NANOS_PER_MS: u64 = 1_000_000;

pub struct Worker {
    caller: Arc<Caller>,
    producer: Transactor,
    group: Arc<Group>,
    /// Empty if the worker pulls.
    streams: Vec<Stream>,
    /// The duration of its leases and extensions. A pull requests more than the policy's.
    lease: Duration,
    /// Part of its member ID, which a crash changes.
    life: u32,
    running: Vec<Running>,
}

struct Running {
    delivery: Delivery,
    /// Of its lease in the history.
    index: usize,
    finishes_at: u64,
}

impl Worker {
    pub fn new(caller: Caller, group: Arc<Group>, has_streams: bool) -> Self {
        let (count, lease) =
            if has_streams { (caller.cluster.params.partitions, LEASE) } else { (0, LEASE * 3 / 2) };
        let (streams, producer) = ((0..count).map(|_| Stream::default()).collect(), transactor(caller));
        Self {
            caller: producer.caller.clone(),
            producer,
            group,
            streams,
            lease,
            life: 0,
            running: Vec::new(),
        }
    }

    /// Runs until it is stopped and every job is settled.
    pub async fn run(mut self, stopped: watch::Receiver<bool>) {
        loop {
            let is_stopped = *stopped.borrow();
            let received = if self.streams.is_empty() { self.pull().await } else { self.listen().await };
            for (delivery, index) in received {
                let is_long = !is_stopped && self.caller.below(6) == 0;
                let finishes_at =
                    if is_long { self.now() + self.caller.below(2 * LEASE.as_nanos() as u64) } else { 0 };
                self.running.push(Running { delivery, index, finishes_at });
            }
            if !is_stopped {
                self.falter().await;
            } else if self.running.is_empty() && is_all_settled(&self.caller, &self.group.id, &topic()).await
            {
                return;
            }
            self.caller.pause(BACKOFF).await;
            self.finish().await;
            if self.caller.below(10) == 0 {
                self.extend().await;
            }
        }
    }

    fn now(&self) -> u64 {
        self.caller.cluster.trace.at()
    }

    async fn falter(&mut self) {
        match self.caller.below(120) {
            // A crash, after which its leases remain live.
            0 => {
                self.life += 1;
                self.running.clear();
            }
            1 | 2 if !self.streams.is_empty() => {
                let dropped = std::mem::take(&mut self.running);
                self.caller
                    .cluster
                    .trace
                    .sometimes("jobs: a stream was reopened without its jobs", dropped.len() as u64);
                self.end_leases(&dropped);
            }
            3 | 4 => {}
            5 => return self.caller.pause(self.lease + SNOOZE).await,
            _ => return,
        }
        self.streams.fill_with(Stream::default);
    }

    async fn pull(&self) -> Vec<(Delivery, usize)> {
        let (group, lease, requested) = (self.group.id.clone(), Some(self.lease), self.now());
        let pull =
            Pull { group, topic: topic(), max_records: 5, max_wait: BACKOFF, side: Side::Stable, lease };
        let pulled = self.caller.ask_any(|broker| async move {
            broker.pull(&context(), pull).await.map_err(|error| error.describe())
        });
        pulled
            .await
            .unwrap_or_default()
            .into_iter()
            .map(|delivery| self.record(delivery, requested))
            .collect()
    }

    async fn listen(&mut self) -> Vec<(Delivery, usize)> {
        let (mut streams, mut pending) = (std::mem::take(&mut self.streams), Vec::new());
        for (partition, stream) in streams.iter_mut().enumerate() {
            pending.push(self.listen_to(PartitionId(partition as u32), stream));
        }
        let received = join_all(pending).await.concat();
        self.streams = streams;
        received
    }

    /// Ignores the notices of lost leases, which cannot end a promise.
    async fn listen_to(&self, partition: PartitionId, stream: &mut Stream) -> Vec<(Delivery, usize)> {
        let open = Open {
            group: self.group.id.clone(),
            member: MemberId::new(&format!("worker-{}-{}", self.caller.process, self.life)).ok(),
            partitions: vec![(topic(), partition)],
            held: self
                .running
                .iter()
                .filter(|job| job.delivery.partition == partition)
                .map(|job| job.delivery.id.clone())
                .collect(),
            filter: None,
            options: StreamOptions {
                tenant_breaker: Some(BREAKER),
                sequence: self.now(),
                ..StreamOptions::default()
            },
        };
        let requested = stream.requested_at(self.now());
        match stream.next(&self.caller, (&topic(), partition), open).await {
            Some(Event::Records(deliveries)) => {
                deliveries.into_iter().map(|delivery| self.record(delivery, requested)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Adds a delivery to the history, and returns it with its index.
    fn record(&self, delivery: Delivery, requested: u64) -> (Delivery, usize) {
        let (cluster, parts) = (&self.caller.cluster, Parts::read(&delivery.record).expect("a valid record"));
        let has_true_time = !cluster.trace.faults().contains_key("clock jump");
        let lease = Lease {
            position: (delivery.partition, delivery.offset),
            key: parts.key.expect("every job has a key")[0],
            due: parts.deliver_at_ms.map_or(0, since_start),
            requested,
            received: self.now(),
            until: if has_true_time {
                since_start(delivery.lease_expires)
            } else {
                after(requested, self.lease)
            },
            term: cluster.sole_term(&topic(), delivery.partition, requested),
            has_true_time,
            snoozed_until: 0,
        };
        cluster.trace.note(format_args!("process {} has {lease:?}", self.caller.process));
        let mut history = self.group.history.lock();
        history.leases.push(lease);
        (delivery, history.leases.len() - 1)
    }

    fn end_leases(&self, jobs: &[Running]) {
        for job in jobs {
            let lease = &mut self.group.history.lock().leases[job.index];
            lease.until = lease.until.min(self.now());
        }
    }

    async fn extend(&self) {
        let sent = self.now();
        let settlements =
            self.running.iter().map(|job| job.settlement(Outcome::Extend, Some(self.lease))).collect();
        let results = self.settle(settlements).await;
        for (job, _) in self.running.iter().zip(results).filter(|(_, is_confirmed)| *is_confirmed) {
            self.caller.cluster.trace.sometimes("jobs: a lease was extended", 1);
            self.group.history.lock().leases[job.index].until = after(sent, self.lease);
        }
    }

    /// Settles the jobs whose work is done. If the request fails, their leases expire.
    async fn finish(&mut self) {
        let sent = self.now();
        let jobs: Vec<Running> = self.running.extract_if(.., |job| job.finishes_at <= sent).collect();
        let settlements: Vec<Settlement> = jobs.iter().map(|job| self.draw_settlement(job)).collect();
        self.end_leases(&jobs);
        let results = if !jobs.is_empty() && self.caller.below(8) == 0 {
            vec![self.settle_in_transaction(settlements.clone()).await; jobs.len()]
        } else {
            self.settle(settlements.clone()).await
        };
        let (cluster, mut history) = (&self.caller.cluster, self.group.history.lock());
        for ((job, Settlement { outcome, delay, .. }), is_confirmed) in
            jobs.iter().zip(settlements).zip(results)
        {
            let Lease { position, term, .. } = history.leases[job.index];
            cluster.trace.note(format_args!(
                "process {}: {position:?} {outcome:?} {is_confirmed}",
                self.caller.process
            ));
            if outcome == Outcome::Acknowledge {
                let confirmed = history.acknowledged.entry(position).or_default();
                if is_confirmed && confirmed.replace(self.now()).is_some() {
                    cluster
                        .find(format!("jobs: group {}: {position:?} was acknowledged twice", self.group.id));
                }
                let is_later =
                    is_confirmed && term.is_some() && cluster.sole_term(&topic(), position.0, sent) > term;
                cluster
                    .trace
                    .sometimes("jobs: a later leader accepted an acknowledgement", u64::from(is_later));
            } else if let Some(delay) = delay.filter(|_| is_confirmed) {
                cluster.trace.sometimes("jobs: a job was snoozed", 1);
                history.leases[job.index].snoozed_until = after(sent, delay);
            }
        }
    }

    fn draw_settlement(&self, job: &Running) -> Settlement {
        match self.caller.below(30) {
            0 => job.settlement(Outcome::Reject, None),
            1 => job.settlement(Outcome::Release, None),
            2 | 3 => job.settlement(Outcome::Release, Some(SNOOZE)),
            4..=8 => job.settlement(Outcome::Retry, None),
            _ => job.settlement(Outcome::Acknowledge, None),
        }
    }

    /// Returns whether each settlement was confirmed.
    async fn settle(&self, settlements: Vec<Settlement>) -> Vec<bool> {
        let (group, count) = (self.group.id.clone(), settlements.len());
        if count == 0 {
            return Vec::new();
        }
        let response = self.caller.ask_any(|broker| async move {
            broker.settle(&context(), &group, settlements).await.map_err(|error| error.describe())
        });
        match response.await {
            Ok(failures) => failures.iter().map(Option::is_none).collect(),
            Err(_) => vec![false; count],
        }
    }

    /// Returns whether the commit was confirmed.
    async fn settle_in_transaction(&self, settlements: Vec<Settlement>) -> bool {
        let Some(holder) = self.producer.hold().await else { return false };
        let (group, sender) = (self.group.id.clone(), holder.clone());
        let added = self.caller.ask_any(|broker| async move {
            broker
                .add_settlements(&context(), &sender, &group, settlements)
                .await
                .map_err(|error| error.describe())
        });
        let commits = added.await.is_ok_and(|failures| failures.iter().all(Option::is_none))
            && self.caller.below(4) > 0;
        self.caller.pause(BACKOFF).await;
        let is_committed = self.producer.end(&holder, commits).await.0 == Fate::Committed;
        self.caller
            .cluster
            .trace
            .sometimes("jobs: a job was settled in a transaction", u64::from(is_committed));
        is_committed
    }
}

impl Running {
    fn settlement(&self, outcome: Outcome, delay: Option<Duration>) -> Settlement {
        Settlement { id: self.delivery.id.clone(), outcome, delay, reason: String::new(), unprocessed: false }
    }
}

fn since_start(time: TimestampMs) -> u64 {
    (time - BEGUN_AT) as u64 * NANOS_PER_MS
}

/// Rounds down to a millisecond, as the nodes do.
fn after(time: u64, duration: Duration) -> u64 {
    (time / NANOS_PER_MS + duration.as_millis() as u64) * NANOS_PER_MS
}
