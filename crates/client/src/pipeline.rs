//! One partition's way to its leader: up to five batches on the way, in order, each exactly once.
//!
//! 1. Batches get their sequence when they enter the window and are sent in that order on one stream.
//! 2. When one fails, nothing new is sent until every batch on the way has its answer: those behind the
//!    failed one were refused as out of order, or their outcome is as unknown as its own.
//! 3. Then all that may be tried again is sent again, in order, with the same stamps. What had been stored
//!    after all answers as a duplicate, with its first offset.
//! 4. The oldest batch without an answer never has more batches behind it than the partition remembers of a
//!    producer, answered or not, or it could not be recognised any more when it is sent again.
//! 5. A batch that ends without being stored leaves a hole in the sequence. If every later batch certainly
//!    is not stored, they move up. If one might be, moving it could store it twice: it ends as unknown,
//!    and the producer's epoch is bumped, which fences copies that are still in flight.
//!
//! The unsafe shortcut would be to send batch 2 anew when batch 1 failed: the first copy of 2 may follow.

use crate::batcher::{Batcher, Next, PendingBatch, Settled, Stored, pack};
use crate::call::wire_ms;
use crate::error::{Error, Result};
use crate::identity::Identity;
use crate::metadata::leader_check_delay;
use crate::produce_stream::{Attempt, ProduceStream, Refused};
use crate::producer::Shared;
use crate::retry::{Backoff, RETRIES};
use crate::routes::Routes;
use crate::traces::{BatchParent, SendTrace, Sending};
use crate::transactions::Scope;
use flotilla_proto::convert::records::batch_to_wire;
use flotilla_proto::v1;
use flotilla_types::{
    Batch, BatchHeader, LeaderHint, Monotonic, PartitionId, Reason, Sequence, Term, TopicName, limits,
};
use parking_lot::Mutex;
use remainder::Completion;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;
use tokio::sync::{Notify, oneshot, watch};
use turn::Turn;

mod recovery;
mod remainder;
mod turn;

/// An attempt is given up this much after the server should have answered it, or after as much again as it
/// had, whichever is less.
const ANSWER_SLACK: Duration = Duration::from_secs(1);
/// How long the old leader may still answer once a newer one is known.
const OLD_LEADER_GRACE: Duration = Duration::from_millis(300);

/// The records that a producer has taken for one partition. Its pipeline sends them.
#[derive(Debug)]
pub(crate) struct PartitionQueue {
    pub(crate) batcher: Mutex<Batcher>,
    pub(crate) wake: Notify,
    /// What its batches are part of.
    pub(crate) parent: BatchParent,
    /// The size at which the topic's batches are closed; shared by its partitions.
    pub(crate) batch_bytes: Arc<AtomicUsize>,
    pub(crate) buffer: Arc<crate::producer::TopicBuffer>,
    pub(crate) keys: Arc<crate::producer::KeyMapping>,
}

/// A batch in the window.
#[derive(Debug)]
struct Sent {
    id: u64,
    /// Counts this partition's batches.
    number: u64,
    since: Monotonic,
    /// When the first attempt began of those that may have stored it.
    tried: Monotonic,
    held: usize,
    atomic: bool,
    /// Only some of its records have a message id, and it is not atomic. The others may have to be sent again after an
    /// acknowledgement (see [`remainder`]), so later batches wait for that.
    mixes_ids: bool,
    expected_offset: Option<flotilla_types::Offset>,
    /// The queue that its records are jobs for.
    queue: Option<String>,
    completion: Completion,
    batch: Batch,
    state: State,
    /// An earlier attempt ended without saying whether it stored the batch.
    outcome_unknown: bool,
    /// Its trace, if it is sampled: one span, whatever happens on its way.
    trace: Option<Box<SendTrace>>,
}

#[derive(Debug)]
enum State {
    /// To be sent, perhaps again.
    Pending,
    /// On the way since then.
    Waiting {
        answer: oneshot::Receiver<Attempt>,
        since: Monotonic,
    },
    Answered(Attempt),
}

impl Sent {
    fn is_pending(&self) -> bool {
        matches!(self.state, State::Pending)
    }

    fn is_waiting(&self) -> bool {
        matches!(self.state, State::Waiting { .. })
    }

    /// When it ends, whatever its outcome.
    fn ends_at(&self, delivery_timeout: Duration) -> Monotonic {
        let may_be_stored = self.outcome_unknown || self.is_waiting();
        end_of(self.since, may_be_stored.then_some(self.tried), delivery_timeout)
    }

