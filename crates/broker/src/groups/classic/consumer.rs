//! Kafka's consumer protocol: the subscriptions and assignments in groups of the protocol type `consumer`.
//!
//! Later versions only append fields. The membership of a classic group never depends on whether these bytes can be
//! decoded.

use bytes::Buf;
use flotilla_machine::groups::classic::{CONSUMER, Classic, Member};
use flotilla_types::PartitionId;
use std::collections::BTreeSet;

/// The topics of all members, or `None` if a subscription is opaque.
pub(crate) fn subscribed(group: &Classic) -> Option<BTreeSet<&str>> {
    let mut topics = BTreeSet::new();
    for member in group.members().values() {
        topics.extend(subscription(group, member)?);
    }
    Some(topics)
}

pub(crate) fn subscription<'a>(group: &Classic, member: &'a Member) -> Option<Vec<&'a str>> {
    let (_, preferred) = member.profile().protocols.first().filter(|_| group.protocol_type() == CONSUMER)?;
    decode_subscription(member.metadata(group.protocol()).unwrap_or(preferred))
}

/// Empty if the assignment is opaque.
pub(super) fn assignment<'a>(group: &Classic, member: &'a Member) -> Vec<(&'a str, PartitionId)> {
    if group.protocol_type() != CONSUMER {
        return Vec::new();
    }
    decode_assignment(member.assignment()).unwrap_or_default()
}

/// Whether the coordinator can assign partitions in place of an assignor. Others, like that of Streams, need their user data.
pub(super) fn is_replaceable(protocol: &str, has_user_data: bool) -> bool {
    !has_user_data || ["range", "roundrobin", "sticky", "cooperative-sticky"].contains(&protocol)
}

/// The metadata of a protocol. Fields that its version lacks are empty.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Subscription<'a> {
    pub topics: Vec<&'a str>,
    pub has_user_data: bool,
    /// The partitions that a cooperative member still reads.
    pub owned: Vec<(&'a str, PartitionId)>,
    pub rack: &'a str,
}

impl<'a> Subscription<'a> {
    pub fn decode(mut bytes: &'a [u8]) -> Option<Self> {
        let rest = &mut bytes;
        let version = rest.try_get_i16().ok()?;
        let topics = take_topics(rest)?;
        let mut subscription = Self { topics, has_user_data: take_user_data(rest)?, ..Self::default() };
        if version >= 1 {
            subscription.owned = take_partitions(rest)?;
        }
        if version >= 3 {
            // The generation precedes the rack, which may be null.
            subscription.rack = take_string(&mut rest.get(4..)?).unwrap_or_default();
        }
        Some(subscription)
    }
}

/// Whether an assignment has user data, or cannot be decoded. A new member has no assignment.
pub(super) fn is_custom_assignment(bytes: &[u8]) -> bool {
    let has_user_data = |mut rest: &[u8]| take_partitions(&mut rest).and_then(|_| take_user_data(&mut rest));
    !bytes.is_empty() && bytes.get(2..).and_then(has_user_data).unwrap_or(true)
}

fn decode_subscription(bytes: &[u8]) -> Option<Vec<&str>> {
    take_topics(&mut bytes.get(2..)?)
}

fn decode_assignment(bytes: &[u8]) -> Option<Vec<(&str, PartitionId)>> {
    take_partitions(&mut bytes.get(2..)?)
}

fn take_topics<'a>(bytes: &mut &'a [u8]) -> Option<Vec<&'a str>> {
    let mut topics = Vec::new();
    for _ in 0..bytes.try_get_u32().ok()? {
        topics.push(take_string(bytes)?);
    }
    Some(topics)
}

fn take_partitions<'a>(bytes: &mut &'a [u8]) -> Option<Vec<(&'a str, PartitionId)>> {
    let mut partitions = Vec::new();
    for _ in 0..bytes.try_get_u32().ok()? {
        let topic = take_string(bytes)?;
        for _ in 0..bytes.try_get_u32().ok()? {
            partitions.push((topic, PartitionId(bytes.try_get_u32().ok()?)));
        }
    }
    Some(partitions)
}

/// Returns whether there is any. The length of null is negative.
fn take_user_data(bytes: &mut &[u8]) -> Option<bool> {
    let len = usize::try_from(bytes.try_get_i32().ok()?).unwrap_or(0);
    bytes.split_off(..len).map(|data| !data.is_empty())
}

fn take_string<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let len = usize::from(bytes.try_get_u16().ok()?);
    std::str::from_utf8(bytes.split_off(..len)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_machine::groups::classic::{encode_assignment, encode_subscription};
    use flotilla_types::TopicName;

    const SUBSCRIPTION: &[u8] = &[0, 0, 0, 0, 0, 1, 0, 1, b't', 255, 255, 255, 255];
    const ASSIGNMENT: &[u8] = &[0, 0, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, 0, 0, 0, 7, 255, 255, 255, 255];

    #[test]
    fn encodes_version_zero() {
        let topic = || TopicName::new("t").unwrap();
        assert_eq!(encode_subscription(&[topic()]), SUBSCRIPTION);
        assert_eq!(encode_assignment(&[(topic(), PartitionId(7))]), ASSIGNMENT);
    }

    #[test]
    fn a_subscription_has_the_fields_of_its_version() {
        let fields =
            [&SUBSCRIPTION[2..9], &[0, 0, 0, 1, 9], &ASSIGNMENT[2..17], &[0, 0, 0, 5], &[0, 1, b'r']]
                .concat();
        for (version, owned, rack) in [(0, 0, ""), (1, 1, ""), (2, 1, ""), (3, 1, "r"), (99, 1, "r")] {
            let bytes = [&[0, version][..], &fields].concat();
            let owned = vec![("t", PartitionId(7)); owned];
            let expected = Subscription { topics: vec!["t"], has_user_data: true, owned, rack };
            assert_eq!(Subscription::decode(&bytes), Some(expected));
            // A truncated list of partitions must not count as a revocation.
            assert_eq!(Subscription::decode(&bytes[..28]).is_some(), version == 0);
        }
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
