//! The release whose [rules](flotilla_types::behavior) the cluster follows.
//!
//! Each release has a feature, and the one with the highest level is selected. Every build can apply and keep a feature, so
//! the selection is stored before the cluster's level rises, and the rules do not change in between.

use super::{Command, Controller};
use flotilla_types::FeatureLevel;
use flotilla_types::behavior::Release;

impl Controller {
    /// Without a selection, the feature level decides.
    pub fn behavior(&self) -> Release {
        let default = if self.level() < FeatureLevel::V0_3 { Release::V0_2 } else { Release::V0_3 };
        self.last_selection().map_or(default, |(_, release)| release)
    }

    /// The command that selects a release. No other selection may be applied before it.
    pub fn select_behavior(&self, release: Release) -> Command {
        let last = self.last_selection().map_or(0, |(number, _)| number);
        Command::SetFeature { name: feature_name(release), level: last.saturating_add(1) }
    }

    fn last_selection(&self) -> Option<(u32, Release)> {
        let selections = Release::ALL.iter().map(|release| (self.feature(&feature_name(*release)), *release));
        selections.max().filter(|(number, _)| *number > 0)
    }
}

fn feature_name(release: Release) -> String {
    format!("behavior.{release}")
}
