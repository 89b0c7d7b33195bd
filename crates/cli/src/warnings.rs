//! Warnings on stderr about settings that lose data or have no effect. They never fail a command: a caller who may not
//! see the other side of a contradiction gets none. A check that does not complete is reported.

use crate::escape::shell;
use flotilla_client::admin::{Topic, TopicDescription};
use flotilla_client::{Admin, Class, Error, ProducerOptions};
use flotilla_types::bytesize::ByteSize;
use flotilla_types::plural::{counted, counted_as};
use flotilla_types::topic::TopicSettings;
use flotilla_types::{NodeId, Reason, duration, limits};
use futures::StreamExt;
use std::time::Duration;

/// Longest time that the requests for warnings may delay a command.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The number of requests that one check has in flight.
const REQUESTS_MAX: usize = 32;

pub(crate) fn warn(message: &str) {
    eprintln!("warning: {message}");
}

/// Whether the cluster could not respond, as opposed to a resource that is missing or hidden from the caller.
fn is_transient(error: &Error) -> bool {
    error.class() != Class::Fatal && error.reason() != Some(Reason::UnknownTopicOrPartition)
}

/// Runs a check for `subject`, and warns if it does not complete.
pub(crate) async fn briefly(subject: &str, check: impl Future<Output = flotilla_client::Result<()>>) {
    if let Some(cause) = why_incomplete(check).await {
        warn(&format!("the check for {subject} did not complete: {cause}"));
    }
}

async fn why_incomplete(check: impl Future<Output = flotilla_client::Result<()>>) -> Option<String> {
    match tokio::time::timeout(TIMEOUT, check).await {
        Ok(result) => result.err().filter(is_transient).map(|error| error.to_string()),
        Err(_) => Some(format!("no response within {}", duration::format(TIMEOUT))),
    }
}

/// After an update that both set and unset a setting. `flag` is its flag without the leading dashes.
pub(crate) fn of_ignored_unset(flag: &str) {
    warn(&format!("--{flag} takes precedence over --unset {flag}, which is ignored"));
}

/// Before a producer starts: the batch limits that the client library adjusts.
pub(crate) fn of_batch_limits(options: &ProducerOptions) {
    let [size, min, max] =
        [options.batch_bytes, 1 << 10, limits::BATCH_MAX_BYTES].map(|bytes| ByteSize(bytes as u64));
    if !(min..=max).contains(&size) {
        warn(&format!("--batch-bytes {size} is outside {min} to {max}; using {}", size.clamp(min, max)));
    }
    let (records, max) = (options.batch_records, limits::BATCH_MAX_RECORDS);
    if records > max {
        warn(&format!("--batch-records {records} exceeds the limit; using {max}"));
    }
}

/// After a topic was created or found to exist: the requested counts that it does not have.
pub(crate) fn of_topic_counts(topic: &Topic, partitions: Option<u32>, factor: Option<u32>) {
    for (flag, requested, actual) in [
        ("--partitions", partitions, topic.partition_count),
        ("--replication-factor", factor, topic.replication_factor),
    ] {
        if let Some(requested) = requested.filter(|requested| *requested != actual) {
            warn(&format!(
                "{flag} {requested} has no effect: topic {} already exists with {actual}",
                topic.topic
            ));
        }
    }
}

/// After a queue group's policy was set or shown.
pub(crate) async fn of_queue_group(admin: &Admin, group: &str) {
    briefly("conflicting settings", async {
        for warning in admin.queue_warnings(group).await? {
            warn(&warning.message);
        }
        Ok(())
    })
    .await;
}

/// After the cleanup policy was changed without a retention.
pub(crate) fn of_implied_retention(settings: &TopicSettings) {
    if let Some(retention) = settings.resolved().retention {
        warn(&format!(
            "with this cleanup policy, records older than {} are deleted, including the latest record of a key",
            duration::format(retention)
        ));
    }
}

/// After a topic was created or changed. Queue groups are checked against the stored topic, so not in a dry run.
pub(crate) async fn of_topic(admin: &Admin, described: &TopicDescription, dry_run: bool) {
    let TopicDescription { topic, settings, .. } = described;
    for (setting, value) in settings.inactive_limits() {
        warn(&format!(
            "{} {value} has no effect with cleanup compact; use --cleanup compact+delete to apply it",
            setting.name
        ));
    }
    if !settings.is_compacted() && settings.tombstone_retention.or(settings.min_compaction_lag).is_some() {
        warn("tombstone_retention and min_compaction_lag have no effect without --cleanup compact");
    }
    let config = settings.resolved();
    if let Some((window, retention)) = config.dedup_window.zip(config.retention).filter(|(w, r)| w > r) {
        let (window, retention) = (duration::format(window), duration::format(retention));
        warn(&format!(
            "dedup_window {window} is longer than retention {retention}: a message id is no longer deduplicated after its record is deleted"
        ));
    }
    if dry_run {
        return;
    }
    briefly("conflicts with queue groups", async {
        for warning in admin.topic_queue_warnings(&topic.topic).await? {
            warn(&warning.message);
        }
        Ok(())
    })
    .await;
}

