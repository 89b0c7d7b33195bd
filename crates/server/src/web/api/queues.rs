//! Leases and settles the records of a queue group.

use super::error::{failed, invalid, to_json};
use super::parameters;
use super::records::{warnings_field, write_record};
use crate::web::error::Error;
use crate::web::long_polls::LongPolls;
use crate::web::records::{of_deliveries, render};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use flotilla_broker::browse::{Converter, Record};
use flotilla_broker::queue::{Delivery, Outcome, Settlement, Side};
use flotilla_broker::{Broker, Context, Pulled, QueuePull};
use flotilla_types::{GroupId, TopicName};
use serde::Deserialize;
use serde_json::{Value, json};

const PULL_MAX: u32 = 1000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PullBody {
    topic: Option<String>,
    limit: Option<u32>,
    wait: Option<String>,
    lease: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SettleBody {
    settlements: Vec<SettlementBody>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SettlementBody {
    delivery_id: String,
    #[serde(with = "OutcomeName")]
    outcome: Outcome,
    delay: Option<String>,
    reason: Option<String>,
    stack: Option<String>,
}

#[derive(Deserialize)]
#[serde(remote = "Outcome", rename_all = "lowercase")]
enum OutcomeName {
    #[serde(rename = "ack")]
    Acknowledge,
    Release,
    Retry,
    Reject,
    Extend,
}

/// The topic that a request names, or else the default topic of its queue.
pub(super) async fn topic(
    broker: &Broker,
    context: &Context,
    group: &GroupId,
    given: Option<&str>,
) -> Result<TopicName, Error> {
    broker.queue_topic(context, group, parameters::topic(given)?).await.map_err(failed)
}

pub(super) async fn pull(
    broker: &Broker,
    long_polls: &LongPolls,
    context: &Context,
    group: GroupId,
    body: PullBody,
) -> Result<bytes::Bytes, Error> {
    let poll = long_polls.admit(parameters::wait(body.wait.as_deref().unwrap_or_default())?);
    let pull = QueuePull {
        group,
        topic: parameters::topic(body.topic.as_deref())?,
        max_records: parameters::limit(body.limit, PULL_MAX)?,
        max_wait: poll.max_wait,
        lease: body.lease.map(|lease| parameters::time("lease", &lease)).transpose()?,
        side: Side::Stable,
    };
    let Pulled { deliveries, warnings } = broker.pull_queue(context, pull).await.map_err(failed)?;
    poll.finish(deliveries.is_empty())?;
    let (runs, rest) = (of_deliveries(deliveries), warnings_field(&warnings));
    render(broker, context, ("deliveries", runs), &rest, write_delivery).await.map_err(failed)
}

fn write_delivery(
    converter: Option<&Converter>,
    topic: &TopicName,
    record: &Record,
    delivery: &Delivery,
) -> String {
    let fields = json!({
        "delivery_id": BASE64_STANDARD.encode(&delivery.id),
        "delivery_count": delivery.delivery_count,
        "acquire_count": delivery.acquire_count,
        "lease_expires_ms": delivery.lease_expires,
    });
    write_record(converter, topic, record, fields)
}

pub(super) async fn settle(
    broker: &Broker,
    context: &Context,
    group: &GroupId,
    body: SettleBody,
) -> Result<String, Error> {
    let parse = |(index, body): (usize, &SettlementBody)| {
        let id = BASE64_STANDARD.decode(&body.delivery_id);
        let id = id.map_err(|_| {
            invalid(format!(
                "settlement {index}: delivery_id is \"{:.80}\", expected the ID of a delivery",
                body.delivery_id
            ))
        })?;
        let delay = body
            .delay
            .as_deref()
            .map(|delay| parameters::time(&format!("settlement {index}: delay"), delay))
            .transpose()?;
        Ok(Settlement {
            id: id.into(),
            outcome: body.outcome,
            delay,
            reason: flotilla_broker::queue::with_stack(
                body.reason.clone().unwrap_or_default(),
                body.stack.as_deref().unwrap_or_default(),
            ),
            unprocessed: false,
        })
    };
    let settlements: Vec<_> = body.settlements.iter().enumerate().map(parse).collect::<Result<_, Error>>()?;
    let failures = broker.settle(context, group, settlements.clone()).await.map_err(failed)?;
    let cancelled = broker.find_cancelled(context, group, &settlements).await.unwrap_or_default();
    let result = |((body, settlement), failure): ((&SettlementBody, &Settlement), &Option<_>)| {
        let mut result = json!({"delivery_id": body.delivery_id, "error": failure.as_ref().map(to_json)});
        if settlement.outcome == Outcome::Extend {
            result["cancel_requested"] = (failure.is_none() && cancelled.contains(&settlement.id)).into();
        }
        result
    };
    let results: Value = body.settlements.iter().zip(&settlements).zip(&failures).map(result).collect();
    Ok(format!("{}\n", json!({"failed": failures.iter().flatten().count(), "results": results})))
}
