//! Heartbeat: renews a member's session, and reports a rebalance.

use crate::call::{Call, Handler, Reply};
use crate::errors::Error;
use crate::groups;
use crate::guard::Kind::{Fixed, Text};
use crate::guard::{Field, field};
use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};

pub(super) const LAYOUT: &[Field] = &[
    field("group_id", Text),
    field("generation_id", Fixed(4)),
    field("member_id", Text),
    field("group_instance_id", Text).since(3),
];

impl Handler for HeartbeatRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = HeartbeatResponse::default().with_throttle_time_ms(call.throttle_ms());
        let result = heartbeat(&call, &self).await.map_err(groups::without_loading);
        response.error_code = groups::code(&mut call, result);
        call.respond(&response)
    }
}

async fn heartbeat(call: &Call<'_>, request: &HeartbeatRequest) -> Result<(), Error> {
    let group = groups::group_id(&request.group_id)?;
    let identity =
        groups::identity(&request.member_id, request.group_instance_id.as_deref(), request.generation_id)?;
    Ok(call.service.broker.classic_heartbeat(&call.context, &group, &identity).await?)
}
