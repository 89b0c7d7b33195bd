//! The settings of `[archive]` that do not concern the connection to the bucket.

use super::InvalidConfig;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::limits::CHUNK_MAX_BYTES;
use std::time::Duration;

/// The controller's leader applies its `interval` and the longest `retention` of all nodes, and each partition's leader the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArchiveConfig {
    /// Interval between restore points. Default 1m.
    pub interval: Duration,
    /// How long restore points are kept, and with them deleted records. Default 7d.
    pub retention: Duration,
    /// A partition is sealed when it has this many unsealed bytes. Default 64MiB.
    pub chunk_bytes: ByteSize,
    /// A partition is also sealed when its oldest unsealed record has this age. Default 1h.
    pub seal_after: Duration,
    /// Memory for remote reads. Default 256MiB.
    pub cache_bytes: ByteSize,
}

impl Default for ArchiveConfig {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(60),
            retention: Duration::from_secs(7 * 24 * 3600),
            chunk_bytes: ByteSize(64 << 20),
            seal_after: Duration::from_secs(3600),
            cache_bytes: ByteSize(256 << 20),
        }
    }
}

impl ArchiveConfig {
    /// The key of an error is relative to `[archive]`.
    pub fn check(&self) -> Result<(), InvalidConfig> {
        for (key, value) in
            [("interval", self.interval), ("retention", self.retention), ("seal_after", self.seal_after)]
        {
            if value < Duration::from_secs(1) {
                return Err(InvalidConfig { key, value: format!("{value:?}"), expected: "at least 1s" });
            }
        }
        for (key, value, valid, expected) in [
            ("chunk_bytes", self.chunk_bytes, 256..=CHUNK_MAX_BYTES, "256B to 128MiB"),
            ("cache_bytes", self.cache_bytes, 16 << 20..=u64::MAX, "at least 16MiB"),
        ] {
            if !valid.contains(&value.0) {
                return Err(InvalidConfig { key, value: value.to_string(), expected });
            }
        }
        Ok(())
    }
}
