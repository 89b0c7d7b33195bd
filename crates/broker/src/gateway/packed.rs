//! The partitions of a forwarded fetch and their results, with a few bytes for each idle partition instead of JSON objects.

use super::varint;
use crate::fetch::{self, FetchPartition, FetchedPartition};
use bytes::Bytes;
use flotilla_types::{Offset, PartitionId, Term, TopicId, TopicName};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Positions {
    topics: Vec<(TopicName, Option<TopicId>)>,
    /// For each partition: its index in `topics`, its number, the offset, both epochs (plus one, or 0) and the size limit.
    #[serde(with = "crate::forward::as_text")]
    numbers: Bytes,
}

impl Positions {
    pub fn pack(partitions: &[FetchPartition]) -> Self {
        let (mut topics, mut numbers) = (Vec::new(), Vec::new());
        let code = |epoch: Option<Term>| epoch.map_or(0, |epoch| epoch.get().saturating_add(1));
        for run in partitions.chunk_by(|a, b| a.topic_id == b.topic_id && a.topic == b.topic) {
            for of in run {
                let (topic, partition) = (topics.len() as u64, u64::from(of.partition.get()));
                let (current, last) = (code(of.leader_epoch), code(of.last_fetched_epoch));
                varint::put(
                    &mut numbers,
                    &[topic, partition, of.offset.get(), current, last, of.max_bytes as u64],
                );
            }
            topics.push((run[0].topic.clone(), run[0].topic_id));
        }
        Self { topics, numbers: numbers.into() }
    }

    /// `None` if the request is malformed.
    pub fn unpack(&self) -> Option<Vec<FetchPartition>> {
        let numbers = varint::decode(&self.numbers);
        let (rows, []) = numbers.as_chunks::<6>() else { return None };
        let mut partitions = Vec::with_capacity(rows.len());
        for &[topic, partition, offset, current, last, max_bytes] in rows {
            let (topic, topic_id) = self.topics.get(topic as usize)?.clone();
            partitions.push(FetchPartition {
                topic,
                partition: PartitionId(u32::try_from(partition).ok()?),
                topic_id,
                offset: Offset(offset),
                leader_epoch: current.checked_sub(1).map(Term),
                last_fetched_epoch: last.checked_sub(1).map(Term),
                max_bytes: max_bytes as usize,
            });
        }
        Some(partitions)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Results {
    /// For each idle partition: the leader epoch, and the start and the end of the log.
    #[serde(with = "crate::forward::as_text")]
    idle: Bytes,
    /// In order, with their indexes in the request.
    others: Vec<(usize, FetchedPartition)>,
}

impl Results {
    pub fn pack(results: Vec<FetchedPartition>) -> Self {
        let (mut idle, mut others) = (Vec::new(), Vec::new());
        for (index, result) in results.into_iter().enumerate() {
            if result.is_idle() {
                varint::put(
                    &mut idle,
                    &[result.leader_epoch.get(), result.log_start.get(), result.next_offset.get()],
                );
            } else {
                others.push((index, result));
            }
        }
        Self { idle: idle.into(), others }
    }

    /// `None` if a partition has no result.
    pub fn unpack(self, partitions: &[FetchPartition]) -> Option<Vec<FetchedPartition>> {
        let numbers = varint::decode(&self.idle);
        let (mut idle, mut others) = (numbers.as_chunks::<3>().0.iter(), self.others.into_iter());
        let mut results = Vec::with_capacity(partitions.len());
        for (index, partition) in partitions.iter().enumerate() {
            if others.as_slice().first().is_some_and(|(next, _)| *next == index) {
                results.push(others.next()?.1);
                continue;
            }
            let [epoch, start, end] = *idle.next()?;
            results.push(FetchedPartition {
                leader_epoch: Term(epoch),
                high_watermark: Offset(end),
                last_stable: Offset(end),
                log_start: Offset(start),
                next_offset: Offset(end),
                ..fetch::empty(partition)
            });
        }
        Some(results)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::{Failure, Reason};

    #[test]
    fn packing_preserves_every_field() {
        let changes: [fn(&mut FetchedPartition); 9] = [
            |result| result.leader_epoch = Term(u64::MAX),
            |result| result.high_watermark = Offset(u64::MAX),
            |result| result.last_stable = Offset(1),
            |result| result.diverging_offset = Some(result.next_offset),
            |result| result.log_start = Offset(128),
            |result| result.sparse = true,
            |result| result.compacted = true,
            |result| result.scanned_bytes = 1,
            |result| result.error = Some(Failure::new(Reason::NotLeader, "moved")),
        ];
        let (mut partitions, mut results) = (Vec::new(), Vec::new());
        for (number, change) in (0_u64..).zip(changes) {
            let offset = Offset(1 << (7 * number));
            let partition = FetchPartition {
                topic: TopicName::new(if number == 2 { "refunds" } else { "orders" }).unwrap(),
                partition: PartitionId(100 * number as u32),
                topic_id: (number > 5).then_some(TopicId(7)),
                offset,
                leader_epoch: number.checked_sub(1).map(Term),
                last_fetched_epoch: number.checked_sub(2).map(Term),
                max_bytes: 1000 * number as usize,
            };
            let mut result =
                FetchedPartition { high_watermark: offset, last_stable: offset, ..fetch::empty(&partition) };
            change(&mut result);
            partitions.push(partition);
            results.push(result);
        }
        let (positions, packed) = (Positions::pack(&partitions), Results::pack(results.clone()));
        assert_eq!((positions.topics.len(), packed.others.len()), (4, 7));
        assert_eq!(format!("{:?}", positions.unpack().unwrap()), format!("{partitions:?}"));
        assert_eq!(format!("{:?}", packed.unpack(&partitions).unwrap()), format!("{results:?}"));

        assert!(Positions { topics: Vec::new(), ..positions.clone() }.unpack().is_none());
        assert!(Positions { numbers: positions.numbers.slice(..5), ..positions }.unpack().is_none());
        assert!(Results::pack(results[..8].to_vec()).unpack(&partitions).is_none());
    }
}
