//! DeleteAcls: revokes the ACLs that match filters.

use super::describe_acls::{self, bindings};
use crate::acls::{ALLOW, Binding, Filter, WILDCARD, invalid};
use crate::admin::{self, Changes};
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::guard::Kind::Structs;
use crate::guard::{Field, field};
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use kafka_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};
use std::collections::BTreeMap;

pub(super) const LAYOUT: &[Field] = &[field("filters", Structs(describe_acls::LAYOUT))];

/// Bounds the size of a response, and the comparisons of filters with ACLs.
const MATCHES_MAX: usize = 200_000;
const FILTERS_MAX: usize = 1000;

impl Handler for DeleteAclsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut changes = Changes::new(&call, 0);
        let mut response = DeleteAclsResponse::default().with_throttle_time_ms(call.throttle_ms());
        let all = bindings(&call).await;
        // As in Kafka, each filter reports a binding that several of them match.
        let (mut outcomes, mut matches) = (BTreeMap::<Binding, Result<(), Error>>::new(), 0);
        for (index, requested) in self.filters.iter().enumerate() {
            let selected = match &all {
                Err(error) => Err(error.clone()),
                Ok(_) if index >= FILTERS_MAX || matches >= MATCHES_MAX => Err(invalid(format!(
                    "the request has more than {FILTERS_MAX} filters or {MATCHES_MAX} matches; send this filter in another request"
                ))),
                Ok(all) => filter(requested).select(all),
            };
            let mut result = DeleteAclsFilterResult::default();
            for binding in selected.as_deref().unwrap_or_default() {
                if !outcomes.contains_key(binding) {
                    outcomes.insert(binding.clone(), delete(&call, &mut changes, binding).await);
                }
                let mut matching = describe(binding);
                (matching.error_code, matching.error_message) =
                    admin::status(&mut call, outcomes[binding].clone());
                result.matching_acls.push(matching);
                matches += 1;
            }
            (result.error_code, result.error_message) = admin::status(&mut call, selected.map(drop));
            response.filter_results.push(result);
        }
        changes.finish().await;
        call.respond(&response)
    }
}

fn filter(requested: &DeleteAclsFilter) -> Filter<'_> {
    Filter {
        resource_type: requested.resource_type_filter,
        name: requested.resource_name_filter.as_deref(),
        pattern_type: requested.pattern_type_filter,
        principal: requested.principal_filter.as_deref(),
        host: requested.host_filter.as_deref(),
        operation: requested.operation,
        permission_type: requested.permission_type,
    }
}

async fn delete(call: &Call<'_>, changes: &mut Changes<'_>, binding: &Binding) -> Result<(), Error> {
    let revoked = call.service.broker.change_kafka_rule(changes.start()?, binding.to_rule()?, false).await;
    revoked.map_err(|error| admin::cluster_error(&error, Code::InvalidRequest))?;
    changes.applied(None);
    Ok(())
}

fn describe(binding: &Binding) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_resource_type(binding.resource_type)
        .with_resource_name(binding.name.clone().into())
        .with_pattern_type(binding.pattern_type)
        .with_principal(binding.principal.clone().into())
        .with_host(WILDCARD.into())
        .with_operation(binding.operation)
        .with_permission_type(ALLOW)
}
