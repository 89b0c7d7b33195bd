//! DeleteAcls: revokes the ACLs that match filters.

use super::create_acls::{authorize, commit};
use super::describe_acls::{self, bindings};
use crate::acls::{Binding, Bindings, Filter, WILDCARD, invalid};
use crate::admin::{self, Changes};
use crate::call::{Call, Handler, Reply};
use crate::errors::Error;
use crate::guard::Kind::Structs;
use crate::guard::{Field, field};
use flotilla_broker::admin::ACL_CHANGES_MAX;
use flotilla_types::access::{Acl, AclChanges};
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use kafka_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const LAYOUT: &[Field] = &[field("filters", Structs(describe_acls::LAYOUT))];

/// Bounds the size of a response, and the comparisons of filters with ACLs.
const MATCHES_MAX: usize = 200_000;
const FILTERS_MAX: usize = 1000;

impl Handler for DeleteAclsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut changes = Changes::new(&call, 0);
        let mut response = DeleteAclsResponse::default().with_throttle_time_ms(call.throttle_ms());
        let state = load(&call).await;
        let selections = match &state {
            Ok(all) => select(&self.filters, all),
            Err(error) => vec![Err(error.clone()); self.filters.len()],
        };
        let matched: BTreeSet<&Binding> = selections.iter().flatten().flatten().copied().collect();
        let outcomes = match &state {
            Ok(all) => delete(&call, &mut changes, all, matched).await,
            Err(_) => BTreeMap::new(),
        };
        // As in Kafka, each filter reports a binding that several of them match.
        for selected in selections {
            let mut result = DeleteAclsFilterResult::default();
            for binding in selected.as_deref().unwrap_or_default() {
                let mut matching = describe(binding);
                (matching.error_code, matching.error_message) =
                    admin::status(&mut call, outcomes[binding].clone());
                result.matching_acls.push(matching);
            }
            (result.error_code, result.error_message) = admin::status(&mut call, selected.map(drop));
            response.filter_results.push(result);
        }
        changes.finish().await;
        call.respond(&response)
    }
}

async fn load(call: &Call<'_>) -> Result<Bindings, Error> {
    authorize(call, "revoke")?;
    bindings(call, true).await
}

fn select<'a>(filters: &[DeleteAclsFilter], all: &'a Bindings) -> Vec<Result<Vec<&'a Binding>, Error>> {
    let mut matches = 0;
    let selections = filters.iter().enumerate().map(|(index, requested)| {
        if index >= FILTERS_MAX || matches >= MATCHES_MAX {
            return Err(invalid(format!(
                "the request has more than {FILTERS_MAX} filters or {MATCHES_MAX} matches; send this filter in another request"
            )));
        }
        filter(requested).select(all).inspect(|selected| matches += selected.len())
    });
    selections.collect()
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

async fn delete<'a>(
    call: &Call<'_>,
    changes: &mut Changes<'_>,
    all: &Bindings,
    matched: BTreeSet<&'a Binding>,
) -> BTreeMap<&'a Binding, Result<(), Error>> {
    let matched: Vec<&'a Binding> = matched.into_iter().collect();
    let mut outcomes = BTreeMap::new();
    for batch in matched.chunks(ACL_CHANGES_MAX) {
        let acls: Vec<Acl> = batch.iter().map(|binding| all[*binding].clone()).collect();
        let committed = commit(call, changes, AclChanges::removing(acls)).await;
        outcomes.extend(batch.iter().map(|binding| (*binding, committed.clone())));
    }
    outcomes
}

fn describe(binding: &Binding) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_resource_type(binding.resource_type)
        .with_resource_name(binding.name.clone().into())
        .with_pattern_type(binding.pattern_type)
        .with_principal(binding.principal.clone().into())
        .with_host(WILDCARD.into())
        .with_operation(binding.operation)
        .with_permission_type(binding.permission_type)
}
