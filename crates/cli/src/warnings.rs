//! Warnings on stderr about settings that lose data or have no effect. They never fail a command: a caller who may not
//! see the other side of a contradiction gets none. A check that does not complete is reported.

use flotilla_client::admin::Topic;
use flotilla_client::{Admin, Class, Error, ProducerOptions};
use flotilla_types::bytesize::ByteSize;
use flotilla_types::plural::counted_as;
use flotilla_types::topic::warnings as text;
use flotilla_types::{NodeId, Reason, duration, limits};
use std::time::Duration;

/// Longest time that the requests for warnings may delay a command.
const TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) fn warn(message: &str) {
    eprintln!("warning: {message}");
}

pub(crate) fn warn_all(messages: impl IntoIterator<Item = String>) {
    messages.into_iter().for_each(|message| warn(&message));
}

/// Whether the cluster could not respond, as opposed to a resource that is missing or hidden from the caller.
pub(crate) fn is_transient(error: &Error) -> bool {
    error.class() != Class::Fatal && error.reason() != Some(Reason::UnknownTopicOrPartition)
}

/// Runs a check for `subject`, and warns if it does not complete.
pub(crate) async fn briefly(subject: &str, check: impl Future<Output = flotilla_client::Result<()>>) {
    if let Some(cause) = why_incomplete(check).await {
        warn(&text::incomplete(subject, &cause));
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

/// Before records are produced with a delivery time or an expiry time. `delay` is the value of `--deliver-after`.
pub(crate) async fn of_record_times(admin: &Admin, topic: &str, delay: Option<Duration>) {
    let delay = delay.unwrap_or_default();
    briefly("a queue group that applies delivery and expiry times", async {
        warn_all(admin.record_time_warnings(topic, delay).await?);
        Ok(())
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

/// Before a benchmark: the programs whose build makes its figures meaningless.
pub(crate) async fn of_unoptimized_builds(admin: &Admin) {
    let mut programs = Vec::new();
    if !flotilla_types::IS_OPTIMIZED {
        programs.push("this command".to_owned());
    }
    briefly("unoptimized nodes", async {
        let nodes = admin.list_nodes().await?.into_iter().filter(|node| node.unoptimized);
        programs.extend(nodes.map(|described| format!("node {}", described.node.node)));
        Ok(())
    })
    .await;
    if !programs.is_empty() {
        warn(&format!(
            "the build is not optimized ({}); for benchmarks, use cargo build --release",
            programs.join(", ")
        ));
    }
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

    #[tokio::test(start_paused = true)]
    async fn a_check_that_times_out_is_reported() {
        assert_eq!(why_incomplete(std::future::ready(Ok(()))).await, None);
        assert_eq!(why_incomplete(std::future::pending()).await.as_deref(), Some("no response within 2s"));
    }
}
