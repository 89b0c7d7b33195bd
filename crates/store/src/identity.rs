//! The identity of a data directory: cluster, node, store and format, with a CRC.
//!
//! It is stored twice, in the file `identity` and as a row of the database, so that mixed-up directories and
//! partly restored backups are noticed before anything is read from them.

use flotilla_types::{ClusterId, FeatureLevel, NodeId, StoreId};
use std::fmt;
use uuid::Uuid;

/// The cluster, node and store that a data directory belongs to. Only the format ever changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// The data directory, random.
    pub store: StoreId,
    /// The disk format when the store was opened.
    pub format: u32,
}

/// Why bytes are not a valid identity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadIdentity {
    #[error("it has {0} bytes instead of {len}", len = Identity::ENCODED_LEN)]
    Length(usize),
    #[error("it does not start with the magic number")]
    Magic,
    #[error("its checksum does not match")]
    Checksum,
}

impl Identity {
    /// The format of a new directory. An older directory is migrated to it when it opens.
    pub const FORMAT: u32 = Self::format_of(FeatureLevel::OLDEST);
    /// A feature level's format is its number plus this.
    const LEVEL_OFFSET: u32 = 3;
    pub const ENCODED_LEN: usize = 52;
    const MAGIC: [u8; 8] = *b"flotilla";

    /// The identity of a new store.
    pub fn new(cluster: ClusterId, node: NodeId) -> Self {
        Self { cluster, node, store: StoreId(Uuid::new_v4()), format: Self::FORMAT }
    }

    /// The disk format of a feature level.
    pub const fn format_of(level: FeatureLevel) -> u32 {
        Self::LEVEL_OFFSET + level.get()
    }

    /// The feature level of this format.
    pub const fn level(&self) -> FeatureLevel {
        FeatureLevel(self.format.saturating_sub(Self::LEVEL_OFFSET))
    }

    /// Magic, format, node, cluster, store, then the CRC32C of all these; numbers little-endian.
    pub fn encode(&self) -> [u8; Self::ENCODED_LEN] {
        let mut out = [0; Self::ENCODED_LEN];
        out[..8].copy_from_slice(&Self::MAGIC);
        out[8..12].copy_from_slice(&self.format.to_le_bytes());
        out[12..16].copy_from_slice(&self.node.get().to_le_bytes());
        out[16..32].copy_from_slice(self.cluster.0.as_bytes());
        out[32..48].copy_from_slice(self.store.0.as_bytes());
        let crc = crc32c::crc32c(&out[..48]);
        out[48..].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// Reads the identity of the store in `data_dir`, which may be unfinished. `None` if it is missing or unreadable.
    pub fn read(data_dir: &std::path::Path) -> Option<Self> {
        let read = |name: &str| Self::decode(&std::fs::read(data_dir.join(name)).ok()?).ok();
        read("identity").or_else(|| read("identity.unfinished"))
    }

    /// Decodes the form of [`Identity::encode`]; every changed bit is detected.
    pub fn decode(bytes: &[u8]) -> Result<Self, BadIdentity> {
        let bytes: &[u8; Self::ENCODED_LEN] =
            bytes.try_into().map_err(|_| BadIdentity::Length(bytes.len()))?;
        let half = |at: usize| u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
        let uuid = |at: usize| Uuid::from_slice(&bytes[at..at + 16]).unwrap_or_default();
        if bytes[..8] != Self::MAGIC {
            return Err(BadIdentity::Magic);
        }
        if half(48) != crc32c::crc32c(&bytes[..48]) {
            return Err(BadIdentity::Checksum);
        }
        Ok(Self {
            cluster: ClusterId(uuid(16)),
            node: NodeId(half(12)),
            store: StoreId(uuid(32)),
            format: half(8),
        })
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} of cluster {}, store {}", self.node, self.cluster, self.store)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identities_come_back_and_every_flipped_bit_is_noticed() {
        let identity = Identity::new(ClusterId(Uuid::from_u128(7)), NodeId(3));
        let mut bytes = identity.encode();
        assert_eq!(Identity::decode(&bytes), Ok(identity));
        for bit in 0..bytes.len() * 8 {
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(Identity::decode(&bytes).is_err(), "bit {bit}");
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
        assert_eq!(Identity::decode(&bytes[..51]), Err(BadIdentity::Length(51)));
    }
}
