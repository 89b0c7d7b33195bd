//! Retires the cluster, on an operator's request or because it has a successor, and lets it resume.
//!
//! The controller's leader takes these steps, so they complete without the operator's command:
//!
//! 1. All topics become read-only. Running jobs, offset commits and transactions have a grace period.
//! 2. The nodes freeze: they propose nothing that changes application data.
//! 3. When no such proposal is in flight, the next complete restore point is the last. The bucket records its number.
//!
//! A node that was down or cut off has an outdated copy of the controller. Every node therefore also reads the
//! [bucket](super::succession), at its start and regularly.

use super::state::{PREDECESSORS, Predecessor};
use super::succession::{CHECK_INTERVAL, Directory, Successor};
use super::{Archiver, Error};
use crate::core::control::{self, ControllerLeader};
use crate::forward::{Component, Retry, Wire, declare_request};
use flotilla_machine::controller::{Command, Controller, Retirement};
use flotilla_types::{LogIndex, ShardId, TopicId};
use std::time::Duration;

/// The longest grace period. Producers are refused meanwhile.
pub const GRACE_MAX: Duration = Duration::from_secs(3600);
/// How long a starting node waits for the bucket.
const START_TIMEOUT: Duration = Duration::from_secs(2);
/// How soon a node that only the bucket keeps read-only notices that the cluster has resumed.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

