//! DescribeShareGroupOffsets: returns the first unsettled offset and the lag of share groups.
//!
//! `kafka-protocol` lacks version 1, which adds the lag, so the response is encoded here.

use crate::admin::{self, Status};
use crate::api::Decoded;
use crate::call::{Call, Handler, Reply};
use crate::errors::{Error, Scope};
use crate::guard::Kind::{Array, Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::output::{Output, put_varint};
use crate::{groups, ids, share};
use bytes::{BufMut, Bytes, BytesMut};
use flotilla_types::{Permission, Resource};
use kafka_protocol::messages::DescribeShareGroupOffsetsRequest;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as RequestedGroup;
use std::collections::BTreeMap;
use uuid::Uuid;

pub(super) const LAYOUT: &[Field] = &[field("groups", Structs(GROUP))];
const GROUP: &[Field] = &[field("group_id", Text), field("topics", Structs(TOPIC))];
const TOPIC: &[Field] = &[field("topic_name", Text), field("partitions", Array(&Fixed(4)))];

/// The start offset and the lag of a partition in which the group has no state.
const UNKNOWN: (i64, i64) = (-1, -1);

/// The start offset and the lag of each partition, by topic.
type Offsets = BTreeMap<String, BTreeMap<i32, Result<(i64, i64), Error>>>;

/// Both versions of the request are the same.
pub(super) fn decode(body: &mut Bytes, _version: i16) -> Decoded {
    super::decode::<DescribeShareGroupOffsetsRequest>(body, 0)
}

impl Handler for DescribeShareGroupOffsetsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut output = Output::default();
        let requested = admin::unique(&self.groups, |group| group.group_id.to_string());
        output.tail.put_i32(call.throttle_ms());
        put_varint(&mut output.tail, requested.len() + 1);
        for (group, _) in requested {
            let mut offsets = Offsets::new();
            let result = describe(&call, group).await.map(|found| offsets = found);
            put_text(&mut output.tail, Some(&group.group_id));
            put_topics(&mut call, &mut output.tail, offsets);
            put_status(&mut output.tail, admin::status(&mut call, result));
        }
        output.tail.put_u8(0);
        call.respond_with(Ok(output))
    }
}

async fn describe(call: &Call<'_>, request: &RequestedGroup) -> Result<Offsets, Error> {
    let (broker, id) = (&call.service.broker, groups::group_id(&request.group_id)?);
    let permit = |topic: &str| broker.authorize(&call.context, Permission::Describe, Resource::topic(topic));
    let mut known = Offsets::new();
    for stats in
        broker.queue_stats(&call.context, &id, None).await.map_err(|error| share::group_error(&error))?
    {
        // Kafka has no offset before the first acknowledgement. That would hide the lag of a group that has not started.
        let position = stats.summary.map(|summary| match summary.end.get() {
            0 => UNKNOWN,
            _ => (summary.start.get() as i64, summary.depth.total() as i64),
        });
        let position = position.map_err(|failure| Scope::Read.failure(failure));
        known.entry(stats.topic.to_string()).or_default().insert(stats.partition.get() as i32, position);
    }
    let Some(topics) = &request.topics else {
        known.retain(|topic, _| permit(topic).is_ok());
        return Ok(known);
    };
    let mut offsets = Offsets::new();
    for topic in topics {
        let name = groups::topic_name(&topic.topic_name);
        let permitted = permit(&name).map_err(|denied| Scope::Read.error(&denied));
        let position =
            |index: &i32| known.get(&name).and_then(|of| of.get(index)).cloned().unwrap_or(Ok(UNKNOWN));
        let partitions: Vec<_> = topic
            .partitions
            .iter()
            .map(|index| (*index, permitted.clone().and_then(|()| position(index))))
            .collect();
        offsets.entry(name).or_default().extend(partitions);
    }
    Ok(offsets)
}

fn put_topics(call: &mut Call<'_>, out: &mut BytesMut, offsets: Offsets) {
    let (routes, cluster) = (call.service.broker.routes(), call.service.broker.cluster());
    put_varint(out, offsets.len() + 1);
    for (name, partitions) in offsets {
        let route = routes.topics.get(name.as_str()).filter(|_| partitions.values().any(Result::is_ok));
        put_text(out, Some(&name));
        out.put_slice(route.map_or(Uuid::nil(), |route| ids::topic_uuid(cluster, route.id)).as_bytes());
        put_varint(out, partitions.len() + 1);
        for (index, position) in partitions {
            let (start, lag) = *position.as_ref().unwrap_or(&UNKNOWN);
            out.put_i32(index);
            out.put_i64(start);
            out.put_i32(-1); // leader_epoch
            if call.version >= 1 {
                out.put_i64(lag);
            }
            put_status(out, admin::status(call, position.map(drop)));
        }
        out.put_u8(0);
    }
}

/// Ends a group or a partition: its error, and no tagged fields.
fn put_status(out: &mut BytesMut, (code, message): Status) {
    out.put_i16(code);
    put_text(out, message.as_deref());
    out.put_u8(0);
}

fn put_text(out: &mut BytesMut, text: Option<&str>) {
    put_varint(out, text.map_or(0, |text| text.len() + 1));
    out.put_slice(text.unwrap_or_default().as_bytes());
}
