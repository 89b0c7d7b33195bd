//! AlterUserScramCredentials: sets and deletes the passwords of users.

use crate::admin::{self, Changes};
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Blob, Fixed, Structs, Text};
use crate::guard::{Field, field};
use flotilla_broker::ShownToken;
use flotilla_broker::access::scram;
use flotilla_types::scram::{Credential, Mechanism};
use flotilla_types::{Permission, Resource, principal};
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;

pub(super) const LAYOUT: &[Field] =
    &[field("deletions", Structs(DELETION)), field("upsertions", Structs(UPSERTION))];
const DELETION: &[Field] = &[field("name", Text), field("mechanism", Fixed(1))];
const UPSERTION: &[Field] = &[
    field("name", Text),
    field("mechanism", Fixed(1)),
    field("iterations", Fixed(4)),
    field("salt", Blob),
    field("salted_password", Blob),
];

/// A mechanism, and its new credential unless it is deleted.
type Alteration<'a> = (i8, Option<&'a ScramCredentialUpsertion>);

impl Handler for AlterUserScramCredentialsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut users = BTreeMap::<&StrBytes, Vec<Alteration<'_>>>::new();
        for deletion in &self.deletions {
            users.entry(&deletion.name).or_default().push((deletion.mechanism, None));
        }
        for upsertion in &self.upsertions {
            users.entry(&upsertion.name).or_default().push((upsertion.mechanism, Some(upsertion)));
        }
        let changes = Changes::new(&call, 0);
        let mut response =
            AlterUserScramCredentialsResponse::default().with_throttle_time_ms(call.throttle_ms());
        let permitted =
            authorize(&call, if self.upsertions.is_empty() { "delete_password" } else { "set_password" });
        // The caller's own credential is altered last, because that can end its session.
        let (mut users, caller) = (users.into_iter().collect::<Vec<_>>(), call.context.principal.to_string());
        users.sort_by_key(|(name, _)| name.as_str() == caller);
        for (name, alterations) in users {
            let mut user = AlterUserScramCredentialsResult::default().with_user(name.clone());
            let result = match permitted.clone() {
                Ok(()) => alter(&call, &changes, name, &alterations).await,
                Err(error) => Err(error),
            };
            (user.error_code, user.error_message) = admin::status(&mut call, result);
            response.results.push(user);
        }
        call.respond(&response)
    }
}

/// Writes one audit line for a denied request, however many users it has.
fn authorize(call: &Call<'_>, action: &'static str) -> Result<(), Error> {
    admin::require_authentication(call)?;
    let permitted = call.service.broker.authorize_change(
        &call.context,
        action,
        Permission::AlterAccess,
        Resource::CLUSTER,
    );
    permitted.map_err(|denied| admin::cluster_error(&denied, Code::InvalidRequest))
}

/// Validates all alterations of a user before the first is applied.
async fn alter(
    call: &Call<'_>,
    changes: &Changes<'_>,
    name: &str,
    alterations: &[Alteration<'_>],
) -> Result<(), Error> {
    principal::check(name).map_err(unacceptable)?;
    let mut parsed = BTreeMap::new();
    for (number, upsertion) in alterations {
        let unknown =
            || Error::new(Code::UnsupportedSaslMechanism, format!("mechanism is {number}, expected 1 or 2"));
        let mechanism = Mechanism::from_number((*number).into()).ok_or_else(unknown)?;
        let credential = upsertion.map(|upsertion| credential(mechanism, upsertion)).transpose()?;
        if parsed.insert(mechanism, credential).is_some() {
            return Err(Error::new(
                Code::DuplicateResource,
                format!("{} is altered twice", mechanism.name()),
            ));
        }
    }
    let mut parsed: Vec<_> = parsed.into_iter().collect();
    if let Some(ShownToken::Password { mechanism: own, .. }) = call.context.token {
        parsed.sort_by_key(|(mechanism, _)| *mechanism == own);
    }
    for (mechanism, credential) in parsed {
        let (broker, context, name) = (&call.service.broker, changes.start()?, name.to_owned());
        let altered = match credential {
            Some(credential) => broker.set_password(context, name, mechanism, credential).await,
            None => broker.delete_password(context, name, mechanism).await,
        };
        altered.map_err(|error| {
            admin::cluster_error(&error, Code::UnacceptableCredential)
                .replace(Code::UnknownTopicOrPartition, Code::ResourceNotFound)
        })?;
    }
    Ok(())
}

fn credential(mechanism: Mechanism, upsertion: &ScramCredentialUpsertion) -> Result<Credential, Error> {
    let (salted, expected) = (&upsertion.salted_password, mechanism.key_bytes());
    if salted.len() != expected {
        return Err(unacceptable(format!(
            "the salted password has {} bytes, expected {expected}",
            salted.len()
        )));
    }
    let credential =
        scram::from_salted(mechanism, &upsertion.salt, upsertion.iterations.max(0) as u32, salted);
    credential.check(mechanism).map_err(unacceptable)?;
    Ok(credential)
}

fn unacceptable(why: String) -> Error {
    Error::new(Code::UnacceptableCredential, why)
}
