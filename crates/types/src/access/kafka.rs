//! The encoding of [`super::AclOperations::LEGACY`] in stored commands and rows.

/// A set of legacy operations: 1 is `describe_configs`, 2 `alter_configs`, and 4 `idempotent_write`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct KafkaOperations(pub u8);
