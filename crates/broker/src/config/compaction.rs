//! The `[broker.compaction]` table.

use super::InvalidConfig;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::limits::CHUNK_MAX_BYTES;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The `[broker.compaction]` table. The values of a partition's leader apply.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CompactionConfig {
    /// Interval between checks for partitions that need a pass. Default 15s.
    #[serde(with = "flotilla_types::duration")]
    pub interval: Duration,
    /// A pass starts when the uncompacted bytes reach both this size and the compacted bytes. Default 1MiB, so that a small
    /// partition is not rewritten at every check.
    pub min_dirty_bytes: ByteSize,
    /// A pass also starts when a record has been eligible for this long. Default 1d.
    #[serde(with = "flotilla_types::duration")]
    pub max_delay: Duration,
    /// Target size of a chunk. Default 128MiB, the maximum.
    pub chunk_bytes: ByteSize,
    /// Memory for the keys of one pass, at 32 bytes per key. Default 128MiB. More keys take several passes.
    pub map_bytes: ByteSize,
}

impl Default for CompactionConfig {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(15),
            min_dirty_bytes: ByteSize(1 << 20),
            max_delay: Duration::from_secs(24 * 3600),
            chunk_bytes: ByteSize(CHUNK_MAX_BYTES),
            map_bytes: ByteSize(128 << 20),
        }
    }
}

impl CompactionConfig {
    pub(super) fn check_sizes(&self) -> Result<(), InvalidConfig> {
        for (key, value, max, expected) in [
            ("compaction.chunk_bytes", self.chunk_bytes, CHUNK_MAX_BYTES, "256B to 128MiB"),
            ("compaction.map_bytes", self.map_bytes, 16 << 30, "256B to 16GiB"),
        ] {
            if !(256..=max).contains(&value.0) {
                return Err(InvalidConfig { key, value: value.to_string(), expected });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::Config;

    #[test]
    fn settings_out_of_range_are_named() {
        for (key, valid, invalid) in [
            ("interval", "10ms", "9ms"),
            ("max_delay", "10ms", "0s"),
            ("chunk_bytes", "256B", "255B"),
            ("chunk_bytes", "128MiB", "129MiB"),
            ("map_bytes", "256B", "0B"),
            ("map_bytes", "16GiB", "17GiB"),
        ] {
            let check = |value: &str| {
                let text = format!(r#"{{"compaction": {{"{key}": "{value}"}}}}"#);
                serde_json::from_str::<Config>(&text).unwrap().check()
            };
            assert_eq!(check(valid), Ok(()));
            assert_eq!(check(invalid).unwrap_err().key, format!("compaction.{key}"));
        }
    }
}
