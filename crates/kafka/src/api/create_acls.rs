//! CreateAcls: allows and denies operations, in one commit.

use crate::acls::{Binding, DENY, WILDCARD, invalid};
use crate::admin::{self, Changes};
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
use flotilla_types::access::{Acl, AclChanges};
use flotilla_types::{Permission, Resource};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::{CreateAclsRequest, CreateAclsResponse};

pub(super) const LAYOUT: &[Field] = &[field("creations", Structs(CREATION))];
const CREATION: &[Field] = &[
    field("resource_type", Fixed(1)),
    field("resource_name", Text),
    field("resource_pattern_type", Fixed(1)),
    field("principal", Text),
    field("host", Text),
    field("operation", Fixed(1)),
    field("permission_type", Fixed(1)),
];

impl Handler for CreateAclsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut changes = Changes::new(&call, 0);
        let mut response = CreateAclsResponse::default().with_throttle_time_ms(call.throttle_ms());
        let results = match authorize(&call, "grant") {
            Ok(()) => create(&call, &mut changes, &self.creations).await,
            Err(error) => vec![Err(error); self.creations.len()],
        };
        for result in results {
            let mut created = AclCreationResult::default();
            (created.error_code, created.error_message) = admin::status(&mut call, result);
            response.results.push(created);
        }
        changes.finish().await;
        call.respond(&response)
    }
}

/// Authorizes a change of ACLs. `action` names a denial in the audit log.
pub(super) fn authorize(call: &Call<'_>, action: &'static str) -> Result<(), Error> {
    admin::require_authentication(call)?;
    let broker = &call.service.broker;
    let permitted =
        broker.authorize_change(&call.context, action, Permission::AlterAccess, Resource::CLUSTER);
    permitted.map_err(|denied| admin::cluster_error(&denied, Code::InvalidRequest))
}

pub(super) async fn commit(
    call: &Call<'_>,
    changes: &mut Changes<'_>,
    acls: AclChanges,
) -> Result<(), Error> {
    let committed = call.service.broker.change_kafka_acls(changes.start()?, acls).await;
    committed.map_err(|error| admin::cluster_error(&error, Code::InvalidRequest))?;
    changes.applied(None);
    Ok(())
}

async fn create(
    call: &Call<'_>,
    changes: &mut Changes<'_>,
    creations: &[AclCreation],
) -> Vec<Result<(), Error>> {
    let parsed: Vec<Result<Acl, Error>> = creations.iter().map(parse).collect();
    // Without the DENY, the other ACLs would allow more than the caller intends.
    let lacks_deny =
        creations.iter().zip(&parsed).any(|(creation, acl)| creation.permission_type == DENY && acl.is_err());
    let valid: Vec<Acl> = parsed.iter().flatten().cloned().collect();
    let committed = if lacks_deny {
        Err(invalid("a DENY of this request was refused, so none of its ACLs was created"))
    } else if valid.is_empty() {
        Ok(())
    } else {
        commit(call, changes, AclChanges::adding(valid)).await
    };
    parsed.into_iter().map(|acl| acl.and(committed.clone())).collect()
}

fn parse(creation: &AclCreation) -> Result<Acl, Error> {
    let host = creation.host.as_str();
    if host != WILDCARD {
        return Err(invalid(format!(
            "host is {host:.80?}, expected *; an ACL applies to all hosts, so restrict them in the network"
        )));
    }
    let binding = Binding {
        resource_type: creation.resource_type,
        name: creation.resource_name.to_string(),
        pattern_type: creation.resource_pattern_type,
        principal: creation.principal.to_string(),
        operation: creation.operation,
        permission_type: creation.permission_type,
    };
    binding.to_acl()
}
