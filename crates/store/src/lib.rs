//! What is on disk.
//!
//! A node has one store, through which all its shards write: many small writes of many shards become one
//! batch and one sync, and each shard's keep their order. Votes and log rows are synced before they are reported as
//! written. The rows of applied commands are not, because the log can replay them. If a store has lost
//! acknowledged writes, the next start detects that and does not use it.
//!
//! Start with [`interface`] (reads) and [`mod@write`] (writes); then `rows`, which lists each kind of row,
//! and `log_writer`, which writes them. [`memory`] shows the whole in one page.
//!
//! Without the feature `rocks` there is only [`memory`], so that a simulation builds in seconds.
//!
//! This crate does not know what a row means, and has never heard of Raft.
//!
//! # Invariants
//!
//! - `done` of a synced write is called only after the sync (power-cut tests).
//! - A shard's log has no holes (asserted by `tails` when written, checked again by `log_rows` when read).
//! - State is never ahead of the log (asserted by `tails`, checked at the start by `checks`).
//! - After a sync that failed, or hangs, nothing more is written until the process restarts
//!   (`tests::failures`).
//! - What was acknowledged is there after a start, or the store is quarantined (`tests::damage`).
//! - A repair never restores an entry that was purged, truncated or destroyed (`tests::repair`).
//! - A chunk is visible only when it is durable, and no unverified byte of it is returned (`tests::chunks`).

#[cfg(feature = "rocks")]
pub mod aside;
#[cfg(feature = "rocks")]
mod ballast;
pub mod bucket;
mod budget;
#[cfg(feature = "rocks")]
mod checks;
pub mod chunks;
mod commit_size;
pub mod config;
#[cfg(feature = "rocks")]
mod database;
#[cfg(feature = "rocks")]
mod directory;
#[cfg(feature = "rocks")]
mod disk;
pub mod error;
#[cfg(feature = "rocks")]
pub mod fault;
#[cfg(feature = "rocks")]
mod garbage;
#[cfg(feature = "rocks")]
pub mod hostile;
pub mod identity;
pub mod interface;
pub mod level;
#[cfg(feature = "rocks")]
mod log_rows;
#[cfg(feature = "rocks")]
mod log_writer;
#[cfg(feature = "rocks")]
mod marker;
pub mod memory;
pub mod metrics;
#[cfg(feature = "rocks")]
pub mod opening;
#[cfg(feature = "rocks")]
mod preallocation;
#[cfg(feature = "rocks")]
mod presence;
#[cfg(feature = "rocks")]
mod processor;
pub mod quarantine;
#[cfg(feature = "rocks")]
mod queue;
#[cfg(feature = "rocks")]
mod reader;
#[cfg(feature = "rocks")]
mod reclaim;
#[cfg(feature = "rocks")]
mod rocks;
#[cfg(feature = "rocks")]
mod rows;
#[cfg(feature = "rocks")]
pub mod savepoint;
mod schedule;
#[cfg(feature = "rocks")]
mod segments;
#[cfg(feature = "rocks")]
mod sync_latency;
mod tails;
#[cfg(test)]
#[cfg(feature = "rocks")]
mod tests;
#[cfg(feature = "rocks")]
mod wal;
#[cfg(feature = "rocks")]
mod watchdog;
pub mod write;

pub use bucket::{Bucket, BucketError, MemoryBucket, PutMode};
pub use budget::Permit;
pub use chunks::{ChunkCopy, ChunkError, ChunkReader, ChunkWriter, Chunks};
pub use config::{BACKGROUND_JOBS, Config};
pub use error::{OpenError, ReadError, WriteError};
pub use identity::Identity;
pub use interface::{Applied, DiskLoad, DiskUsage, Purged, ReplicaRecord, ShardMarks, Store, VisitRow};
pub use level::{NodeLevel, RaiseError};
#[cfg(feature = "rocks")]
pub use log_writer::OnFatal;
pub use memory::{Damage, MemoryStore};
pub use metrics::Metrics;
#[cfg(feature = "rocks")]
pub use opening::{Expected, OpenMode, Opened};
pub use quarantine::{Defect, Quarantine};
#[cfg(feature = "rocks")]
pub use rocks::RocksStore;
pub use write::{Done, EntryKind, LogRow, Precondition, Write, Written};
