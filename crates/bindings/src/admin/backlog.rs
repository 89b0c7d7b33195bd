//! The depth of queue groups, and the lag of groups.

use super::{connect, extend, extend_for_javascript, retry};
use crate::args::{Args, Dialect};
use crate::failure::{Failure, Result};
use crate::session::Session;
use crate::value::{Value, structure};
use flotilla_client::Admin;
use flotilla_client::groups::admin::Position;
use flotilla_client::queue::admin::{Depth, QueueOverview};
use flotilla_types::PartitionId;

struct PartitionDepth {
    topic: String,
    partition: PartitionId,
    depth: Depth,
    /// A part of `depth.blocked`.
    in_transaction: u64,
}

/// Fails if a partition has not reported, because a partial sum could describe a queue as empty.
async fn depths(
    admin: &Admin,
    group: &str,
    topic: Option<&str>,
) -> flotilla_client::Result<Vec<PartitionDepth>> {
    let partitions = admin.queue_stats_with_details(group, topic).await?.into_iter().map(|(it, details)| {
        let in_transaction = details.in_transaction;
        Ok(PartitionDepth { topic: it.topic, partition: it.partition, depth: it.depth?, in_transaction })
    });
    partitions.collect()
}

/// Counts a group's jobs in all states.
pub(crate) async fn unsettled(admin: &Admin, group: &str, topic: &str) -> flotilla_client::Result<u64> {
    Ok(depths(admin, group, Some(topic)).await?.iter().map(|it| it.depth.total()).sum())
}

/// A single name is that of the group.
pub(super) async fn depth(session: &Session, args: &Args) -> Result<Value> {
    let (group, topic) = match args.optional("group", |arg| arg.id())? {
        Some(group) => (group, args.optional("topic", |arg| arg.topic())?),
        None => (args.required("topic", |arg| arg.id())?, None),
    };
    let admin = connect(session).await?;
    // The node would count all records as available for a group that does not exist.
    admin.queue_group(&group).await?;
    if let Some(topic) = &topic {
        admin.cached_partition_count(topic).await?;
    }
    let all =
        retry(session, |_| true, || async { Ok(depths(&admin, &group, topic.as_deref()).await?) }).await?;
    let partitions = all.iter().map(|it| {
        extend(
            sum(std::slice::from_ref(it)),
            [("topic", it.topic.as_str().into()), ("partition", it.partition.into())],
        )
    });
    Ok(extend_for_javascript(args, sum(&all), [("partitions", Value::list(partitions))]))
}

fn sum(partitions: &[PartitionDepth]) -> Value {
    let total = |count: fn(&PartitionDepth) -> u64| partitions.iter().map(count).sum::<u64>();
    structure! { QueueDepth {
        available: total(|it| it.depth.available), acquired: total(|it| it.depth.acquired),
        delayed: total(|it| it.depth.delayed), blocked: total(|it| it.depth.blocked - it.in_transaction),
        archiving: total(|it| it.depth.archiving), in_transaction: total(|it| it.in_transaction),
        oldest_age: Value::Duration(partitions.iter().filter_map(|it| it.depth.oldest_age).max()),
    }}
}

pub(super) async fn lag(session: &Session, args: &Args) -> Result<Value> {
    let group = args.required("group", |arg| arg.id())?;
    let admin = connect(session).await?;
    let to_value = |it: Position| {
        let unavailable =
            || Failure::unavailable(format!("the leader of {}/{} is unavailable", it.topic, it.partition));
        let lag = it.lag.ok_or_else(unavailable)?;
        Ok(match args.dialect {
            Dialect::Python => Value::Tuple(vec![
                structure!(TopicPartition { topic: it.topic, partition: it.partition }),
                lag.into(),
            ]),
            Dialect::JavaScript => structure! { PartitionLag {
                topic: it.topic, partition: it.partition, committed_offset: it.committed_offset,
                end_offset: it.end_offset, lag: lag, time_lag: Value::Duration(it.time_lag),
            }},
        })
    };
    let read = || async { admin.group(&group).await?.positions.into_iter().map(to_value).collect() };
    retry(session, |_| true, read).await.map(Value::List)
}

pub(super) async fn list_queues(session: &Session) -> Result<Value> {
    Ok(Value::list(connect(session).await?.list_queues(None).await?.into_iter().map(overview_to_value)))
}

pub(super) async fn overview(session: &Session, args: &Args) -> Result<Value> {
    let name = args.required("name", |arg| arg.topic())?;
    let found = connect(session).await?.list_queues(Some(&name)).await?.pop().map(overview_to_value);
    found.ok_or_else(|| Failure::new("NOT_FOUND", format!("queue {name} does not exist; create it first")))
}

fn overview_to_value(it: QueueOverview) -> Value {
    structure! { QueueOverview {
        name: it.name, topics: Value::list(it.topics), state: it.state.name().to_lowercase(), depth: it.depth,
        waiting: it.waiting, delayed: it.delayed, running: it.running, retrying: it.retrying, dead: it.dead,
        workers: it.workers, oldest_age: Value::Duration(it.oldest_age), completed_per_minute: it.completed_per_minute,
        failed_per_minute: it.failed_per_minute, consecutive_failures: it.consecutive_failures,
        last_error: it.last_error, paused_until: Value::time(it.paused_until), partial: it.partial,
    }}
}
