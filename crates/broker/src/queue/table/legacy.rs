//! The rules that only a partition below feature level 17 needs.
//!
//! There, a parked job stays open in the replicated state, and an acknowledgement is refused if the settled offsets would
//! form too many ranges. Near that limit, the scan stops, and only records that extend an existing range are delivered.

use super::order::PICKED_MAX;
use super::sources::Source;
use super::{State, Table};
use crate::queue::types::request::Side;
use flotilla_machine::queue::{IN_FLIGHT_MAX, Queue, RANGES_MAX};
use flotilla_types::Offset;

/// The remaining ranges suffice to settle the records that are in flight or ready by then.
pub(super) const PIECES_MAX: usize = RANGES_MAX - 3 * IN_FLIGHT_MAX as usize;
/// The search for a record that extends a range ends when the table has this many.
const RECORDS_MAX: usize = 100_000;

impl Table {
    /// Whether the scan may continue at `from`, given that the settled offsets form `pieces` ranges.
    pub fn may_scan(&self, from: Offset, pieces: usize) -> bool {
        pieces < PIECES_MAX || from < self.furthest
    }

    /// Enters or leaves the fallback to log order. Call it before each delivery.
    pub fn check_ranges(&mut self, state: &Queue, is_limited: bool) {
        let may_overtake = self.is_ranked() || self.policy.order_by_key;
        if !is_limited || !may_overtake || state.pieces() < PIECES_MAX {
            (self.in_order, self.in_order_from) = (None, None);
            return;
        }
        if self.in_order.is_none() {
            self.in_order_from = Some(Offset(0));
        }
        let mut lanes: [Vec<Offset>; 2] = Default::default();
        for (offset, entry) in &self.entries {
            let (State::Ready(side) | State::Doubtful(side)) = entry.state else { continue };
            let lane = &mut lanes[side as usize];
            let extends_range = offset.get().checked_sub(1).map(Offset).is_none_or(|previous| {
                lane.last() == Some(&previous) || state.is_closed(previous) || self.lease(previous).is_some()
            });
            if extends_range && lane.len() < PICKED_MAX && *offset < self.unread_from {
                lane.push(*offset);
            }
        }
        self.in_order = Some(lanes);
    }

    pub(super) fn legacy_source(&self, side: Side) -> Option<Source> {
        let is_needed = self.in_order.as_ref()?[side as usize].is_empty() && self.entries.len() < RECORDS_MAX;
        let by_offset = self.in_order_from.map(Source::InOrder);
        is_needed.then(|| self.key_source().or(by_offset)).flatten()
    }

    /// Sets where [`Source::InOrder`] continues, or `None` after the last job.
    pub fn set_in_order_from(&mut self, from: Option<Offset>) {
        self.in_order_from = from;
    }
}
