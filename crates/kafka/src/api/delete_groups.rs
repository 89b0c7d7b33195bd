//! DeleteGroups: deletes empty groups with their offsets.

use crate::call::{Call, Handler, Reply};
use crate::errors::Error;
use crate::groups;
use crate::guard::Kind::{Array, Text};
use crate::guard::{Field, field};
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use std::collections::HashSet;

pub(super) const LAYOUT: &[Field] = &[field("groups_names", Array(&Text))];

impl Handler for DeleteGroupsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = DeleteGroupsResponse::default().with_throttle_time_ms(call.throttle_ms());
        let mut seen = HashSet::new();
        for id in &self.groups_names {
            if seen.insert(id.as_str()) {
                let result = delete(&call, id).await;
                let code = groups::code(&mut call, result);
                response
                    .results
                    .push(DeletableGroupResult::default().with_group_id(id.clone()).with_error_code(code));
            }
        }
        call.respond(&response)
    }
}

async fn delete(call: &Call<'_>, id: &str) -> Result<(), Error> {
    let group = groups::group_id(id)?;
    Ok(call.service.broker.delete_kafka_group(&call.context, &group).await?)
}
