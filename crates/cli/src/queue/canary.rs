//! `flotilla queue canary`: compares the results of a group's stable and canary workers.

use super::name::GroupArgs;
use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use crate::warnings::warn;
use clap::Args;
use flotilla_client::queue::admin::{Share, SideStats};
use flotilla_types::duration;
use serde_json::{Value, json};
use std::time::Duration;

/// `flotilla queue canary`.
#[derive(Debug, Args)]
pub struct Arguments {
    #[command(flatten)]
    queue: GroupArgs,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const SIDE: Shape = Shape {
    what: "the results of a queue group's stable or canary workers",
    columns: &[
        Column::new("side", "stable or canary"),
        Column::new("share_percent", "configured share of the records"),
        Column::new("workers", "highest number of connected workers in a partition"),
        Column::new("acknowledged", "acknowledged deliveries"),
        Column::new("retried", "attempts that a worker reported as failed"),
        Column::new("rejected", "rejected deliveries"),
        Column::new("lease_expired", "attempts that failed because their lease expired"),
        Column::wide("released", "deliveries that ended without an attempt"),
        Column::new(
            "failed_percent",
            "share of the attempts that were not acknowledged; empty if there were none",
        ),
        Column::new("mean_time", "mean time from delivery to acknowledgement"),
    ],
};

pub(super) async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&SIDE)?;
    let (admin, group) = (session.client().await?.admin(), arguments.queue.group());
    let share = admin.queue_group_with_settings(group).await?.1.canary;
    if share.is_none() {
        warn(&format!(
            "queue group {group} has no canary share; set one with `{}`",
            flotilla_types::shell::command("group update", &[group], &[("--canary", Some("5%"))])
        ));
    }
    let (mut stable, mut canary) = (Vec::new(), Vec::new());
    for (stats, details) in admin.queue_stats_with_details(group, None).await? {
        if let Err(error) = stats.depth {
            // Partial results could approve a failing canary.
            return Err(error.context(format!("partition {}/{}", stats.topic, stats.partition)).into());
        }
        stable.push(details.stable);
        canary.push(details.canary);
    }
    let percent = share.map_or(0.0, Share::percent);
    printer.list(vec![row("stable", 100.0 - percent, &stable), row("canary", percent, &canary)])
}

fn row(side: &str, percent: f64, partitions: &[SideStats]) -> Value {
    let sum = |count: fn(&SideStats) -> u64| partitions.iter().map(count).sum::<u64>();
    let rounded = |percent: f64| (percent * 100.0).round() / 100.0;
    let acknowledged = sum(|stats| stats.acknowledged);
    let failed = sum(|stats| stats.retried + stats.rejected + stats.lease_expired);
    let attempts = acknowledged + failed;
    let mean_ms = sum(|stats| stats.processing_time.as_millis() as u64).checked_div(acknowledged);
    json!({
        "side": side,
        "share_percent": rounded(percent),
        "workers": partitions.iter().map(|stats| stats.workers).max(),
        "acknowledged": acknowledged,
        "retried": sum(|stats| stats.retried),
        "rejected": sum(|stats| stats.rejected),
        "lease_expired": sum(|stats| stats.lease_expired),
        "released": sum(|stats| stats.released),
        "failed_percent": (attempts > 0).then(|| rounded(100.0 * failed as f64 / attempts as f64)),
        "mean_time": mean_ms.map(Duration::from_millis).map(duration::format),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_add_up_and_releases_are_not_failures() {
        let mut stats = SideStats::default();
        assert_eq!(row("canary", 5.0, &[stats])["failed_percent"], Value::Null);
        (stats.workers, stats.acknowledged, stats.retried, stats.released) = (1, 2, 1, 9);
        stats.processing_time = Duration::from_secs(1);
        let row = row("canary", 5.0, &[stats, stats]);
        let shown: Vec<&Value> = SIDE.columns.iter().map(|column| &row[column.field]).collect();
        assert_eq!(json!(shown), json!(["canary", 5.0, 1, 4, 2, 0, 0, 18, 33.33, "500ms"]));
    }
}
