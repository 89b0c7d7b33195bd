//! Reads in the reader's rack (KIP-392): the leader redirects to a follower, and the follower redirects back.
//!
//! A follower only returns records. For anything else, such as an offset that is out of range or may have diverged, it sends
//! the reader to the leader, which checks the position before it redirects again.

use super::leases::Lease;
use super::{Error, FetchPartition, FetchedPartition, Reader, Reading, Request};
use crate::routes::{RouteError, Routes};
use crate::telemetry::metrics::RoleLabel;
use flotilla_raft::{Leadership, Shard};
use flotilla_types::error::Describe;
use flotilla_types::{LeaderHint, NodeId, Term};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How long a follower waits for an offset that the reader has reached on another replica.
const CATCH_UP_WAIT: Duration = Duration::from_millis(250);

/// The value of [`Request::local_nodes`] for a reader that can connect to every node.
pub fn nodes_in_rack(routes: &Routes, rack: &str) -> Vec<NodeId> {
    if rack.is_empty() {
        return Vec::new();
    }
    routes.nodes.iter().filter(|(_, node)| node.rack == rack).map(|(id, _)| *id).collect()
}

impl Reader {
    /// The follower from which the reader of a partition that this node leads should continue.
    pub(super) async fn preferred_follower(
        &self,
        routes: &Routes,
        request: &Request,
        asked: &FetchPartition,
        leadership: &Leadership,
    ) -> Option<LeaderHint> {
        let (local, term) = (&request.local_nodes, leadership.term);
        if local.is_empty() || local.contains(&self.info.id) || can_have_diverged(asked, term) {
            return None;
        }
        let (_, placed) = routes.find(&asked.topic, asked.partition, asked.topic_id).ok()?;
        let is_candidate =
            |node: &NodeId| local.contains(node) && leadership.voters.contains(node) && self.is_online(*node);
        let followers = placed.replicas.iter().copied().filter(is_candidate).collect();
        let node = self.read_offers.select_replica(placed.shard, term, followers).await?;
        self.metrics.fetch_redirects.get_or_create(&RoleLabel { role: "follower" }).inc();
        routes.hint(Some((node, term)))
    }

    /// This node's replica, if it is in the reader's rack and has a valid lease.
    pub(super) fn leased_replica(
        &self,
        routes: &Routes,
        request: &Request,
        asked: &FetchPartition,
    ) -> Option<(Arc<Shard>, watch::Receiver<Lease>)> {
        if !request.local_nodes.contains(&self.info.id) || self.is_draining() {
            return None;
        }
        let (_, placed) = routes.find(&asked.topic, asked.partition, asked.topic_id).ok()?;
        let (shard, lease) = (self.shard(placed.shard)?, self.read_leases.acquire(placed.shard)?);
        let term = shard.watch_leadership().borrow().term;
        self.is_leased(&shard, &lease, term).then_some((shard, lease))
    }

    /// Whether a follower that is in `term` can serve readers.
    pub(super) fn is_leased(&self, shard: &Shard, lease: &watch::Receiver<Lease>, term: Term) -> bool {
        let Lease { term: granted, expires, .. } = *lease.borrow();
        lease.has_changed().is_ok()
            && granted == term
            && self.clock.monotonic() < expires
            && !shard.is_stopped()
    }

    /// Checks the reader's position on a follower.
    #[crate::boxed]
    pub(super) async fn check_on_follower(
        &self,
        routes: &Routes,
        (shard, lease): (&Shard, &watch::Receiver<Lease>),
        asked: &FetchPartition,
        response: &mut FetchedPartition,
    ) -> Result<(), Error> {
        let leadership = shard.leadership();
        if asked.leader_epoch > Some(leadership.term) || can_have_diverged(asked, leadership.term) {
            return Err(self.back_to_leader(routes, asked));
        }
        self.fence(routes, (&asked.topic, asked.partition), &leadership, asked.leader_epoch)?;
        response.leader_epoch = leadership.term;
        if asked.offset > shard.progress().high_watermark {
            let mut progress = shard.watch_progress();
            let reached = progress.wait_for(|now| asked.offset <= now.high_watermark);
            tokio::time::timeout(CATCH_UP_WAIT, reached).await.ok();
        }
        let now = shard.progress();
        let is_lost = super::skipped::lost_position(shard, asked.offset).is_some();
        if (now.log_start..=now.high_watermark).contains(&asked.offset) && !is_lost {
            response.see(&now);
            return Ok(());
        }
        let Lease { leader_applied, .. } = *lease.borrow();
        if asked.offset > now.high_watermark && !shard.has_applied(leader_applied) {
            let (high_watermark, leader) = (now.high_watermark, routes.hint(leadership.known()));
            return Err(Error::NotAvailable { asked: asked.offset, high_watermark, leader });
        }
        Err(self.back_to_leader(routes, asked))
    }

    /// Replaces an error of a follower's read if the leader may have another result.
    pub(super) fn follower_error(&self, asked: &FetchPartition, reading: &Reading, error: Error) -> Error {
        match error {
            _ if reading.lease.is_none() => return error,
            Error::OutOfRange { .. } | Error::Unconfirmed => {}
            Error::Corrupt { .. } | Error::Chunk { .. } | Error::Archive { .. } | Error::Store(_) => {
                let shard = reading.shard.id();
                tracing::info!(%shard, %error, "a follower cannot serve a read; redirecting to the leader");
                self.read_leases.report_failure(shard, self.clock.monotonic());
            }
            _ => return error,
        }
        self.back_to_leader(&self.routes(), asked)
    }

    pub(super) fn back_to_leader(&self, routes: &Routes, asked: &FetchPartition) -> Error {
        let located = self.locate(routes, &asked.topic, asked.partition, asked.topic_id);
        located.map_or_else(Error::Route, |_| Error::Unconfirmed)
    }

    /// Stores an error in the response. A reader that knows the leader, and came to a follower on purpose, also gets a
    /// redirect: after an error alone, some Kafka clients stay at their preferred replica for minutes.
    pub(super) fn fail(
        &self,
        request: &Request,
        asked: &FetchPartition,
        response: &mut FetchedPartition,
        error: &Error,
    ) {
        response.error = Some(error.describe());
        let local = &request.local_nodes;
        if let Error::Route(RouteError::NotLeader { leader: Some(leader), .. }) = error
            && !local.is_empty()
            && asked.leader_epoch.map_or(local.contains(&self.info.id), |epoch| epoch == leader.term)
        {
            self.metrics.fetch_redirects.get_or_create(&RoleLabel { role: "leader" }).inc();
            response.preferred_replica = Some(leader.clone());
        }
    }
}

/// Whether a forced recovery lies between the reader's position and `term`.
fn can_have_diverged(asked: &FetchPartition, term: Term) -> bool {
    asked.last_fetched_epoch.is_some_and(|epoch| epoch.era() != term.era())
}
