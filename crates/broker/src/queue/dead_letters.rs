//! Dead letters: records that a queue group has stopped delivering.
//!
//! `format` encodes a dead letter as a record, `store` appends it to the dead-letter topic, `list` reads it back, and
//! `replay` replays or purges it. `settle` has the requests that settle and reopen records without a worker.
//! `inherit` decides whether it may contain a copy of the record, and `destination` prepares the topic. `owner` finds
//! the group that records which ones are handled, and `access` applies the denies of the topic.
//!
//! A dead letter is appended before its source record is settled. Its message id derives from the group, the record's
//! position and the entry that dead-lettered it, so a new leader's second append has no effect.

mod access;
mod destination;
pub(super) mod format;
pub(crate) mod inherit;
pub(crate) mod list;
pub(crate) mod owner;
pub(super) mod replay;
mod retry;
pub(crate) mod settle;
mod store;
