//! Finds the waiting records of a key, in a group that skips duplicates.

use super::{State, Table, UniqueKey};
use flotilla_machine::queue::parked::Fields;
use flotilla_types::{Offset, TimestampMs};

impl Table {
    /// `None` if the group does not skip duplicates, or the record has no key.
    pub fn unique_key(&self, fields: &Fields) -> Option<UniqueKey> {
        fields.key.filter(|_| self.settings.is_unique()).map(|key| (key, fields.canary_hash))
    }

    /// The records with this key before `offset` that have yet to be delivered, or delivered again.
    pub fn waiting_before(
        &self,
        key: UniqueKey,
        offset: Offset,
        now: TimestampMs,
    ) -> impl Iterator<Item = Offset> {
        let earlier = self.unique.range((key, Offset(0))..(key, offset)).map(|(_, offset)| *offset);
        earlier.filter(move |offset| {
            let entry = &self.entries[offset];
            !matches!(entry.state, State::Leased(_)) && !entry.is_expired(now)
        })
    }

    /// Whether the group reads the whole log before a delivery, because a later record can overtake or duplicate the next.
    pub fn reads_ahead(&self) -> bool {
        self.is_ranked() || self.settings.is_unique()
    }
}
