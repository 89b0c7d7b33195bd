//! Leases and settles the records of a queue group.

use super::error::{failed, invalid, to_json};
use super::parameters;
use super::records::write_records;
use crate::web::error::Error;
use crate::web::long_polls::LongPolls;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use flotilla_broker::browse::Record;
use flotilla_broker::queue::{Delivery, Outcome, Pull, Settlement, Side};
use flotilla_broker::{Broker, Context};
use flotilla_types::{GroupId, TopicName};
use serde::Deserialize;
use serde_json::{Value, json};

const PULL_MAX: u32 = 1000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PullBody {
    topic: String,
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

pub(super) async fn pull(
    broker: &Broker,
    long_polls: &LongPolls,
    context: &Context,
    group: GroupId,
    body: PullBody,
) -> Result<bytes::Bytes, Error> {
    let topic = parameters::name("topic", &body.topic, TopicName::new)?;
    let poll = long_polls.admit(parameters::wait(body.wait.as_deref().unwrap_or_default())?);
    let pull = Pull {
        group,
        topic: topic.clone(),
        max_records: parameters::limit(body.limit, PULL_MAX)?,
        max_wait: poll.max_wait,
        lease: body.lease.map(|lease| parameters::time("lease", &lease)).transpose()?,
        side: Side::Stable,
    };
    let warnings = super::records::warnings_field(&broker.pull_warnings(context, &pull).await);
    let records: Vec<_> = broker.pull(context, pull).await.map_err(failed)?.iter().map(split).collect();
    poll.finish(records.is_empty())?;
    write_records(broker, context, topic, ("deliveries", records), warnings).await
}

/// The record, and the fields of the delivery.
fn split(delivery: &Delivery) -> (Record, Value) {
    let fields = json!({
        "delivery_id": BASE64_STANDARD.encode(&delivery.id),
        "delivery_count": delivery.delivery_count,
        "acquire_count": delivery.acquire_count,
        "lease_expires_ms": delivery.lease_expires,
    });
    (crate::web::records::of_delivery(delivery), fields)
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
