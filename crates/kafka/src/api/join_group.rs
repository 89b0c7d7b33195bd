//! JoinGroup: adds a member to a group, and waits for the next generation.

use crate::call::{Call, Handler, Reply};
use crate::errors::Error;
use crate::groups::{self, text};
use crate::guard::Kind::{Blob, Fixed, Structs, Text};
use crate::guard::{Field, field};
use bytes::Bytes;
use flotilla_broker::groups::classic::{self, Join, Joined, JoinedMember};
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use kafka_protocol::protocol::StrBytes;

pub(super) const LAYOUT: &[Field] = &[
    field("group_id", Text),
    field("session_timeout_ms", Fixed(4)),
    field("rebalance_timeout_ms", Fixed(4)).since(1),
    field("member_id", Text),
    field("group_instance_id", Text).since(5),
    field("protocol_type", Text),
    field("protocols", Structs(PROTOCOL)),
    field("reason", Text).since(8),
];
const PROTOCOL: &[Field] = &[field("name", Text), field("metadata", Blob)];

impl Handler for JoinGroupRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = JoinGroupResponse::default().with_throttle_time_ms(call.throttle_ms());
        response.member_id = text(self.member_id.as_str());
        match join(&mut call, self, &mut response.member_id).await {
            Ok(joined) => {
                response.generation_id = joined.generation;
                response.protocol_type = Some(text(joined.protocol_type));
                response.protocol_name = Some(text(joined.protocol));
                response.leader = text(joined.leader);
                response.member_id = text(joined.member);
                response.skip_assignment = joined.skip_assignment;
                response.members = joined.members.into_iter().map(describe).collect();
            }
            Err(error) => {
                response.error_code = call.report(error);
                // The name is nullable from version 7.
                response.protocol_name = (call.version < 7).then(StrBytes::default);
            }
        }
        call.respond(&response)
    }
}

/// Sets `member_id` if the client must repeat the request with that id (KIP-394).
async fn join(
    call: &mut Call<'_>,
    request: JoinGroupRequest,
    member_id: &mut StrBytes,
) -> Result<Joined, Error> {
    let join = convert(call, request)?;
    let reservation = call.reservation.take();
    let joined = async {
        let result = call.service.broker.join_classic_group(&call.context, join, reservation).await;
        if let Err(classic::Error::MemberIdRequired(id)) = &result {
            *member_id = text(id.as_str());
        }
        result
    };
    groups::unless_closing(call, joined).await
}

/// Copies every field, so that the frame is freed before the wait.
fn convert(call: &Call<'_>, request: JoinGroupRequest) -> Result<Join, Error> {
    let protocols = request
        .protocols
        .iter()
        .map(|protocol| (protocol.name.to_string(), Bytes::copy_from_slice(&protocol.metadata)));
    Ok(Join {
        group: groups::group_id(&request.group_id)?,
        member: request.member_id.to_string(),
        instance: groups::instance_id(request.group_instance_id.as_deref())?,
        client_id: str::to_owned(call.client_id),
        session_timeout_ms: request.session_timeout_ms,
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        protocol_type: request.protocol_type.to_string(),
        protocols: protocols.collect(),
        require_member_id: call.version >= 4,
        can_skip_assignment: call.version >= 9,
        reason: request.reason.as_deref().map(str::to_owned),
    })
}

fn describe(member: JoinedMember) -> JoinGroupResponseMember {
    JoinGroupResponseMember::default()
        .with_member_id(text(member.id))
        .with_group_instance_id(member.instance.map(text))
        .with_metadata(member.metadata)
}