declare_request! {
    struct RetireCluster { grace_ms: u64 }
    wire: Wire::new("RetireCluster", "RetiredCluster"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, archiver: &Archiver| -> LogIndex { Ok(archiver.retire_here(request.grace_ms).await?) }
}

declare_request! {
    /// With `force`, the cluster also resumes if it has a successor.
    struct ResumeCluster { force: bool }
    wire: Wire::new("ResumeCluster", "ResumedCluster"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, archiver: &Archiver| -> LogIndex { Ok(archiver.resume_here(request.force).await?) }
}

declare_request! {
    /// Returns whether the node is frozen, and all of its proposals have an outcome. Waits up to `limit_ms` for that.
    struct AwaitFrozen { limit_ms: u64 }
    wire: Wire::new("AwaitFrozen", "Frozen"),
    handle: |request, archiver: &Archiver| -> bool {
        let frozen = archiver.await_frozen();
        Ok(tokio::time::timeout(Duration::from_millis(request.limit_ms), frozen).await.is_ok())
    }
}

impl Archiver {
    pub async fn retire(&self, grace: Duration) -> Result<(), Error> {
        if grace > GRACE_MAX {
            let grace = flotilla_types::duration::format(grace);
            return Err(control::Error::invalid("grace", grace, "expected at most 1h").into());
        }
        self.objects()?;
        let version = self.call(RetireCluster { grace_ms: grace.as_millis() as u64 }).await?;
        self.core.spread(version).await;
        Ok(())
    }

    pub async fn resume(&self, force: bool) -> Result<(), Error> {
        let version = self.call(ResumeCluster { force }).await?;
        self.core.spread(version).await;
        Ok(())
    }

    async fn retire_here(&self, grace_ms: u64) -> Result<LogIndex, Error> {
        let _turn = self.retirement_turn.lock().await;
        self.core.confirmed_controller().await?;
        let directory = Directory(self.confirmed_objects().await?.clone());
        match self.retirement()? {
            // An interrupted `resume` may have deleted the object.
            Some(Retirement { last_point: point @ Some(_), .. }) => directory.set_last_point(point).await?,
            Some(_) => {}
            None => {
                self.set_retirement(Some(Retirement { grace_ms, ..Retirement::default() })).await?;
                tracing::warn!(grace_ms, "retiring the cluster; it is read-only from now on");
            }
        }
        self.point_requested.notify_one();
        Ok(self.core.version())
    }

    async fn resume_here(&self, force: bool) -> Result<LogIndex, Error> {
        let mut resumes = self.retirement_turn.lock().await;
        self.core.confirmed_controller().await?;
        *resumes += 1;
        let retirement = self.retirement()?;
        let mut successor = retirement.and_then(|retirement| retirement.successor);
        let mut replaced = Vec::new();
        if let Some(directory) = self.directory().filter(|_| force || successor.is_none()) {
            directory.set_last_point(None).await?;
            if force {
                replaced = directory.take_back(&self.as_successor()).await?;
            } else if let Some(found) = directory.find_successor().await? {
                directory.set_last_point(retirement.and_then(|retirement| retirement.last_point)).await?;
                successor = Some(found.cluster);
            }
        }
        if let Some(successor) = successor.filter(|_| !force) {
            return Err(Error::Refused(format!(
                "cluster {successor} has taken over from this one; fail back with `flotilla-server failover`, or stop that \
                 cluster and pass --force to continue without what it has stored"
            )));
        }
        if retirement.is_some() {
            self.set_retirement(None).await?;
            tracing::warn!("the cluster has resumed, and is writable again");
        }
        self.set_found(None);
        self.update(&PREDECESSORS, |predecessors| {
            for cluster in replaced {
                Predecessor { cluster, topics_below: TopicId(0) }.add_to(predecessors);
            }
        })
        .await?;
        self.point_requested.notify_one();
        Ok(self.core.version())
    }

    /// Precedes a round on the controller's leader. Returns whether its point can be the last one.
    pub(super) async fn prepare_last_point(&self) -> Result<bool, Error> {
        let Some(retirement) = self.retirement()? else { return Ok(false) };
        if !retirement.is_frozen() {
            let changed = async {
                while self.retirement() == Ok(Some(retirement)) {
                    tokio::time::sleep(RECHECK_INTERVAL).await;
                }
            };
            tokio::time::timeout(Duration::from_millis(retirement.grace_ms), changed).await.ok();
            let _turn = self.retirement_turn.lock().await;
            let Some(current) = self.retirement()? else { return Ok(false) };
            self.set_retirement(Some(Retirement { grace_ms: 0, ..current })).await?;
        }
        self.core.spread(self.core.version()).await;
        let timeout = self.core.peers.timeout;
        let request = AwaitFrozen { limit_ms: timeout.as_millis() as u64 / 2 };
        let (frozen, _) = self.core.gather_all(self, timeout, request).await.partial();
        let routes = self.core.routes();
        match routes
            .nodes
            .keys()
            .find(|node| frozen.get(node).map_or_else(|| self.is_responsive(**node), |is| !is))
        {
            Some(node) => Err(Error::Failed(format!("node {node} still has changes in flight"))),
            None => Ok(true),
        }
    }

    /// Follows a complete point after [`Self::prepare_last_point`]. `resumes` is the counter from before that call.
    pub(super) async fn record_last_point(&self, point: u64, resumes: u64) -> Result<(), Error> {
        let turn = self.retirement_turn.lock().await;
        let Some(retirement) = self.retirement()?.filter(|_| *turn == resumes) else { return Ok(()) };
        Directory(self.objects()?.clone()).set_last_point(Some(point)).await?;
        self.set_retirement(Some(Retirement { last_point: Some(point), ..retirement })).await?;
        tracing::warn!(point, "the cluster is retired, and has written its last restore point");
        Ok(())
    }

    /// Makes a retired cluster write another last point, unless its successor has already restored one.
    pub(super) async fn require_new_last_point(&self) -> Result<(), Error> {
        let _turn = self.retirement_turn.lock().await;
        if let Some(retirement) =
            self.retirement()?.filter(|of| of.last_point.is_some() && of.successor.is_none())
        {
            self.set_retirement(Some(Retirement { last_point: None, ..retirement })).await?;
        }
        Ok(())
    }

    /// The last restore point of a retired cluster. No further one is written, and none expires.
    pub(super) fn last_point(&self) -> Option<u64> {
        self.retirement().ok()??.last_point
    }

    async fn await_frozen(&self) {
        let is_frozen = || {
            self.core.routes().retirement.is_some_and(|retirement| retirement.is_frozen())
                && self
                    .core
                    .serving()
                    .map_or(true, |of| !of.host.shards().iter().any(|shard| shard.has_proposals()))
        };
        while !is_frozen() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Precedes the start of the partitions.
    pub async fn check_retirement_at_start(&self) {
        if tokio::time::timeout(START_TIMEOUT, self.check_bucket(true)).await.is_err() {
            tracing::warn!("the archive did not show in time whether another cluster has taken over");
        }
    }

    pub(super) async fn run_retirement_checks(&self) {
        let mut checked_at = None;
        loop {
            let is_found = self.core.notices.found_retirement.lock().is_some();
            tokio::time::sleep(if is_found { RECHECK_INTERVAL } else { CHECK_INTERVAL }).await;
            let now = self.core.clock.monotonic();
            // A claim may have been written and deleted while this node was paused, or could not reach the bucket.
            let has_missed = checked_at.is_none_or(|at| now.since(at) >= 2 * CHECK_INTERVAL);
            match self.check_bucket(is_found || has_missed).await {
                Ok(()) => checked_at = Some(now),
                Err(error) => tracing::debug!(%error, "cannot check whether another cluster has taken over"),
            }
        }
    }

    /// Keeps the clusters that this one has replaced read-only, even if their directories are deleted.
    pub(super) async fn run_claim_renewals(&self) {
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            if let Err(error) = self.renew_claims().await {
                tracing::debug!(%error, "cannot check that earlier clusters stay retired");
            }
        }
    }

    async fn renew_claims(&self) -> Result<(), Error> {
        let Some(directory) = self.directory() else { return Ok(()) };
        if self.core.led(ShardId::CONTROLLER).is_some() && self.core.routes().retirement.is_none() {
            for predecessor in self.setting(&PREDECESSORS)? {
                directory.renew_claim(predecessor.cluster, &self.as_successor()).await?;
            }
        }
        Ok(())
    }

    fn as_successor(&self) -> Successor {
        let info = &self.core.info;
        let nodes = std::iter::once(&info.own).chain(info.initial.iter().filter(|node| node.id != info.id));
        Successor {
            cluster: info.cluster,
            node: info.id,
            peers: nodes.map(|node| node.peer.clone()).collect(),
        }
    }

    /// Unless `is_complete`, it reads only one object.
    async fn check_bucket(&self, is_complete: bool) -> Result<(), Error> {
        let Some(directory) = self.directory() else { return Ok(()) };
        let is_leader = self.core.led(ShardId::CONTROLLER).is_some();
        // The leader must not record a successor that a concurrent `resume` removes.
        let resumes = *self.retirement_turn.lock().await;
        let successor =
            if is_complete { directory.find_successor().await? } else { directory.successor().await? };
        let successor = successor.map(|successor| successor.cluster);
        let last_point =
            if is_complete && successor.is_none() { directory.last_point().await? } else { None };
        let turn = self.retirement_turn.lock().await;
        if *turn != resumes {
            return Ok(());
        }
        let recorded = self.retirement().ok().flatten();
        let is_recorded = recorded.is_some_and(|of| of.is_frozen() && of.successor == successor);
        let is_retired = successor.is_some() || last_point.is_some();
        self.set_found((is_retired && !is_recorded).then_some(Retirement {
            grace_ms: 0,
            last_point,
            successor,
        }));
        if is_leader && successor.is_some() && !is_recorded {
            let last_point = recorded.and_then(|of| of.last_point);
            self.set_retirement(Some(Retirement { grace_ms: 0, last_point, successor })).await?;
            self.point_requested.notify_one();
        }
        Ok(())
    }

    fn set_found(&self, found: Option<Retirement>) {
        if std::mem::replace(&mut *self.core.notices.found_retirement.lock(), found) != found {
            if let Some(successor) = found.and_then(|found| found.successor) {
                tracing::error!(%successor, "another cluster has taken over; this one is read-only");
            }
            self.core.rebuild_routes();
        }
    }

    fn directory(&self) -> Option<Directory> {
        self.core.objects.clone().map(Directory)
    }

    fn retirement(&self) -> Result<Option<Retirement>, control::Error> {
        self.core.read_controller(Controller::retirement)
    }

    async fn set_retirement(&self, retirement: Option<Retirement>) -> Result<(), control::Error> {
        self.core.command(Command::SetRetirement(retirement)).await.map(drop)
    }
}
