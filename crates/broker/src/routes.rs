//! Which node serves what: from the controller's applied state and the leaders that nodes tell each other of.
//!
//! The table is a persistent map (`rpds`), so publishing it does not copy the unchanged topics. The controller keeps the keys
//! of its last 32,768 written rows in memory, and the table its last 4,096 changed topics, so an update or a metadata stream
//! compares only those. A reader that is further behind derives everything again, which the table also does once a minute. A
//! change of one leader still copies and sends the routes of its whole topic.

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
pub(crate) use table::retired_failure;
pub use table::{Healing, Node, PartitionRoute, Routes, TopicRoute};
pub use topics::Topics;

#[cfg(test)]
mod tests;

/// The controller setting of a restored cluster that is not finished. The topics with lower ids come from the archive.
pub(crate) const RESTORED_BELOW: &str = "archive.restored_below";

/// How long message IDs are looked up under a topic's earlier partition count: the default deduplication window, and as long
/// again for nodes that learn of the new count late.
pub(crate) const EARLIER_COUNT_MS: i64 = 600_000;
