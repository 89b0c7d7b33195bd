//! Finds the waiting records of a key, in a group that skips duplicates.

use super::{State, Table, UniqueKey};
use flotilla_machine::queue::parked::Fields;
use flotilla_types::{Offset, TimestampMs};

impl Table {
    /// `None` if the group does not skip duplicates, or the record has no key.
    pub fn unique_key(&self, fields: &Fields) -> Option<UniqueKey> {
        fields.key.filter(|_| self.settings.is_unique()).map(|key| (key, fields.canary_hash))
    }

    /// Whether a record with this key precedes `offset` and has yet to be delivered, or delivered again.
    pub fn has_waiting(&self, key: UniqueKey, offset: Offset, now: TimestampMs) -> bool {
        let mut earlier =
            self.unique.range((key, Offset(0))..(key, offset)).map(|(_, offset)| &self.entries[offset]);
        earlier.any(|entry| !matches!(entry.state, State::Leased(_)) && !entry.is_expired(now))
    }

    /// Whether the group reads the whole log before a delivery, because a later record can overtake or duplicate the next.
    pub fn reads_ahead(&self) -> bool {
        self.is_ranked() || self.settings.is_unique()
    }
}