    fn sequence(&self) -> Sequence {
        self.batch.header.producer.map_or(Sequence(0), |stamp| stamp.base_sequence)
    }
}

/// The owner of a partition's window. Runs as one task.
#[derive(Debug)]
pub(crate) struct Pipeline {
    shared: Arc<Shared>,
    topic: TopicName,
    partition: PartitionId,
    queue: Arc<PartitionQueue>,
    routes: watch::Receiver<Arc<Routes>>,
    identity: Identity,
    /// The transaction that all of its batches belong to.
    scope: Option<Arc<Scope>>,
    /// The id of the topic that has stored a batch of the transaction.
    stored_in: Option<String>,
    window: VecDeque<Sent>,
    next_number: u64,
    /// Where the batches on the way went, and under which leadership.
    stream: Option<(Arc<ProduceStream>, Term)>,
    /// A batch failed: drain, then try again.
    recovering: bool,
    /// A batch on the way ran out of time: the answers to those behind it will tell whether the sequence has
    /// a gap.
    given_up: bool,
    /// When the cluster was last asked whether the silent leader still leads.
    leader_checked: Monotonic,
    /// How long the last acknowledged attempt took.
    latency: Duration,
    /// The newest leadership that was tried.
    tried: Term,
    pause_until: Option<Monotonic>,
    abandon_at: Option<Monotonic>,
    linger: Option<Duration>,
    turn: Turn,
    backoff: Backoff,
    last_error: Option<Error>,
    /// Held while `max_backlog` throttles the partition.
    throttled: Option<Arc<TopicName>>,
}

impl Pipeline {
    pub(crate) fn new(
        shared: Arc<Shared>,
        topic: TopicName,
        partition: PartitionId,
        queue: Arc<PartitionQueue>,
        scope: Option<Arc<Scope>>,
    ) -> Self {
        let identity = scope.as_ref().map_or_else(Identity::unset, |scope| scope.identity());
        let routes = shared.client.metadata.watch();
        Self {
            shared,
            topic,
            partition,
            queue,
            routes,
            identity,
            scope,
            stored_in: None,
            window: VecDeque::new(),
            next_number: 0,
            stream: None,
            recovering: false,
            given_up: false,
            leader_checked: Monotonic::default(),
            latency: Duration::ZERO,
            tried: Term(0),
            pause_until: None,
            abandon_at: None,
            linger: None,
            turn: Turn::None,
            backoff: Backoff::default(),
            last_error: None,
            throttled: None,
        }
    }

    /// Runs until the queue is closed and empty, or its transaction is over.
    pub(crate) async fn run(mut self) {
        if self.scope.is_none() && self.is_stamped() {
            self.identity = self.shared.identities.current(&self.shared.client).await;
        }
        loop {
            if self.turn.ends_at().is_some_and(|at| at <= self.now()) {
                self.turn.pass();
            }
            self.expire().await;
            if self.end_with_transaction() {
                return;
            }
            if self.given_up && self.window.is_empty() {
                self.given_up = false;
                self.identity.bump();
            }
            if !self.recovering {
                self.pull();
                if self.fail_if_recreated() {
                    continue;
                }
                self.send_pending().await;
            }
            if self.window.is_empty() {
                self.throttled = None;
                let batcher = self.queue.batcher.lock();
                if batcher.closed && batcher.is_empty() {
                    return;
                }
            }
            self.wait().await;
        }
    }

    /// Whether batches carry the producer's identity.
    fn is_stamped(&self) -> bool {
        self.scope.is_some() || self.shared.options.idempotence
    }

    fn now(&self) -> Monotonic {
        self.shared.client.options.clock.monotonic()
    }

    fn attempt_timeout(&self) -> Duration {
        let given = self.shared.options.request_timeout;
        given.saturating_add(given.min(ANSWER_SLACK))
    }

    /// Until when the node delays batches for a quota, if it has ever said so.
    fn delayed_until(&self) -> Option<Monotonic> {
        self.stream.as_ref().and_then(|(stream, _)| stream.delayed_until())
    }

    /// When an attempt that began at `since` times out. A busy node reads a batch only after it has answered earlier ones, and
    /// then responds in time by itself. A copy would only add to its load, so the timeout counts while the stream is silent.
    fn attempt_ends(&self, since: Monotonic) -> Monotonic {
        let active_until = self.stream.as_ref().and_then(|(stream, _)| stream.active_until());
        since.max(active_until.unwrap_or(since)).plus(self.attempt_timeout())
    }

