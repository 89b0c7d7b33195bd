//! The operator's settings in the table `[store]`. All other options of the database are fixed, with their
//! reasons, in `database`.

use crate::error::OpenError;
use flotilla_types::bytesize::ByteSize;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

/// The table `[store]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Memory for write buffers (half of it) and for blocks read (a quarter). Default 512MiB: four write
    /// buffers of 64MiB, beyond which throughput did not grow when it was measured. At least 16MiB.
    pub memory: ByteSize,
    /// Size of the write-ahead log after which the rows that keep its oldest file alive are flushed. Default
    /// 256MiB. Bounds the time of a start, which reads all of it. At least 1MiB.
    pub wal_max_bytes: ByteSize,
    /// Most bytes in one commit. Default 16MiB, which amortizes slow syncs. Commits are smaller while the disk's
    /// bandwidth would make them slow. One larger write is still one commit. At least 64KiB.
    pub commit_max_bytes: ByteSize,
    /// Payloads of a commit with at least so many bytes of them go straight to segments: the disk writes them once, and
    /// syncs once more. Default 128KiB. 0 = those of all commits.
    pub segment_from_bytes: ByteSize,
    /// Bytes that may wait for the writer; appends wait for room. Default 64MiB. At least 1MiB, and no less
    /// than the largest batch.
    pub queue_max_bytes: ByteSize,
    /// How long applied changes wait for another commit to join, before they are written alone. Default 20ms.
    /// At most 1s.
    #[serde(with = "flotilla_types::duration")]
    pub apply_wait_max: Duration,
    /// A sync or another disk operation that takes longer ends the process, so that other nodes take over and a supervisor starts this one again. Default
    /// 60s: until then, a hung disk can stall the partitions that the node leads. Between 1s and 10m.
    #[serde(with = "flotilla_types::duration")]
    pub sync_timeout: Duration,
    /// Threads for flushing and compacting. Default 2. Between 1 and 64.
    pub background_jobs: u32,
    /// Size of a segment. Default 128MiB. Smaller files give space back sooner, larger ones are
    /// fewer to keep open. At least 1MiB.
    pub blob_file_bytes: ByteSize,
    /// Payloads of at least this size are stored in segments, so that compaction moves only their rows. Default
    /// 512B. At least 1.
    pub blob_min_bytes: ByteSize,
    /// Has no effect. Releases up to 0.2.0 had this setting, so it is still accepted. At most 100.
    pub blob_gc_percent: u8,
    /// Interval between two checks for purged space that rewriting a file can free. Default 10s. At most 1h.
    #[serde(with = "flotilla_types::duration")]
    pub compaction_pause: Duration,
    /// Files the database keeps open; an eighth as many segments, at most 256, stay open too. Default 2048. At least 64.
    pub files_open_max: u32,
    /// Largest size of the file `ballast`, which an operator can delete when the disk is full. Default 1GiB,
    /// or 2 % of the disk if that is less. 0 keeps none.
    pub ballast_max_bytes: ByteSize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            memory: ByteSize(512 * MIB),
            wal_max_bytes: ByteSize(256 * MIB),
            commit_max_bytes: ByteSize(16 * MIB),
            segment_from_bytes: ByteSize(128 * KIB),
            queue_max_bytes: ByteSize(64 * MIB),
            apply_wait_max: Duration::from_millis(20),
            sync_timeout: Duration::from_secs(60),
            background_jobs: 2,
            blob_file_bytes: ByteSize(128 * MIB),
            blob_min_bytes: ByteSize(512),
            blob_gc_percent: 25,
            compaction_pause: Duration::from_secs(10),
            files_open_max: 2048,
            ballast_max_bytes: ByteSize(1 << 30),
        }
    }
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
        let wait = self.apply_wait_max;
        require("store.apply_wait_max", wait <= Duration::from_secs(1), || {
            format!("{wait:?} is more than 1s")
        })?;
        let sync = self.sync_timeout;
        let bounds = Duration::from_secs(1)..=Duration::from_secs(600);
        require("store.sync_timeout", bounds.contains(&sync), || {
            format!("{sync:?} is not between 1s and 10m")
        })?;
        let jobs = self.background_jobs;
        require("store.background_jobs", (1..=64).contains(&jobs), || {
            format!("{jobs} is not between 1 and 64")
        })?;
        let percent = self.blob_gc_percent;
        require("store.blob_gc_percent", percent <= 100, || format!("{percent} is more than 100"))?;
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
