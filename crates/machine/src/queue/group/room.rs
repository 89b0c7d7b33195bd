//! Checks that a settlement keeps a group's state within its limits.

use super::{DEAD_MAX, Queue, RANGES_MAX, RETURNED_MAX};
use crate::queue::{End, Record, Refusal};
use flotilla_types::Offset;

impl Queue {
    pub(super) fn check_room(&self, offset: Offset, record: &Record, how: &End) -> Result<(), Refusal> {
        match how {
            End::Acknowledged if !self.has_room_to_close(offset) => {
                let what = "ranges of settled records of the group in the partition";
                Err(Refusal::Full { what, limit: RANGES_MAX })
            }
            End::Rejected { .. } => self.check_room_for_dead(),
            End::Failed { .. } if record.failures.saturating_add(1) >= self.policy.max_deliveries => {
                self.check_room_for_dead()
            }
            // Records without a delay cannot accumulate, because they are delivered before later ones.
            End::Released { delay_ms: 1.. } | End::Failed { delay_ms: 1.., .. }
                if !self.has_room_to_delay(offset) =>
            {
                let what = "delayed records of the group in the partition";
                Err(Refusal::Full { what, limit: RETURNED_MAX })
            }
            _ => Ok(()),
        }
    }

    pub(super) fn check_room_for_dead(&self) -> Result<(), Refusal> {
        let what = "records of the group in the partition that wait to be written to the dead-letter topic";
        if self.has_room_for_dead() { Ok(()) } else { Err(Refusal::Full { what, limit: DEAD_MAX }) }
    }

    pub(super) fn has_room_to_delay(&self, offset: Offset) -> bool {
        self.returned.len() < RETURNED_MAX || self.returned.contains_key(&offset)
    }

    fn has_room_to_close(&self, offset: Offset) -> bool {
        offset == self.head.start
            || self.settled.len() < RANGES_MAX
            || !self.settled.grows_by(offset, offset.next())
    }
}
