//! Batches of sampled traces that may yet be handed out: what their `deliver` spans are made of.
//!
//! In memory, the newest only, and empty while nothing is sampled: then a fetch pays one look at a number. A
//! batch that is read long after it was written, or after its leader changed to a node that did not see it come,
//! is fetched without a span; a queue's span for it has no duration.

use super::{FetchPartition, FetchedBatch, FetchedPartition, Reader};
use flotilla_types::trace::{CONVERSATION_ID, Carried, SpanKind, TRACEPARENT, TraceContext, correlation_of};
use flotilla_types::{BatchFormat, Compression, Monotonic, Offset, ShardId, TopicName, record};
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Batches that are remembered, of all partitions.
const BATCHES_MAX: usize = 4096;
/// Spans that one fetch makes.
const SPANS_MAX: usize = 32;
/// Larger bodies are not looked into.
const BODY_MAX_BYTES: usize = 1 << 20;

/// A batch whose produce is sampled.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Noted {
    pub base_offset: Offset,
    /// The parent where its records have none: what appended them.
    pub above: TraceContext,
    pub committed: Monotonic,
}

/// The newest such batches of a node.
#[derive(Debug, Default)]
pub(crate) struct Deliveries {
    count: AtomicUsize,
    noted: Mutex<Batches>,
}

#[derive(Debug, Default)]
struct Batches {
    of_shard: HashMap<ShardId, VecDeque<Noted>>,
    order: VecDeque<ShardId>,
}

impl Deliveries {
    /// A batch was applied here. In offset order per shard, unless its state was replaced.
    pub fn note(&self, shard: ShardId, noted: Noted) {
        let mut all = self.noted.lock();
        let batches = all.of_shard.entry(shard).or_default();
        batches.push_back(noted);
        all.order.push_back(shard);
        while all.order.len() > BATCHES_MAX
            && let Some(oldest) = all.order.pop_front()
        {
            if let Some(batches) = all.of_shard.get_mut(&oldest) {
                batches.pop_front();
                if batches.is_empty() {
                    all.of_shard.remove(&oldest);
                }
            }
        }
        self.count.store(all.order.len(), Ordering::Release);
    }

    /// Whether there can be none.
    pub fn is_empty(&self) -> bool {
        self.count.load(Ordering::Acquire) == 0
    }

    /// When a batch was committed, if it is remembered.
    pub fn committed(&self, shard: ShardId, base_offset: Offset) -> Option<Monotonic> {
        self.find(shard, base_offset).map(|noted| noted.committed)
    }

    fn find(&self, shard: ShardId, base_offset: Offset) -> Option<Noted> {
        let all = self.noted.lock();
        let batches = all.of_shard.get(&shard)?;
        batches.iter().rev().find(|noted| noted.base_offset == base_offset).copied()
    }
}

/// The offset, the parent context and the correlation id of each `deliver` span for a batch's records from `from` on.
pub(super) fn contexts(
    batch: &FetchedBatch,
    noted: &Noted,
    from: Offset,
) -> Vec<(Offset, TraceContext, Option<String>)> {
    let mut plain = Vec::new();
    let body: &[u8] = match (batch.header.format(), batch.header.compression) {
        _ if batch.body.len() > BODY_MAX_BYTES || batch.decompressed_bound() > 4 * BODY_MAX_BYTES => &[],
        (BatchFormat::Native, Compression::None) => &batch.body,
        // A body that does not decode is rejected on produce.
        _ => match batch.decode(&mut plain) {
            Ok(_) => &plain,
            Err(_) => &[],
        },
    };
    let records = record::locate(body, batch.base_offset, batch.last_offset_delta).unwrap_or_default();
    let sampled = records.iter().flat_map(|located| {
        let headers = record::headers(&body[located.bytes.clone()]).unwrap_or_default();
        let parents = headers.into_iter().filter(|(key, _)| *key == TRACEPARENT);
        let parents = parents.filter_map(|(_, value)| Carried::read(value).context());
        let (offset, bytes) = (located.offset, &body[located.bytes.clone()]);
        parents.filter(|context| context.sampled).map(move |context| (offset, context, correlation_of(bytes)))
    });
    let mut found: Vec<_> = sampled.take(SPANS_MAX).collect();
    if found.is_empty() {
        let correlation_id = records.first().and_then(|first| correlation_of(&body[first.bytes.clone()]));
        return vec![(
            records.first().map_or(batch.base_offset, |first| first.offset),
            noted.above,
            correlation_id,
        )];
    }
    found.retain(|(offset, ..)| *offset >= from);
    found
}

impl Reader {
    /// Makes the `deliver` spans of what is handed out.
    pub(super) fn tell_deliveries(
        &self,
        asked: &FetchPartition,
        answer: &FetchedPartition,
        reading: &super::Reading,
    ) {
        let deliveries = &self.deliveries;
        if deliveries.is_empty() || answer.batches.is_empty() {
            return;
        }
        let now = self.clock.monotonic();
        let mut left = SPANS_MAX;
        for batch in &answer.batches {
            let stored_offset = *reading.stored_offsets.get(&batch.base_offset).unwrap_or(&batch.base_offset);
            let Some(noted) = deliveries.find(reading.shard.id(), stored_offset) else { continue };
            for (offset, above, correlation_id) in
                contexts(batch, &noted, asked.offset).into_iter().take(left)
            {
                left -= 1;
                self.tell_delivery(
                    &answer.topic,
                    answer.partition.to_string(),
                    offset,
                    above,
                    correlation_id,
                    (noted.committed, now),
                );
            }
        }
    }

    fn tell_delivery(
        &self,
        topic: &TopicName,
        partition: String,
        offset: Offset,
        above: TraceContext,
        correlation_id: Option<String>,
        (committed, now): (Monotonic, Monotonic),
    ) {
        let Some(begun) = self.tracer.begin(Some(above), 0.0) else { return };
        let span = self
            .span(format!("deliver {topic}"), SpanKind::Internal, begun.place, (committed, now))
            .with("messaging.operation.name", "deliver")
            .with("messaging.destination.name", topic.to_string())
            .with("messaging.destination.partition.id", partition)
            .with_some(CONVERSATION_ID, correlation_id)
            .with("messaging.flotilla.offset", offset.get())
            .with("messaging.flotilla.queue_ms", now.since(committed).as_millis() as u64);
        self.tracer.record(span);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::trace::{SpanId, TraceId};

    fn noted(offset: u64) -> Noted {
        let above = TraceContext {
            trace: TraceId::new(1).unwrap(),
            span: SpanId::new(offset + 1).unwrap(),
            sampled: true,
        };
        Noted { base_offset: Offset(offset), above, committed: Monotonic::default() }
    }

    #[test]
    fn the_newest_are_remembered_and_no_more() {
        let deliveries = Deliveries::default();
        assert!(deliveries.is_empty());
        let most = BATCHES_MAX as u64;
        deliveries.note(ShardId(2000), noted(7));
        for offset in 0..most {
            deliveries.note(ShardId(1024 + (offset % 3) as u32), noted(offset));
        }
        assert!(deliveries.find(ShardId(2000), Offset(7)).is_none(), "the oldest went");
        assert!(!deliveries.noted.lock().of_shard.contains_key(&ShardId(2000)));
        assert!(deliveries.find(ShardId(1024), Offset(0)).is_some());
        assert!(deliveries.find(ShardId(1025), Offset(0)).is_none());
        assert_eq!(deliveries.count.load(Ordering::Relaxed), BATCHES_MAX);
    }
}
