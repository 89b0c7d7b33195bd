//! What a queue consumer's tasks and its application share: one short lock over what the worker has, and a version
//! that rises with every change, so that no task misses one.

use super::Key;
use super::config::QueueOptions;
use super::counts::SettlementCounts;
use super::ending::Ending;
use super::group::GroupView;
use super::handle::{Observer, Settled};
use super::lease::Lease;
use super::leases::{Begun, Finished, Leases};
use super::named::Topics;
use super::notice::Notice;
use super::outbox::Settlement;
use super::record::Settling;
use crate::client::Inner;
use crate::error::{Error, Result};
use crate::outcomes::CommitBarrier;
use crate::traces::Trail;
use flotilla_proto::v1::settle_request::Outcome;
use flotilla_types::{Monotonic, Reason, TopicName};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{oneshot, watch};

/// Notices that are kept until the application takes them. The oldest are dropped.
const NOTICES_MAX: usize = 100;

/// Everything behind the lock. Nothing is awaited while it is held.
#[derive(Debug)]
pub(crate) struct Inside {
    pub(crate) leases: Leases,
    /// What the application has to hear of, once.
    pub(crate) errors: VecDeque<Error>,
    /// Why nothing comes from a partition at the moment.
    pub(crate) trouble: BTreeMap<Key, Error>,
    /// Partitions whose leaders may have more records for this worker.
    pub(crate) busy: BTreeSet<Key>,
    /// A leader has reported that the circuit breaker is open, and no record has succeeded since.
    pub(crate) is_breaker_open: bool,
    pub(crate) group: GroupView,
    pub(crate) topics: Topics,
    pub(crate) notices: VecDeque<Notice>,
    /// The number of streams that the worker has opened.
    pub(crate) streams: u64,
}

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) client: Arc<Inner>,
    pub(crate) options: QueueOptions,
    pub(crate) group: String,
    /// Held by the one caller that waits for a handler's record, so that a change does not wake all of them.
    pub(crate) turn: tokio::sync::Mutex<()>,
    pub(crate) barrier: CommitBarrier,
    pub(crate) observer: OnceLock<Observer>,
    /// Made once.
    pub(crate) member_id: String,
    /// Where its records are traced.
    pub(crate) trail: Option<Arc<Trail>>,
    /// The consumer is closed and has settled all it had.
    has_ended: watch::Sender<bool>,
    inside: Mutex<Inside>,
    pub(crate) settlements: Mutex<SettlementCounts>,
    /// The first failure among the counted settlements.
    pub(crate) settlement_error: OnceLock<Error>,
    version: watch::Sender<u64>,
}

impl Shared {
    pub(crate) fn new(
        client: Arc<Inner>,
        group: String,
        topics: Vec<TopicName>,
        options: QueueOptions,
        view: GroupView,
    ) -> Self {
        let random = &client.options.random;
        let member_id = crate::groups::shared::uuid(random.bits(), random.bits());
        let mut options = options.bounded();
        if view.extends_manually {
            options.lease_max = Duration::ZERO;
        }
        let mut leases = Leases::new(options);
        if view.is_on_demand {
            leases.want(0);
        }
        let inside = Inside {
            leases,
            errors: VecDeque::new(),
            trouble: BTreeMap::new(),
            busy: BTreeSet::new(),
            is_breaker_open: false,
            group: view,
            topics: Topics::new(topics),
            notices: VecDeque::new(),
            streams: 0,
        };
        Self {
            trail: Trail::new(&client.tracing, Some(&group)),
            barrier: CommitBarrier::new(Arc::clone(&client.outcomes)),
            turn: tokio::sync::Mutex::new(()),
            observer: OnceLock::new(),
            client,
            options,
            group,
            member_id,
            has_ended: watch::Sender::new(false),
            inside: Mutex::new(inside),
            settlements: Mutex::default(),
            settlement_error: OnceLock::new(),
            version: watch::Sender::new(0),
        }
    }

    pub(crate) fn now(&self) -> Monotonic {
        self.client.options.clock.monotonic()
    }

    pub(crate) fn set_idle(&self, key: &Key, is_idle: bool) {
        self.look(|inside| if is_idle { inside.busy.remove(key) } else { inside.busy.insert(key.clone()) });
    }

    /// See [`super::QueueHandle::is_idle`].
    pub(crate) fn is_idle(&self) -> bool {
        self.look(|inside| {
            let has_pending = inside.leases.held() > inside.leases.counts().0 && inside.trouble.is_empty();
            let has_more = has_pending || inside.busy.iter().any(|key| !inside.trouble.contains_key(key));
            inside.group.tracks_idle && !inside.topics.is_pending() && inside.errors.is_empty() && !has_more
        })
    }

