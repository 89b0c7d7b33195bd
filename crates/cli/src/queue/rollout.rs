//! The options that set a queue group's rate limit and canary share.

use clap::Args;
use flotilla_client::queue::admin::{QueueChanges, Rate, Share};

#[derive(Debug, Args)]
pub(crate) struct RolloutArgs {
    /// Limit the deliveries of a queue group across all its workers and partitions, such as 50/s, 10/m or 100/15m
    #[arg(long, value_name = "RATE")]
    pub max_rate: Option<Rate>,
    /// Share of a queue group's records to deliver to its canary workers, from 0% to 100%
    #[arg(long, value_name = "PERCENT")]
    pub canary: Option<Share>,
}

impl RolloutArgs {
    /// The specified settings, and the removal of others.
    pub fn changes(&self, removes_rate: bool, removes_canary: bool) -> QueueChanges {
        let mut changes = QueueChanges::default();
        if self.max_rate.is_some() || removes_rate {
            changes = changes.max_rate(self.max_rate);
        }
        if self.canary.is_some() || removes_canary {
            changes = changes.canary(self.canary);
        }
        changes
    }
}
