//! The task behind all transactions of a node: it tells partitions and groups what the coordinators led here
//! decided, until all of them know, and ends transactions that take too long.
//!
//! What there is to do follows from the replicated state, so that a new leader does what an old one left. A
//! marker that is written twice is written once.

use super::lead::look;
use super::mark::{AT_ONCE, Mark, WriteMarkers};
use super::{Error, TransactionCoordinator};
use crate::context::{Traced, current, traced};
use crate::forward::Component;
use crate::groups;
use crate::telemetry::metrics::CauseLabel;
use flotilla_machine::transactions::{Answer as Decided, Change, Command, Decision, State};
use flotilla_types::error::Describe;
use flotilla_types::trace::{Begun, SpanIds, SpanKind};
use flotilla_types::{GroupId, Mutant, NodeId, ShardId, TransactionalId, planted};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// With nothing to do, it looks around this often all the same.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// Pauses between two counts of what is open, and two looks for idle ids.
const MEASURE_EVERY: Duration = Duration::from_secs(1);
const FORGET_EVERY: Duration = Duration::from_secs(600);
/// Pauses between two tries to tell an end.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// A transaction that could not be ended for being late is looked at again after this.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

impl TransactionCoordinator {
    pub(crate) async fn keep_transactions(self: Arc<Self>) {
        let mut measured = self.clock.monotonic();
        let mut forgotten = measured;
        loop {
            self.notice_led();
            self.follow_changes();
            let due = self.local.state.lock().timers.due(self.clock.monotonic());
            for (shard, id) in due {
                let this = self.clone();
                self.background.spawn(async move { this.time_out(shard, id).await });
            }
            let now = self.clock.monotonic();
            if now.since(measured) >= MEASURE_EVERY {
                self.measure_transactions();
                measured = now;
            }
            if now.since(forgotten) >= FORGET_EVERY {
                self.forget_idle_ids().await;
                forgotten = now;
            }
            let wait = self.local.next_due().map_or(LOOK_EVERY, |at| at.since(now).min(LOOK_EVERY));
            tokio::select! {
                () = self.local.work.notified() => {}
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    /// Takes over what this node leads since the last look: ends go on being told, open transactions are
    /// given what is left of their time, at most all of it.
    fn notice_led(self: &Arc<Self>) {
        for placed in &self.routes().coordinators {
            let leadership = self.shard(placed.shard).map(|shard| shard.leadership());
            let Some(leadership) = leadership.filter(|leadership| leadership.can_serve()) else {
                self.local.end(placed.shard);
                continue;
            };
            let before = self.local.state.lock().led.insert(placed.shard, leadership.term);
            if before != Some(leadership.term) {
                self.local.connections.start_term(placed.shard, leadership.term);
                self.look_at_all(placed.shard);
            }
        }
    }

    fn look_at_all(self: &Arc<Self>, id: ShardId) {
        let Some(shard) = self.led(id) else { return };
        let found = look(&shard, |transactions| {
            let ending: Vec<_> = transactions.ending().map(|(id, _)| id.clone()).collect();
            let ongoing: Vec<_> = transactions
                .ongoing()
                .map(|(id, found)| (id.clone(), found.timeout_ms(), found.started_at()))
                .collect();
            (ending, ongoing)
        });
        let Ok((ending, ongoing)) = found else { return };
        for (name, timeout_ms, started_at) in ongoing {
            self.watch_time(id, name, timeout_ms, started_at);
        }
        for name in ending {
            self.drive_soon(id, name);
        }
    }

    fn watch_time(&self, shard: ShardId, id: TransactionalId, timeout_ms: u32, started_at: Option<i64>) {
        let timeout = i64::from(timeout_ms);
        let ends = started_at.map_or(timeout, |at| at.saturating_add(timeout) - self.clock.wall());
        let left = Duration::from_millis(ends.clamp(0, timeout) as u64);
        let at = self.clock.monotonic().plus(left);
        let mut state = self.local.state.lock();
        if state.led.contains_key(&shard) {
            state.timers.set((shard, id), at);
        }
    }

    fn follow_changes(self: &Arc<Self>) {
        let (changes, missed) = {
            let mut state = self.local.state.lock();
            let missed = std::mem::take(&mut state.missed);
            (std::mem::take(&mut state.changes), missed)
        };
        if missed {
            let led: Vec<ShardId> = self.local.state.lock().led.keys().copied().collect();
            led.into_iter().for_each(|shard| self.look_at_all(shard));
        }
        for (shard, change) in changes {
            if self.led(shard).is_some() {
                self.follow_change(shard, change);
            }
        }
    }

    fn follow_change(self: &Arc<Self>, id: ShardId, change: Change) {
        let Change { id: name, producer, epoch, from, state, cause } = change;
        if state == State::Ongoing {
            let Some(shard) = self.led(id) else { return };
            let found = look(&shard, |transactions| {
                let found = transactions.get(&name).filter(|found| found.epoch() == epoch);
                found.map(|found| (found.timeout_ms(), found.started_at()))
            });
            if let Ok(Some((timeout_ms, started_at))) = found {
                self.watch_time(id, name, timeout_ms, started_at);
            }
            return;
        }
        self.local.state.lock().timers.clear(&(id, name.clone()));
        if from == State::Ongoing {
            let commit = state.decided() == Some(true);
            let cause = cause.map_or("unknown", |cause| cause.name());
            let label = CauseLabel { cause: if commit { "committed" } else { cause } };
            self.metrics.transactions_ended.get_or_create(&label).inc();
            if commit {
                tracing::debug!(id = %name, %producer, %epoch, "transaction committed");
            } else {
                tracing::info!(id = %name, %producer, %epoch, cause, "transaction aborted");
            }
        }
        if state.is_ending() {
            self.drive_soon(id, name);
        }
    }

    /// Tells an end, unless another task does.
    fn drive_soon(self: &Arc<Self>, shard: ShardId, id: TransactionalId) {
        let key = (shard, id);
        if !self.local.state.lock().driven.insert(key.clone()) {
            return;
        }
        let this = self.clone();
        self.background.spawn(async move {
            this.drive(&key).await;
            this.local.state.lock().driven.remove(&key);
            // Another decision may have come in the very moment.
            let again = this.led(key.0).is_some_and(|shard| {
                look(&shard, |all| all.get(&key.1).is_some_and(|found| found.decision().is_some()))
                    .unwrap_or(false)
            });
            if again {
                this.drive_soon(key.0, key.1);
            }
        });
    }

    async fn drive(&self, (shard, id): &(ShardId, TransactionalId)) {
        let mut pause = PAUSE_MIN;
        let mut call: Option<Arc<Traced>> = None;
        loop {
            let Some(coordinator) = self.led(*shard) else { return };
            let found = look(&coordinator, |transactions| {
                let found = transactions.get(id)?;
                let partitions: Vec<ShardId> = found.partitions().keys().copied().collect();
                let groups: Vec<GroupId> = found.groups().iter().cloned().collect();
                Some((found.decision()?, partitions, groups))
            });
            let Ok(Some((decision, partitions, groups))) = found else { return };
            if call.is_none() {
                let context = self.local.take_trace(id, decision.epoch);
                let begun = context.and_then(|context| self.tracer.begin(Some(context), 0.0));
                // A call of its own without a span of its own: its parent is the call that ended the transaction.
                call = begun.zip(context).map(|(begun, context)| {
                    let place = SpanIds { context, parent: begun.place.parent };
                    Traced::new(Begun { place, ..begun })
                });
            }
            let members = partitions.len() + groups.len();
            let tell = async {
                tokio::join!(self.tell_partitions(decision, partitions), self.tell_groups(decision, groups))
            };
            let (partitions, groups) = traced(call.clone(), tell).await;
            if partitions.len() + groups.len() == members {
                self.local.waiters.offer(id, decision).await;
                if look(&coordinator, |all| all.get(id)?.decision()).ok().flatten() != Some(decision) {
                    return;
                }
            }
            if !partitions.is_empty() || !groups.is_empty() {
                pause = PAUSE_MIN;
                let now = self.clock.wall();
                let command =
                    Command::Settled { id: id.clone(), epoch: decision.epoch, partitions, groups, now };
                match traced(call.clone(), self.rule(id, &coordinator, command)).await {
                    Ok(Decided::Settled { complete: true }) => return,
                    Ok(_) => {}
                    Err(error) => tracing::debug!(%id, %error, "retrying the completion of a transaction"),
                }
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    /// Answers the partitions that know, and those that are no more.
    pub(super) async fn tell_partitions(
        &self,
        decision: Decision,
        partitions: Vec<ShardId>,
    ) -> BTreeSet<ShardId> {
        let routes = self.routes();
        let mut told = BTreeSet::new();
        let mut by_node: BTreeMap<NodeId, Vec<Mark>> = BTreeMap::new();
        let last = partitions.last().copied();
        for shard in partitions {
            if planted(Mutant::TxnMarkerSkipped) && Some(shard) == last {
                told.insert(shard);
                continue;
            }
            match routes.of_shard(shard) {
                Some((_, _, placed)) => {
                    if let Some(node) = self.who_leads(placed) {
                        let Decision { producer, epoch, commit } = decision;
                        by_node.entry(node).or_default().push(Mark { shard, producer, epoch, commit });
                    }
                }
                // It was given out, and no topic has it any more.
                None if shard < routes.next_shard => _ = told.insert(shard),
                None => {}
            }
        }
        let calls = by_node.iter().flat_map(|(node, marks)| {
            marks.chunks(AT_ONCE).map(|chunk| self.send_markers(*node, chunk.to_vec()))
        });
        for answer in join_all(calls).await {
            match answer {
                Ok(shards) => told.extend(shards),
                Err(other) => tracing::debug!(%other, "retrying the completion of a transaction"),
            }
        }
        told
    }

    /// Sends markers to one node. Records a span if the request that ended the transaction is sampled.
    async fn send_markers(&self, node: NodeId, marks: Vec<Mark>) -> Result<Vec<ShardId>, Error> {
        let above = current();
        let place = above.as_ref().and_then(|call| self.tracer.child(call.context()));
        let Some((above, place)) = above.zip(place) else {
            return self.send(node, WriteMarkers { marks }).await;
        };
        let begun = self.clock.monotonic();
        let name = self.marker_name(marks.iter().map(|mark| mark.shard));
        let call = Traced::new(Begun { place, origin: above.begun.origin });
        let answer = traced(Some(call), self.send(node, WriteMarkers { marks })).await;
        let span = self
            .span(name, SpanKind::Client, place, (begun, self.clock.monotonic()))
            .with("messaging.flotilla.peer", node.get());
        self.tracer.record(match &answer {
            Ok(_) => span,
            Err(error) => span.failed(error.describe().reason.name(), error.to_string()),
        });
        answer
    }

    pub(super) async fn tell_groups(&self, decision: Decision, groups: Vec<GroupId>) -> BTreeSet<GroupId> {
        let tell = |group: GroupId| async move {
            let end = groups::commit::EndTransaction {
                group: group.clone(),
                producer: decision.producer,
                epoch: decision.epoch,
                commit: decision.commit,
            };
            match self.groups.call(end).await {
                Ok(()) => Some(group),
                Err(other) => {
                    tracing::debug!(%group, %other, "retrying the completion of a transaction");
                    None
                }
            }
        };
        join_all(groups.into_iter().map(tell)).await.into_iter().flatten().collect()
    }

    /// A transaction's time is over.
    async fn time_out(&self, shard: ShardId, id: TransactionalId) {
        let Some(coordinator) = self.led(shard) else { return };
        let open = look(&coordinator, |transactions| {
            let found = transactions.get(&id).filter(|found| found.state() == State::Ongoing);
            found.map(|found| (found.epoch(), found.timeout_ms()))
        });
        let Ok(Some((epoch, timeout_ms))) = open else { return };
        let command = Command::TimeOut { id: id.clone(), epoch, now: self.clock.wall() };
        match self.rule(&id, &coordinator, command).await {
            Ok(Decided::TimedOut) => {
                tracing::warn!(%id, %epoch, timeout_ms, "transaction timed out and was aborted");
            }
            Ok(_) => {}
            Err(error) => {
                tracing::warn!(%id, %error, "cannot abort a timed-out transaction yet");
                let at = self.clock.monotonic().plus(AGAIN_AFTER);
                let mut state = self.local.state.lock();
                if state.led.contains_key(&shard) {
                    state.timers.set_if_absent((shard, id), at);
                }
            }
        }
    }
}
