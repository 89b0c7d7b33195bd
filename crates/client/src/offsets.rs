//! Offset lookups on a partition's leader: the start offset, the end offset or the offset at a timestamp.

use crate::call;
use crate::client::Inner;
use crate::connection::{DECODE_MAX_BYTES, Lane};
use crate::error::{Class, Error, Result};
use crate::retry::{Backoff, RETRIES};
use crate::traces::{Around, ended};
pub use flotilla_proto::convert::log::Position as OffsetQuery;
use flotilla_proto::convert::log::{Isolation, isolation_to_wire, position_to_wire};
use flotilla_proto::v1;
use flotilla_proto::v1::log_client::LogClient;
pub use flotilla_types::skipped::SkippedOffsets;
use flotilla_types::{Offset, PartitionId, Reason, TimestampMs};
use std::time::Duration;

/// A look at one partition takes no longer at one node.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of an offset lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    /// The partition.
    pub partition: PartitionId,
    /// The offset. If the requested time is later than all records, this is the end offset of the partition.
    pub offset: Offset,
    /// For a lookup by time, the append time of the batch at that offset. Otherwise 0.
    pub timestamp: TimestampMs,
    /// False if the lookup was by time and no record was appended at or after that time.
    pub found: bool,
}

/// Asks the leader, following it, until `timeout`.
pub(crate) async fn list(
    client: &Inner,
    topic: &str,
    partition: PartitionId,
    query: OffsetQuery,
    isolation: Isolation,
    timeout: Duration,
) -> Result<ListedOffset> {
    Ok(list_with_gaps(client, topic, partition, query, isolation, timeout).await?.0)
}

/// Like [`list`], with the partition's skipped offsets.
pub(crate) async fn list_with_gaps(
    client: &Inner,
    topic: &str,
    partition: PartitionId,
    query: OffsetQuery,
    isolation: Isolation,
    timeout: Duration,
) -> Result<(ListedOffset, SkippedOffsets)> {
    let mut around = client.tracing.around(None);
    let outcome = follow(client, topic, partition, query, isolation, timeout, &mut around).await;
    ended(&client.tracing, around, outcome)
}

async fn follow(
    client: &Inner,
    topic: &str,
    partition: PartitionId,
    query: OffsetQuery,
    isolation: Isolation,
    timeout: Duration,
    around: &mut Option<Box<Around>>,
) -> Result<(ListedOffset, SkippedOffsets)> {
    let clock = &client.options.clock;
    let deadline = clock.monotonic().plus(timeout);
    let mut backoff = Backoff::default();
    loop {
        let error = match once(client, topic, partition, query, isolation, around.as_deref()).await {
            Ok(found) => return Ok(found),
            Err(error) => client.pool.addresses.explain_redirect(error),
        };
        let went_elsewhere = client.metadata.hint(topic, partition, error.leader());
        let pause = backoff.pause(&*client.options.random, error.retry_after());
        let pause = if went_elsewhere && backoff.failures() == 1 { Duration::ZERO } else { pause };
        if error.class() == Class::Fatal || deadline.since(clock.monotonic()) <= pause {
            return Err(error);
        }
        if !went_elsewhere {
            client.metadata.refresh_after(&error);
        }
        if let Some(around) = around {
            around.retried(&client.tracing, &error);
        }
        tracing::debug!(target: RETRIES, %error, pause_ms = pause.as_millis() as u64, "retrying the offset lookup");
        tokio::time::sleep(pause).await;
    }
}

async fn once(
    client: &Inner,
    topic: &str,
    partition: PartitionId,
    query: OffsetQuery,
    isolation: Isolation,
    around: Option<&Around>,
) -> Result<(ListedOffset, SkippedOffsets)> {
    client.metadata.load(topic).await;
    let routes = client.metadata.routes();
    let name = || format!("partition {topic}/{partition}");
    let leadership = routes.leadership(topic, partition).ok_or_else(|| {
        Error::retriable(
            Reason::UnknownTopicOrPartition,
            format!("{} is not in the cluster metadata", name()),
        )
    })?;
    let leader = leadership.leader.as_ref().ok_or_else(|| {
        Error::retriable(Reason::LeaderNotAvailable, format!("{} currently has no leader", name()))
    })?;
    // The end comes first: a record that is appended between the two answers is not passed over.
    let positions = [OffsetQuery::Latest, query];
    let positions = if matches!(query, OffsetQuery::At(_)) { &positions[..] } else { &positions[1..] };
    let query = |position: &OffsetQuery| v1::list_offsets_request::Query {
        topic: topic.to_owned(),
        partition: partition.get() as i32,
        position: Some(position_to_wire(*position)),
    };
    let request = v1::ListOffsetsRequest {
        queries: positions.iter().map(query).collect(),
        isolation_level: isolation_to_wire(isolation),
    };
    let stamp = around.map(|around| &around.stamp);
    let answer = call::at(client, &leader.endpoint, Lane::Control, ATTEMPT_TIMEOUT, stamp, |channel| {
        let mut client = LogClient::new(channel).max_decoding_message_size(DECODE_MAX_BYTES);
        let request = request.clone();
        async move { client.list_offsets(request).await }
    });
    let mut results = answer.await?.results;
    if let Some(error) = results.iter_mut().find_map(|result| result.error.take()) {
        return Err(Error::from_wire(error).context(name()));
    }
    // The last answer with an offset: of a time that is later than every record there is only the end.
    let asked = results.len() == positions.len();
    let found = results.last().is_some_and(|result| result.offset >= 0);
    match results.iter().rev().find(|result| result.offset >= 0).filter(|_| asked) {
        Some(result) => {
            let timestamp = if found { result.timestamp_ms } else { 0 };
            let listed = ListedOffset { partition, offset: Offset(result.offset as u64), timestamp, found };
            let gaps = result
                .gaps
                .iter()
                .map(|gap| (Offset(gap.start_offset as u64), Offset(gap.end_offset as u64)));
            Ok((listed, SkippedOffsets(gaps.collect())))
        }
        None => Err(Error::outcome_unknown(format!("{}: the response contains no offset", name()))),
    }
}
