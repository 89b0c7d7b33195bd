//! Shared types: ids, names, offsets, record batches, errors, limits, and the traits for time and randomness.
//!
//! This crate holds what several crates must agree on, except state machine rules, storage rows and wire
//! messages.
//!
//! Start with [`id`] and [`offset`] (the numbers), then [`batch`] (the unit of append and fetch), [`change`]
//! (the rows that applying a command writes) and [`error`] (what a failed call reports, and what to do about
//! it).
//!
//! This crate has no async code, and its only I/O is in [`mod@file`]. Its types derive serde's traits. [`record`]
//! parses protobuf by hand, because batches are validated on the hot path without being decoded.
//!
//! [`mutant`] defines deliberate bugs for mutation testing. Only a build with the `mutants` feature can
//! enable one.
//!
//! # Invariants
//!
//! - A number with a meaning is a type: `Offset` and `LogIndex` never mix (compiler).
//! - Length fields from outside are never trusted (`record::tests`).
//! - The tree of a trace has every span once, even if parents are missing or form a cycle (`trace::tree::tests`).

#![warn(missing_docs)]

pub mod access;
pub mod api;
pub mod batch;
pub mod bytesize;
pub mod change;
pub mod chunk;
pub mod comparison;
pub mod compression;
pub mod dead_letter;
pub mod duration;
pub mod effect;
pub mod endpoint;
pub mod error;
pub mod escape;
pub mod file;
pub mod format;
pub mod group;
pub mod id;
pub mod level;
pub mod limits;
mod metrics;
pub mod mutant;
pub mod name;
pub mod offset;
pub mod plural;
pub mod position;
pub mod principal;
pub mod queue_settings;
pub mod quota;
pub mod random;
pub mod rate;
pub mod record;
pub mod schedule;
pub mod schema;
pub mod scram;
pub mod selector;
pub mod share;
pub mod shell;
pub mod skipped;
pub mod sqs;
pub mod stored;
pub mod text;
pub mod time;
pub mod token;
pub mod topic;
pub mod trace;
pub mod transaction;

pub use access::{Operation, Operations, Permission, Resource, ResourceClass, ResourceKind, ResourcePattern};
pub use batch::{Batch, BatchFormat, BatchHeader, Compression, ProducerStamp};
pub use change::{IndexRow, JobWrite, StateWrite, WriteSet};
pub use chunk::{Chunk, ChunkId};
pub use error::{Action, Failure, LeaderHint, Reason};
pub use group::{GroupEpoch, GroupId, InstanceId, MemberId};
pub use id::{
    ClusterId, Generation, NodeId, PartitionId, ProducerEpoch, ProducerId, ReplicaId, Sequence, ShardId,
    StoreId, TopicId,
};
pub use level::{FeatureLevel, LevelRange, LevelTooLow, NodeSupport};
pub use mutant::{Mutant, planted};
pub use name::TopicName;
pub use offset::{LogId, LogIndex, Offset, Term};
pub use principal::Principal;
pub use quota::Quota;
pub use random::Random;
pub use rate::Rate;
pub use schema::{
    MessageName, SchemaCheck, SchemaFraming, SchemaId, SchemaReason, SchemaVersion, SubjectName,
};
pub use selector::Selector;
pub use share::Share;
pub use stored::StoredBatch;
pub use time::{Clock, Monotonic, TimestampMs};
pub use token::{Token, TokenHash, TokenId};
pub use trace::{Span, SpanKind, SpanSink, TraceContext, Tracer};
pub use transaction::TransactionalId;

/// Whether this is a release build.
pub const IS_OPTIMIZED: bool = matches!(env!("BUILD_PROFILE").as_bytes(), b"release");
