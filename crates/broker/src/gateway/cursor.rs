//! The cursor of a read: a position in each partition, as URL-safe text.
//!
//! It is base64 of variable-length integers and a checksum. The integers are the version, the topic's ID, the partition plus
//! one or 0 for all, and the offset and the epoch of each position. Users store cursors, so a version stays readable.

use super::feed::Position;
use super::varint;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use flotilla_types::{ClusterId, Offset, PartitionId, Term, TopicId};
use xxhash_rust::xxh3::xxh3_64;

const VERSION: u64 = 1;
/// The codes of the epoch. Higher ones are the epoch plus 2.
const AT_START: u64 = 0;
const NO_EPOCH: u64 = 1;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Cursor {
    pub topic_id: TopicId,
    /// `None` if the positions are those of all partitions, in order.
    pub partition: Option<PartitionId>,
    pub positions: Vec<Position>,
}

impl Cursor {
    pub fn encode(&self, cluster: ClusterId) -> String {
        let head = [
            VERSION,
            self.topic_id.get(),
            self.partition.map_or(0, |partition| u64::from(partition.get()) + 1),
        ];
        let mut bytes = Vec::new();
        varint::put(&mut bytes, &head);
        for position in &self.positions {
            let epoch = position.epoch.map_or(NO_EPOCH, |epoch| epoch.get().saturating_add(2));
            varint::put(
                &mut bytes,
                &[position.offset.get(), if position.is_start { AT_START } else { epoch }],
            );
        }
        bytes.extend(checksum(&bytes, cluster));
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// `None` if the text is damaged, or is from another cluster.
    pub fn decode(text: &str, cluster: ClusterId) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (bytes, _) = bytes.split_last_chunk().filter(|(bytes, sum)| **sum == checksum(bytes, cluster))?;
        let numbers = varint::decode(bytes);
        let [VERSION, topic_id, partition, positions @ ..] = numbers.as_slice() else { return None };
        let position = |[offset, epoch]: &[u64; 2]| Position {
            offset: Offset(*offset),
            epoch: epoch.checked_sub(2).map(Term),
            is_start: *epoch == AT_START,
        };
        Some(Self {
            topic_id: TopicId(*topic_id),
            partition: partition.checked_sub(1).map(u32::try_from).transpose().ok()?.map(PartitionId),
            positions: positions.as_chunks().0.iter().map(position).collect(),
        })
    }
}

/// Topic IDs are unique only within a cluster, so the checksum also covers the cluster's ID.
fn checksum(bytes: &[u8], cluster: ClusterId) -> [u8; 4] {
    (xxh3_64(&[bytes, cluster.to_string().as_bytes()].concat()) as u32).to_le_bytes()
}
