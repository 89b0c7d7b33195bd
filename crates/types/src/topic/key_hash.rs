//! The hash that maps the keys of a topic to its partitions.

/// The values of the setting `partitioner`. The discriminants are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, serde::Serialize, serde::Deserialize)]
pub enum KeyHash {
    /// As in Flotilla's libraries and Kafka's Java client.
    #[default]
    Murmur2 = 0,
    /// As in librdkafka.
    Crc32 = 1,
    /// The producers choose, and must keep each key in one partition. Nodes use murmur2.
    Any = 2,
}

impl KeyHash {
    /// All values, ordered by discriminant.
    pub const ALL: [Self; 3] = [Self::Murmur2, Self::Crc32, Self::Any];

    /// `murmur2`, `crc32` or `any`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Murmur2 => "murmur2",
            Self::Crc32 => "crc32",
            Self::Any => "any",
        }
    }
}
