//! DescribeAcls: lists the ACLs that match a filter.

use crate::acls::{Binding, Bindings, Filter, WILDCARD};
use crate::admin;
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::{Fixed, Text};
use crate::guard::{Field, field};
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};

pub(super) const LAYOUT: &[Field] = &[
    field("resource_type_filter", Fixed(1)),
    field("resource_name_filter", Text),
    field("pattern_type_filter", Fixed(1)),
    field("principal_filter", Text),
    field("host_filter", Text),
    field("operation", Fixed(1)),
    field("permission_type", Fixed(1)),
];

impl Handler for DescribeAclsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let filter = Filter {
            resource_type: self.resource_type_filter,
            name: self.resource_name_filter.as_deref(),
            pattern_type: self.pattern_type_filter,
            principal: self.principal_filter.as_deref(),
            host: self.host_filter.as_deref(),
            operation: self.operation,
            permission_type: self.permission_type,
        };
        let mut response = DescribeAclsResponse::default().with_throttle_time_ms(call.throttle_ms());
        let listed = bindings(&call, false).await.and_then(|all| Ok(by_resource(&filter.select(&all)?)));
        let result = listed.map(|resources| response.resources = resources);
        (response.error_code, response.error_message) = admin::status(&mut call, result);
        call.respond(&response)
    }
}

pub(super) async fn bindings(call: &Call<'_>, is_for_deletion: bool) -> Result<Bindings, Error> {
    admin::require_authentication(call)?;
    let acls = call.service.broker.list_kafka_acls(&call.context, is_for_deletion).await;
    Ok(Binding::all(&acls.map_err(|error| admin::cluster_error(&error, Code::InvalidRequest))?))
}

fn by_resource(bindings: &[&Binding]) -> Vec<DescribeAclsResource> {
    let groups = bindings.chunk_by(|a, b| {
        (a.resource_type, &a.name, a.pattern_type) == (b.resource_type, &b.name, b.pattern_type)
    });
    let resources = groups.map(|group| {
        let acls = group.iter().map(|binding| {
            AclDescription::default()
                .with_principal(binding.principal.clone().into())
                .with_host(WILDCARD.into())
                .with_operation(binding.operation)
                .with_permission_type(binding.permission_type)
        });
        DescribeAclsResource::default()
            .with_resource_type(group[0].resource_type)
            .with_resource_name(group[0].name.clone().into())
            .with_pattern_type(group[0].pattern_type)
            .with_acls(acls.collect())
    });
    resources.collect()
}
