//! An answer on its way. Dropping it stops the waiting, not the batch.

use super::in_sync::Required;
use super::session::TrackedBatch;
use super::stages::Timed;
use super::{Answer, Error, ProduceTrace, Writer};
use crate::core::admission::{OVERLOADED_BACKOFF, PartitionPermit, Permit};
use crate::transactions::lead::JoinTransaction;
use flotilla_machine::Outcome;
use flotilla_machine::partitions::Refusal;
use flotilla_raft::{Proposal, ProposeError, Shard};
use flotilla_types::trace::{Journey, Stage};
use flotilla_types::{Monotonic, TimestampMs};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Sleep;

/// How often a waiting batch checks whether its leader is isolated. It shares the timer of its timeout, so a batch that
/// commits sooner does no extra work.
const ISOLATION_INTERVAL: Duration = Duration::from_millis(500);

/// The answer to a produce, in time or at its deadline.
#[derive(Debug)]
pub struct Pending {
    state: State,
    trace: Option<Box<ProduceTrace>>,
    throttle_time: Duration,
    tracked: Option<TrackedBatch>,
    /// The timestamp that the leader gave the records.
    append_time: Option<TimestampMs>,
    required: Option<Box<Required>>,
}

#[derive(Debug)]
enum State {
    Refused(Option<Error>),
    /// It waits for its transaction's coordinator.
    Queued(oneshot::Receiver<Result<Box<InFlight>, Error>>),
    Waiting(Box<InFlight>),
    /// Committed, but not yet on all required replicas.
    Replicating(Answer, oneshot::Receiver<Result<(), Error>>),
}

/// A proposed batch: what it holds until its outcome is known.
pub(super) struct InFlight {
    writer: Arc<Writer>,
    shard: Arc<Shard>,
    proposal: Option<Proposal>,
    held: Option<(Permit, PartitionPermit)>,
    size: (u32, usize),
    journey: Arc<Journey>,
    proposed: Monotonic,
    patience: Duration,
    timer: Pin<Box<Sleep>>,
    /// The part of `patience` that remains when the timer fires.
    remaining: Duration,
    /// Identifies the batch's transaction, if it has one.
    join: Option<JoinTransaction>,
}

impl std::fmt::Debug for InFlight {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("InFlight").field("size", &self.size).finish_non_exhaustive()
    }
}

impl Pending {
    fn new(state: State) -> Self {
        Self {
            state,
            trace: None,
            throttle_time: Duration::ZERO,
            tracked: None,
            append_time: None,
            required: None,
        }
    }

    pub(super) fn refused(error: Error) -> Self {
        Self::new(State::Refused(Some(error)))
    }

    pub(super) fn queued(proposed: oneshot::Receiver<Result<Box<InFlight>, Error>>) -> Self {
        Self::new(State::Queued(proposed))
    }

    pub(super) fn waiting(in_flight: InFlight) -> Self {
        Self::new(State::Waiting(Box::new(in_flight)))
    }

    pub(super) fn with_trace(self, trace: Box<ProduceTrace>) -> Self {
        Self { trace: Some(trace), ..self }
    }

    pub(super) fn with_configs(self, append_time: Option<TimestampMs>, required: Option<Required>) -> Self {
        Self { append_time, required: required.map(Box::new), ..self }
    }

    /// The timestamp of the stored records, if the topic replaces timestamps with the append time.
    pub fn log_append_time(&self, answer: &Answer) -> Option<TimestampMs> {
        self.append_time.map(|own| if answer.duplicate { answer.append_time } else { own })
    }

    pub(super) fn with_tracked(self, tracked: Option<TrackedBatch>) -> Self {
        Self { tracked, ..self }
    }

    pub(crate) fn with_throttle_time(self, throttle_time: Duration) -> Self {
        Self { throttle_time, ..self }
    }

    /// How long the caller's quota will delay its next batch.
    pub fn throttle_time(&self) -> Duration {
        self.throttle_time
    }

    /// Takes the batch's trace. Later calls return `None`.
    pub fn take_trace(&mut self) -> Option<Box<ProduceTrace>> {
        self.trace.take()
    }

