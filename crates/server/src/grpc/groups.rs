//! `flotilla.v1.Groups`: consumer groups, and what queue groups have in common with them.

pub(super) mod wire;

use crate::grpc::Api;
use crate::grpc::call::Changes;
use crate::grpc::filter;
use crate::grpc::queue;
use crate::grpc::size;
use flotilla_broker::groups::{self, HeartbeatAnswer};
use flotilla_broker::{AnyGroup, GroupList, ListedGroup};
use flotilla_proto::v1;
use flotilla_proto::v1::groups_server::Groups;
use std::time::Duration;
use tonic::{Request, Response, Status};

#[flotilla_macros::service]
impl Groups for Api {
    async fn heartbeat(
        &self,
        request: Request<v1::HeartbeatRequest>,
    ) -> Result<Response<v1::HeartbeatResponse>, Status> {
        let wait = Duration::from_millis(request.get_ref().max_wait_ms.max(0) as u64);
        // A long poll may take as long as it says, on top of what any call may take.
        let context = self.calls.context_with(&request, wait);
        let filter = self.calls.checked("Heartbeat", &context, wire::filter_request(request.get_ref()))?;
        let heartbeat = wire::heartbeat(request.into_inner(), filter, &context.client);
        let heartbeat = self.calls.checked("Heartbeat", &context, heartbeat)?;
        let work = async {
            let HeartbeatAnswer {
                member_epoch,
                heartbeat_interval,
                session_timeout,
                rebalance_timeout,
                assignment,
            } = self.broker.heartbeat(&context, heartbeat).await?;
            let routes = self.broker.routes();
            Ok::<_, groups::Error>(v1::HeartbeatResponse {
                member_epoch: member_epoch as i64,
                heartbeat_interval: Some(flotilla_proto::convert::duration_to_wire(heartbeat_interval)),
                session_timeout: Some(flotilla_proto::convert::duration_to_wire(session_timeout)),
                rebalance_timeout: rebalance_timeout.map(flotilla_proto::convert::duration_to_wire),
                assignment: assignment.map(|assignment| wire::assignment_to_wire(&routes, assignment)),
            })
        };
        self.calls.unary("Heartbeat", &context, Changes::State, work).await
    }

    async fn commit_offsets(
        &self,
        request: Request<v1::CommitOffsetsRequest>,
    ) -> Result<Response<v1::CommitOffsetsResponse>, Status> {
        let (context, commit) = self.calls.accept("CommitOffsets", request, wire::commit)?;
        let work = async {
            let errors = self.broker.commit_offsets(&context, commit).await?;
            let errors = errors.into_iter().map(wire::failure_to_wire).collect();
            Ok::<_, groups::Error>(v1::CommitOffsetsResponse { errors })
        };
        self.calls.unary("CommitOffsets", &context, Changes::State, work).await.map(size::fit_response)
    }

    async fn fetch_offsets(
        &self,
        request: Request<v1::FetchOffsetsRequest>,
    ) -> Result<Response<v1::FetchOffsetsResponse>, Status> {
        let (context, fetch) = self.calls.accept("FetchOffsets", request, wire::fetch)?;
        let work = async {
            let fetched = self.broker.fetch_offsets(&context, fetch).await?;
            Ok::<_, groups::Error>(v1::FetchOffsetsResponse {
                offsets: fetched.offsets.into_iter().map(wire::offset_to_wire).collect(),
                errors: fetched.errors.into_iter().map(wire::failure_to_wire).collect(),
            })
        };
        self.calls.unary("FetchOffsets", &context, Changes::Nothing, work).await
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        let (context, (list, types)) = self.calls.accept("ListGroups", request, wire::list)?;
        let work = async {
            let GroupList { groups, next_page_token, is_partial } =
                self.broker.list_groups_by_type(&context, &types, list).await?;
            let groups = groups.into_iter().map(|group| match group {
                ListedGroup::Consumer(group) => wire::group_to_wire(group),
                ListedGroup::Queue(group) => queue::groups::listed_to_wire(group),
            });
            Ok::<_, groups::Error>(v1::ListGroupsResponse {
                groups: groups.collect(),
                next_page_token,
                partial: is_partial,
            })
        };
        self.calls.unary("ListGroups", &context, Changes::Nothing, work).await.map(size::fit_response)
    }

