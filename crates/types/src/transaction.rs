//! Transactional ids, and the coordinator of each.

use crate::group::named;
use crate::id::ShardId;
use crate::name::{self, InvalidName};
use std::fmt;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

named! {
    /// The name of a transactional producer, which survives restarts: 1 to 1,024 bytes of UTF-8 without
    /// control characters. The producer that requested it last holds it.
    TransactionalId, crate::limits::ID_MAX_LEN
}

impl TransactionalId {
    /// The coordinator of this id, out of `coordinators`. The mapping is part of the storage format, because
    /// the id's state is stored there. `None` if `coordinators` is 0 or exceeds the maximum.
    pub fn coordinator(&self, coordinators: u32) -> Option<ShardId> {
        let hash = xxh3_64(self.as_str().as_bytes());
        ShardId::coordinator(hash.checked_rem(u64::from(coordinators))? as u32)
    }
}

/// The state of a transactional id. The numbers are stored, and are those of the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
#[repr(u8)]
pub enum TransactionState {
    /// Nothing was done in this epoch.
    Empty = 1,
    /// A transaction is open.
    Ongoing = 2,
    /// A commit is decided; markers are still to be written.
    PrepareCommit = 3,
    /// An abort is decided; markers are still to be written.
    PrepareAbort = 4,
    /// The commit is complete: all markers are written. Nothing was done in the epoch after it.
    CompleteCommit = 5,
    /// The abort is complete: all markers are written. Nothing was done in the epoch after it.
    CompleteAbort = 6,
}

impl TransactionState {
    /// Every state.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// The name in the API, without the enum's prefix.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "EMPTY",
            Self::Ongoing => "ONGOING",
            Self::PrepareCommit => "PREPARE_COMMIT",
            Self::PrepareAbort => "PREPARE_ABORT",
            Self::CompleteCommit => "COMPLETE_COMMIT",
            Self::CompleteAbort => "COMPLETE_ABORT",
        }
    }

    /// How the last transaction was decided, if nothing was done since.
    pub const fn decided(self) -> Option<bool> {
        match self {
            Self::PrepareCommit | Self::CompleteCommit => Some(true),
            Self::PrepareAbort | Self::CompleteAbort => Some(false),
            Self::Empty | Self::Ongoing => None,
        }
    }

    /// Whether there are markers to write.
    pub const fn is_ending(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    /// Whether no transaction is open or ending.
    pub const fn is_idle(self) -> bool {
        matches!(self, Self::Empty | Self::CompleteCommit | Self::CompleteAbort)
    }

    /// The state after a decision, before or after its markers are written.
    pub const fn decision(commit: bool, complete: bool) -> Self {
        match (commit, complete) {
            (true, true) => Self::CompleteCommit,
            (true, false) => Self::PrepareCommit,
            (false, true) => Self::CompleteAbort,
            (false, false) => Self::PrepareAbort,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_stay_where_they_are() {
        let at = |name: &str, count| TransactionalId::new(name).unwrap().coordinator(count);
        // A change of these numbers would lose every id's state.
        let placed: Vec<_> =
            ["orders", "billing", "a", "mail-7"].iter().map(|n| at(n, 8).unwrap().get()).collect();
        assert_eq!(placed, [4, 3, 8, 3]);
        assert_eq!(at("orders", 0), None);
    }

    #[test]
    fn ids_follow_the_rule_of_names() {
        assert_eq!(TransactionalId::new("copier-7").unwrap().as_str(), "copier-7");
        for bad in ["", "a\nb", "a\0b", &"x".repeat(1_025)] {
            assert!(TransactionalId::new(bad).is_err(), "{bad:?}");
        }
    }
}
