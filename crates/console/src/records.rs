//! A topic's records: the list with its search, one record, and downloads.
//!
//! A download is built in memory, because a stream could not report an unavailable partition or a limit after its first byte.

pub(crate) mod detail;
pub(crate) mod export;
mod follow;
pub(crate) mod list;
mod notices;
mod selection;
mod table;
mod toolbar;