    async fn get_group(&self, request: Request<v1::GetGroupRequest>) -> Result<Response<v1::Group>, Status> {
        let (context, group) =
            self.calls.accept("GetGroup", request, |wire| wire::group_id(&wire.group_id))?;
        let work = async { self.broker.describe_group(&context, group).await.map(any_group_to_wire) };
        self.calls.unary("GetGroup", &context, Changes::Nothing, work).await
    }

    async fn update_group(
        &self,
        request: Request<v1::UpdateGroupRequest>,
    ) -> Result<Response<v1::Group>, Status> {
        if wire::sets_filter(request.get_ref()) {
            let (context, (group, filter, create)) =
                self.calls.accept("UpdateGroup", request, wire::filter_update)?;
            let filter = self.calls.checked("UpdateGroup", &context, filter::from_wire(filter))?;
            let work = async {
                self.broker.set_group_filter(&context, group, filter, create).await.map(any_group_to_wire)
            };
            return self.calls.unary("UpdateGroup", &context, Changes::State, work).await;
        }
        if queue::groups::sets_only_settings(request.get_ref()) {
            let (context, (group, changes)) =
                self.calls.accept("UpdateGroup", request, queue::groups::settings_update)?;
            let work = async {
                self.broker
                    .change_queue_settings(&context, &group, changes)
                    .await
                    .map(queue::groups::group_to_wire)
            };
            return self.calls.unary("UpdateGroup", &context, Changes::State, work).await;
        }
        if queue::groups::sets_policy(request.get_ref()) {
            let (context, update) = self.calls.accept("UpdateGroup", request, queue::groups::update)?;
            let work = async {
                self.broker.update_queue_group(&context, update).await.map(queue::groups::group_to_wire)
            };
            return self.calls.unary("UpdateGroup", &context, Changes::State, work).await;
        }
        let (context, update) = self.calls.accept("UpdateGroup", request, wire::update)?;
        let work = async { self.broker.update_group(&context, update).await.map(any_group_to_wire) };
        self.calls.unary("UpdateGroup", &context, Changes::State, work).await
    }

    async fn delete_group(
        &self,
        request: Request<v1::DeleteGroupRequest>,
    ) -> Result<Response<v1::DeleteGroupResponse>, Status> {
        let (context, (group, force)) = self
            .calls
            .accept("DeleteGroup", request, |wire| Ok((wire::group_id(&wire.group_id)?, wire.force)))?;
        let work = async {
            self.broker.delete_group(&context, group, force).await?;
            Ok::<_, groups::Error>(v1::DeleteGroupResponse {})
        };
        self.calls.unary("DeleteGroup", &context, Changes::State, work).await
    }

    async fn delete_offsets(
        &self,
        request: Request<v1::DeleteOffsetsRequest>,
    ) -> Result<Response<v1::DeleteOffsetsResponse>, Status> {
        let (context, delete) =
            self.calls.accept("DeleteOffsets", request, |wire| wire::delete_offsets(&wire))?;
        let work = async {
            let deleted = self.broker.delete_offsets(&context, delete).await?;
            Ok::<_, groups::Error>(v1::DeleteOffsetsResponse { deleted: deleted as i32 })
        };
        self.calls.unary("DeleteOffsets", &context, Changes::State, work).await
    }

    async fn seek_group(
        &self,
        request: Request<v1::SeekGroupRequest>,
    ) -> Result<Response<v1::SeekGroupResponse>, Status> {
        let (context, seek) = self.calls.accept("SeekGroup", request, wire::seek)?;
        let changes = if seek.validate_only { Changes::Nothing } else { Changes::State };
        let work = async { self.broker.seek_group(&context, seek).await.map(wire::seeked_to_wire) };
        self.calls.unary("SeekGroup", &context, changes, work).await
    }

    async fn explain_group(
        &self,
        request: Request<v1::ExplainGroupRequest>,
    ) -> Result<Response<v1::ExplainGroupResponse>, Status> {
        let (context, group) =
            self.calls.accept("ExplainGroup", request, |wire| wire::group_id(&wire.group_id))?;
        let work = async {
            let findings = self.broker.explain_group(&context, group).await?;
            let findings = findings.into_iter().map(wire::finding_to_wire).collect();
            Ok::<_, groups::Error>(v1::ExplainGroupResponse { findings })
        };
        self.calls.unary("ExplainGroup", &context, Changes::Nothing, work).await
    }
}

fn any_group_to_wire(group: AnyGroup) -> v1::Group {
    match group {
        AnyGroup::Consumer(group) => wire::group_to_wire(group),
        AnyGroup::Queue(group) => queue::groups::group_to_wire(group),
    }
}
