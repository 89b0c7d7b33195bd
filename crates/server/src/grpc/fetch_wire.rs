//! Conversions of the messages that `Log.Fetch` and `Log.Consume` share.

use crate::grpc::count;
use flotilla_broker::fetch::{self, FetchedPartition};
use flotilla_broker::routes::Routes;
use flotilla_filter::Filter;
use flotilla_proto::convert::{self, Invalid, errors, records};
use flotilla_proto::v1;
use flotilla_types::Term;
use std::time::Duration;

pub(super) use convert::log::isolation_from_wire as isolation;

pub(super) fn partition_from_wire(wire: v1::FetchPartition) -> Result<fetch::FetchPartition, Invalid> {
    let epoch = wire.current_leader_epoch.map(|epoch| count("current_leader_epoch", epoch).map(Term));
    Ok(fetch::FetchPartition {
        topic: convert::topic_name(&wire.topic)?,
        partition: convert::partition_id(wire.partition)?,
        topic_id: convert::topic_id(wire.topic_id.as_deref())?,
        offset: convert::log::offset_from_wire("fetch_offset", wire.fetch_offset)?,
        leader_epoch: epoch.transpose()?,
        // Kafka's clients use -1 for an unknown epoch.
        last_fetched_epoch: wire.last_fetched_epoch.and_then(|epoch| u64::try_from(epoch).ok()).map(Term),
        max_bytes: count("max_bytes", wire.max_bytes)?,
    })
}

pub(super) fn fetch_from_wire(
    wire: v1::FetchRequest,
    filter: Option<Filter>,
    routes: &Routes,
) -> Result<fetch::Request, Invalid> {
    Ok(fetch::Request {
        partitions: wire.partitions.into_iter().map(partition_from_wire).collect::<Result<_, Invalid>>()?,
        min_bytes: count("min_bytes", wire.min_bytes)?,
        max_bytes: count("max_bytes", wire.max_bytes)?,
        max_wait: Duration::from_millis(count("max_wait_ms", wire.max_wait_ms)?),
        isolation: isolation(wire.isolation_level)?,
        sparse: wire.sparse,
        filter,
        max_records: None,
        local_nodes: fetch::nodes_in_rack(routes, &wire.rack_id),
    })
}

pub(super) fn fetched_to_wire(fetched: FetchedPartition) -> v1::FetchedPartition {
    let batches = fetched.batches.into_iter().map(|batch| {
        let header = records::stamped(&batch.header, batch.append_time, &batch.body);
        records::fetched_to_wire(batch.base_offset, batch.term, &header, batch.body)
    });
    let follower = fetched.preferred_replica.filter(|_| fetched.error.is_none());
    v1::FetchedPartition {
        topic: fetched.topic.as_str().to_owned(),
        partition: fetched.partition.get() as i32,
        error: fetched.error.as_ref().map(errors::to_wire),
        high_watermark: fetched.high_watermark.get() as i64,
        last_stable_offset: fetched.last_stable.get() as i64,
        log_start_offset: fetched.log_start.get() as i64,
        batches: batches.collect(),
        next_offset: fetched.next_offset.get() as i64,
        diverging_offset: fetched.diverging_offset.map(|offset| offset.get() as i64),
        sparse: fetched.sparse,
        compacted: fetched.compacted,
        preferred_read_replica: follower.map(|follower| errors::leader_to_wire(&follower)),
        leader_epoch: fetched.error.is_none().then_some(fetched.leader_epoch.get() as i64),
    }
}
