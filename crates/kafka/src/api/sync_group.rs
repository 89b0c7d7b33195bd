//! SyncGroup: stores the assignments that a group's leader computed, and returns the caller's.

use crate::call::{Call, Handler, Reply};
use crate::errors::Error;
use crate::groups::{self, text};
use crate::guard::Kind::{Blob, Fixed, Structs, Text};
use crate::guard::{Field, field};
use bytes::Bytes;
use flotilla_broker::groups::classic::{SyncGroup, Synced};
use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};

pub(super) const LAYOUT: &[Field] = &[
    field("group_id", Text),
    field("generation_id", Fixed(4)),
    field("member_id", Text),
    field("group_instance_id", Text).since(3),
    field("protocol_type", Text).since(5),
    field("protocol_name", Text).since(5),
    field("assignments", Structs(ASSIGNMENT)),
];
const ASSIGNMENT: &[Field] = &[field("member_id", Text), field("assignment", Blob)];

impl Handler for SyncGroupRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = SyncGroupResponse::default().with_throttle_time_ms(call.throttle_ms());
        match sync(&mut call, self).await {
            Ok(synced) => {
                response.protocol_type = Some(text(synced.protocol_type));
                response.protocol_name = Some(text(synced.protocol));
                response.assignment = synced.assignment;
            }
            Err(error) => response.error_code = call.report(groups::without_loading(error)),
        }
        call.respond(&response)
    }
}

async fn sync(call: &mut Call<'_>, request: SyncGroupRequest) -> Result<Synced, Error> {
    let group = groups::group_id(&request.group_id)?;
    let identity =
        groups::identity(&request.member_id, request.group_instance_id.as_deref(), request.generation_id)?;
    let sync = SyncGroup {
        group,
        identity,
        protocol_type: request.protocol_type.as_deref().map(str::to_owned),
        protocol: request.protocol_name.as_deref().map(str::to_owned),
        assignments: request
            .assignments
            .iter()
            .map(|entry| (entry.member_id.to_string(), Bytes::copy_from_slice(&entry.assignment)))
            .collect(),
    };
    // Every field was copied, so this frees the frame.
    drop(request);
    let synced = call.service.broker.sync_classic_group(&call.context, sync, call.reservation.take());
    groups::unless_closing(call, synced).await
}
