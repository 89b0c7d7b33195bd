//! The reviewed offsets as a form field: comma-separated entries of `topic:topic ID:partition:offset`.

use crate::error::Error;
use crate::request::Request;
use flotilla_broker::groups::{Move, OffsetCommit};
use flotilla_types::TopicId;
use flotilla_types::limits::OFFSET_COMMITS_MAX;

/// The topic IDs prevent the offsets from applying to a recreated topic.
pub(super) fn encode(request: &Request, moves: &[Move]) -> Result<String, Error> {
    if moves.len() > OFFSET_COMMITS_MAX {
        let message = format!("the seek covers {} partitions, limit {OFFSET_COMMITS_MAX}", moves.len());
        return Err(Error::invalid(message).with_remedy("Select fewer topics."));
    }
    let mut entries = Vec::with_capacity(moves.len());
    for Move { topic, partition, to, .. } in moves {
        let id = request.broker.topic_route(&request.context, topic)?.id.to_wire();
        entries.push(format!("{topic}:{id}:{partition}:{to}"));
    }
    Ok(entries.join(","))
}

pub(super) fn decode(text: &str) -> Option<Vec<OffsetCommit>> {
    let entries = text.splitn(OFFSET_COMMITS_MAX, ',').map(|entry| {
        let mut parts = entry.splitn(4, ':');
        let (topic, id) = (parts.next()?, TopicId::from_wire(parts.next()?)?);
        Some(commit(topic, Some(id), parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
    });
    entries.collect()
}

pub(super) fn commit(topic: &str, topic_id: Option<TopicId>, partition: i32, offset: i64) -> OffsetCommit {
    OffsetCommit {
        topic: topic.to_owned(),
        partition,
        offset,
        leader_epoch: None,
        metadata: String::new(),
        topic_id,
    }
}
