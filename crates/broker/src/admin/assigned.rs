//! Requests that name the nodes of new partitions.

use super::Admin;
use super::controller::{Constraint, CreateTopicRequest, TopicResponse, UpdateTopicRequest};
use crate::core::control::ControllerLeader;
use crate::forward::{LeaderRequest, Wire, declare_request};
use flotilla_types::NodeId;

declare_request! {
    struct CreateTopicOn { create: CreateTopicRequest, assignment: Vec<Vec<NodeId>> }
    wire: Wire::new("CreateTopicOn", "Topic"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |request| LeaderRequest::retry(&request.create),
    handle: |request, admin: &Admin| -> TopicResponse {
        let CreateTopicOn { create, assignment } = request;
        admin.create_here(create, Some(assignment.as_slice())).await
    }
}

declare_request! {
    struct UpdateTopicOn { update: UpdateTopicRequest, assignment: Vec<Vec<NodeId>> }
    wire: Wire::new("UpdateTopicOn", "Topic"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |request| LeaderRequest::retry(&request.update),
    handle: |request, admin: &Admin| -> TopicResponse {
        let UpdateTopicOn { update, assignment } = request;
        admin.update_here(update, Some(Constraint::Assignment(&assignment))).await
    }
}
