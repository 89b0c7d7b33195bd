//! Retention in a partition with queue groups. Retention by time waits for the first unsettled record of every group, unless
//! that has a copy.
//! Retention by size, `max_retention_delay` and an operator's trim do not, but first return replayed records to the dead letters.

use crate::core::{DropCause, ForcedTrim, SaveDeadLetters, of_queues};
use crate::queue::QueueManager;
use crate::queue::dead_letters::format::{self, DeadLetter};
use crate::queue::dead_letters::inherit::{Facts, withheld};
use crate::queue::dead_letters::owner::owning_queue;
use crate::queue::partition::read_queue;
use crate::queue::types::error::Error;
use crate::queue::types::names::{letters_group, topic_of};
use crate::routes::TopicRoute;
use flotilla_machine::queue::{Cause, End, Queue, Settlement};
use flotilla_raft::Shard;
use flotilla_types::{Offset, TimestampMs};
use futures::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Longest time that a trim waits for dead letters to be stored.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);
const STORE_POLL: Duration = Duration::from_millis(20);
/// Bytes of a dead-letter topic that one round searches for its first dead letter, in steps.
const SEARCH_STEP_BYTES: usize = 1 << 20;
const SEARCH_STEPS: usize = 64;

impl SaveDeadLetters for QueueManager {
    fn save<'a>(&'a self, shard: &'a Shard, end: Offset, cause: DropCause) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let Err(error) = self.settle_aborted_below(shard, end).await {
                tracing::debug!(shard = %shard.id(), %error, "cannot settle aborted records before a trim");
            }
            if let Err(error) = self.skip_excluded_below(shard, end).await {
                tracing::debug!(shard = %shard.id(), %error, "cannot skip filtered records before a trim");
            }
            if let Err(error) = self.store_letters_below(shard, end, cause).await {
                tracing::warn!(shard = %shard.id(), %error, "cannot save dead letters before a trim");
            }
        })
    }
}

impl QueueManager {
    /// Proposes to delete the settled records below `if_settled` and all records below `forced`. Returns whether the
    /// log start moves. The outcome is not awaited: the caller's next round repeats a lost proposal.
    pub(crate) fn propose_trim(
        &self,
        shard: &Arc<Shard>,
        if_settled: Offset,
        forced: ForcedTrim,
        now: TimestampMs,
    ) -> bool {
        let choose = || {
            let first_unsettled = of_queues(shard, Queue::retained_from).into_iter().map(|(_, at)| at).min();
            let progress = shard.progress();
            let log_start = if_settled.min(first_unsettled.unwrap_or(if_settled)).max(forced.safe_end(shard));
            // Jobs that retention has passed precede the log start.
            let first = first_unsettled.map_or(progress.log_start, |first| first.min(progress.log_start));
            let log_start = Some(log_start.min(progress.high_watermark)).filter(|to| *to > first)?;
            tracing::debug!(shard = %shard.id(), from = %progress.log_start, to = %log_start, "retention advances the log start offset");
            Some(log_start)
        };
        let Some((trim, proposal)) = self.propose_log_start(shard, now, choose) else { return false };
        let (core, shard) = (self.core.clone(), shard.clone());
        self.background.spawn(async move {
            match proposal.await {
                Ok(_) => core.report_dropped(&shard, &trim, forced.cause),
                Err(error) => {
                    tracing::debug!(shard = %shard.id(), %error, "trim postponed to the next round");
                }
            }
        });
        true
    }

    /// Like `propose_trim`, if the log start can pass unsettled jobs because their records were copied.
    pub(crate) fn propose_passing_trim(&self, shard: &Shard, if_settled: Offset, now: TimestampMs) -> bool {
        let first = |of: fn(&Queue) -> Option<Offset>| {
            of_queues(shard, of).into_iter().map(|(_, at)| at).fold(if_settled, Offset::min)
        };
        let log_start = first(Queue::logged_from);
        log_start > first(Queue::retained_from).max(shard.progress().log_start)
            && self.propose_keeping_jobs(shard, log_start, now)
    }

