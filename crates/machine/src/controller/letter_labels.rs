//! Whether the dead-letter topics of existing groups still need the labels of their sources.
//!
//! Clusters below feature level 16 stored copies in topics without labels. So did those in which release 0.4.0 selected the
//! behavior of 0.2. It stored the selection as two features, of which the higher one applies.

use super::{Command, Controller};
use crate::level::QUEUE_RECORDS;

const UNLABELED: &str = "behavior.0.2";
const LABELED: &str = "behavior.0.3";

impl Controller {
    /// Whether dead-letter topics may lack the labels that their copies require.
    pub fn has_unlabeled_letters(&self) -> bool {
        self.level() < QUEUE_RECORDS || self.feature(UNLABELED) > self.feature(LABELED)
    }

    /// The command that records whether the dead-letter topics have their labels.
    pub fn mark_letters(&self, are_labeled: bool) -> Command {
        let name = if are_labeled { LABELED } else { UNLABELED }.to_owned();
        Command::SetFeature {
            name,
            level: self.feature(UNLABELED).max(self.feature(LABELED)).saturating_add(1),
        }
    }
}
