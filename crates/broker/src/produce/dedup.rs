//! The deduplication rule: for how long a partition compares message IDs.
//!
//! | Writer | Window |
//! | --- | --- |
//! | A client that builds its batches, whose retries have sequence numbers | the topic's `dedup_window`, unless that is 0 |
//! | The same, with copies of stored records | only a window that the topic sets |
//! | A caller for which the node builds them, whose retries have only the IDs | the topic's, or five minutes if that is 0 |
//! | The cluster, for dead letters and their replays | one day |
//!
//! Added partitions send a retry to another partition, so the node first looks for its ID where the earlier counts put it.
//! Hashing by the earlier count for one window instead would duplicate the retries that span the end of that window. A client
//! that builds its batches cannot do that, so no partitions are added while its IDs are compared.

use super::NewRecord;
use flotilla_machine::partitions::Partition;
use flotilla_types::TimestampMs;
use std::time::Duration;

const DEFAULT_WINDOW: Duration = flotilla_types::topic::DEFAULT_DEDUP_WINDOW;
/// A partition stores only the window with its IDs, so its length marks the IDs that added partitions do not hide: their
/// records name their partition, or the node looks for them. Otherwise a schedule would prevent added partitions forever.
const FINDABLE_WINDOW: Duration = Duration::from_millis(300_001);
const _: () = assert!(crate::routes::EARLIER_COUNT_MS >= 2 * DEFAULT_WINDOW.as_millis() as i64);
pub(super) const COPY_WINDOW: Duration = Duration::from_secs(24 * 3600);

/// The window of a batch that the node builds, in a topic without one.
pub(crate) fn default_window<'a>(records: impl Iterator<Item = &'a NewRecord>) -> Option<Duration> {
    let with_id = records.filter(|record| record.message_id.is_some());
    with_id.map(|record| if record.partition.is_some() { FINDABLE_WINDOW } else { DEFAULT_WINDOW }).min()
}

/// The window of a batch. It has a `default` if the node has built it, and that node looks up its IDs.
pub(super) fn window(of_topic: Option<Duration>, default: Option<Duration>) -> Option<Duration> {
    of_topic
        .or(default)
        .map(|window| if window == DEFAULT_WINDOW && default.is_some() { FINDABLE_WINDOW } else { window })
}

/// How much longer the partition compares IDs that added partitions would hide, under the default window.
pub(crate) fn remaining_window(partition: &Partition, now: TimestampMs) -> Duration {
    let end = partition.message_ids().last_window_end(DEFAULT_WINDOW.as_millis() as i64);
    Duration::from_millis(end.map_or(0, |end| end.saturating_sub(now).max(0).unsigned_abs()))
}
