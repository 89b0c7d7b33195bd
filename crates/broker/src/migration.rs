//! Brings the state of earlier releases to [`FeatureLevel::OLDEST`], the lowest level at which this build serves.
//!
//! | Step | When | What |
//! | --- | --- | --- |
//! | 1. Node | Its store opens | The format of the data directory rises |
//! | 2. Controller | It has a leader | The stored level rises, before any other command |
//! | 3. Partition | It has a leader | Its [queue groups](queues) get their current form |
//!
//! Each step can be interrupted and repeated. The last two are proposals, so they follow the old entries in the log, and every
//! replica applies them at the same index. A new cluster starts with an empty controller, and also takes the second step.

#[cfg(test)]
mod controller_tests;
mod queues;
#[cfg(test)]
mod tests;

use crate::core::Core;
use crate::core::control::{Error, is_migrated, read_state};
use flotilla_machine::controller::{CLUSTER_FEATURE, Command, Controller};
use flotilla_machine::level::QUEUE_RECORDS;
use flotilla_types::FeatureLevel;

/// The controller's setting that exists until all queue groups from before [`QUEUE_RECORDS`] have a record.
pub(crate) const QUEUE_MIGRATION: &str = "queues.migration";

impl Core {
    /// Takes the second step, on the controller's leader. Only the planner calls this, so no two calls overlap.
    pub(crate) async fn migrate_controller(&self) -> Result<(), Error> {
        if self.read_controller(is_migrated)? {
            return Ok(());
        }
        let controller = self.confirmed_controller().await?;
        let (from, is_new, commands) = read_state(&controller, |state| {
            (state.level(), state.coordinators().is_empty(), remaining_commands(state))
        })?;
        for command in commands {
            self.propose_to(&controller, command).await?;
        }
        if !is_new {
            tracing::info!(%from, to = %FeatureLevel::OLDEST, "migrated the controller");
        }
        Ok(())
    }

    /// Whether every queue group has a record.
    pub(crate) fn has_queue_records(&self) -> bool {
        self.read_controller(has_queue_records).unwrap_or(false)
    }
}

fn has_queue_records(state: &Controller) -> bool {
    state.level() >= QUEUE_RECORDS && !state.settings().contains_key(QUEUE_MIGRATION)
}

/// The level comes last, because it ends the step.
fn remaining_commands(state: &Controller) -> Vec<Command> {
    let mut commands = Vec::new();
    if state.level() < QUEUE_RECORDS && !state.topics().is_empty() {
        commands.push(Command::SetSetting { name: QUEUE_MIGRATION.to_owned(), value: Some(String::new()) });
        commands.push(state.mark_letters(false));
    }
    if !is_migrated(state) {
        commands.push(Command::SetFeature {
            name: CLUSTER_FEATURE.to_owned(),
            level: FeatureLevel::OLDEST.get(),
        });
    }
    commands
}
