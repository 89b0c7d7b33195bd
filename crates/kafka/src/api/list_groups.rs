//! ListGroups: lists the groups that this node coordinates. Clients query every node.

use crate::call::{Call, Handler, Reply};
use crate::errors::Error;
use crate::groups::text;
use crate::guard::Kind::{Array, Text};
use crate::guard::{Field, field};
use crate::share;
use flotilla_broker::groups::classic::Listed;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{GroupId, ListGroupsRequest, ListGroupsResponse};
use kafka_protocol::protocol::StrBytes;
use std::collections::HashSet;

pub(super) const LAYOUT: &[Field] =
    &[field("states_filter", Array(&Text)).since(4), field("types_filter", Array(&Text)).since(5)];

impl Handler for ListGroupsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = ListGroupsResponse::default().with_throttle_time_ms(call.throttle_ms());
        let (has_state, has_type) = (matcher(&self.states_filter), matcher(&self.types_filter));
        match list(&call, has_type("share")).await {
            Ok(mut groups) => {
                groups.retain(|group| has_state(group.state) && has_type(group.group_type));
                response.groups = groups.into_iter().map(describe).collect();
            }
            Err(error) => response.error_code = call.report(error),
        }
        call.respond(&response)
    }
}

/// Listing share groups queries every node.
async fn list(call: &Call<'_>, with_share_groups: bool) -> Result<Vec<Listed>, Error> {
    let broker = &call.service.broker;
    let mut groups = broker.list_kafka_groups(&call.context).await?;
    if with_share_groups {
        groups.extend(
            broker.list_share_groups(&call.context).await.map_err(|error| share::group_error(&error))?,
        );
    }
    Ok(groups)
}

/// A filter ignores case, and an empty one matches everything.
fn matcher(filter: &[StrBytes]) -> impl Fn(&str) -> bool {
    let names: HashSet<String> = filter.iter().map(|name| name.trim().to_ascii_lowercase()).collect();
    move |name: &str| names.is_empty() || names.contains(&name.to_ascii_lowercase())
}

fn describe(group: Listed) -> ListedGroup {
    ListedGroup::default()
        .with_group_id(GroupId(text(group.id)))
        .with_protocol_type(text(group.protocol_type))
        .with_group_state(text(group.state))
        .with_group_type(text(group.group_type))
}
