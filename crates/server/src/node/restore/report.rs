//! The output of a restore. Progress goes to stderr, and everything else to stdout.

use crate::config::Config;
use crate::output;
use crate::telemetry::escape;
use flotilla_broker::NodeSpec;
use flotilla_broker::archive::restore::cluster::{ClusterPlan, RestoreProgress};
use flotilla_broker::store::Identity;
use flotilla_types::duration::format_age;
use flotilla_types::format::{rfc3339, size};
use flotilla_types::time::SystemClock;
use flotilla_types::{Clock, ClusterId, NodeId};
use std::path::Path;
use std::time::Duration;

/// The restore continues if the output is closed.
pub(super) fn print(text: &str) {
    output::command_result(&format!("{text}\n")).ok();
}

pub(super) fn plan(plan: &ClusterPlan) -> String {
    let point = &plan.point;
    let mut text = format!(
        "Restore point {} of cluster {}\n  time        {}\n  age         {}\n  topics      {}\n  partitions  {}",
        point.number,
        plan.source,
        rfc3339(point.time),
        format_age(age(plan)),
        point.topics,
        point.partitions
    );
    if let Some(origin) = plan.origin {
        text += &format!("\nThis cluster was itself restored from cluster {origin}.");
    }
    if let Some(number) = plan.skipped_partial {
        text +=
            &format!("\nThe later point {number} is partial. Pass --accept-data-loss to restore it instead.");
    }
    for topic in &plan.empty_topics {
        text += &format!("\nTopic {topic} was excluded from the archive, and is restored empty.");
    }
    for restriction in &plan.restrictions {
        text += &format!("\nLater restriction: {}", escape(&restriction.to_string(), usize::MAX));
    }
    for why in &plan.unreadable {
        text += &format!("\nRepeat the most recent revocations, because {}", escape(why, usize::MAX));
    }
    text + &losses(plan.losses.iter())
}

fn losses<'a>(losses: impl Iterator<Item = &'a String>) -> String {
    losses.fold(String::new(), |text, loss| text + "\nData loss: " + &escape(loss, usize::MAX))
}

pub(super) fn progress(progress: &RestoreProgress, plan: &ClusterPlan, elapsed: Duration) {
    let (seconds, partitions, bytes) =
        (elapsed.as_secs(), plan.point.partitions, size(plan.downloaded_bytes()));
    output::diagnostic(&format!("{seconds} s: {} of {partitions} partitions, {bytes}", progress.partitions));
}

pub(super) fn result(plan: &ClusterPlan, restored: &RestoreProgress) -> String {
    format!(
        "Restored {} partitions: added {} on this node, and {} in the new cluster's archive.\n\
         Ended the transactions that were open in a partition: {} committed, {} aborted.",
        restored.partitions,
        size(restored.local_bytes),
        size(restored.remote_bytes),
        restored.committed,
        restored.aborted
    ) + &losses(restored.losses.iter().filter(|loss| !plan.losses.contains(loss)))
}

/// `configured` is the configuration as the operator has written it.
pub(super) fn next_steps(configured: &Config, cluster: ClusterId, node: &NodeSpec) -> String {
    let node_id = if configured.node_id == NodeId(0) && configured.join.is_empty() {
        format!("\n     On this node, also set node_id = {}.", node.id)
    } else {
        String::new()
    };
    format!(
        "\nThe restored cluster has the id {cluster}, and one node. Next steps:\n  \
         1. Set these in the configuration of every node:\n       \
         cluster_id = \"{cluster}\"\n       \
         join = [\"{}\"]{node_id}\n  \
         2. Start this node.\n  \
         3. Start the other nodes with empty data directories, without a restore or --init. They join, and receive replicas.\n  \
         4. Check the data, which is read-only until you run: flotilla archive finish\n  \
         5. Restart the clients.",
        node.peer
    )
}

pub(super) fn age(plan: &ClusterPlan) -> Duration {
    Duration::from_millis(SystemClock::new().wall().saturating_sub(plan.point.time).max(0).unsigned_abs())
}

pub(super) fn set_aside(found: &Identity, path: &Path) {
    print(&format!(
        "Moved the data of cluster {} to {}. Delete it when you no longer need it.",
        found.cluster,
        path.display()
    ));
}

pub(super) fn failover_steps(cluster: ClusterId, has_restored: bool, no_start: bool) -> String {
    let role = if has_restored { "is the first of" } else { "belongs to" };
    let start = if no_start { "Start it, and run" } else { "Run" };
    let if_lost = if has_restored {
        String::new()
    } else {
        format!(
            "\nIf all nodes of that cluster have lost their disks, pass `--cluster {cluster} --unplanned` on one of them."
        )
    };
    format!(
        "This node {role} cluster {cluster}. {start} `flotilla-server failover` on the other nodes of this site.\n\
         The cluster becomes writable when its partitions have their replicas. Then restart the clients with its addresses.\
         {if_lost}"
    )
}