    fn finish(&mut self, result: Result<Answer, Error>) -> Result<Answer, Error> {
        match self.tracked.take() {
            Some(tracked) => tracked.finish(result),
            None => result,
        }
    }
}

impl InFlight {
    pub fn new(
        writer: Arc<Writer>,
        (shard, proposal): (Arc<Shard>, Proposal),
        held: (Permit, PartitionPermit),
        size: (u32, usize),
        journey: Arc<Journey>,
        patience: Duration,
        join: Option<JoinTransaction>,
    ) -> Self {
        let proposed = journey.passed(Stage::Proposed).unwrap_or_else(|| writer.clock.monotonic());
        let timer = Box::pin(tokio::time::sleep(patience.min(ISOLATION_INTERVAL)));
        Self {
            writer,
            shard,
            proposal: Some(proposal),
            held: Some(held),
            size,
            journey,
            proposed,
            patience,
            timer,
            remaining: patience.saturating_sub(ISOLATION_INTERVAL),
            join,
        }
    }

    /// If the partition rejected the batch because its transaction has ended, queries the coordinator for the cause.
    /// Returns the state that waits for the resulting error.
    fn query_cause(&mut self, result: &Result<Answer, Error>) -> Option<State> {
        let Err(stale @ Error::Refused(Refusal::InvalidProducerEpoch { .. })) = result else { return None };
        let join = self.join.take()?;
        let time_left = self.patience.saturating_sub(self.writer.clock.monotonic().since(self.proposed));
        let (writer, stale, size) = (Arc::clone(&self.writer), stale.clone(), self.size);
        let (sender, receiver) = oneshot::channel();
        self.writer.background.spawn(async move {
            let cause = writer.transactions.end_cause(join, time_left).await;
            let error = cause.map_or(stale, |cause| Error::Transaction(Box::new(cause)));
            writer.note_answer(&Err(error.clone()), size);
            let _ = sender.send(Err(error));
        });
        Some(State::Queued(receiver))
    }

    /// Ready at the timeout, or once this node cannot learn the outcome.
    fn poll_failure(&mut self, context: &mut Context<'_>) -> Poll<Error> {
        loop {
            ready!(self.timer.as_mut().poll(context));
            if self.remaining.is_zero() {
                return Poll::Ready(Error::TimedOut(self.patience));
            }
            if !self.shard.leadership().can_serve() && !self.shard.reaches_majority() {
                let why = "the leader lost contact with a majority of the replicas; the batch may still be appended";
                return Poll::Ready(Error::outcome_unknown(why.to_owned()));
            }
            let next = self.timer.deadline() + self.remaining.min(ISOLATION_INTERVAL);
            self.remaining = self.remaining.saturating_sub(ISOLATION_INTERVAL);
            self.timer.as_mut().reset(next);
        }
    }

    /// The caller has stopped waiting, but the batch may still be in memory: its permit stays with it.
    fn abandon(&mut self) {
        if let (Some(proposal), Some(held)) = (self.proposal.take(), self.held.take()) {
            self.writer.metrics.produce_abandoned.inc();
            self.writer.background.spawn(async move {
                let _ = proposal.await;
                drop(held);
            });
        }
    }

    /// Returns the batch's permits. The caller may poll long after the commit, so the time is that of the journey.
    fn release(&mut self, is_committed: bool) {
        if let Some((_, of_partition)) = self.held.take().filter(|_| is_committed)
            && let Some(ticket) = &of_partition.ticket
            && let Some(applied) = self.journey.passed(Stage::Applied)
        {
            let base_time = |voters: &_| self.writer.serving().ok()?.host.base_commit_time(voters);
            ticket.record_commit((self.proposed, applied), base_time);
        }
    }

    /// What consensus and the log writer took for it.
    fn note_stages(&self) {
        let Self { writer, journey, .. } = self;
        let exemplar = journey.place().map(|place| writer.exemplar(place.context.trace));
        let note = |stage, from, to| {
            if let (Some(from), Some(to)) = (journey.passed(from), journey.passed(to)) {
                writer.record_stage(stage, Monotonic::since(to, from), exemplar);
            }
        };
        note(Timed::Append, Stage::Proposed, Stage::Appended);
        note(Timed::Fsync, Stage::Appended, Stage::Synced);
        note(Timed::Replicate, Stage::Appended, Stage::Quorum);
        note(Timed::Apply, Stage::Quorum, Stage::Applied);
        writer.record_stage(Timed::Commit, writer.clock.monotonic().since(self.proposed), exemplar);
    }

