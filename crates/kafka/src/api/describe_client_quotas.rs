//! DescribeClientQuotas: lists the byte rates of users and client ids.

use crate::admin;
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
use flotilla_broker::admin::ListAccess;
use flotilla_types::quota::{DEFAULT, QuotaEntry};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};

pub(super) const LAYOUT: &[Field] = &[field("components", Structs(COMPONENT)), field("strict", Fixed(1))];
const COMPONENT: &[Field] =
    &[field("entity_type", Text), field("match_type", Fixed(1)), field("match", Text)];

pub(super) const USER: &str = "user";
pub(super) const CLIENT_ID: &str = "client-id";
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
    let quotas = all_quotas(call).await?;
    if request.components.len() > 2
        || request.components.iter().any(|component| !(0..=2).contains(&component.match_type))
    {
        return Err(Error::new(
            Code::InvalidRequest,
            "expected at most 2 components, with match types from 0 to 2",
        ));
    }
    let mut entries = Vec::new();
    for (entity, limits) in quotas {
        let parts = [(USER, entity.principal.as_str()), (CLIENT_ID, entity.client_id.as_str())].into_iter();
        let parts: Vec<_> = parts
            .filter(|(_, name)| !name.is_empty())
            .map(|(kind, name)| (kind, (name != DEFAULT).then_some(name)))
            .collect();
        let rates = [(CONSUMER_RATE, limits.fetch_bytes), (PRODUCER_RATE, limits.produce_bytes)];
        let values = rates.into_iter().filter_map(|(key, rate)| Some((key, rate.filter(|rate| *rate > 0)?)));
        let values: Vec<_> = values
            .map(|(key, rate)| ValueData::default().with_key(key.into()).with_value(rate as f64))
            .collect();
        let is_selected =
            request.components.iter().all(|component| parts.iter().any(|part| matches(component, *part)))
                && (!request.strict || request.components.len() == parts.len());
        if is_selected && !values.is_empty() {
            let parts = parts.into_iter().map(|(kind, name)| {
                EntityData::default()
                    .with_entity_type(kind.into())
                    .with_entity_name(name.map(|name| name.to_owned().into()))
            });
            entries.push(EntryData::default().with_entity(parts.collect()).with_values(values));
        }
    }
    Ok(entries)
}

async fn all_quotas(call: &Call<'_>) -> Result<Vec<QuotaEntry>, Error> {
    let (mut quotas, mut page_token) = (Vec::new(), String::new());
    loop {
        let list = ListAccess { principal: None, page_size: u32::MAX, page_token };
        let page = call.service.broker.list_quota_entries(&call.context, list).await;
        let page = page.map_err(|error| admin::cluster_error(&error, Code::InvalidRequest))?;
        quotas.extend(page.items);
        page_token = page.next_page_token;
        if page_token.is_empty() {
            return Ok(quotas);
        }
    }
}

/// The match types are an exact name, the default, and any entity.
fn matches(component: &ComponentData, (kind, name): (&str, Option<&str>)) -> bool {
    component.entity_type.as_str() == kind
        && match component.match_type {
            0 => name.is_some() && component._match.as_deref() == name,
            1 => name.is_none(),
            _ => true,
        }
}
