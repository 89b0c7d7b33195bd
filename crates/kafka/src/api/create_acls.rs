//! CreateAcls: grants operations.

use crate::acls::{ALLOW, Binding, DENY, WILDCARD, invalid};
use crate::admin::{self, Changes};
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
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
        // Without the DENY, the other ACLs would allow more than the caller intends.
        let mut blocker = self.creations.iter().any(|creation| creation.permission_type == DENY).then(|| {
            invalid("DENY is not supported, so no ACL of this request was created; allow only the permitted resources instead")
        });
        for creation in &self.creations {
            let result = match &blocker {
                Some(error) => admin::authorize_access(&call).and(Err(error.clone())),
                None => create(&call, &mut changes, creation).await,
            };
            // A denied request gets one line in the audit log.
            blocker = blocker
                .or(result.clone().err().filter(|error| error.code == Code::ClusterAuthorizationFailed));
            let mut created = AclCreationResult::default();
            (created.error_code, created.error_message) = admin::status(&mut call, result);
            response.results.push(created);
        }
        changes.finish().await;
        call.respond(&response)
    }
}

async fn create(call: &Call<'_>, changes: &mut Changes<'_>, creation: &AclCreation) -> Result<(), Error> {
    admin::require_authentication(call)?;
    if creation.permission_type != ALLOW {
        return Err(invalid(format!("permission type is {}, expected ALLOW", creation.permission_type)));
    }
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
    };
    let granted = call.service.broker.change_kafka_rule(changes.start()?, binding.to_rule()?, true).await;
    granted.map_err(|error| admin::cluster_error(&error, Code::InvalidRequest))?;
    changes.applied(None);
    Ok(())
}
