//! Determines from a partition's list of chunks which of them retention deletes. It reads no files.

use flotilla_machine::partitions::TimeResets;
use flotilla_types::{Chunk, Offset, TimestampMs};

/// The expired prefix of the chunks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Expired {
    /// The end of the last chunk whose records have all expired.
    pub end: Offset,
    /// Whether the next record is known not to have expired.
    pub is_exact: bool,
}

/// Finds the records that were appended before `since`. A gap alone does not move the log start, because that would reset
/// the consumers whose position is in it.
pub(super) fn by_time<'a>(
    chunks: impl Iterator<Item = &'a Chunk>,
    resets: &TimeResets,
    since: TimestampMs,
) -> Expired {
    let mut end = Offset(0);
    for chunk in chunks.filter(|chunk| chunk.records > 0) {
        let last = Offset(chunk.end.get().saturating_sub(1));
        if resets.append_time(last, chunk.last_append_time) >= since {
            return Expired {
                end,
                is_exact: resets.append_time(chunk.start, chunk.first_append_time) >= since,
            };
        }
        end = chunk.end;
    }
    Expired { end, is_exact: false }
}

/// The highest log start that keeps at least `keep` bytes of chunks. Deleting a further chunk could empty a partition that
/// barely exceeds its limit.
pub(super) fn by_size<'a>(chunks: impl DoubleEndedIterator<Item = &'a Chunk>, keep: u64) -> Offset {
    let mut newer_bytes = 0;
    for chunk in chunks.rev() {
        if newer_bytes >= keep {
            return chunk.end;
        }
        newer_bytes += chunk.bytes;
    }
    Offset(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::UpdateTopic;
    use crate::retention::retain_once;
    use crate::testing::sealing::seal_log;
    use crate::testing::{Node, batch_of, body, config, context, record};
    use flotilla_types::Compression;
    use flotilla_types::topic::{Cleanup, Retention, TopicSettings};
    use std::collections::BTreeMap;
    use std::time::Duration;

    /// Four chunks of 10 offsets and 100 bytes. The first and the third have no records.
    fn chunks() -> [Chunk; 4] {
        [(0, 0), (10, 100), (20, 0), (30, 300)].map(|(start, time)| Chunk {
            start: Offset(start),
            end: Offset(start + 10),
            first_append_time: time,
            last_append_time: 2 * time,
            bytes: 100,
            records: u64::from(time > 0),
            ..Chunk::default()
        })
    }

    /// Six records of 10 kB are an hour apart. The first four are in two chunks.
    #[tokio::test(start_paused = true)]
    async fn retention_covers_chunks_and_log_unless_the_topic_is_only_compacted() {
        let hours = |hours: u64| Some(Retention::For(Duration::from_secs(hours * 3600 + 1800)));
        let limits = [
            (hours(6), None, 0),
            (hours(5), None, 1),
            (hours(4), None, 2),
            (hours(2), None, 4),
            (hours(1), None, 5),
            (None, Some(45_000), 0),
            (None, Some(35_000), 2),
            (None, Some(15_000), 4),
            (None, Some(5_000), 5),
        ];
        let mut config = config();
        config.compaction.interval = Duration::from_secs(3600);
        let node = Node::start(config).await;
        let mut topics = Vec::new();
        for cleanup in [None, Some(Cleanup::Compact), Some(Cleanup::CompactDelete)] {
            for (retention, retention_bytes, start) in limits {
                let settings = TopicSettings { retention, retention_bytes, ..TopicSettings::default() };
                let topic = node.topic(&format!("t{}", topics.len()), 1, settings).await;
                let update = UpdateTopic {
                    name: topic.clone(),
                    fields: vec!["config.cleanup".to_owned()],
                    config: TopicSettings { cleanup, ..TopicSettings::default() },
                    id: None,
                    partition_count: 0,
                    labels: BTreeMap::new(),
                    replication_factor: 0,
                    validate_only: false,
                };
                node.broker.update_topic(&context(), update).await.unwrap();
                let shard = node.broker.routes().topics[&topic].partitions[0].shard;
                topics.push((topic, shard, if cleanup == Some(Cleanup::Compact) { 0 } else { start }));
            }
        }
        for key in 0..6 {
            let records = body(&[[record(&[0; 10_000], None), vec![0x1a, 1, key]].concat()]);
            for (topic, shard, _) in &topics {
                node.produce(batch_of(topic, &records, 1, Compression::None, None)).await.unwrap();
                if key == 1 || key == 3 {
                    seal_log(&node.broker, *shard).await;
                }
            }
            node.skip(Duration::from_secs(3600));
        }
        for _ in 0..3 {
            retain_once(&node.broker.queues).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        for (topic, shard, start) in topics {
            assert_eq!(node.broker.core.shard(shard).unwrap().progress().log_start, Offset(start), "{topic}");
        }
    }

    #[test]
    fn a_chunk_expires_with_its_last_record() {
        for (since, end, is_exact) in
            [(100, 0, true), (200, 0, false), (201, 20, true), (600, 20, false), (601, 40, false)]
        {
            let expired = by_time(chunks().iter(), &TimeResets::default(), since);
            assert_eq!(expired, Expired { end: Offset(end), is_exact }, "since {since}");
        }
    }

    #[test]
    fn a_chunk_is_deleted_once_newer_records_fill_the_size_limit() {
        for (keep, start) in [(0, 40), (1, 30), (100, 30), (101, 20), (300, 10), (301, 0)] {
            assert_eq!(by_size(chunks().iter(), keep), Offset(start), "keep {keep}");
        }
    }
}
