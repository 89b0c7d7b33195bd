//! SCRAM passwords on the wire. The broker changes one mechanism at a time, while a call may name both.

use super::nodes_to_wire;
use crate::grpc::count;
use flotilla_broker::access::scram::derive;
use flotilla_broker::admin::{self, PasswordInfo};
use flotilla_broker::{Broker, Context};
use flotilla_proto::convert::Invalid;
use flotilla_proto::v1;
use flotilla_types::error::Describe;
use flotilla_types::scram::{Credential, Mechanism};
use flotilla_types::{NodeId, Permission, Reason, Resource};

/// A parsed `SetPassword` request. It has no `Debug`, so that it cannot be logged.
pub(in crate::grpc) struct NewPassword {
    principal: String,
    mechanisms: Vec<Mechanism>,
    secret: Secret,
}

enum Secret {
    Plain(String),
    Imported(Credential),
}

pub(in crate::grpc) fn new_password(wire: v1::SetPasswordRequest) -> Result<NewPassword, Invalid> {
    let mechanisms = mechanisms(wire.mechanism)?;
    let secret = match wire.credential {
        None if wire.password.is_empty() => return Err(Invalid::missing("password")),
        None => Secret::Plain(wire.password),
        Some(_) if !wire.password.is_empty() => {
            return Err(Invalid::new("credential", "is set together with password; set only one of them"));
        }
        Some(_) if mechanisms.len() > 1 => return Err(Invalid::missing("mechanism")),
        Some(credential) => Secret::Imported(Credential {
            salt: credential.salt.to_vec(),
            iterations: count("credential.iterations", credential.iterations)?,
            stored_key: credential.stored_key.to_vec(),
            server_key: credential.server_key.to_vec(),
        }),
    };
    Ok(NewPassword { principal: wire.principal, mechanisms, secret })
}

/// The named mechanism, or all if the field is unset.
pub(in crate::grpc) fn mechanisms(wire: i32) -> Result<Vec<Mechanism>, Invalid> {
    match Mechanism::from_number(wire.into()) {
        Some(mechanism) => Ok(vec![mechanism]),
        None if wire == 0 => Ok(Mechanism::ALL.to_vec()),
        None => Err(Invalid::unknown("mechanism", wire)),
    }
}

pub(in crate::grpc) async fn set(
    broker: &Broker,
    context: &Context,
    new: NewPassword,
) -> Result<v1::SetPasswordResponse, admin::Error> {
    let is_authorized = broker.authorize(context, Permission::AlterAccess, Resource::CLUSTER).is_ok();
    let mut unreached = Vec::new();
    for mechanism in new.mechanisms {
        let credential = match &new.secret {
            Secret::Imported(credential) => credential.clone(),
            Secret::Plain(password) if is_authorized => derive(mechanism, password),
            // Derivation is expensive. The broker still gets the request, with an invalid credential, to audit the denial.
            Secret::Plain(_) => {
                Credential { salt: Vec::new(), iterations: 0, stored_key: Vec::new(), server_key: Vec::new() }
            }
        };
        unreached.extend(broker.set_password(context, new.principal.clone(), mechanism, credential).await?);
    }
    Ok(v1::SetPasswordResponse { unreached_node_ids: distinct(unreached) })
}

/// Fails with `NOT_FOUND` only if the principal has a password for none of the mechanisms.
pub(in crate::grpc) async fn delete(
    broker: &Broker,
    context: &Context,
    principal: String,
    mechanisms: Vec<Mechanism>,
) -> Result<v1::DeletePasswordResponse, admin::Error> {
    let (mut unreached, mut not_found, mut is_deleted) = (Vec::new(), None, false);
    for mechanism in mechanisms {
        match broker.delete_password(context, principal.clone(), mechanism).await {
            Ok(nodes) => {
                unreached.extend(nodes);
                is_deleted = true;
            }
            Err(error) if error.describe().reason == Reason::NotFound => not_found = Some(error),
            Err(error) => return Err(error),
        }
    }
    match not_found {
        Some(error) if !is_deleted => Err(error),
        _ => Ok(v1::DeletePasswordResponse { unreached_node_ids: distinct(unreached) }),
    }
}

pub(in crate::grpc) fn to_wire(password: PasswordInfo) -> v1::Password {
    v1::Password {
        principal: password.principal,
        mechanism: password.mechanism as i32,
        iterations: password.iterations as i32,
    }
}

fn distinct(mut nodes: Vec<NodeId>) -> Vec<i32> {
    nodes.sort_unstable();
    nodes.dedup();
    nodes_to_wire(&nodes)
}