    /// Reads, or changes what no task waits for.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&mut Inside) -> T) -> T {
        look(&mut self.inside.lock())
    }

    /// Changes something, and wakes waiting tasks.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Inside) -> T) -> T {
        let changed = change(&mut self.inside.lock());
        self.version.send_modify(|version| *version += 1);
        changed
    }

    /// Changes to come.
    pub(crate) fn watch(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// Waits until something is so.
    pub(crate) async fn until(&self, is_so: impl Fn(&Inside) -> bool) {
        let mut versions = self.watch();
        while !self.look(|inside| is_so(inside)) {
            let _ = versions.changed().await; // the sender lives in `self`
        }
    }

    /// Every stream ends.
    pub(crate) fn end(&self) {
        self.has_ended.send_replace(true);
    }

    /// Waits for that.
    pub(crate) async fn ended(&self) {
        let _ = self.has_ended.subscribe().wait_for(|has_ended| *has_ended).await; // the sender lives in `self`
    }

    /// The application has to hear of this.
    pub(crate) fn fail(&self, error: Error) {
        self.change(|inside| inside.errors.push_back(error));
    }

    /// Logs a notice and keeps it for the application.
    pub(crate) fn notify(&self, notice: Notice) {
        if matches!(notice, Notice::GroupCreated { .. } | Notice::FilterSet { .. }) {
            tracing::warn!(target: super::CREATIONS, "queue group {}: {notice}", self.group);
        } else {
            tracing::warn!("queue group {}: {notice}", self.group);
        }
        self.look(|inside| {
            if inside.notices.len() >= NOTICES_MAX {
                inside.notices.pop_front();
            }
            inside.notices.push_back(notice);
        });
    }

    /// The next records, as there are places for them.
    pub(crate) fn begin(&self, most: usize) -> Result<Vec<Begun>> {
        let now = self.now();
        self.look(|inside| match inside.errors.pop_front() {
            Some(error) => Err(error),
            None => Ok(inside.leases.begin(most, now)),
        })
    }

    /// Ends the work on a record. The first to say how it ended is heard.
    pub(crate) fn settle(&self, lease: &Lease, ending: Ending) -> Settling {
        let (answer, settling) = oneshot::channel();
        match lease.claim() {
            Ok(()) => self.submit(Settlement { answer: Some(answer), ..self.prepare(lease, ending) }),
            Err(error) => drop(answer.send(Err(error))),
        }
        Settling(settling)
    }

    /// Creates the settlement of a claimed record, and starts its span.
    pub(crate) fn prepare(&self, lease: &Lease, ending: Ending) -> Settlement {
        let now = self.now();
        let around = self.trail.as_ref().and_then(|trail| trail.settle(lease.span()));
        self.look(|inside| {
            let ending = Ending { is_last_attempt: lease.attempt >= inside.group.max_deliveries(), ..ending };
            Settlement {
                around,
                offset: Some(lease.offset),
                ..inside.leases.settlement(&lease.id, &lease.key, ending, now)
            }
        })
    }

    /// Queues a settlement for its partition's leader.
    pub(crate) fn submit(&self, settlement: Settlement) {
        let (now, has_succeeded) = (self.now(), settlement.ending.outcome == Outcome::Ack);
        // The leader that reported an open breaker may be gone, or have no job left to close it.
        let (has_resumed, unread) = self.change(|inside| {
            (
                has_succeeded && std::mem::take(&mut inside.is_breaker_open),
                inside.leases.settle(settlement, now),
            )
        });
        if has_resumed {
            self.notify(Notice::Resumed);
        }
        if let Some(settlement) = unread {
            let error = not_read(&settlement.key);
            self.finish([(settlement, Err(error))]);
        }
    }

    /// Says how settlements ended, where the application waits for that.
    pub(crate) fn finish(&self, finished: impl IntoIterator<Item = Finished>) {
        for (settlement, mut outcome) in finished {
            let Settlement { id, key, ending, answer, around, offset, .. } = settlement;
            self.settlements.lock().count(&ending, &outcome);
            if let Err(error) = &outcome {
                tracing::debug!(topic = %key.0, partition = %key.1, ending = ending.name(), %error, "failed to settle a record");
                if ending.is_counted() && !error.is_settlement_unconfirmed() {
                    self.settlement_error.get_or_init(|| error.clone());
                }
            }
            if let (Some(trail), Some(around)) = (&self.trail, around) {
                outcome = trail.settled(*around, &key, ending.name(), outcome);
            }
            if let (Some(Observer(observe)), Some(offset)) = (self.observer.get(), offset) {
                let (topic, partition, error) = (&key.0, key.1, outcome.as_ref().err());
                observe(Settled { delivery_id: &id, topic, partition, offset, error });
            }
            if let Some(answer) = answer {
                let _ = answer.send(outcome); // the application may not want to know
            }
        }
    }

    /// Fails all pending settlements with an unknown outcome, so that the counts are complete when the consumer is gone.
    pub(crate) fn abandon(&self) {
        let pending = self.change(|inside| inside.leases.leave_all());
        let error = || Error::outcome_unknown("the worker stopped before a leader responded to a settlement");
        self.finish(pending.into_iter().map(|settlement| (settlement, Err(error()))));
    }

    /// A partition is not read any more.
    pub(crate) fn leave(&self, key: &Key) {
        let over = self.change(|inside| {
            inside.trouble.remove(key);
            inside.busy.remove(key);
            inside.leases.leave(key)
        });
        self.finish(over.into_iter().map(|settlement| (settlement, Err(not_read(key)))));
    }
}

/// What was to be settled there may have been settled, or not.
fn not_read((topic, partition): &Key) -> Error {
    let message = format!("partition {topic}/{partition} is no longer being consumed");
    Error::fatal(Reason::UnknownTopicOrPartition, message).with_outcome_unknown()
}
