//! Which node serves what: from the controller's applied state and the leaders that nodes tell each other of.

mod build;
mod error;
mod kafka_configs;
pub mod kafka_settings;
mod table;
mod topics;

pub(crate) use build::Source;
pub use error::RouteError;
pub(crate) use kafka_configs::DEFAULT_PREFIX;
pub use kafka_configs::KafkaConfigs;
pub(crate) use table::log_name;
pub use table::{Healing, Node, PartitionRoute, Routes, TopicRoute};
pub use topics::Topics;

#[cfg(test)]
mod tests;

/// The controller setting of a restored cluster that is not finished. The topics with lower ids come from the archive.
pub(crate) const RESTORED_BELOW: &str = "archive.restored_below";