    /// Whether the node is slow because of a quota.
    fn is_delayed(&self) -> bool {
        self.delayed_until().is_some_and(|until| self.now() < until.plus(self.attempt_timeout()))
    }

    /// When to ask whether the leader still leads, as a batch has waited for long.
    fn leader_check_at(&self) -> Option<Monotonic> {
        let since = self.window.iter().find_map(|sent| match &sent.state {
            State::Waiting { since, .. } => Some(*since),
            _ => None,
        });
        since.map(|since| since.max(self.leader_checked).plus(leader_check_delay(self.latency)))
    }

    fn any_waiting(&self) -> bool {
        self.window.iter().any(Sent::is_waiting)
    }

    /// The partition remembers a producer's last few batches and knows a repeat by them. So the oldest batch
    /// without an answer may have that many behind it, also counting those that have theirs.
    fn has_room(&self) -> bool {
        let span = self.window.front().map_or(0, |oldest| self.next_number - oldest.number);
        span < self.shared.options.in_flight as u64
    }

    /// How many batches at the front of the window may be in flight. A divided batch can overfill the window.
    fn sendable(&self) -> usize {
        let oldest = self.window.front().map_or(0, |sent| sent.number);
        let in_flight = self.shared.options.in_flight as u64;
        let within = self.window.iter().take_while(|sent| sent.number - oldest < in_flight).count();
        self.window.iter().take(within).position(|sent| sent.mixes_ids).map_or(within, |index| index + 1)
    }

    /// Whether the leader's node has so many batches to answer that few large ones are faster than many small ones.
    fn is_leader_busy(&self) -> bool {
        self.stream.as_ref().is_some_and(|(stream, _)| stream.is_busy())
    }

    /// Whether a batch that is not full may go without lingering: none is in flight, and it is the partition's turn.
    fn may_send_early(&mut self, now: Monotonic) -> bool {
        if !self.window.is_empty() || !self.queue.batcher.lock().is_gathering() {
            return false;
        }
        self.stream.as_ref().is_none_or(|(stream, _)| !stream.is_alive() || self.turn.ask(&stream.turns, now))
    }

    /// Fills the window with batches whose time has come.
    fn pull(&mut self) {
        let now = self.now();
        self.linger = None;
        let linger = self.shared.options.linger;
        // Without an end, a batch waits for its partition's turn, which wakes this pipeline.
        let linger = if !linger.is_zero() && self.is_leader_busy() { Duration::MAX } else { linger };
        while !self.given_up && self.has_room() {
            let idle = self.may_send_early(now);
            let next = self.queue.batcher.lock().next(now, linger, idle);
            match next {
                Next::Batch(batch) => self.admit(batch),
                Next::Linger(rest) => {
                    self.linger = Some(rest);
                    return;
                }
                Next::Nothing => return,
            }
        }
    }

    fn admit(&mut self, pending: PendingBatch) {
        let (compression, body) = pack(self.shared.options.compression, pending.body.freeze());
        let header = BatchHeader {
            record_count: pending.count,
            base_timestamp: pending.base_timestamp,
            producer: self.is_stamped().then(|| self.identity.stamp(pending.count)),
            transactional: self.scope.is_some(),
            compression,
            schema_id: pending.schema_id,
            crc32c: 0,
        };
        let header = header.with_checksum(&body);
        self.window.push_back(Sent {
            id: pending.id,
            number: self.next_number,
            since: pending.since,
            tried: pending.since,
            held: pending.held,
            atomic: pending.atomic,
            mixes_ids: !pending.atomic && (1..pending.count).contains(&pending.with_id),
            expected_offset: pending.expected_offset,
            queue: pending.queue,
            completion: Completion::Whole(pending.done),
            batch: Batch { header, body },
            state: State::Pending,
            outcome_unknown: false,
            trace: pending.trace,
        });
        self.next_number += 1;
    }

