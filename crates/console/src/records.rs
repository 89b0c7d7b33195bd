//! A topic's records: the list with its search, one record, and downloads.

pub(crate) mod detail;
pub(crate) mod export;
mod follow;
pub(crate) mod list;
mod notices;
mod selection;
mod table;
mod toolbar;