    /// The first record that must stay because its dead letter has no copy, or may get none. `None` if the groups' dead-letter
    /// topics store copies.
    #[crate::boxed]
    pub(crate) async fn first_referenced<'a>(
        &'a self,
        topic: &'a TopicRoute,
        shard: &'a Shard,
    ) -> Option<Offset> {
        let routes = self.routes();
        let (source, (_, partition, _)) = (Facts::of(&routes, &topic.name)?, routes.of_shard(shard.id())?);
        // A job that dies during the search is not below the start of its group.
        let groups = of_queues(shard, |queue| {
            (queue.policy().copy_value && queue.dead_letters() > 0)
                .then(|| (queue.policy().clone(), queue.start()))
        });
        let first = AtomicU64::new(u64::MAX);
        for (group, (policy, start)) in groups {
            let name = topic_of(&policy, &topic.name, &group);
            if withheld(&routes, (&source, &group), &name, Facts::of(&routes, &name)).is_none() {
                continue;
            }
            first.fetch_min(start.get(), Ordering::Relaxed);
            let visit = |letter: &DeadLetter| {
                if !letter.is_copy && (letter.topic_id, letter.partition) == (topic.id, partition) {
                    first.fetch_min(letter.offset.get(), Ordering::Relaxed);
                }
                false
            };
            if self.has_letters(&name, &visit).await.is_err() {
                return Some(Offset(0));
            }
        }
        Some(Offset(first.into_inner())).filter(|first| first.get() < u64::MAX)
    }

    /// Finds the groups that keep expired records although no job has been due for as long as the retention.
    #[crate::boxed]
    pub(crate) async fn check_delays(&self, shard: &Shard, retention: Option<Duration>) {
        let mut delayed = Vec::new();
        for (group, _) in self.past_retention(shard) {
            let depth = self.depth_here(shard, &group).await.unwrap_or_default();
            if depth.delayed > 0 && depth.oldest_age < retention {
                delayed.push((shard.id(), group));
            }
        }
        let mut known = self.notices.delayed_groups.lock();
        known.retain(|(id, _)| *id != shard.id());
        known.extend(delayed);
    }

    /// Lets retention remove ordinary records at the start of a dead-letter topic, below `end`. They are never replayed or
    /// purged.
    pub(crate) async fn skip_to_first_letter(&self, shard: &Arc<Shard>, end: Offset) -> Result<(), Error> {
        let group = letters_group()?;
        let start = read_queue(shard, &group, Queue::start);
        let Some(from) = start.filter(|start| *start < end) else { return Ok(()) };
        let queue = self.serve(shard.id(), &group).await?;
        if owning_queue(shard, &queue.place.topic).is_some() {
            // That queue decides which dead letters are kept.
            return queue.settle_all(vec![Settlement::Finish { from, to: end }]).await;
        }
        let mut to = from;
        for step in 0..SEARCH_STEPS {
            // Usually the first record is a dead letter.
            let bytes = if step == 0 { 1 } else { SEARCH_STEP_BYTES };
            let (batches, read_to) = self.log.read_records(shard, to, bytes).await?;
            let first_letter = batches.iter().find_map(|batch| {
                batch.offsets(to).find(|offset| {
                    let stored_in = (queue.place.topic.clone(), queue.place.partition);
                    let record = batch.log_record(*offset);
                    record.and_then(|record| format::read(&record, stored_in, *offset)).is_some()
                })
            });
            let is_done = first_letter.is_some() || read_to <= to || read_to >= end;
            to = first_letter.unwrap_or(read_to).max(to);
            if is_done {
                break;
            }
        }
        if to > from {
            queue.settle_all(vec![Settlement::Finish { from, to }]).await?;
        }
        Ok(())
    }

    /// Runs before a trim deletes the records below `end`. A replayed record has given up its dead letter,
    /// so it becomes one again. Waits briefly until the dead letters below `end` are stored.
    async fn store_letters_below(&self, shard: &Shard, end: Offset, cause: DropCause) -> Result<(), Error> {
        let reason = match cause {
            DropCause::Size => "replayed, but not settled before the topic reached retention_bytes",
            DropCause::Delay => "replayed, but not settled within the topic's max_retention_delay",
            DropCause::Trim => "replayed, but not settled before the topic was trimmed",
        };
        let replayed = of_queues(shard, |queue| {
            let expire = |(offset, record): (Offset, &flotilla_machine::queue::Record)| {
                let how =
                    End::Rejected { cause: Cause::Expired, reason: reason.to_owned(), delivered_at: None };
                Settlement::End { offset, since: record.since, how }
            };
            let replayed = queue.replayed(end).filter(|(offset, _)| queue.pending(*offset).is_none());
            Some(replayed.map(expire).collect::<Vec<_>>()).filter(|all| !all.is_empty())
        });
        for (group, settlements) in replayed {
            self.serve(shard.id(), &group).await?.settle_all(settlements).await?;
        }
        let dead_below = |end: Offset| {
            let last =
                |queue: &Queue| queue.dead().map(|(offset, _)| offset).take_while(|at| *at < end).last();
            of_queues(shard, last).into_iter().map(|(_, offset)| offset).max()
        };
        let Some(last) = dead_below(end) else { return Ok(()) };
        let stored = async {
            while dead_below(last.next()).is_some() {
                tokio::time::sleep(STORE_POLL).await;
            }
        };
        let timed_out = |_| Error::Unavailable("its dead letters were not stored in time".to_owned());
        tokio::time::timeout(STORE_TIMEOUT, stored).await.map_err(timed_out)
    }
}