    /// Sends what is pending, in order, unless it is not the time or what is on the way went elsewhere.
    async fn send_pending(&mut self) {
        let sendable = self.sendable();
        if !self.window.iter().take(sendable).any(Sent::is_pending)
            || self.pause_until.is_some_and(|at| at > self.now())
        {
            return;
        }
        self.pause_until = None;
        let leader = match self.leader() {
            Ok(leader) => leader,
            Err(error) => return self.retry_unsent(error),
        };
        self.tried = self.tried.max(leader.term);
        let same = self.stream.as_ref().filter(|(stream, term)| {
            stream.is_alive() && *term == leader.term && stream.endpoint == leader.endpoint
        });
        if same.is_none() {
            if self.any_waiting() {
                return; // they must have their answers first, or order would be lost
            }
            match self.shared.streams.to(&leader.endpoint).await {
                Ok(stream) => self.stream = Some((stream, leader.term)),
                Err(error) => {
                    self.note_target(&leader);
                    return self.retry_unsent(error);
                }
            }
        }
        let Some((stream, _)) = self.stream.clone() else { return };
        if self.scope.as_ref().is_some_and(|scope| !scope.touch()) {
            return; // it was aborted meanwhile, perhaps before anything was sent
        }
        for place in 0..sendable {
            if !self.window[place].is_pending() {
                continue;
            }
            if let Some(trace) = &mut self.window[place].trace {
                trace.goes_to(leader.node, &leader.endpoint);
            }
            let request = self.request(&self.window[place]);
            match stream.submit(request, self.shared.options.request_timeout).await {
                Ok(answer) => {
                    let since = self.now();
                    let sent = &mut self.window[place];
                    if !sent.outcome_unknown {
                        sent.tried = since;
                    }
                    sent.state = State::Waiting { answer, since };
                }
                Err(_) if stream.is_alive() && self.is_delayed() => {
                    self.pause_until = Some(self.now());
                    return;
                }
                Err(error) => {
                    stream.abandon("the stream is not accepting batches");
                    return self.retry_unsent(error);
                }
            }
        }
    }

    /// The topic's id in the current metadata.
    fn topic_id(&self) -> Option<String> {
        let id = self.routes.borrow().topic(self.topic.as_str()).map(|route| route.topic_id.clone());
        id.filter(|id| !id.is_empty())
    }

    fn request(&self, sent: &Sent) -> v1::ProduceRequest {
        v1::ProduceRequest {
            correlation_id: self.shared.streams.next_correlation(),
            topic: self.topic.as_str().to_owned(),
            partition: self.partition.get() as i32,
            batch: Some(batch_to_wire(&sent.batch)),
            timeout_ms: wire_ms(self.shared.options.request_timeout),
            expected_offset: sent.expected_offset.map(|offset| offset.get() as i64),
            topic_id: self.stored_in.clone().or_else(|| self.topic_id()),
            transactional_id: self.scope.as_ref().map(|scope| scope.transactional_id.clone()),
            traceparent: sent.trace.as_ref().map_or_else(String::new, |trace| trace.traceparent()),
            tracestate: sent.trace.as_ref().map_or_else(String::new, |trace| trace.tracestate()),
            jobs: self.shared.sends_jobs.load(std::sync::atomic::Ordering::Relaxed),
            queue: sent.queue.clone().unwrap_or_default(),
            copies: self.shared.sends_copies.load(std::sync::atomic::Ordering::Relaxed),
        }
    }

    fn leader(&self) -> Result<LeaderHint> {
        let routes = self.routes.borrow();
        let name = format!("{}/{}", self.topic, self.partition);
        let Some(leadership) = routes.leadership(self.topic.as_str(), self.partition) else {
            let message = format!("partition {name} is not in the cluster metadata");
            return Err(Error::retriable(Reason::UnknownTopicOrPartition, message));
        };
        leadership.leader.clone().ok_or_else(|| {
            let message = format!("partition {name} currently has no leader");
            Error::retriable(Reason::LeaderNotAvailable, message)
        })
    }

    /// Schedules a retry of the pending batches, which could not be sent.
    fn retry_unsent(&mut self, error: Error) {
        if error.is_wrong_cluster() {
            // Recovery fails the batches, as it does after a node's refusal.
            for sent in self.window.iter_mut().filter(|sent| sent.is_pending()) {
                sent.state = State::Answered(Err(error.clone().into()));
            }
            self.recovering = true;
            self.queue.wake.notify_one();
            return;
        }
        for sent in self.window.iter_mut().filter(|sent| sent.is_pending()) {
            if let Some(trace) = &mut sent.trace {
                trace.retried(&self.shared.client.tracing, &error);
            }
        }
        self.schedule_retry(error);
    }

    /// The batches that wait are to go there.
    fn note_target(&mut self, leader: &LeaderHint) {
        for sent in self.window.iter_mut().filter(|sent| sent.is_pending()) {
            if let Some(trace) = &mut sent.trace {
                trace.goes_to(leader.node, &leader.endpoint);
            }
        }
    }

