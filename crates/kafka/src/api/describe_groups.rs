//! DescribeGroups: returns the state and the members of groups.

use crate::authorized;
use crate::call::{Call, Handler, Reply};
use crate::errors::Error;
use crate::groups::{self, text};
use crate::guard::Kind::{Array, Fixed, Text};
use crate::guard::{Field, field};
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
use std::collections::HashSet;

pub(super) const LAYOUT: &[Field] =
    &[field("groups", Array(&Text)), field("include_authorized_operations", Fixed(1)).since(3)];

impl Handler for DescribeGroupsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = DescribeGroupsResponse::default().with_throttle_time_ms(call.throttle_ms());
        // Repetitions would multiply the size of the response.
        let mut seen = HashSet::new();
        for id in &self.groups {
            if !seen.insert(id.as_str()) {
                continue;
            }
            let group = match describe(&call, id).await {
                Ok(group) if self.include_authorized_operations => {
                    group.with_authorized_operations(authorized::group(&call, id))
                }
                Ok(group) => group,
                Err(error) => DescribedGroup::default().with_error_code(call.report(error)),
            };
            response.groups.push(group.with_group_id(id.clone()));
        }
        call.respond(&response)
    }
}

async fn describe(call: &Call<'_>, id: &str) -> Result<DescribedGroup, Error> {
    let id = groups::group_id(id)?;
    let Some(group) = call.service.broker.describe_kafka_group(&call.context, &id).await? else {
        return Ok(DescribedGroup::default().with_group_state(text("Dead")));
    };
    let members = group.members.into_iter().map(|member| {
        DescribedGroupMember::default()
            .with_member_id(text(member.id))
            .with_group_instance_id(member.instance.map(text))
            .with_client_id(text(member.client_id))
            .with_client_host(text(member.client_host))
            .with_member_metadata(member.metadata)
            .with_member_assignment(member.assignment)
    });
    Ok(DescribedGroup::default()
        .with_group_state(text(group.state.name()))
        .with_protocol_type(text(group.protocol_type))
        .with_protocol_data(text(group.protocol))
        .with_members(members.collect()))
}
