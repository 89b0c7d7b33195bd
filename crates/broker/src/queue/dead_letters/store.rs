//! Appends dead letters to their topic.
//!
//! A record that has failed permanently stays unsettled until its dead letter is stored. A new leader resumes the work,
//! and the dead-letter topic deduplicates repeated appends.

use super::format::{self, Source};
use super::settle::Finish;
use crate::forward::Component;
use crate::queue::manager::append_once::{AppendOnce, UniqueRecord};
use crate::queue::manager::{Key, QueueManager};
use crate::queue::partition::{QueuePartition, TopicPartition};
use crate::queue::state::decisions::finished;
use crate::queue::types::error::Error;
use crate::queue::types::names::letters_group;
use crate::queue::types::stack;
use crate::telemetry::metrics::CauseLabel;
use flotilla_machine::queue::Record;
use flotilla_types::trace::{CONVERSATION_ID, Carried, correlation_of};
use flotilla_types::{Offset, limits, record};
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of dead letters per append.
const BATCH_RECORDS: usize = 100;
/// The size limit of an append. The first dead letter is included even if it is larger.
const BATCH_BYTES: usize = 2 << 20;
/// A record is copied only if it fits into a batch together with this much for the dead-letter headers.
const HEADERS_BYTES: usize = 16 << 10;
/// The bounds of the exponential backoff between attempts.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

impl QueueManager {
    /// Spawns a task that stores a group's pending dead letters in a partition, unless one is already running.
    pub(crate) fn spawn_dead_lettering(self: &Arc<Self>, key: Key) {
        if !self.local.dead_lettering.lock().insert(key.clone()) {
            return;
        }
        let manager = Arc::clone(self);
        self.background.spawn(async move {
            manager.store_dead_letters(&key).await;
            manager.local.dead_lettering.lock().remove(&key);
        });
    }

    /// Runs until no dead letters are pending or this node stops serving the group.
    async fn store_dead_letters(&self, (shard, group): &Key) {
        let mut backoff = BACKOFF_MIN;
        while !self.is_draining() {
            let Ok(queue) = self.serve(*shard, group).await else { return };
            if queue.is_read_only() {
                return;
            }
            // Wait until the proposals of a failed attempt are applied. A late one could otherwise settle a record that
            // a replay has just reopened.
            let decided =
                if backoff > BACKOFF_MIN { queue.propose(Vec::new()).await } else { Ok(Vec::new()) };
            let stored = match decided {
                Ok(_) => self.store_batch(&queue).await,
                Err(error) => Err(error),
            };
            match stored {
                // Parked dead jobs are taken in steps.
                Ok(0) if queue.take_dead().await == Ok(true) => {}
                Ok(0) => return,
                Ok(_) => backoff = BACKOFF_MIN,
                Err(error) => {
                    self.metrics.queue_dead_letters_failed.inc();
                    tracing::warn!(%group, topic = %queue.place.topic, partition = %queue.place.partition, %error,
                        "dead letters cannot be stored yet");
                    tokio::time::sleep(backoff).await;
                    backoff = (backoff * 2).min(BACKOFF_MAX);
                }
            }
        }
    }

    /// Stores one batch of dead letters and returns their number.
    async fn store_batch(&self, queue: &Arc<QueuePartition>) -> Result<usize, Error> {
        let (dead, definition) = queue.read_state(|state| {
            let dead = state.dead().take(BATCH_RECORDS).map(|(offset, record)| (offset, record.clone()));
            (dead.collect::<Vec<(Offset, Record)>>(), state.definition())
        })?;
        if dead.is_empty() {
            return Ok(0);
        }
        let finish = |(offset, _): &(Offset, Record)| finished(*offset);
        if !definition.stores_dead_letters() {
            queue.settle_all(dead.iter().map(finish).collect()).await?;
            queue.count("discarded", dead.len() as u64);
            return Ok(dead.len());
        }
        let policy = definition.policy;
        let (shard, withheld) = self.destination(&queue.place.topic, &queue.group, &policy).await?;
        // Creates the group that keeps retention by time from removing the letters.
        self.call(Finish { group: letters_group()?, shard, offsets: Vec::new() }).await?;
        let (mut letters, mut bytes) = (Vec::with_capacity(dead.len()), 0);
        let partitions = self.topic_route(&queue.place.topic).ok().filter(|_| policy.order_by_key);
        let partitions = partitions.map(|topic| (topic.resolved.partitioner, topic.partitions.len() as u32));
        for (offset, state) in &dead {
            // The next record would be read and copied only to be left out.
            if bytes >= BATCH_BYTES {
                break;
            }
            let original = queue.original(*offset).await?;
            let TopicPartition { ref topic, topic_id, partition } = queue.place;
            let source =
                Source { topic, topic_id, partition, offset: *offset, group: &queue.group, partitions };
            let fits = original
                .as_ref()
                .is_none_or(|original| original.record.len() + HEADERS_BYTES <= limits::BODY_MAX_BYTES);
            let record = match &withheld {
                Some(why) => format::write_withheld(&source, state, why),
                None => format::write(&source, state, original.as_ref(), policy.copy_value && fits),
            };
            bytes += record.len();
            if bytes > BATCH_BYTES && !letters.is_empty() {
                break;
            }
            let died_at = state.dead.as_ref().map_or(0, |death| death.at);
            let schema_id = original.as_ref().and_then(|original| original.schema_id);
            let timestamp = original.map_or(died_at, |original| original.timestamp);
            letters.push(UniqueRecord { id: source.id(state.since), timestamp, record, schema_id });
        }
        self.call(AppendOnce { shard, records: letters.clone() }).await?;
        let stored = &dead[..letters.len()];
        queue.settle_all(stored.iter().map(finish).collect()).await?;
        if let Some(why) = withheld {
            tracing::warn!(group = %queue.group, topic = %queue.place.topic, %why, "dead letters were stored without a copy");
        }
        queue.record_dead_letters(stored, &letters);
        queue.count("dead_letter", stored.len() as u64);
        Ok(stored.len())
    }
}

impl QueuePartition {
    /// Records the metrics, log events and spans of stored dead letters.
    fn record_dead_letters(&self, stored: &[(Offset, Record)], letters: &[UniqueRecord]) {
        let now = self.core.clock.monotonic();
        for ((offset, state), letter) in stored.iter().zip(letters) {
            let Some(death) = &state.dead else { continue };
            let cause = death.cause.name();
            self.core.metrics.queue_dead_letters.get_or_create(&CauseLabel { cause }).inc();
            let correlation_id = correlation_of(&letter.record);
            tracing::info!(group = %self.group, topic = %self.place.topic, partition = %self.place.partition,
                %offset, cause, failures = state.failures, correlation_id, "record dead-lettered");
            let parts = record::Parts::read(&letter.record).ok();
            let context = parts.and_then(|parts| Carried::read(parts.traceparent?).context());
            let Some(span) = self.span("dead-letter", (context, *offset), (now, now)) else { continue };
            let span = span
                .with_some(CONVERSATION_ID, correlation_id)
                .with("messaging.flotilla.cause", cause)
                .with("messaging.flotilla.reason", stack::split(&death.reason).0.to_owned())
                .with("messaging.flotilla.attempt", state.failures);
            self.core.tracer.record(span);
        }
    }
}
