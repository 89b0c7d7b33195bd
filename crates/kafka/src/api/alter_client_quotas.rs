//! AlterClientQuotas: changes the byte rates of users and client ids.
//!
//! `request_percentage` has no equivalent here. Its entry is refused, because storing it would display a limit that does not
//! apply, and applying the rest would hide the omission.

use super::describe_client_quotas::{CLIENT_ID, CONSUMER_RATE, PRODUCER_RATE, USER};
use crate::acls::invalid;
use crate::admin::{self, Changes};
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
use flotilla_types::quota::{DEFAULT, QuotaChange, QuotaEntity, QuotaLimits};
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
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
    let entity = parse_entity(&entry.entity)?;
    if !entity.principal.is_empty() {
        admin::require_authentication(call)?;
    }
    let (mut limits, mut kept) = ([None; 3], [true; 3]);
    for operation in &entry.ops {
        let key = operation.key.as_str();
        let index = match key {
            PRODUCER_RATE => 0,
            CONSUMER_RATE => 1,
            _ if operation.remove => continue,
            _ => {
                return Err(invalid(format!(
                    "quota {key:.80} is not supported, so this entry was not applied; repeat it with only {PRODUCER_RATE} \
                     and {CONSUMER_RATE}, and limit requests with `flotilla quota set --requests`"
                )));
            }
        };
        if !kept[index] {
            return Err(invalid(format!("{key} is listed twice")));
        }
        (limits[index], kept[index]) = (rate(operation)?, false);
    }
    let change = QuotaChange { entity, limits: QuotaLimits::from_each(limits), kept };
    let altered = call.service.broker.change_quota(changes.start()?, change, validate_only).await;
    altered.map_err(|error| admin::cluster_error(&error, Code::InvalidRequest))
}

fn parse_entity(parts: &[EntityData]) -> Result<QuotaEntity, Error> {
    let mut entity = QuotaEntity::default();
    for part in parts {
        let kind = part.entity_type.as_str();
        let slot = match kind {
            USER => &mut entity.principal,
            CLIENT_ID => &mut entity.client_id,
            _ => {
                return Err(invalid(format!(
                    "entity type {kind:.80} is not supported; use {USER} or {CLIENT_ID}, or set limits.connections_per_address"
                )));
            }
        };
        match part.entity_name.as_deref() {
            _ if !slot.is_empty() => return Err(invalid(format!("{kind} is listed twice"))),
            Some(name @ ("" | DEFAULT)) => {
                return Err(invalid(format!(
                    "{kind} is {name:?}, expected another name or the default entity"
                )));
            }
            name => slot.push_str(name.unwrap_or(DEFAULT)),
        }
    }
    Ok(entity)
}

fn rate(operation: &OpData) -> Result<Option<u64>, Error> {
    match operation.value {
        _ if operation.remove => Ok(None),
        value if (1.0..=i64::MAX as f64).contains(&value) && value.fract() == 0.0 => {
            Ok(Some(value as i64 as u64))
        }
        value => Err(invalid(format!(
            "{} is {value}, expected a whole number from 1 to {}",
            operation.key,
            i64::MAX
        ))),
    }
}
