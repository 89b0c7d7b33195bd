//! Workers of a queue group: they take records under leases and settle them, or die or stand still with them.

use crate::batches::value;
use crate::calls::{Caller, Unanswered, context};
use crate::streams::Stream;
use flotilla_broker::groups::UpdateGroup;
use flotilla_broker::queue::{self, Backoff, Event, Open, PartitionStats, Policy, Pull, UpdateQueue};
use flotilla_tests::leases::{Answer, Delivery, Outcome, Settlement};
use flotilla_types::error::{Action, Describe};
use flotilla_types::{GroupId, MemberId, PartitionId, Reason, Selector, TimestampMs, TopicName};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// With so many failed attempts a record becomes a dead letter.
pub const MAX_DELIVERIES: u32 = 4;
/// How long a worker has a record, unless it asks for more time.
pub const LEASE: Duration = Duration::from_secs(4);
/// The duration of a pause of the group.
const PAUSE: Duration = Duration::from_secs(1);
/// A settlement is repeated for so long.
const SETTLE: Duration = Duration::from_secs(10);

/// Everything that came to workers.
pub type Deliveries = Arc<Mutex<Vec<Delivery>>>;

/// One worker.
pub struct Worker {
    /// How the worker reaches nodes.
    pub caller: Caller,
    /// The worker's group.
    pub group: GroupId,
    /// The topic whose records the worker takes.
    pub topic: TopicName,
    /// The worker has a stream with this partition's leader; absent = it asks any node for records of any partition.
    pub partition: Option<PartitionId>,
    /// What came to this worker and the others.
    pub deliveries: Deliveries,
    /// What the worker's process has.
    pub state: State,
}

/// A worker's process, which may die.
#[derive(Debug, Default)]
pub struct State {
    /// Number of the worker's process, from 0: each death begins another one.
    life: u32,
    stream: Stream,
    /// Records that the worker has not settled, by their places in [`Worker::deliveries`].
    held: Vec<usize>,
    /// Whether this worker has requested a pause of the group, in any of its lives.
    has_paused: bool,
}

/// With a third of the seeds, none of which has old builds, each key is a tenant, so that records overtake others.
pub fn settings(params: &crate::params::Params) -> Vec<queue::Setting> {
    let fairness =
        [queue::Setting::FairBy(Some(Selector::Key)), queue::Setting::MaxInFlightPerTenant(Some(2))];
    if matches!(params.seed % 6, 1 | 5) { fairness.into() } else { Vec::new() }
}

/// Makes the group, in a cluster without faults.
pub async fn make_group(admin: &Caller, group: &GroupId, topic: &TopicName, changes: Vec<queue::Setting>) {
    let policy = Policy {
        lease_ms: LEASE.as_millis() as u64,
        max_deliveries: MAX_DELIVERIES,
        order_by_key: admin.cluster.params.order_by_key,
        backoff: Backoff { initial_ms: 200, max_ms: 1000, ..Backoff::default() },
        ..Policy::default()
    };
    create_group(admin, UpdateQueue { group: group.clone(), topics: vec![topic.clone()], changes, policy })
        .await;
}

