//! What a committed command does.
//!
//! Deterministic rules for partitions, producers, groups, transactions and the controller, on state in memory.
//! Every replica of a shard applies the same entries and gets the same answers: [`Shard::apply`] takes a
//! command and returns an outcome for its caller and a change set of rows for the store.
//!
//! Start with [`command`] (what may be asked) and [`outcome`] (what comes back), then [`shard`], which only
//! dispatches, then [`partitions`] and [`producers`], where records are decided upon, then [`groups`],
//! [`transactions`] and [`queue`].
//!
//! Commands that are no longer proposed are in [`controller::OldCommand`] and [`queue::OldCommand`].
//!
//! This crate does not know storage, clocks, randomness, tasks or the network. Time is inside commands;
//! batch bodies never come here.
//!
//! # Invariants
//!
//! - Nothing here panics: what cannot be answered soundly is [`Broken`], and the shard stays so
//!   (`tests/hostile.rs`).
//! - `Shard::load(rows())` equals the shard, at any point of any log (`tests/model.rs`).
//! - The rows that a change set writes are exactly those by which `rows()` changed (`tests/model.rs`).
//! - Offsets are dense, append times never decrease, and a repeated batch gets the first copy's offset
//!   (`tests/model.rs`, against a model without any of this crate's code).
//! - A group's partition has one owner at any time; only a seek moves committed offsets back
//!   (`tests/groups/model.rs`).
//! - A transaction is decided once; readers of committed records are given exactly what was committed, and a
//!   late message of one transaction changes nothing of another (`tests/transactions/model.rs`).
//! - Each record of a queue group is settled once, by its latest holder, or becomes a dead letter
//!   (`tests/queue/model.rs`).
//! - Applying a group's command reads its own shard only (`tests/groups/topic_metadata.rs`).
//! - A command that decodes encodes to the same bytes, in every build (`testdata/commands.golden`).

pub mod chain;
pub mod command;
pub mod controller;
pub mod coordinator;
mod encoding;
pub mod groups;
pub mod level;
pub mod message_ids;
pub mod outcome;
pub mod partitions;
pub mod producers;
pub mod queue;
mod row;
pub mod shard;
pub mod transactions;

pub use chain::Mark;
pub use command::{Append, Command, Malformed, ROUND_BATCHES_MAX};
pub use outcome::{Applied, Broken, Outcome, PurgeTo};
pub use shard::{Kind, Shard};
