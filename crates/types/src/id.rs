//! Ids: nodes, shards, topics, partitions, producers, clusters and stores.

use std::fmt;
use uuid::Uuid;

/// A type for numbers with one meaning: ordered, copied, printed as the number.
macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl $name {
            /// The raw number, for serialization and metrics.
            pub const fn get(self) -> $inner {
                self.0
            }

            /// The next number.
            #[must_use]
            pub const fn next(self) -> Self {
                Self(self.0 + 1)
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(&self.0, f)
            }
        }

        impl From<$inner> for $name {
            fn from(value: $inner) -> Self {
                Self(value)
            }
        }
    };
}
pub(crate) use number;

number! {
    /// One server process. The operator chooses it. A node keeps its id when its disk is replaced.
    /// At least 1 and at most `i32::MAX`; 0 stands for "none" on the wire.
    NodeId(u32)
}
number! {
    /// One Raft group: the controller ([`ShardId::CONTROLLER`]), a coordinator, or one partition (from
    /// [`ShardId::FIRST_PARTITION`] on, assigned by the controller and never reused).
    ShardId(u32)
}
number! {
    /// A topic: the controller's log index of the command that created it. A topic that is deleted and
    /// created again gets another id. 16 hex digits on the wire ([`TopicId::to_wire`]).
    TopicId(u64)
}
number! {
    /// A partition's number in its topic, from 0.
    PartitionId(u32)
}
number! {
    /// An idempotent producer. The controller allocates ids in blocks.
    ProducerId(u64)
}
number! {
    /// Raised whenever an older holder of the same producer id must be fenced, and at every end of a
    /// transaction (KIP-890). 64 bit, so it does not overflow.
    ProducerEpoch(u64)
}
number! {
    /// Counts records per producer, epoch and partition, from 0. 64 bit, so it does not wrap.
    Sequence(u64)
}

number! {
    /// Distinguishes the successive replicas of one shard on one node. The replicas that a shard is created with have
    /// generation 0. The controller issues each later generation once, for one store.
    Generation(u32)
}

impl ProducerEpoch {
    /// The first stored epoch of a Kafka producer's epoch, which is its upper half. The lower half counts transactions.
    pub fn from_kafka(epoch: u16) -> Self {
        Self(u64::from(epoch) << 32)
    }

    /// The epoch that Kafka clients see.
    pub fn to_kafka(self) -> i16 {
        i16::try_from(self.0 >> 32).unwrap_or(i16::MAX)
    }
}

impl Generation {
    /// The generation of the replicas that a shard is created with.
    pub const FIRST: Self = Self(0);
}

/// A member of a Raft group. Raft forbids an empty log under an id that was used before, so a replica that is created
/// again on the same node gets a new generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct ReplicaId {
    /// The node that hosts the replica.
    pub node: NodeId,
    /// Which of that node's replicas of the shard it is.
    pub generation: Generation,
}

impl ReplicaId {
    /// The replica on `node` that a shard is created with.
    pub const fn first(node: NodeId) -> Self {
        Self { node, generation: Generation::FIRST }
    }
}

/// `2` for the first generation on node 2, and `2#5` for its generation 5.
impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.generation {
            Generation::FIRST => write!(f, "{}", self.node),
            generation => write!(f, "{}#{generation}", self.node),
        }
    }
}

impl ShardId {
    /// The shard that holds cluster metadata.
    pub const CONTROLLER: Self = Self(0);
    /// The first shard id of a partition. Coordinators use the ids from 1 up to this one, exclusive.
    pub const FIRST_PARTITION: Self = Self(1024);

    /// Whether this shard holds a partition.
    pub const fn is_partition(self) -> bool {
        self.0 >= Self::FIRST_PARTITION.0
    }
}

impl TopicId {
    /// The form used in the gRPC API: 16 hex digits.
    pub fn to_wire(self) -> String {
        format!("{:016x}", self.0)
    }

    /// The inverse of [`TopicId::to_wire`]; `None` for any other text.
    pub fn from_wire(text: &str) -> Option<Self> {
        (text.len() == 16 && text.bytes().all(|b| b.is_ascii_hexdigit()))
            .then(|| u64::from_str_radix(text, 16).ok().map(Self))
            .flatten()
    }
}

/// The permanent id of a cluster. All of its nodes are configured with the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
pub struct ClusterId(pub Uuid);

/// The permanent id of a data directory, generated randomly when the directory is first used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
pub struct StoreId(pub Uuid);

impl ClusterId {
    /// The id of a node that runs with `--dev`. Each of its data directories replaces the second half.
    pub const DEVELOPMENT: Self = Self::from_number(0x666c_6f74_696c_6c61_0000_0000_0000_0de0);

    /// Whether the cluster was created with `--dev`.
    pub const fn is_development(self) -> bool {
        self.get() >> 64 == Self::DEVELOPMENT.get() >> 64
    }

    /// The id as a number, for serialization.
    pub const fn get(self) -> u128 {
        self.0.as_u128()
    }

    /// The inverse of [`ClusterId::get`].
    pub const fn from_number(number: u128) -> Self {
        Self(Uuid::from_u128(number))
    }
}

impl StoreId {
    /// The id as a number, for serialization.
    pub const fn get(self) -> u128 {
        self.0.as_u128()
    }

    /// The inverse of [`StoreId::get`].
    pub const fn from_number(number: u128) -> Self {
        Self(Uuid::from_u128(number))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for StoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_ids_survive_the_wire() {
        let id = TopicId(0xfeed_0001);
        assert_eq!(id.to_wire(), "00000000feed0001");
        assert_eq!(TopicId::from_wire(&id.to_wire()), Some(id));
        assert_eq!(TopicId::from_wire("feed"), None);
        assert_eq!(TopicId::from_wire("+000000000000001"), None);
    }
}
