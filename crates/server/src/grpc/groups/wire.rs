//! Groups between the wire and the broker. Only form is checked here.

mod answers;
mod requests;

pub(in crate::grpc) use answers::{
    assignment_to_wire, failure_to_wire, finding_to_wire, group_to_wire, offset_to_wire, seeked_to_wire,
    state_to_wire,
};
pub(in crate::grpc) use requests::{
    commit, delete_offsets, fetch, filter_request, filter_update, group_id, heartbeat, list, named, seek,
    sets_filter, update,
};
