//! DescribeClientQuotas: lists the byte rates of users.

use crate::acls::WILDCARD;
use crate::admin;
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};

pub(super) const LAYOUT: &[Field] = &[field("components", Structs(COMPONENT)), field("strict", Fixed(1))];
const COMPONENT: &[Field] =
    &[field("entity_type", Text), field("match_type", Fixed(1)), field("match", Text)];

pub(super) const USER: &str = "user";
pub(super) const PRODUCER_RATE: &str = "producer_byte_rate";
pub(super) const CONSUMER_RATE: &str = "consumer_byte_rate";

impl Handler for DescribeClientQuotasRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = DescribeClientQuotasResponse::default().with_throttle_time_ms(call.throttle_ms());
        let result = describe(&call, &self).await.map(|entries| response.entries = Some(entries));
        (response.error_code, response.error_message) = admin::status(&mut call, result);
        call.respond(&response)
    }
}

async fn describe(call: &Call<'_>, request: &DescribeClientQuotasRequest) -> Result<Vec<EntryData>, Error> {
    let routes = admin::access(call).await?;
    if request.components.len() > 2
        || request.components.iter().any(|component| !(0..=2).contains(&component.match_type))
    {
        return Err(Error::new(
            Code::InvalidRequest,
            "expected at most 2 components, with match types from 0 to 2",
        ));
    }
    let mut entries = Vec::new();
    for (principal, quota) in routes.access.quotas() {
        let name = (principal != WILDCARD).then_some(principal.as_str());
        let rates = [(CONSUMER_RATE, quota.fetch_bytes), (PRODUCER_RATE, quota.produce_bytes)];
        let values = rates.into_iter().filter(|(_, rate)| *rate > 0);
        let values: Vec<_> = values
            .map(|(key, rate)| ValueData::default().with_key(key.into()).with_value(rate as f64))
            .collect();
        let is_selected = request.components.iter().all(|component| matches(component, name))
            && !(request.strict && request.components.is_empty());
        if is_selected && !values.is_empty() {
            let entity = EntityData::default()
                .with_entity_type(USER.into())
                .with_entity_name(name.map(|name| name.to_owned().into()));
            entries.push(EntryData::default().with_entity(vec![entity]).with_values(values));
        }
    }
    Ok(entries)
}

/// The match types are an exact name, the default, and any entity.
fn matches(component: &ComponentData, name: Option<&str>) -> bool {
    component.entity_type.as_str() == USER
        && match component.match_type {
            0 => name.is_some() && component._match.as_deref() == name,
            1 => name.is_none(),
            _ => true,
        }
}
