//! Moves a group's jobs between the log, the lease table and the store, so that the table stays small at any depth.
//!
//! | A job that waits is | If |
//! | --- | --- |
//! | only in the log | it is ready, in a group that delivers in log order |
//! | in the table | it is among the next to be delivered |
//! | parked | otherwise |
//!
//! [`flotilla_machine::queue::parked`] describes the rows. Every step here runs under the delivery lock, after
//! `catch_up`, so it sees the rows, the table and the replicated state agree.
//!
//! Start with `fill`, which serves a worker, and `advance`, which runs without one. Both combine the steps of `scan`, `take`
//! and `park`. `command` proposes their changes.

mod advance;
mod command;
mod duplicates;
mod expiry;
mod fields;
mod fill;
mod load;
mod park;
mod records;
mod relocate;
mod rows;
mod scan;
mod take;

pub(super) use expiry::dead;
#[cfg(test)]
pub(super) use load::Found;
pub(super) use rows::Rows;
pub(super) use scan::GAPS_MAX;
pub(super) use take::Admission;

use super::table::WINDOW;

/// The number of jobs that one step takes from the store.
const PAGE: usize = WINDOW;
/// A command ends once it has this many bytes of copied records.
const COMMAND_BYTES: usize = 1 << 20;
