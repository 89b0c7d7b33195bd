//! The warnings about topics that nodes return.

use super::{ResolvedSettings, TopicSettings, Value};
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
    found.extend(of_local_retention(&resolved));
    found
}

fn of_local_retention(settings: &ResolvedSettings) -> Vec<String> {
    let time = |time: Option<Duration>| time.map(Value::Duration);
    let size = |bytes: Option<u64>| bytes.map(Value::SizeLimit);
    let limits = [
        ("retention", time(settings.local_retention), time(settings.retention)),
        ("retention_bytes", size(settings.local_retention_bytes), size(settings.retention_bytes)),
    ];
    let warnings = limits.into_iter().filter_map(|(name, local, total)| {
        let local = local?;
        let why = if !settings.archive {
            "with archive false".to_owned()
        } else if settings.cleanup.is_compacted() {
            "on a compacted topic, whose records stay on the nodes".to_owned()
        } else {
            format!("because it exceeds {name} {}", total.filter(|total| local > *total)?)
        };
        Some(format!("local_{name} {local} has no effect {why}"))
    });
    warnings.collect()
}

/// For records with a delivery or expiry time in a topic without a queue group.
pub fn without_queue_group(topic: &str) -> String {
    format!(
        "delivery and expiry times apply only to queue groups, and none was found for topic {topic}: consumers read the \
         records immediately; `{}` creates a queue group",
        shell::command("queue create", &[topic], &[("-g", Some("GROUP"))])
    )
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topic::Cleanup;

    #[test]
    fn a_local_retention_without_effect_is_reported() {
        let tiered = TopicSettings { local_retention_bytes: Some(2048), ..TopicSettings::default() };
        let month = Some(Duration::from_secs(30 * 86_400));
        assert!(of_settings(&tiered, false).is_empty());
        for (settings, expected) in [
            (TopicSettings { archive: Some(false), ..tiered.clone() }, "with archive false"),
            (TopicSettings { cleanup: Some(Cleanup::Compact), ..tiered.clone() }, "on a compacted topic"),
            (TopicSettings { retention_bytes: Some(1024), ..tiered.clone() }, "exceeds retention_bytes 1KiB"),
            (TopicSettings { local_retention: month, ..tiered.clone() }, "exceeds retention 7d"),
        ] {
            let found = of_settings(&settings, false);
            assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
        }
    }
}
