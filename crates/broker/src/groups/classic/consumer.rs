//! Kafka's consumer protocol: the subscriptions and assignments in groups of the protocol type `consumer`.
//!
//! Every version starts with the version number and the topics, and the rest is ignored. Membership never depends on
//! whether these bytes can be decoded.

use bytes::{Buf, BufMut, Bytes};
use flotilla_machine::groups::classic::{Classic, Member};
use flotilla_types::{PartitionId, TopicName};
use std::collections::BTreeSet;

pub(super) const PROTOCOL_TYPE: &str = "consumer";

/// The topics of all members, or `None` if a subscription is opaque.
pub(crate) fn subscribed(group: &Classic) -> Option<BTreeSet<&str>> {
    let mut topics = BTreeSet::new();
    for member in group.members().values() {
        topics.extend(subscription(group, member)?);
    }
    Some(topics)
}

pub(crate) fn subscription<'a>(group: &Classic, member: &'a Member) -> Option<Vec<&'a str>> {
    let (_, preferred) =
        member.profile().protocols.first().filter(|_| group.protocol_type() == PROTOCOL_TYPE)?;
    decode_subscription(member.metadata(group.protocol()).unwrap_or(preferred))
}

/// Empty if the assignment is opaque.
pub(super) fn assignment<'a>(group: &Classic, member: &'a Member) -> Vec<(&'a str, PartitionId)> {
    if group.protocol_type() != PROTOCOL_TYPE {
        return Vec::new();
    }
    decode_assignment(member.assignment()).unwrap_or_default()
}

fn decode_subscription(bytes: &[u8]) -> Option<Vec<&str>> {
    let mut rest = bytes.get(2..)?;
    let mut topics = Vec::new();
    for _ in 0..rest.try_get_u32().ok()? {
        topics.push(take_string(&mut rest)?);
    }
    Some(topics)
}

fn decode_assignment(bytes: &[u8]) -> Option<Vec<(&str, PartitionId)>> {
    let mut rest = bytes.get(2..)?;
    let mut partitions = Vec::new();
    for _ in 0..rest.try_get_u32().ok()? {
        let topic = take_string(&mut rest)?;
        for _ in 0..rest.try_get_u32().ok()? {
            partitions.push((topic, PartitionId(rest.try_get_u32().ok()?)));
        }
    }
    Some(partitions)
}

fn take_string<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let len = usize::from(bytes.try_get_u16().ok()?);
    std::str::from_utf8(bytes.split_off(..len)?).ok()
}

pub(super) fn encode_subscription(topics: &[TopicName]) -> Bytes {
    encode(topics, put_topic)
}

/// `partitions` must be ordered by topic.
pub(super) fn encode_assignment(partitions: &[(TopicName, PartitionId)]) -> Bytes {
    let topics: Vec<_> = partitions.chunk_by(|a, b| a.0 == b.0).collect();
    encode(&topics, |out, partitions| {
        put_topic(out, &partitions[0].0);
        out.put_u32(partitions.len() as u32);
        partitions.iter().for_each(|(_, partition)| out.put_u32(partition.get()));
    })
}

/// Version 0, with empty user data.
fn encode<T>(topics: &[T], put: impl Fn(&mut Vec<u8>, &T)) -> Bytes {
    let mut out: Vec<u8> = vec![0, 0];
    out.put_u32(topics.len() as u32);
    topics.iter().for_each(|topic| put(&mut out, topic));
    out.put_u32(0);
    out.into()
}

fn put_topic(out: &mut Vec<u8>, topic: &TopicName) {
    out.put_u16(topic.as_str().len() as u16);
    out.extend_from_slice(topic.as_str().as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUBSCRIPTION: &[u8] = &[0, 0, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 0];
    const ASSIGNMENT: &[u8] = &[0, 0, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, 0, 0, 0, 7, 0, 0, 0, 0];

    #[test]
    fn encodes_version_zero() {
        let topic = || TopicName::new("t").unwrap();
        assert_eq!(encode_subscription(&[topic()]), SUBSCRIPTION);
        assert_eq!(encode_assignment(&[(topic(), PartitionId(7))]), ASSIGNMENT);
    }

    #[test]
    fn decodes_any_version_and_rejects_truncated_topics() {
        for len in 0..=SUBSCRIPTION.len() {
            assert_eq!(decode_subscription(&SUBSCRIPTION[..len]), (len >= 9).then(|| vec!["t"]));
        }
        for len in 0..=ASSIGNMENT.len() {
            assert_eq!(
                decode_assignment(&ASSIGNMENT[..len]),
                (len >= 17).then(|| vec![("t", PartitionId(7))])
            );
        }
        assert_eq!(decode_subscription(&[0, 99, 0, 0, 0, 1, 0, 1, b't', 255]), Some(vec!["t"]));
        assert_eq!((decode_subscription(&[255; 64]), decode_assignment(&[255; 64])), (None, None));
    }
}
