//! Parked jobs: those that wait in the store instead of in memory, so that only the disk limits their number.
//!
//! The leader decides which jobs are parked, and reads their rows. Applying a [`Park`] command writes the rows on every
//! replica, but never reads one: the command carries each job that it removes. Memory has only [`Parking`], with counters
//! and a few positions.
//!
//! No checkpoint contains the rows. A new replica or a restore rebuilds them from the log, which relies on one invariant:
//! **every row was written by an entry after the purge point and the archive's base checkpoint**. Both therefore wait for
//! [`Parking::written_after`], which the leader advances by writing the rows again.
//!
//! Start with [`Job`], then read [`Key`] for its rows, and [`Change`] for its life.

mod change;
mod job;
mod key;
mod parking;
mod totals;

pub use change::{Change, Park};
pub use job::{Fields, Job, Place, RecordCopy, Resident};
pub use key::{Index, Key};
pub use parking::{Parking, Void, VoidCause};
pub use totals::{Retrying, Totals, Verifier};

pub(super) use parking::Writes;
