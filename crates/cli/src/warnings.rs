//! Warnings on stderr about settings that lose data or have no effect. They never fail a command: a caller who may not
//! see the other side of a contradiction gets none.

use crate::output::printable;
use flotilla_client::Admin;
use flotilla_client::admin::Topic;
use flotilla_types::duration;
use std::time::Duration;

/// Longest time that the requests for warnings may delay a command.
const TIMEOUT: Duration = Duration::from_secs(2);

fn warn(message: &str) {
    eprintln!("warning: {}", printable(message));
}

async fn briefly(warn: impl Future<Output = flotilla_client::Result<()>>) {
    let _ = tokio::time::timeout(TIMEOUT, warn).await;
}

/// After a queue group's policy was set or shown.
pub(crate) async fn of_queue_group(admin: &Admin, group: &str) {
    briefly(async {
        for warning in admin.queue_warnings(group).await? {
            warn(&warning.message);
        }
        Ok(())
    })
    .await;
}

/// After a topic was created or changed. With `affects_queues`, queue groups may now contradict its retention.
pub(crate) async fn of_topic(admin: &Admin, topic: &Topic, affects_queues: bool) {
    let config = topic.config.resolved();
    if let Some((window, retention)) = config.dedup_window.zip(config.retention).filter(|(w, r)| w > r) {
        let (window, retention) = (duration::format(window), duration::format(retention));
        warn(&format!(
            "dedup_window {window} is longer than retention {retention}: a message id is forgotten when its record is removed"
        ));
    }
    if !affects_queues {
        return;
    }
    briefly(async {
        // Any group may use it for dead letters.
        for group in admin.queue_groups().await? {
            let warnings = admin.queue_warnings(&group.group_id).await.unwrap_or_default();
            for warning in warnings.iter().filter(|warning| warning.topic == topic.topic) {
                warn(&warning.message);
            }
        }
        Ok(())
    })
    .await;
}

/// Before records are produced with a delay.
pub(crate) async fn of_delay(admin: &Admin, topic: &str, delay: Duration, expiry: Option<Duration>) {
    let option = format!("--deliver-after {}", duration::format(delay));
    if let Some(expiry) = expiry.filter(|expiry| *expiry <= delay) {
        let expiry = duration::format(expiry);
        warn(&format!("{option} is not before --expire-after {expiry}: every record becomes a dead letter"));
    }
    briefly(async {
        let retention = admin.topic(topic).await?.config.resolved().retention;
        let Some(retention) = retention.filter(|retention| *retention <= delay) else { return Ok(()) };
        if !admin.queue_groups().await?.iter().any(|group| group.topics.iter().any(|name| name == topic)) {
            warn(&format!(
                "{option} is not within the retention of {}, and only a queue group keeps records longer: run \
                 `flotilla queue create {topic} -g GROUP` before then",
                duration::format(retention)
            ));
        }
        Ok(())
    })
    .await;
}

/// Before an operator trims a topic.
pub(crate) async fn of_trim(admin: &Admin, topic: &str) {
    briefly(async {
        let groups = admin.queue_groups().await?;
        for group in groups.iter().filter(|group| group.topics.iter().any(|name| name == topic)) {
            let stats = admin.queue_stats(&group.group_id, Some(topic)).await?;
            let unsettled: u64 = stats.iter().filter_map(|one| Some(one.depth.as_ref().ok()?.total())).sum();
            if unsettled > 0 {
                let group = &group.group_id;
                warn(&format!("queue group {group} has {unsettled} unsettled records in {topic}; those that are trimmed never run"));
            }
        }
        Ok(())
    })
    .await;
}

/// At the end of a worker's run: records that no worker will get.
pub(crate) async fn of_dropped(admin: &Admin, group: &str, topics: &[String]) {
    briefly(async {
        for topic in topics {
            let stats = admin.queue_stats_with_retention(group, Some(topic)).await?;
            let dropped: u64 = stats.iter().map(|(_, retention)| retention.dropped).sum();
            if dropped > 0 {
                warn(&format!(
                    "{dropped} records of {topic} were dropped by retention_bytes or a trim before group {group} settled \
                     them (total since the group was created)"
                ));
            }
        }
        Ok(())
    })
    .await;
}