/// Retries until the group exists.
pub async fn create_group(admin: &Caller, update: UpdateQueue) {
    let group = &update.group;
    loop {
        let update = update.clone();
        let made = admin.ask_any(|broker| async move {
            broker.update_queue_group(&context(), update).await.map_err(|error| error.describe())
        });
        let Err(why) = made.await else { return };
        admin.cluster.trace.note(format_args!("group {group} is not made yet: {why}"));
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

impl Worker {
    /// The worker works until it is told to stop, and then until every record is settled.
    pub async fn run(mut self, stopped: watch::Receiver<bool>) {
        loop {
            let is_stopped = *stopped.borrow();
            self.take().await;
            if !is_stopped {
                self.falter().await;
            } else if self.state.held.is_empty()
                && is_all_settled(&self.caller, &self.group, &self.topic).await
            {
                return;
            } else if self.state.has_paused {
                // An earlier resume may have failed, and the nodes' clocks may be wrong.
                self.set_pause(None).await;
            }
            self.settle().await;
            self.caller.pause(Duration::from_millis(200)).await;
        }
    }

    /// Now and then the worker's process dies and another one begins, or stands still until its leases are over.
    async fn falter(&mut self) {
        match self.caller.below(60) {
            0 => {
                let has_records = !self.state.held.is_empty();
                self.caller.cluster.trace.sometimes("a worker died with records", u64::from(has_records));
                self.state = State {
                    life: self.state.life + 1,
                    has_paused: self.state.has_paused,
                    ..State::default()
                };
            }
            1 => tokio::time::sleep(LEASE + Duration::from_secs(1)).await,
            2 => self.pause_group().await,
            _ => {}
        }
    }

    /// Acts as an operator that pauses the group, and resumes it or lets the pause end.
    async fn pause_group(&mut self) {
        self.state.has_paused = true;
        let cluster = &self.caller.cluster;
        let elapsed = Duration::from_nanos(cluster.trace.at()) + PAUSE;
        let is_paused =
            self.set_pause(Some(crate::clock::BEGUN_AT + elapsed.as_millis() as TimestampMs)).await;
        cluster.trace.sometimes("a queue group was paused", u64::from(is_paused));
        if self.caller.below(2) == 0 {
            self.set_pause(None).await;
        }
    }

    /// Returns whether the request succeeded.
    async fn set_pause(&self, paused_until: Option<TimestampMs>) -> bool {
        let update =
            UpdateGroup { group: self.group.clone(), fields: vec!["paused_until".to_owned()], paused_until };
        let updated = self.caller.ask_any(|broker| async move {
            broker.update_group(&context(), update).await.map_err(|error| error.describe())
        });
        updated.await.is_ok()
    }

    async fn take(&mut self) {
        let asked = self.state.stream.requested_at(self.caller.cluster.trace.at());
        let event = match self.partition {
            Some(partition) => {
                let member = format!("worker-{}-{}", self.caller.process, self.state.life);
                let open = Open {
                    group: self.group.clone(),
                    member: Some(MemberId::new(&member).expect("a name")),
                    partitions: vec![(self.topic.clone(), partition)],
                    held: self
                        .state
                        .held
                        .iter()
                        .map(|place| self.deliveries.lock()[*place].id.clone())
                        .collect(),
                    filter: None,
                    options: queue::StreamOptions::default(),
                };
                self.state.stream.next(&self.caller, (&self.topic, partition), open).await
            }
            None => self.pull().await,
        };
        match event {
            Some(Event::Records(records)) => records.iter().for_each(|record| self.receive(record, asked)),
            Some(Event::Lost(ids)) => {
                let deliveries = self.deliveries.lock();
                let is_lost = |place: &usize| ids.contains(&deliveries[*place].id);
                let lost: Vec<usize> = self.state.held.iter().copied().filter(is_lost).collect();
                drop(deliveries);
                self.caller.cluster.trace.sometimes("a worker was told of lost records", lost.len() as u64);
                self.let_go(&lost);
            }
            Some(
                Event::Cancelled(_) | Event::Breaker(_) | Event::Empty | Event::Group { .. } | Event::Idle(_),
            )
            | None => {}
        }
    }

    async fn pull(&self) -> Option<Event> {
        let pull = Pull {
            group: self.group.clone(),
            topic: self.topic.clone(),
            max_records: 10,
            max_wait: Duration::from_millis(300),
            side: flotilla_broker::queue::Side::Stable,
            lease: None,
        };
        let pulled = self.caller.ask_any(|broker| async move {
            broker.pull(&context(), pull).await.map_err(|error| error.describe())
        });
        pulled.await.ok().map(Event::Records)
    }

    fn receive(&mut self, record: &queue::Delivery, asked: u64) {
        let (cluster, process) = (&self.caller.cluster, self.caller.process);
        let term = cluster.sole_term(&self.topic, record.partition, asked);
        let delivery = Delivery {
            place: (record.partition.get(), record.offset.get()),
            value: value(&record.record),
            id: record.id.clone(),
            delivery_count: record.delivery_count,
            acquire_count: record.acquire_count,
            asked,
            received: cluster.trace.at(),
            term,
            until: asked + LEASE.as_nanos() as u64,
            settlements: Vec::new(),
        };
        cluster.trace.note(format_args!("process {process} has {delivery:?}"));
        cluster
            .trace
            .sometimes("a record came while there may have been two leaders", u64::from(term.is_none()));
        let mut deliveries = self.deliveries.lock();
        self.state.held.push(deliveries.len());
        deliveries.push(delivery);
    }

    /// Settles the worker's records, or extends their leases. Repeats settlements without a clear answer.
    async fn settle(&mut self) {
        let begun = crate::clock::now();
        let mut outcomes = self.outcomes();
        while !outcomes.is_empty() && crate::clock::now() - begun < SETTLE {
            outcomes = self.settle_once(outcomes).await;
            if !outcomes.is_empty() {
                self.caller.pause(Duration::from_millis(200)).await;
            }
        }
        let given_up: Vec<usize> = outcomes.into_iter().map(|(place, _)| place).collect();
        self.let_go(&given_up);
    }

    fn outcomes(&self) -> Vec<(usize, Outcome)> {
        let deliveries = self.deliveries.lock();
        self.state.held.iter().map(|place| (*place, self.judge(deliveries[*place].value))).collect()
    }

    fn judge(&self, value: u64) -> Outcome {
        match value % 34 {
            // Poison: every worker rejects the first kind, and fails at the second one.
            3 => Outcome::Reject,
            20 => Outcome::Retry,
            _ => match self.caller.below(20) {
                0 => Outcome::Release,
                1 => Outcome::Retry,
                2..=4 => Outcome::Extend,
                _ => Outcome::Acknowledge,
            },
        }
    }

    /// One call. Answers the settlements that have to be repeated.
    async fn settle_once(&mut self, outcomes: Vec<(usize, Outcome)>) -> Vec<(usize, Outcome)> {
        let asked = self.caller.cluster.trace.at();
        let settlement = |(place, outcome): &(usize, Outcome)| queue::Settlement {
            id: self.deliveries.lock()[*place].id.clone(),
            outcome: for_broker(*outcome),
            delay: None,
            reason: String::new(),
            unprocessed: false,
        };
        let settlements: Vec<queue::Settlement> = outcomes.iter().map(settlement).collect();
        let group = self.group.clone();
        let told = self.caller.ask_any(|broker| async move {
            broker.settle(&context(), &group, settlements).await.map_err(|error| error.describe())
        });
        let answers: Vec<Option<Unanswered>> = match told.await {
            Ok(answers) => answers.into_iter().map(|failure| failure.map(Unanswered::Refused)).collect(),
            Err(why) => vec![Some(why); outcomes.len()],
        };
        let answered = self.caller.cluster.trace.at();
        let (mut again, mut over) = (Vec::new(), Vec::new());
        for ((place, outcome), why) in outcomes.into_iter().zip(answers) {
            let answer = match &why {
                None => Answer::Accepted,
                Some(why) if why.is_outcome_unknown() => Answer::Unknown,
                Some(_) => Answer::Refused,
            };
            self.note(place, Settlement { outcome, asked, answered, answer });
            match why {
                None if outcome == Outcome::Extend => {}
                Some(why) if matches!(why.action(), Action::Retry | Action::RefreshMetadata) => {
                    again.push((place, outcome));
                }
                why => {
                    let is_late =
                        matches!(why, Some(Unanswered::Refused(f)) if f.reason == Reason::LeaseExpired);
                    self.caller
                        .cluster
                        .trace
                        .sometimes("a worker settled a record too late", u64::from(is_late));
                    over.push(place);
                }
            }
        }
        self.let_go(&over);
        again
    }

    fn note(&self, place: usize, said: Settlement) {
        let cluster = &self.caller.cluster;
        let mut deliveries = self.deliveries.lock();
        let delivery = &mut deliveries[place];
        cluster.trace.note(format_args!("process {}: {:?} {said:?}", self.caller.process, delivery.place));
        if said.outcome != Outcome::Extend {
            delivery.until = delivery.until.min(said.asked);
        } else if said.answer == Answer::Accepted && said.answered < delivery.until {
            // If an earlier leader answered, the latest one does not know of the extension.
            let term = cluster.sole_term(&self.topic, PartitionId(delivery.place.0), said.asked);
            if term == delivery.term {
                delivery.until = said.asked + LEASE.as_nanos() as u64;
            }
        }
        delivery.settlements.push(said);
    }

    /// The worker forgets these records, and will not name them to a leader.
    fn let_go(&mut self, places: &[usize]) {
        let now = self.caller.cluster.trace.at();
        self.state.held.retain(|held| !places.contains(held));
        let mut deliveries = self.deliveries.lock();
        for place in places {
            let until = &mut deliveries[*place].until;
            *until = now.min(*until);
        }
    }
}

/// Whether the group has no unsettled record in any partition.
pub async fn is_all_settled(caller: &Caller, group: &GroupId, topic: &TopicName) -> bool {
    let (group, topic) = (group.clone(), topic.clone());
    let stats = caller.ask_any(|broker| async move {
        broker.queue_stats(&context(), &group, Some(&topic)).await.map_err(|error| error.describe())
    });
    let is_settled = |partition: &PartitionStats| {
        let summary = partition.summary.as_ref();
        summary.is_ok_and(|summary| summary.is_there && summary.depth.total() == 0)
    };
    stats.await.is_ok_and(|partitions| partitions.iter().all(is_settled))
}

const fn for_broker(outcome: Outcome) -> queue::Outcome {
    match outcome {
        Outcome::Acknowledge => queue::Outcome::Acknowledge,
        Outcome::Release => queue::Outcome::Release,
        Outcome::Retry => queue::Outcome::Retry,
        Outcome::Reject => queue::Outcome::Reject,
        Outcome::Extend => queue::Outcome::Extend,
    }
}
