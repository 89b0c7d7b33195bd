//! AlterClientQuotas: changes the byte rates of users.

use super::describe_client_quotas::{CONSUMER_RATE, PRODUCER_RATE, USER};
use crate::acls::{WILDCARD, invalid};
use crate::admin::{self, Changes};
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
use flotilla_types::principal;
use kafka_protocol::messages::alter_client_quotas_request::{EntryData, OpData};
use kafka_protocol::messages::alter_client_quotas_response as response;
use kafka_protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};

pub(super) const LAYOUT: &[Field] = &[field("entries", Structs(ENTRY)), field("validate_only", Fixed(1))];
const ENTRY: &[Field] = &[field("entity", Structs(ENTITY)), field("ops", Structs(OPERATION))];
const ENTITY: &[Field] = &[field("entity_type", Text), field("entity_name", Text)];
const OPERATION: &[Field] = &[field("key", Text), field("value", Fixed(8)), field("remove", Fixed(1))];

impl Handler for AlterClientQuotasRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let changes = Changes::new(&call, 0);
        let mut response = AlterClientQuotasResponse::default().with_throttle_time_ms(call.throttle_ms());
        for entry in &self.entries {
            let entity = entry.entity.iter().map(|part| {
                response::EntityData::default()
                    .with_entity_type(part.entity_type.clone())
                    .with_entity_name(part.entity_name.clone())
            });
            let mut altered = response::EntryData::default().with_entity(entity.collect());
            let result = alter(&call, &changes, entry, self.validate_only).await;
            (altered.error_code, altered.error_message) = admin::status(&mut call, result);
            response.entries.push(altered);
        }
        call.respond(&response)
    }
}

async fn alter(
    call: &Call<'_>,
    changes: &Changes<'_>,
    entry: &EntryData,
    validate_only: bool,
) -> Result<(), Error> {
    admin::require_authentication(call)?;
    let name = match entry.entity.as_slice() {
        [entity] if entity.entity_type.as_str() == USER => entity.entity_name.as_deref(),
        _ => {
            return Err(invalid(
                "quotas apply only to users; give the client its own user to limit it separately",
            ));
        }
    };
    name.map_or(Ok(()), principal::check).map_err(invalid)?;
    let (mut produce_bytes, mut fetch_bytes) = (None, None);
    for operation in &entry.ops {
        let key = operation.key.as_str();
        let limit = match key {
            PRODUCER_RATE => &mut produce_bytes,
            CONSUMER_RATE => &mut fetch_bytes,
            _ if operation.remove => continue,
            _ => {
                return Err(invalid(format!(
                    "quota {key:.80?} is not supported; use {PRODUCER_RATE} or {CONSUMER_RATE}"
                )));
            }
        };
        if limit.replace(rate(operation)?).is_some() {
            return Err(invalid(format!("{key} is listed twice")));
        }
    }
    if validate_only {
        return admin::authorize_access(call);
    }
    let principal = name.unwrap_or(WILDCARD).to_owned();
    let altered =
        call.service.broker.alter_quota(changes.start()?, principal, produce_bytes, fetch_bytes).await;
    altered.map_err(|error| admin::cluster_error(&error, Code::InvalidRequest))
}

/// 0 removes the limit.
fn rate(operation: &OpData) -> Result<u64, Error> {
    match operation.value {
        _ if operation.remove => Ok(0),
        value if (1.0..=i64::MAX as f64).contains(&value) && value.fract() == 0.0 => Ok(value as i64 as u64),
        value => Err(invalid(format!(
            "{} is {value}, expected a whole number from 1 to {}",
            operation.key,
            i64::MAX
        ))),
    }
}
