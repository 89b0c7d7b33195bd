//! Fetches for Kafka clients: batches in Kafka's format, with permissions and errors per partition.

use super::{FetchedBatch, FetchedPartition, Reader, Request, empty};
use crate::context::Context;
use flotilla_types::record::kafka;
use flotilla_types::{BatchFormat, BatchHeader, Failure, Offset, TimestampMs, TopicName};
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
        for partition in std::mem::take(&mut request.partitions) {
            let response = FetchedPartition { error: denial(&partition.topic), ..empty(&partition) };
            if response.error.is_some() {
                request.max_wait = Duration::ZERO;
            } else {
                request.partitions.push(partition);
            }
            responses.push(response);
        }
        let request = Request { sparse: true, filter: None, ..request };
        let fetched = self.long_poll(context, request, BatchFormat::Kafka).await;
        for (response, read) in responses.iter_mut().filter(|response| response.error.is_none()).zip(fetched)
        {
            let from = response.next_offset;
            // The permission may have been revoked during the long poll.
            if let Some(failure) = denial(&response.topic) {
                response.error = Some(failure);
            } else if read.error.is_some() {
                *response = FetchedPartition { batches: Vec::new(), next_offset: from, ..read };
            } else {
                *response = read;
                fill_gap(response, from, self.clock.wall());
            }
        }
        responses
    }
}

/// Adds a control batch to a response that ends in a gap. Kafka's protocol has no `next_offset`: a client advances only
/// past batches that it has received, and some clients ignore empty ones.
fn fill_gap(response: &mut FetchedPartition, from: Offset, now: TimestampMs) {
    let last = response.batches.last();
    let (end, term) = last.map_or((from, response.leader_epoch), |batch| (batch.end_offset(), batch.term));
    if end >= response.next_offset {
        return;
    }
    let body = kafka::commit_marker(now);
    response.batches.push(FetchedBatch {
        base_offset: Offset(response.next_offset.get() - 1),
        last_offset_delta: None,
        term,
        append_time: now,
        header: BatchHeader::new(1).with_kafka_format().with_checksum(&body),
        body: body.into(),
    });
}

#[cfg(test)]
pub(crate) mod tests;
