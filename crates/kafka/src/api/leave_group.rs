//! LeaveGroup: removes one member from a group, or several from version 3.

use crate::call::{Call, Handler, Reply};
use crate::errors::Error;
use crate::groups::{self, ItemResults};
use crate::guard::Kind::{Structs, Text};
use crate::guard::{Field, field};
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};

pub(super) const LAYOUT: &[Field] =
    &[field("group_id", Text), field("member_id", Text).until(2), field("members", Structs(MEMBER)).since(3)];
const MEMBER: &[Field] =
    &[field("member_id", Text), field("group_instance_id", Text), field("reason", Text).since(5)];

impl Handler for LeaveGroupRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = LeaveGroupResponse::default().with_throttle_time_ms(call.throttle_ms());
        match leave(&call, &self).await {
            Ok(mut results) if call.version < 3 => {
                response.error_code = groups::code(&mut call, results.remove(0));
            }
            Ok(results) => {
                let members = self.members.into_iter().zip(results).map(|(member, result)| {
                    MemberResponse::default()
                        .with_member_id(member.member_id)
                        .with_group_instance_id(member.group_instance_id)
                        .with_error_code(groups::code(&mut call, result))
                });
                response.members = members.collect();
            }
            Err(error) => response.error_code = call.report(error),
        }
        call.respond(&response)
    }
}

async fn leave(call: &Call<'_>, request: &LeaveGroupRequest) -> Result<ItemResults, Error> {
    let group = groups::group_id(&request.group_id)?;
    let mut members = Vec::new();
    if call.version < 3 {
        members.push((request.member_id.to_string(), None));
    }
    for member in &request.members {
        // An invalid instance id becomes an entry without ids, which matches no member.
        let instance = groups::instance_id(member.group_instance_id.as_deref());
        members.push(
            instance.map_or((String::new(), None), |instance| (member.member_id.to_string(), instance)),
        );
    }
    Ok(call.service.broker.leave_classic_group(&call.context, &group, members).await?)
}
