//! The ACL operations that only Kafka has. They are stored because tools read back what they create.

use super::{Operation, Operations};

/// A set of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct KafkaOperations(pub u8);

impl KafkaOperations {
    /// The empty set.
    pub const NONE: Self = Self(0);
    /// Allows `describe`.
    pub const DESCRIBE_CONFIGS: Self = Self(1);
    /// Allows `describe`, and changes of Kafka configs.
    pub const ALTER_CONFIGS: Self = Self(2);
    /// Allows nothing, because no request requires it.
    pub const IDEMPOTENT_WRITE: Self = Self(4);

    /// Whether the sets have an operation in common.
    pub const fn intersects(self, others: Self) -> bool {
        self.0 & others.0 != 0
    }

    /// The operations as which the native API lists these.
    pub fn listed_as(self) -> Operations {
        let pairs = [(Self::DESCRIBE_CONFIGS, Operation::Describe), (Self::ALTER_CONFIGS, Operation::Alter)];
        pairs.into_iter().filter(|(own, _)| self.intersects(*own)).map(|(_, listed)| listed).collect()
    }

    /// The operations that the native API revokes together with these.
    pub fn revoked_with(operations: Operations) -> Self {
        let pairs = [
            (Operation::Describe, Self::DESCRIBE_CONFIGS),
            (Operation::Alter, Self::ALTER_CONFIGS),
            (Operation::Write, Self::IDEMPOTENT_WRITE),
        ];
        Self(pairs.into_iter().filter(|(native, _)| operations.has(*native)).map(|(_, own)| own.0).sum())
    }
}
