//! Checks that a settlement keeps a group's state within its limits.
//!
//! From feature level 17, they refuse only new work, such as a replay. A worker's result is always accepted, because its job
//! would otherwise run again, and eventually become a dead letter.

use super::{DEAD_MAX, Queue, RANGES_MAX, RETURNED_MAX};
use crate::queue::{End, Record, Refusal, Step};
use flotilla_types::{FeatureLevel, Offset};

/// Whether a partition of this level can refuse a worker's result for lack of room.
pub(super) fn limits_results(level: FeatureLevel) -> bool {
    level < crate::level::V0_4
}

impl Queue {
    pub(super) fn check_room(
        &self,
        step: &Step<'_>,
        (offset, record): (Offset, &Record),
        how: &End,
    ) -> Result<(), Refusal> {
        match how {
            // The leader has decided this without a delivery, as for an expired record.
            End::Rejected { delivered_at: None, .. } => self.check_room_for_dead(),
            _ if !limits_results(step.level) => Ok(()),
            End::Acknowledged if !self.has_room_to_close(offset) => {
                let what = "ranges of settled records of the group in the partition";
                Err(Refusal::Full { what, limit: RANGES_MAX })
            }
            End::Rejected { .. } => self.check_room_for_dead(),
            End::Failed { .. } if record.failures.saturating_add(1) >= self.policy.max_deliveries => {
                self.check_room_for_dead()
            }
            // Records without a delay cannot accumulate, because they are delivered before later ones.
            End::Released { delay_ms: 1.. } | End::Failed { delay_ms: 1.., .. } => {
                self.check_room_to_delay(offset)
            }
            _ => Ok(()),
        }
    }

    pub(in crate::queue) fn check_room_for_dead(&self) -> Result<(), Refusal> {
        let what = "records of the group in the partition that wait to be written to the dead-letter topic";
        if self.has_room_for_dead() { Ok(()) } else { Err(Refusal::Full { what, limit: DEAD_MAX }) }
    }

    pub(super) fn check_room_to_delay(&self, offset: Offset) -> Result<(), Refusal> {
        if self.returned.len() < RETURNED_MAX || self.returned.contains_key(&offset) {
            return Ok(());
        }
        Err(Refusal::Full { what: "delayed records of the group in the partition", limit: RETURNED_MAX })
    }

    fn has_room_to_close(&self, offset: Offset) -> bool {
        offset == self.head.start
            || self.settled.len() < RANGES_MAX
            || !self.settled.grows_by(offset, offset.next())
    }
}
