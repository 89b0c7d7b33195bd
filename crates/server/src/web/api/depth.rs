//! Counts the unsettled jobs of a queue group.

use super::error::{failed, to_json};
use super::parameters::{self, Parameters};
use crate::web::error::{Code, Error};
use flotilla_broker::queue::{Depth, PartitionStats};
use flotilla_broker::{Broker, Context};
use flotilla_types::GroupId;
use serde_json::{Value, json};

pub(super) async fn get(
    broker: &Broker,
    context: &Context,
    group: &GroupId,
    query: &Parameters,
) -> Result<Value, Error> {
    let topic = parameters::topic(query.optional("topic"))?;
    // With a topic, the broker would also count for a group that does not read it.
    let mut partitions = broker.queue_stats(context, group, None).await.map_err(failed)?;
    partitions.retain(|stats| topic.as_ref().is_none_or(|topic| stats.topic == *topic));
    if partitions.is_empty() {
        let scope = topic.map(|topic| format!(" in topic {topic}")).unwrap_or_default();
        return Err(Error::new(Code::NotFound, format!("queue group {group} does not exist{scope}")));
    }
    let depths: Vec<Depth> =
        partitions.iter().filter_map(|stats| Some(stats.summary.as_ref().ok()?.depth)).collect();
    // An autoscaler must not mistake an outage for an empty queue.
    if depths.is_empty() {
        return Err(Error::new(
            Code::Unavailable,
            format!("no partition of queue group {group} has a reachable leader"),
        ));
    }
    let sum = |count: fn(&Depth) -> u64| depths.iter().map(count).sum::<u64>();
    let oldest_age = depths.iter().filter_map(|depth| depth.oldest_age).max();
    Ok(json!({
        "total": sum(Depth::total),
        "available": sum(|depth| depth.available),
        "acquired": sum(|depth| depth.acquired),
        "delayed": sum(|depth| depth.delayed),
        "blocked": sum(|depth| depth.blocked),
        "archiving": sum(|depth| depth.archiving),
        "in_transaction": sum(|depth| depth.in_transaction),
        "unscanned": sum(|depth| depth.unscanned),
        "oldest_age_ms": oldest_age.map(|age| age.as_millis() as u64),
        "unavailable": partitions.iter().filter_map(unavailable).collect::<Value>(),
    }))
}

fn unavailable(stats: &PartitionStats) -> Option<Value> {
    let error = to_json(stats.summary.as_ref().err()?);
    Some(json!({"topic": stats.topic.as_str(), "partition": stats.partition, "error": error}))
}
