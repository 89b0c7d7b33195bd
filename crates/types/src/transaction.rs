//! Transactional ids, and the coordinator of each.

use crate::group::named;
use crate::id::ShardId;
use crate::name::{self, InvalidName};
use std::fmt;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

named! {
    /// The name of a transactional producer, which survives restarts: 1 to 249 bytes of UTF-8 without
    /// control characters. The producer that requested it last holds it.
    TransactionalId, crate::limits::NAME_MAX_LEN
}

impl TransactionalId {
    /// The coordinator of this id, out of `coordinators`. The mapping is part of the storage format, because
    /// the id's state is stored there. `None` if `coordinators` is 0 or exceeds the maximum.
    pub fn coordinator(&self, coordinators: u32) -> Option<ShardId> {
        let hash = xxh3_64(self.as_str().as_bytes());
        ShardId::coordinator(hash.checked_rem(u64::from(coordinators))? as u32)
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
        for bad in ["", "a\nb", "a\0b", &"x".repeat(250)] {
            assert!(TransactionalId::new(bad).is_err(), "{bad:?}");
        }
    }
}
