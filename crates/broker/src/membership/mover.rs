//! Executes the moves of the shards that this node leads, and reports their progress to the controller.
//!
//! A leader reads the membership, then confirms its copy of the controller, and changes the membership only if it is
//! still the same. Each step therefore uses a replica set that is at least as new as that of the step before.

mod chunks;
mod copies;
mod step;

pub(crate) use copies::CopyScheduler;

use super::MembershipManager;
use super::load::record_bytes;
use super::moves::ReportMembership;
use crate::forward::Component;
use flotilla_machine::controller::{MembershipReport, ReplicaSet};
use flotilla_raft::{Membership, MembershipChange, Shard};
use flotilla_types::{Monotonic, ReplicaId, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use step::{Step, is_unreported, next_step};
use tokio::task::JoinSet;

/// Interval between two rounds while this node leads a moving shard.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
/// The same otherwise. A change of the routing table starts a round earlier.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// A shard whose action failed, or whose copy is queued, is skipped for this long, so that it cannot starve the others.
const BACKOFF: Duration = Duration::from_millis(400);
/// While steps are in flight, reports are collected for this long: each command makes every node publish new routes.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// What the leader of a moving shard does next.
enum Action {
    Step(Step),
    Report,
}

enum Outcome {
    Changed,
    Confirmed(MembershipReport),
    Failed,
}

pub(crate) struct Mover {
    manager: Arc<MembershipManager>,
    tasks: JoinSet<(ShardId, Outcome)>,
    /// The shards with a task, or with a report that has not been sent.
    in_flight: BTreeSet<ShardId>,
    skipped_until: BTreeMap<ShardId, Monotonic>,
    reports: Vec<MembershipReport>,
    reported_at: Monotonic,
}

impl Mover {
    pub fn new(manager: Arc<MembershipManager>) -> Self {
        Self {
            manager,
            tasks: JoinSet::new(),
            in_flight: BTreeSet::new(),
            skipped_until: BTreeMap::new(),
            reports: Vec::new(),
            reported_at: Monotonic::default(),
        }
    }

    pub async fn run(mut self) {
        let mut routes = self.manager.core.watch_routes();
        loop {
            routes.mark_unchanged();
            self.collect_outcomes();
            let moving = self.manager.moving_shards();
            if moving.is_empty() && self.in_flight.is_empty() {
                let _ = tokio::time::timeout(IDLE_INTERVAL, routes.changed()).await;
            } else {
                self.start_actions(moving).await;
                self.send_reports().await;
            }
            tokio::time::sleep(BUSY_INTERVAL).await;
        }
    }

    /// The next action, and the replica set that it is based on.
    fn plan(&self, shard: &Shard, membership: &Membership) -> Option<(Action, ReplicaSet)> {
        let set = self.manager.core.replica_set(shard.id())?;
        let (leader, caught_up) = (shard.replica_id(), shard.caught_up(membership));
        let action =
            match next_step(&set, membership, leader, &caught_up, |node| self.manager.core.is_online(node)) {
                Some(step) => Action::Step(step),
                None if is_unreported(&set, membership) => Action::Report,
                None => return None,
            };
        Some((action, set))
    }

    /// The learners whose copy may start now. Each small one is charged to its node's rate.
    fn admit(&self, shard: &Shard, learners: &BTreeSet<ReplicaId>) -> BTreeSet<ReplicaId> {
        let bytes = record_bytes(shard);
        let may_start = |learner: &ReplicaId| {
            if bytes >= self.manager.core.config.moves.large_replica_bytes.0 {
                return self.manager.copies.admitted.lock().contains(&(shard.id(), learner.node));
            }
            bytes == 0
                || self
                    .manager
                    .core
                    .serving()
                    .is_ok_and(|serving| serving.host.try_start_copy(learner.node, bytes))
        };
        learners.iter().copied().filter(may_start).collect()
    }

    /// The first shards that have an action, each with its membership and its admitted learners. Shards thus complete in
    /// order, and few are active at once.
    fn due_shards(&mut self, moving: Vec<ShardId>) -> Vec<(Arc<Shard>, Membership, BTreeSet<ReplicaId>)> {
        let room = (self.manager.core.config.moves.steps_max as usize).saturating_sub(self.tasks.len());
        let now = self.manager.core.clock.monotonic();
        self.skipped_until.retain(|_, until| *until > now);
        let mut due = Vec::new();
        for id in moving {
            if due.len() >= room {
                break;
            }
            if self.in_flight.contains(&id) || self.skipped_until.contains_key(&id) {
                continue;
            }
            let Some(shard) = self.manager.core.led(id) else { continue };
            let membership = shard.membership();
            match self.plan(&shard, &membership) {
                Some((Action::Step(Step::Change(MembershipChange::AddLearners(learners))), _)) => {
                    let admitted = self.admit(&shard, &learners);
                    if admitted.is_empty() {
                        self.skipped_until.insert(id, now.plus(BACKOFF));
                    } else {
                        due.push((shard, membership, admitted));
                    }
                }
                Some(_) => due.push((shard, membership, BTreeSet::new())),
                None => {}
            }
        }
        due
    }

    async fn start_actions(&mut self, moving: Vec<ShardId>) {
        let due = self.due_shards(moving);
        if due.is_empty() {
            return;
        }
        if let Err(error) = self.manager.core.freshen().await {
            return tracing::debug!(%error, "moves are waiting for the controller");
        }
        for (shard, membership, admitted) in due {
            let Some((mut action, set)) = self.plan(&shard, &membership) else { continue };
            if let Action::Step(Step::Change(MembershipChange::AddLearners(learners))) = &mut action {
                learners.retain(|learner| admitted.contains(learner));
                if learners.is_empty() {
                    continue;
                }
            }
            self.in_flight.insert(shard.id());
            let manager = self.manager.clone();
            self.tasks.spawn(async move {
                let outcome = match action {
                    Action::Step(step) => execute(&manager, &shard, &membership, &step).await,
                    Action::Report => {
                        let confirmed =
                            tokio::time::timeout(STEP_TIMEOUT, confirmed_report(&manager, &shard, &set))
                                .await;
                        confirmed.ok().flatten().map_or(Outcome::Failed, Outcome::Confirmed)
                    }
                };
                (shard.id(), outcome)
            });
        }
    }

    fn collect_outcomes(&mut self) {
        while let Some(finished) = self.tasks.try_join_next() {
            let Ok((shard, outcome)) = finished else { continue };
            match outcome {
                Outcome::Confirmed(report) => self.reports.push(report),
                Outcome::Changed => {
                    self.in_flight.remove(&shard);
                }
                Outcome::Failed => {
                    self.in_flight.remove(&shard);
                    self.skipped_until.insert(shard, self.manager.core.clock.monotonic().plus(BACKOFF));
                }
            }
        }
    }

    /// Sends the collected reports in one request. A lost report is created again.
    async fn send_reports(&mut self) {
        let now = self.manager.core.clock.monotonic();
        if self.reports.is_empty()
            || (!self.tasks.is_empty() && now.since(self.reported_at) < REPORT_INTERVAL)
        {
            return;
        }
        self.reported_at = now;
        let reports = std::mem::take(&mut self.reports);
        for report in &reports {
            self.in_flight.remove(&report.shard);
        }
        if let Err(error) = self.manager.call(ReportMembership::new(reports)).await {
            tracing::warn!(%error, "cannot report the progress of moves to the controller yet");
        }
    }
}

async fn execute(
    manager: &MembershipManager,
    shard: &Shard,
    membership: &Membership,
    step: &Step,
) -> Outcome {
    let Some(step) = &chunks::executable(manager, shard, membership, step).await else {
        tracing::debug!(shard = %shard.id(), %step, "replica change is waiting for chunks to be copied");
        return Outcome::Failed;
    };
    let executed = async {
        match step {
            Step::Change(change) => shard.change_membership(membership, change).await,
            Step::TransferLeadership(nodes) => {
                shard.transfer_leadership(manager.core.successors(&[(shard.id(), nodes.clone())])[0]).await
            }
        }
    };
    let id = shard.id();
    match tokio::time::timeout(STEP_TIMEOUT, executed).await {
        Ok(Ok(())) => {
            tracing::info!(shard = %id, %step, "replicas changed");
            let now = shard.membership();
            manager.core.notices.reverted.lock().retain(|(of, node), _| *of != id || now.on(*node).is_some());
            return Outcome::Changed;
        }
        Ok(Err(error)) => tracing::warn!(shard = %id, %step, %error, "cannot change replicas yet"),
        Err(_) => tracing::warn!(shard = %id, %step, "replica change timed out"),
    }
    Outcome::Failed
}

/// The membership after a read barrier. A deposed leader could otherwise report the removal of a replica that its
/// successor has added.
async fn confirmed_report(
    manager: &MembershipManager,
    shard: &Shard,
    set: &ReplicaSet,
) -> Option<MembershipReport> {
    shard.read_barrier().await.ok()?;
    let membership = Some(shard.membership()).filter(|membership| is_unreported(set, membership))?;
    if !chunks::may_report(manager, shard, set, &membership).await {
        return None;
    }
    let Membership { voters, learners, .. } = membership;
    Some(MembershipReport { shard: shard.id(), version: set.version, voters, learners })
}
