//! The encoding of [`AclOperations::LEGACY`] in stored commands and rows.

use super::{AclOperations, Operations};

/// A set of legacy operations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct KafkaOperations(pub u8);

impl KafkaOperations {
    /// The empty set.
    pub const NONE: Self = Self(0);
    /// `legacy:describe_configs`.
    pub const DESCRIBE_CONFIGS: Self = Self(1);
    /// `legacy:alter_configs`.
    pub const ALTER_CONFIGS: Self = Self(2);
    /// `legacy:idempotent_write`.
    pub const IDEMPOTENT_WRITE: Self = Self(4);

    /// Whether the sets have an operation in common.
    pub const fn intersects(self, others: Self) -> bool {
        self.0 & others.0 != 0
    }

    /// The operations as which the native API lists these.
    pub fn listed_as(self) -> Operations {
        AclOperations::from(self).listed_as()
    }

    /// The operations that the native API revokes together with these.
    pub fn revoked_with(operations: Operations) -> Self {
        AclOperations::from(operations).with_similar().legacy()
    }
}
