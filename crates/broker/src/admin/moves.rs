//! Requests to the controller that start a move and record its progress.

use super::controller::{Version, look};
use super::routing::ControllerLeader;
use super::{Admin, Error};
use crate::context::Context;
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use flotilla_machine::controller::{Command, MembershipReport};
use flotilla_types::{FeatureLevel, LogIndex, NodeId, ReplicaId, ShardId};
use std::collections::BTreeSet;

declare_request! {
    struct MoveReplicas { shard: ShardId, to: Vec<NodeId> }
    wire: Wire::new("MoveReplicas", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, admin: &Admin| -> Version { admin.move_here(request.shard, request.to).await }
}

/// Shard, version of its replica set, voters and learners.
type Report = (ShardId, LogIndex, BTreeSet<ReplicaId>, BTreeSet<ReplicaId>);

declare_request! {
    struct ReportMembership { reports: Vec<Report> }
    wire: Wire::new("ReportMembership", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, admin: &Admin| -> Version {
        let report = |(shard, version, voters, learners)| MembershipReport { shard, version, voters, learners };
        admin.command(Command::ReportMembership { reports: request.reports.into_iter().map(report).collect() }).await?;
        Ok(admin.done())
    }
}

impl ReportMembership {
    pub fn new(reports: Vec<MembershipReport>) -> Self {
        let report =
            |MembershipReport { shard, version, voters, learners }| (shard, version, voters, learners);
        Self { reports: reports.into_iter().map(report).collect() }
    }
}

impl Admin {
    pub async fn move_replicas(
        &self,
        _context: &Context,
        shard: ShardId,
        to: Vec<NodeId>,
    ) -> Result<(), Error> {
        let moved = async {
            self.require_level(FeatureLevel::GENERATIONS).map_err(Error::remote)?;
            self.call(MoveReplicas { shard, to }).await.map(drop)
        };
        self.counted(moved.await)
    }

    async fn move_here(&self, shard: ShardId, to: Vec<NodeId>) -> Result<Version, Error> {
        let from = look(&*self.confirmed_controller().await?, |controller| controller.placement(shard))?;
        let from = from.ok_or_else(|| Error::NotFound { what: "shard", name: shard.to_string() })?;
        self.command(Command::MoveReplicas { shard, from, to }).await?;
        Ok(self.done())
    }
}
