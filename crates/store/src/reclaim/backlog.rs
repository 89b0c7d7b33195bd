//! The entries whose payloads were committed with their rows, and have yet to move to a segment.
//!
//! The backlog is not stored. What is in it when the node stops stays in the tables, and is reclaimed with them.

use flotilla_types::{LogIndex, ShardId};
use std::collections::BTreeMap;

/// A range of a shard's log that contains such entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub first: LogIndex,
    pub last: LogIndex,
    /// As in the last [`Write::Append`](crate::Write::Append).
    pub keep_cached: bool,
}

#[derive(Debug, Default)]
pub(super) struct Backlog {
    spans: BTreeMap<ShardId, Span>,
    /// The payloads that were added since the last [`Backlog::take`].
    bytes: usize,
}

impl Backlog {
    pub fn add(&mut self, shard: ShardId, span: Span, bytes: usize) {
        let known = self.spans.entry(shard).or_insert(span);
        *known = Span { first: known.first.min(span.first), last: known.last.max(span.last), ..span };
        self.bytes += bytes;
    }

    pub fn remove(&mut self, shard: ShardId) {
        self.spans.remove(&shard);
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn take(&mut self) -> BTreeMap<ShardId, Span> {
        std::mem::take(self).spans
    }
}