    fn answer(&self, outcome: Result<Outcome, ProposeError>) -> Result<Answer, Error> {
        match outcome {
            Ok(Outcome::Appended { base_offset, append_time, log_start, duplicate }) => {
                self.note_stages();
                Ok(Answer { base_offset, append_time, log_start, duplicate })
            }
            Ok(Outcome::AppendRefused(refusal)) => Err(Error::Refused(refusal)),
            Ok(_) => Err(Error::outcome_unknown("unexpected result of an append".to_owned())),
            Err(ProposeError::NotLeader { leader }) => {
                Err(Error::LeaderMoved(self.writer.routes().hint(leader)))
            }
            Err(ProposeError::Unavailable { why }) => Err(Error::Unavailable(why.to_owned())),
            Err(error @ ProposeError::Overloaded) => {
                Err(Error::Behind { why: error.to_string(), retry_after: OVERLOADED_BACKOFF })
            }
            Err(ProposeError::Stopped) => Err(Error::Unavailable("it is stopped on this node".to_owned())),
            Err(ProposeError::Frozen) => Err(Error::ReadOnly(Box::new(crate::routes::retired_failure()))),
            Err(ProposeError::Broken { why }) => Err(Error::Broken(why)),
            Err(ProposeError::LevelTooLow(error)) => Err(Error::LevelTooLow(error)),
            Err(error @ ProposeError::OutcomeUnknown { .. }) => {
                Err(Error::outcome_unknown(error.to_string()))
            }
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.abandon();
    }
}

impl Future for InFlight {
    type Output = Result<Answer, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        let proposal = this.proposal.as_mut().expect("not polled after it was ready");
        let answer = if let Poll::Ready(outcome) = Pin::new(proposal).poll(context) {
            this.proposal = None;
            this.release(outcome.is_ok());
            this.answer(outcome)
        } else {
            let error = ready!(this.poll_failure(context));
            this.abandon();
            Err(error)
        };
        Poll::Ready(answer)
    }
}

impl Future for Pending {
    type Output = Result<Answer, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        loop {
            match &mut this.state {
                State::Refused(error) => {
                    let error = error.take().expect("not polled after it was ready");
                    return Poll::Ready(this.finish(Err(error)));
                }
                State::Waiting(in_flight) => {
                    let result = ready!(Pin::new(&mut **in_flight).poll(context));
                    let Some(querying) = in_flight.query_cause(&result) else {
                        in_flight.writer.note_answer(&result, in_flight.size);
                        let (Ok(answer), Some(required)) = (&result, this.required.take()) else {
                            return Poll::Ready(this.finish(result));
                        };
                        let (sender, receiver) = oneshot::channel();
                        let elapsed = in_flight.writer.clock.monotonic().since(in_flight.proposed);
                        in_flight.writer.background.spawn(async move {
                            sender.send(required.replicated(elapsed).await).ok();
                        });
                        this.state = State::Replicating(answer.clone(), receiver);
                        continue;
                    };
                    this.state = querying;
                }
                State::Replicating(answer, replicated) => {
                    let stopping = |_| Err(Error::outcome_unknown("the node is stopping".to_owned()));
                    let result = ready!(Pin::new(replicated).poll(context)).unwrap_or_else(stopping);
                    let result = result.map(|()| answer.clone());
                    return Poll::Ready(this.finish(result));
                }
                State::Queued(proposed) => {
                    let Poll::Ready(proposed) = Pin::new(proposed).poll(context) else {
                        return Poll::Pending;
                    };
                    this.state = match proposed {
                        Ok(Ok(in_flight)) => State::Waiting(in_flight),
                        Ok(Err(error)) => State::Refused(Some(error)),
                        // Its task is gone with the node's others: it may have been proposed.
                        Err(_) => {
                            State::Refused(Some(Error::outcome_unknown("the node is stopping".to_owned())))
                        }
                    };
                }
            }
        }
    }
}
