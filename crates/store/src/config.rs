//! The operator's settings in the table `[store]`. All other options of the database are fixed, with their
//! reasons, in `database`.

use crate::error::OpenError;
use flotilla_macros::Settings;
use flotilla_types::bytesize::ByteSize;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

/// One thread flushes, and one compacts. RocksDB uses the others when tables pile up, so that a long compaction of the log or
/// of the parked jobs does not stop all writes.
pub const BACKGROUND_JOBS: u32 = 4;

/// The table `[store]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Memory budget: half for write buffers and a quarter for the block cache. The default gives four write buffers of
    /// 64MiB; more did not increase throughput in measurements. At least 16MiB.
    #[setting(default = "512MiB")]
    pub memory: ByteSize,
    /// When the write-ahead log reaches this size, the rows in its oldest file are flushed. This bounds startup time,
    /// because the whole log is read at startup. At least 1MiB.
    #[setting(default = "256MiB")]
    pub wal_max_bytes: ByteSize,
    /// Maximum size of one commit. While the disk needs more than 50 ms for a commit, in addition to the fsync latency,
    /// commits shrink, down to 1MiB. An entry is never split. At least 64KiB.
    #[setting(default = "16MiB")]
    pub commit_max_bytes: ByteSize,
    /// A commit with at least this many payload bytes writes them directly to segment files. They are then written once
    /// instead of twice, at the cost of two fsyncs instead of one. 0 applies this to all commits.
    #[setting(default = "128KiB", advanced)]
    pub segment_from_bytes: ByteSize,
    /// Maximum bytes queued for the log writer. While commits shrink, the limit is four of them. Appends block when the
    /// queue is full, except those of shards with at most 64KiB in it. At least 1MiB, and no less than the maximum batch
    /// size.
    #[setting(default = "64MiB")]
    pub queue_max_bytes: ByteSize,
    /// The process exits if an fsync or another disk operation takes longer, so that other nodes take over and a
    /// supervisor restarts this one. Between 1s and 10m.
    #[setting(default = "60s")]
    #[serde(with = "flotilla_types::duration")]
    pub sync_timeout: Duration,
    /// Size of a segment. Smaller files free space sooner, larger ones need fewer open files. At least 1MiB.
    #[setting(default = "128MiB")]
    pub blob_file_bytes: ByteSize,
    /// Payloads of at least this size are stored in segments, so that compaction moves only their rows. At least 1.
    #[setting(default = "512B", advanced)]
    pub blob_min_bytes: ByteSize,
    /// Interval between checks for purged space that rewriting a file can free. At most 1h.
    #[setting(default = "10s", advanced)]
    #[serde(with = "flotilla_types::duration")]
    pub compaction_pause: Duration,
    /// Maximum number of open database files. In addition, an eighth as many segments stay open, at most 256. Lowered
    /// at startup if the limit on open files requires it. At least 64.
    #[setting(default = 2048)]
    pub files_open_max: u32,
    /// Maximum size of the file `ballast`, which an operator can delete when the disk is full. Capped at 2 % of the
    /// disk. 0 disables it.
    #[setting(default = "1GiB")]
    pub ballast_max_bytes: ByteSize,
}

impl Config {
    /// Refuses settings that cannot work.
    pub fn check(&self) -> Result<(), OpenError> {
        let least = [
            ("store.memory", self.memory, 16 * MIB),
            ("store.wal_max_bytes", self.wal_max_bytes, MIB),
            ("store.commit_max_bytes", self.commit_max_bytes, 64 * KIB),
            ("store.queue_max_bytes", self.queue_max_bytes, MIB),
            ("store.blob_file_bytes", self.blob_file_bytes, MIB),
            ("store.blob_min_bytes", self.blob_min_bytes, 1),
        ];
        for (key, size, least) in least {
            require(key, size.0 >= least, || format!("{size} is less than {}", ByteSize(least)))?;
        }
        let queue = self.queue_max_bytes;
        require("store.queue_max_bytes", queue.0 <= 1 << 30, || format!("{queue} is more than 1GiB"))?;
        let sync = self.sync_timeout;
        let bounds = Duration::from_secs(1)..=Duration::from_secs(600);
        require("store.sync_timeout", bounds.contains(&sync), || {
            format!("{sync:?} is not between 1s and 10m")
        })?;
        let pause = self.compaction_pause;
        require("store.compaction_pause", pause <= Duration::from_secs(3600), || {
            format!("{pause:?} is more than 1h")
        })?;
        let files = self.files_open_max;
        require("store.files_open_max", (64..=1 << 30).contains(&files), || {
            format!("{files} is less than 64")
        })
    }

    /// Segments that stay open for reading.
    pub fn segments_open_max(&self) -> u32 {
        (self.files_open_max / 8).min(256)
    }

    #[cfg(feature = "rocks")]
    /// One write buffer of the log: an eighth of the memory, at most 64 MiB.
    pub(crate) fn log_memtable_bytes(&self) -> usize {
        (self.memory.get() / 8).min(64 << 20)
    }

    #[cfg(feature = "rocks")]
    /// One write buffer of the parked jobs.
    pub(crate) fn jobs_memtable_bytes(&self) -> usize {
        (self.memory.get() / 32).min(16 << 20)
    }

    #[cfg(feature = "rocks")]
    /// One write buffer of each other column family: small, because their rows are.
    pub(crate) fn small_memtable_bytes(&self) -> usize {
        (self.memory.get() / 64).min(16 << 20)
    }

    #[cfg(feature = "rocks")]
    /// For blocks read from index and state.
    pub(crate) fn cache_bytes(&self) -> usize {
        self.memory.get() / 4
    }
}

fn require(key: &'static str, holds: bool, why: impl FnOnce() -> String) -> Result<(), OpenError> {
    if holds { Ok(()) } else { Err(OpenError::Config { key, why: why() }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid_and_unknown_settings_are_refused() {
        assert!(Config::default().check().is_ok());
        assert_eq!(toml::from_str::<Config>("").unwrap(), Config::default());
        let text = toml::to_string(&Config::default()).unwrap();
        assert_eq!(toml::from_str::<Config>(&text).unwrap(), Config::default());
        assert!(toml::from_str::<Config>("memroy = \"1GiB\"").is_err());
        let tiny: Config = toml::from_str("memory = \"1MiB\"").unwrap();
        assert!(tiny.check().unwrap_err().to_string().contains("store.memory"));
    }
}