    /// Notes a failure and sets the pause before the next attempt.
    fn schedule_retry(&mut self, error: Error) {
        let error = self.shared.client.pool.addresses.explain_redirect(error);
        let has_backlog = error.metadata().contains_key("max_backlog");
        self.throttled = has_backlog.then(|| self.shared.client.outcomes.throttle(&self.topic));
        let random = &*self.shared.client.options.random;
        let went_elsewhere =
            self.shared.client.metadata.hint(self.topic.as_str(), self.partition, error.leader());
        // These waits are part of normal operation, so they need no new metadata and do not use up the retry budget.
        let is_expected = error.reason() == Some(Reason::ConcurrentTransactions) || self.throttled.is_some();
        let pause = if is_expected {
            self.backoff.soon(random, error.retry_after())
        } else {
            self.shared.budget.pause(self.backoff.pause(random, error.retry_after()))
        };
        // The first hop to a leader that was just named needs no pause.
        let pause = if went_elsewhere && self.backoff.failures() == 1 { Duration::ZERO } else { pause };
        if !went_elsewhere && !is_expected {
            self.shared.client.metadata.refresh_after(&error);
        }
        tracing::debug!(
            target: RETRIES, topic = %self.topic, partition = %self.partition, %error, pause_ms = pause.as_millis() as u64, "retrying the produce request"
        );
        self.pause_until = Some(self.now().plus(pause));
        self.last_error = Some(error);
    }

