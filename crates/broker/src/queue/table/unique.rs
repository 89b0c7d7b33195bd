//! Finds the waiting records of a key, in a group that skips duplicates.

use super::{State, Table, UniqueKey};
use flotilla_machine::queue::parked::Fields;
use flotilla_types::Offset;

impl Table {
    /// `None` if the group does not skip duplicates, or the record has no key.
    pub fn unique_key(&self, fields: &Fields) -> Option<UniqueKey> {
        fields.key.filter(|_| self.settings.is_unique()).map(|key| (key, fields.canary_hash))
    }

    /// The records with this key that no worker holds, in log order.
    pub fn unleased_of(&self, key: UniqueKey) -> impl Iterator<Item = (Offset, Fields)> {
        self.unique.range((key, Offset(0))..=(key, Offset(u64::MAX))).filter_map(|(_, offset)| {
            let entry = &self.entries[offset];
            (!matches!(entry.state, State::Leased(_))).then_some((*offset, entry.fields))
        })
    }

    /// Whether the group reads the whole log before a delivery, because a later record can overtake or duplicate the next.
    pub fn reads_ahead(&self) -> bool {
        self.is_ranked() || self.settings.is_unique()
    }
}
