//! The fields of a schedule, which a change can leave as they are.

use super::{Recurrence, ScheduleSpec};

/// A field of a [`ScheduleSpec`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScheduleField {
    Topic,
    Partition,
    /// The cron expression or the interval.
    Recurrence,
    Zone,
    Key,
    Value,
    Headers,
    ExpireAfter,
}

impl ScheduleField {
    pub const ALL: [Self; 8] = [
        Self::Topic,
        Self::Partition,
        Self::Recurrence,
        Self::Zone,
        Self::Key,
        Self::Value,
        Self::Headers,
        Self::ExpireAfter,
    ];

    /// Its name in the API.
    pub const fn name(self) -> &'static str {
        ["topic", "partition", "recurrence", "zone", "key", "value", "headers", "expire_after"][self as usize]
    }

    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|field| field.name() == name)
    }
}

impl ScheduleSpec {
    /// Takes these fields from the stored schedule.
    pub(crate) fn keep(&mut self, fields: &[ScheduleField], old: &Self, follows_key: bool) {
        let zone_of = |spec: &Self| match &spec.recurrence {
            Recurrence::Cron { zone, .. } => Some(zone.clone()),
            Recurrence::Every(_) => None,
        };
        let zone = if fields.contains(&ScheduleField::Zone) { zone_of(old) } else { zone_of(self) };
        for field in ScheduleField::ALL.into_iter().filter(|field| fields.contains(field)) {
            match field {
                ScheduleField::Topic => self.topic = old.topic.clone(),
                // Another topic may not have the partition.
                ScheduleField::Partition => {
                    self.partition = old.partition.filter(|_| !follows_key && self.topic == old.topic);
                }
                ScheduleField::Recurrence => self.recurrence = old.recurrence.clone(),
                ScheduleField::Zone => {}
                ScheduleField::Key => self.key.clone_from(&old.key),
                ScheduleField::Value => self.value.clone_from(&old.value),
                ScheduleField::Headers => self.headers.clone_from(&old.headers),
                ScheduleField::ExpireAfter => self.expire_after = old.expire_after,
            }
        }
        if let (Recurrence::Cron { zone: own, .. }, Some(zone)) = (&mut self.recurrence, zone) {
            *own = zone;
        }
    }
}
