//! Everything that an operator configures for a queue group.

use super::{Policy, Settings};
use crate::encoding::fields;
use flotilla_types::TimestampMs;

/// The controller owns it. Each partition keeps a copy, so deliveries continue without a controller.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Definition {
    pub policy: Policy,
    pub settings: Settings,
    /// The end of the latest pause, in cluster time. It may have passed.
    pub paused_until: Option<TimestampMs>,
}
fields!(Definition { policy, settings, paused_until });

impl Definition {
    /// Whether the group relies on the records of a key being in one partition.
    pub fn depends_on_keys(&self) -> bool {
        self.policy.order_by_key || self.settings.is_unique()
    }

    /// Whether failed records are stored as dead letters.
    pub fn stores_dead_letters(&self) -> bool {
        self.settings.dead_letters != Some(false) || self.policy.dead_letter_topic.is_some()
    }
}