    /// Waits for the next thing to do: an answer, a record, a new leader or a deadline.
    async fn wait(&mut self) {
        let now = self.now();
        let sleep = self.next_deadline(now).map(|at| at.since(now));
        let answer = self.window.iter_mut().enumerate().find_map(|(place, sent)| match &mut sent.state {
            State::Waiting { answer, .. } => Some((place, answer)),
            _ => None,
        });
        let (place, answer) = answer.unzip();
        let answered = async {
            match answer {
                Some(answer) => answer
                    .await
                    .unwrap_or_else(|_| Err(Error::outcome_unknown("the stream was abandoned").into())),
                None => std::future::pending().await,
            }
        };
        let slept = async {
            match sleep {
                Some(time) => tokio::time::sleep(time).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            attempt = answered => self.take_answer(place.unwrap_or(0), attempt),
            () = self.queue.wake.notified() => {}
            () = self.turn.granted(|| self.shared.client.options.clock.monotonic()) => {}
            changed = self.routes.changed() => {
                if changed.is_ok() {
                    self.reroute();
                }
            }
            () = slept => {}
        }
    }

    fn next_deadline(&self, now: Monotonic) -> Option<Monotonic> {
        let options = &self.shared.options;
        let linger = self.linger.map(|rest| now.plus(rest));
        let attempt = self.window.iter().find_map(|sent| match &sent.state {
            State::Waiting { since, .. } => Some(self.attempt_ends(*since)),
            _ => None,
        });
        let delivery = self.window.front().map(|sent| sent.ends_at(options.delivery_timeout));
        let waiting = || self.queue.batcher.lock().oldest().map(|since| since.plus(options.delivery_timeout));
        let delivery = delivery.or_else(waiting);
        let times = [linger, attempt, delivery, self.pause_until, self.abandon_at, self.leader_check_at()];
        times.into_iter().flatten().chain(self.turn.ends_at()).min()
    }

    fn take_answer(&mut self, place: usize, attempt: Attempt) {
        self.turn.pass();
        self.recovering |= attempt.is_err();
        if attempt.is_ok() && self.scope.is_some() && self.stored_in.is_none() {
            self.stored_in = self.topic_id();
        }
        let now = self.now();
        if let Some(sent) = self.window.get_mut(place) {
            if let (State::Waiting { since, .. }, Ok(_)) = (&sent.state, &attempt) {
                self.latency = now.since(*since);
            }
            self.recovering |= attempt.as_ref().is_ok_and(|stored| sent.is_partial_duplicate(stored));
            sent.state = State::Answered(attempt);
        }
        while let Some(State::Answered(Ok(_))) = self.window.front().map(|sent| &sent.state) {
            if let Some(front @ Sent { state: State::Answered(Ok(stored)), .. }) = self.window.front() {
                if front.is_partial_duplicate(stored) {
                    break; // `recover` divides it
                }
                let stored = stored.clone();
                self.backoff.reset();
                self.throttled = None;
                self.given_up = false; // what came before it was stored, or this could not be
                self.shared.budget.earn();
                if let Some(sent) = self.window.pop_front() {
                    self.settle(sent, Ok(stored));
                }
            }
        }
    }

    /// Leaders have changed: batches that wait for one are sent, and an older leader gets little time to answer.
    fn reroute(&mut self) {
        let Ok(leader) = self.leader() else { return };
        if self.stream.as_ref().is_none_or(|(_, term)| leader.term > *term) {
            if self.any_waiting() {
                let at = self.now().plus(OLD_LEADER_GRACE);
                self.abandon_at.get_or_insert(at);
            } else if leader.term > self.tried {
                self.pause_until = None;
            }
        }
    }

    fn settle(&self, mut sent: Sent, outcome: Result<Stored>) {
        self.note(outcome.as_ref().err());
        if let Err(error) = &outcome {
            self.queue.keys.note_failure(error);
        }
        self.traced(&mut sent, outcome.as_ref());
        self.complete(sent, outcome);
    }

    /// Its span is over, if it has one.
    fn traced(&self, sent: &mut Sent, outcome: std::result::Result<&Stored, &Error>) {
        if let Some(trace) = sent.trace.take() {
            let header = &sent.batch.header;
            self.over(*trace, sent.since, header.record_count, header.producer, outcome);
        }
    }

    fn over(
        &self,
        trace: SendTrace,
        since: Monotonic,
        records: u32,
        stamp: Option<flotilla_types::ProducerStamp>,
        outcome: std::result::Result<&Stored, &Error>,
    ) {
        let (topic, partition) = (self.topic.as_str(), self.partition);
        let sending = Sending { topic, partition, since, records, stamp, outcome };
        self.shared.client.tracing.sent(trace, &sending);
    }

    fn log_failure(&self, error: &Error) {
        if self.scope.is_none() {
            tracing::debug!(target: crate::FAILED_SENDS, "failed to produce to {}/{}: {error}", self.topic, self.partition);
        }
    }

    /// A batch that never left ends.
    fn end_unsent(&self, mut batch: PendingBatch, error: Error) {
        self.log_failure(&error);
        if let Some(trace) = batch.trace.take() {
            self.over(*trace, batch.since, batch.count, None, Err(&error));
        }
        let _ = batch.done.send(Settled::All(Err(error)));
        self.shared.settled(&self.queue, batch.id, batch.held);
    }

    /// A batch that is not stored fails the transaction it belongs to.
    fn note(&self, error: Option<&Error>) {
        if let (Some(scope), Some(error)) = (&self.scope, error) {
            scope.fail(error);
        }
    }

    /// Once its transaction is over, or can only be aborted, nothing is sent or waited for any more: the
    /// abort fences what is still in flight.
    fn end_with_transaction(&mut self) -> bool {
        let Some(why) = self.scope.as_ref().and_then(|scope| scope.why_over()) else { return false };
        for sent in std::mem::take(&mut self.window) {
            self.settle(sent, Err(why.clone()));
        }
        let waiting = {
            let mut batcher = self.queue.batcher.lock();
            batcher.closed = true;
            batcher.take_all()
        };
        for batch in waiting {
            self.end_unsent(batch, why.clone());
        }
        true
    }

    fn name(&self) -> String {
        format!("{}/{}", self.topic, self.partition)
    }
}

/// The result of an attempt that is not waited for any more.
fn unanswered(why: &str) -> Attempt {
    Err(Refused::from(Error::outcome_unknown(why)))
}

/// When a batch ends that has waited since then. Partitions remember for a limited time what they have stored: one that may
/// be stored, first by an attempt of `tried`, could be stored twice if it were sent again later.
fn end_of(since: Monotonic, tried: Option<Monotonic>, delivery_timeout: Duration) -> Monotonic {
    let delivery = since.plus(delivery_timeout);
    tried.map_or(delivery, |tried| delivery.min(tried.plus(limits::PRODUCER_REPEAT_MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_may_be_stored_is_not_sent_again_for_longer_than_it_is_remembered() {
        let at = |minutes: u64| Monotonic(Duration::from_secs(60 * minutes));
        let hour = Duration::from_secs(3_600);
        assert_eq!(end_of(at(1), None, hour), at(61), "nothing is stored");
        assert_eq!(end_of(at(1), Some(at(30)), hour), at(34));
        assert_eq!(end_of(at(1), Some(at(2)), Duration::from_secs(120)), at(3), "its time is over sooner");
    }
}
