//! The `[broker.compaction]` table.

use super::InvalidConfig;
use flotilla_macros::Settings;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::limits::CHUNK_MAX_BYTES;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The `[broker.compaction]` table. The values of a partition's leader apply.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Settings)]
#[serde(default, deny_unknown_fields)]
pub struct CompactionConfig {
    /// Interval between checks for partitions that need a compaction pass.
    #[setting(default = "15s", advanced)]
    #[serde(with = "flotilla_types::duration")]
    pub interval: Duration,
    /// A pass starts when a partition's uncompacted bytes reach both this size and its compacted bytes.
    #[setting(default = "1MiB", advanced)]
    pub min_dirty_bytes: ByteSize,
    /// A pass also starts when a record has been eligible for compaction for this long.
    #[setting(default = "1d")]
    #[serde(with = "flotilla_types::duration")]
    pub max_delay: Duration,
    /// Target size of a chunk file, at most 128MiB. A partition has at most 32,768 chunks.
    #[setting(default = "128MiB")]
    pub chunk_bytes: ByteSize,
    /// Memory for the keys of one pass, at 32 bytes per key. More keys take several passes. A node runs one pass at a
    /// time.
    #[setting(default = "128MiB")]
    pub map_bytes: ByteSize,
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
