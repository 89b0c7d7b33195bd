//! The encoding of [`super::AclOperations::LEGACY`] in stored commands and rows.

/// A set of legacy operations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct KafkaOperations(pub u8);

impl KafkaOperations {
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
}