/// Before records are produced with a delivery time or an expiry time. `delay` is the value of `--deliver-after`.
pub(crate) async fn of_record_times(admin: &Admin, topic: &str, delay: Option<Duration>) {
    briefly("a queue group that applies delivery and expiry times", async {
        let retention = admin.describe_topic(topic).await?.settings.resolved().retention;
        if !admin.queue_groups().await?.iter().any(|group| group.topics.iter().any(|name| name == topic)) {
            warn(&without_queue_group(topic, delay, retention));
        }
        Ok(())
    })
    .await;
}

fn without_queue_group(topic: &str, delay: Option<Duration>, retention: Option<Duration>) -> String {
    let create = format!("`{}`", shell::command("queue create", &[topic], &[("-g", Some("GROUP"))]));
    match delay.zip(retention).filter(|(delay, retention)| retention <= delay) {
        Some((delay, retention)) => format!(
            "--deliver-after {} is not within the retention of {}, and only a queue group keeps records longer: run \
             {create} before the records expire",
            duration::format(delay),
            duration::format(retention)
        ),
        None => format!(
            "delivery and expiry times apply only to queue groups, and none was found for topic {topic}: consumers \
             read the records immediately; {create} creates a queue group"
        ),
    }
}

/// Before an operator trims a topic.
pub(crate) async fn of_trim(admin: &Admin, topic: &str) {
    briefly("unsettled records", async {
        let mut failed = None;
        let mut groups = admin.queue_groups().await?;
        groups.retain(|group| group.topics.iter().any(|name| name == topic));
        let requests = groups
            .into_iter()
            .map(|group| async move { (admin.queue_stats(&group.group_id, Some(topic)).await, group) });
        let mut responses = futures::stream::iter(requests).buffered(REQUESTS_MAX);
        while let Some((stats, group)) = responses.next().await {
            let stats = stats?;
            let unsettled: u64 = stats.iter().filter_map(|one| Some(one.depth.as_ref().ok()?.total())).sum();
            if unsettled > 0 {
                let (group, unsettled) = (&group.group_id, counted(unsettled, "unsettled record"));
                warn(&format!(
                    "queue group {group} has {unsettled} in {topic}; trimmed records will not be delivered"
                ));
            }
            failed = failed.or(stats.into_iter().find_map(|one| one.depth.err()));
        }
        failed.map_or(Ok(()), Err)
    })
    .await;
}

/// At the end of a worker's run: records that no worker will get.
pub(crate) async fn of_dropped(admin: &Admin, group: &str, topics: &[String]) {
    briefly("dropped records (see `flotilla queue stats`)", async {
        let mut failed = None;
        for topic in topics {
            let stats = admin.queue_stats_with_retention(group, Some(topic)).await?;
            let dropped: u64 = stats.iter().map(|(_, retention)| retention.dropped).sum();
            if dropped > 0 {
                let dropped = counted_as(
                    dropped,
                    &format!("record of {topic} was"),
                    &format!("records of {topic} were"),
                );
                warn(&format!(
                    "{dropped} dropped by retention_bytes or a trim before group {group} settled \
                     them (total since the group was created)"
                ));
            }
            failed = failed.or(stats.into_iter().find_map(|(one, _)| one.depth.err()));
        }
        failed.map_or(Ok(()), Err)
    })
    .await;
}

/// After access was revoked: the nodes that have not applied the change.
pub(crate) fn of_unreachable(nodes: &[NodeId]) {
    for node in nodes {
        warn(&flotilla_input::access::remaining::unreachable(*node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_without_a_queue_group_have_one_warning() {
        let (hour, day) = (Some(Duration::from_secs(3_600)), Some(Duration::from_secs(86_400)));
        for (delay, retention, expected) in [
            (None, day, "apply only to queue groups"),
            (hour, day, "apply only to queue groups"),
            (day, None, "apply only to queue groups"),
            (day, day, "only a queue group keeps records longer"),
        ] {
            let warning = without_queue_group("t", delay, retention);
            assert!(warning.contains(expected), "{warning}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_check_that_times_out_is_reported() {
        assert_eq!(why_incomplete(std::future::ready(Ok(()))).await, None);
        assert_eq!(why_incomplete(std::future::pending()).await.as_deref(), Some("no response within 2s"));
    }
}
