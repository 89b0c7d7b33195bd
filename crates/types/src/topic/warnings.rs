//! The warnings about topics that nodes return. The CLI derives the same ones if a node is too old for that.

use super::TopicSettings;
use crate::plural::counted;
use crate::{duration, shell};
use std::time::Duration;

/// For a topic with replication factor 2.
pub const TWO_REPLICAS: &str = "with replication factor 2, a partition is offline while either of its nodes is stopped, \
     even in a rolling restart; use factor 3, or set broker.round_up_replication = true for new topics";

/// Settings that lose data or have no effect. `sets_only_cleanup`: an update changes the policy but not the retention.
pub fn of_settings(settings: &TopicSettings, sets_only_cleanup: bool) -> Vec<String> {
    let (mut found, resolved) = (Vec::new(), settings.resolved());
    if let Some(retention) = resolved.retention.filter(|_| sets_only_cleanup) {
        found.push(format!(
            "with this cleanup policy, records older than {} are deleted, including the latest record of a key",
            duration::format(retention)
        ));
    }
    for (setting, value) in settings.inactive_limits() {
        found.push(format!(
            "{} {value} has no effect with cleanup compact; use compact+delete to apply it",
            setting.name
        ));
    }
    if !settings.is_compacted() && settings.tombstone_retention.or(settings.min_compaction_lag).is_some() {
        found.push(
            "tombstone_retention and min_compaction_lag have no effect without cleanup compact".to_owned(),
        );
    }
    if let Some((window, retention)) = resolved.dedup_window.zip(resolved.retention).filter(|(w, r)| w > r) {
        let (window, retention) = (duration::format(window), duration::format(retention));
        found.push(format!(
            "dedup_window {window} is longer than retention {retention}: a message id is no longer deduplicated after \
             its record is deleted"
        ));
    }
    found
}

/// For records with a delivery or expiry time in a topic without a queue group.
pub fn without_queue_group(topic: &str, delay: Duration, retention: Option<Duration>) -> String {
    let create = shell::command("queue create", &[topic], &[("-g", Some("GROUP"))]);
    match retention.filter(|retention| *retention <= delay) {
        Some(retention) => format!(
            "the delay of {} is not within the retention of {}, and only a queue group keeps records longer: run \
             `{create}` before the records expire",
            duration::format(delay),
            duration::format(retention)
        ),
        None => format!(
            "delivery and expiry times apply only to queue groups, and none was found for topic {topic}: consumers \
             read the records immediately; `{create}` creates a queue group"
        ),
    }
}

/// For a trim of a topic in which a queue group has `unsettled` records.
pub fn of_trim(group: &str, topic: &str, unsettled: u64) -> Option<String> {
    let records = counted(unsettled, "unsettled record");
    (unsettled > 0).then(|| {
        format!("queue group {group} has {records} in {topic}; trimmed records will not be delivered")
    })
}

/// For a check that has no result.
pub fn incomplete(subject: &str, cause: &str) -> String {
    format!("the check for {subject} did not complete: {cause}")
}
