//! Encodes subscriptions and assignments in version 0 of Kafka's consumer protocol, with null user data.
//!
//! Sarama returns the user data of its assignment to its assignor, which fails to decode an empty one.

use bytes::{BufMut, Bytes};
use flotilla_types::{PartitionId, TopicName};

/// The protocol type of Kafka's consumers.
pub const CONSUMER: &str = "consumer";

/// The length of null user data.
const NULL: i32 = -1;

pub fn encode_subscription(topics: &[TopicName]) -> Bytes {
    encode(topics, put_topic)
}

/// `partitions` must be ordered by topic.
pub fn encode_assignment(partitions: &[(TopicName, PartitionId)]) -> Bytes {
    let chunks = partitions.chunk_by(|a, b| a.0 == b.0);
    let topics: Vec<_> = chunks.filter_map(|chunk| Some((&chunk.first()?.0, chunk))).collect();
    encode(&topics, |out, (topic, partitions)| {
        put_topic(out, topic);
        out.put_u32(partitions.len() as u32);
        partitions.iter().for_each(|(_, partition)| out.put_u32(partition.get()));
    })
}

/// The form that a group stores when it becomes classic, with the empty user data that all versions write. Its members
/// never receive it, because they rebalance first.
pub(in crate::groups) fn encode_stored_assignment(partitions: &[(TopicName, PartitionId)]) -> Bytes {
    let encoded = encode_assignment(partitions);
    [&encoded[..encoded.len() - size_of_val(&NULL)], &0i32.to_be_bytes()].concat().into()
}

fn encode<T>(topics: &[T], put: impl Fn(&mut Vec<u8>, &T)) -> Bytes {
    let mut out: Vec<u8> = vec![0, 0];
    out.put_u32(topics.len() as u32);
    topics.iter().for_each(|topic| put(&mut out, topic));
    out.put_i32(NULL);
    out.into()
}

fn put_topic(out: &mut Vec<u8>, topic: &TopicName) {
    out.put_u16(topic.as_str().len() as u16);
    out.extend_from_slice(topic.as_str().as_bytes());
}
