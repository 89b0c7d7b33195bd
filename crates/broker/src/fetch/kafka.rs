//! Fetches for Kafka clients: batches in Kafka's format, with permissions and errors per partition.
//!
//! A fetch is not split at `fetch_max_partitions`, because `min_bytes` and `max_bytes` apply to the whole request.
//!
//! An empty batch cannot advance a client over a gap: kafka-go returns to offset 1 after one. A transaction marker can, but
//! kafka-go and kafka-python 2.0 deliver it as a record.

use super::{FetchedBatch, FetchedPartition, Reader, Request, empty};
use crate::context::Context;
use flotilla_types::record::kafka;
use flotilla_types::{BatchFormat, BatchHeader, Failure, Offset, TopicName};
use std::time::Duration;

impl Reader {
    /// `denial` returns the error for a topic that the caller may not read.
    pub async fn fetch_kafka(
        &self,
        context: &Context,
        mut request: Request,
        denial: impl Fn(&TopicName) -> Option<Failure>,
    ) -> Vec<FetchedPartition> {
        self.metrics.fetch_requests.inc();
        let mut responses = Vec::with_capacity(request.partitions.len());
        let mut before = once_per_topic(&denial);
        for partition in std::mem::take(&mut request.partitions) {
            let response = FetchedPartition { error: before(&partition.topic), ..empty(&partition) };
            if response.error.is_some() {
                request.max_wait = Duration::ZERO;
            } else {
                request.partitions.push(partition);
            }
            responses.push(response);
        }
        let request = Request { sparse: true, filter: None, ..request };
        let fetched = self.long_poll(context, request, BatchFormat::Kafka).await;
        let mut after = once_per_topic(&denial);
        for (response, read) in responses.iter_mut().filter(|response| response.error.is_none()).zip(fetched)
        {
            let from = response.next_offset;
            // The permission may have been revoked during the long poll.
            if let Some(failure) = after(&response.topic) {
                response.error = Some(failure);
            } else if read.error.is_some() {
                *response = FetchedPartition { batches: Vec::new(), next_offset: from, ..read };
            } else {
                *response = read;
                self.fill_gap(response, from);
            }
        }
        responses
    }

    /// Kafka's protocol has no `next_offset`: a client advances only past batches that it has received. A response that
    /// covers only a gap therefore gets a transaction marker. Some clients deliver a marker as a record, so it is sent only
    /// where Kafka would have one: compaction keeps the last record, so only aborted records leave a gap at the end.
    fn fill_gap(&self, response: &mut FetchedPartition, from: Offset) {
        let end = response.next_offset;
        if !response.batches.is_empty() || end <= from {
            return;
        }
        let (has_aborted, is_skipped) = self.gap_causes(response, from).unwrap_or_default();
        if is_skipped || (response.compacted && end < response.last_stable && !has_aborted) {
            // The next batch did not fit in this response. The client repeats the fetch.
            response.next_offset = from;
            return;
        }
        let now = self.clock.wall();
        let body = kafka::commit_marker(now);
        response.batches.push(FetchedBatch {
            base_offset: Offset(end.get() - 1),
            last_offset_delta: None,
            term: response.leader_epoch,
            append_time: now,
            header: BatchHeader::new(1).with_kafka_format().with_checksum(&body),
            body: body.into(),
        });
    }

    /// Whether a gap has aborted records, and whether it has only skipped offsets.
    fn gap_causes(&self, response: &FetchedPartition, from: Offset) -> Option<(bool, bool)> {
        let (routes, end) = (self.routes(), response.next_offset);
        let (_, placed) = routes.find(&response.topic, response.partition, None).ok()?;
        self.shard(placed.shard)?.read(|state| {
            let partition = state.partition()?;
            let has_aborted = !partition.transactions().aborted_between(from, end).is_empty();
            Some((has_aborted, partition.skipped().count_between(from.get(), end.get()) == 0))
        })
    }
}

/// Reuses a result for consecutive partitions of a topic.
fn once_per_topic(
    denial: impl Fn(&TopicName) -> Option<Failure>,
) -> impl FnMut(&TopicName) -> Option<Failure> {
    let mut last: Option<(TopicName, Option<Failure>)> = None;
    move |topic| {
        last.take_if(|(name, _)| *name != *topic);
        last.get_or_insert_with(|| (topic.clone(), denial(topic))).1.clone()
    }
}

#[cfg(test)]
pub(crate) mod tests;
