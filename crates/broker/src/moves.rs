//! Executes the moves of the shards that this node leads, and reports their progress to the controller.
//!
//! A leader reads the membership, then confirms its copy of the controller, and changes the membership only if it is
//! still the same. Each step therefore uses a replica set that is at least as new as that of the step before.

mod step;

use crate::admin::Admin;
use crate::admin::moves::ReportMembership;
use crate::forward::Component;
use flotilla_machine::controller::{MembershipReport, ReplicaSet};
use flotilla_raft::{Membership, Shard};
use flotilla_types::ShardId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use step::{Step, next_step};
use tokio::task::JoinSet;

/// Interval between two rounds while this node leads a moving shard.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
/// The same otherwise. A change of the routing table starts a round earlier.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of shards with a step or a report in flight.
const IN_FLIGHT_MAX: usize = 256;

/// What the leader of a moving shard does next.
enum Action {
    Step(Step),
    Report,
}

pub(crate) struct Mover {
    admin: Arc<Admin>,
    tasks: JoinSet<(ShardId, Option<MembershipReport>)>,
    in_flight: BTreeSet<ShardId>,
}

impl Mover {
    pub fn new(admin: Arc<Admin>) -> Self {
        Self { admin, tasks: JoinSet::new(), in_flight: BTreeSet::new() }
    }

    pub async fn run(mut self) {
        let mut routes = self.admin.watch_routes();
        loop {
            routes.mark_unchanged();
            self.send_reports().await;
            let moving = self.moving_shards();
            if moving.is_empty() && self.tasks.is_empty() {
                let _ = tokio::time::timeout(IDLE_INTERVAL, routes.changed()).await;
            } else {
                self.start_actions(moving).await;
            }
            tokio::time::sleep(BUSY_INTERVAL).await;
        }
    }

    /// The moving shards that this node leads.
    fn moving_shards(&self) -> Vec<Arc<Shard>> {
        let ids = self.admin.read_controller(|controller| {
            let moving = controller.replica_sets().iter().filter(|(_, set)| set.is_moving);
            moving.map(|(shard, _)| *shard).collect::<Vec<_>>()
        });
        ids.unwrap_or_default().into_iter().filter_map(|shard| self.admin.led(shard)).collect()
    }

    /// The next action, and the replica set that it is based on.
    fn plan(&self, shard: &Shard, membership: &Membership) -> Option<(Action, ReplicaSet)> {
        let set =
            self.admin.read_controller(|controller| controller.replica_sets().get(&shard.id()).cloned());
        let set = set.ok().flatten()?;
        let action = match next_step(&set, membership, shard.replica_id(), &shard.caught_up(membership)) {
            Some(step) => Action::Step(step),
            None if is_unreported(&set, membership) => Action::Report,
            None => return None,
        };
        Some((action, set))
    }

    async fn start_actions(&mut self, moving: Vec<Arc<Shard>>) {
        let due: Vec<(Membership, Arc<Shard>)> = moving
            .into_iter()
            .filter(|shard| !self.in_flight.contains(&shard.id()))
            .map(|shard| (shard.membership(), shard))
            .filter(|(membership, shard)| self.plan(shard, membership).is_some())
            .take(IN_FLIGHT_MAX.saturating_sub(self.in_flight.len()))
            .collect();
        if due.is_empty() {
            return;
        }
        if let Err(error) = self.admin.freshen().await {
            return tracing::debug!(%error, "moves are waiting for the controller");
        }
        for (membership, shard) in due {
            let Some((action, set)) = self.plan(&shard, &membership) else { continue };
            self.in_flight.insert(shard.id());
            let admin = self.admin.clone();
            self.tasks.spawn(async move {
                let report = match action {
                    Action::Step(step) => {
                        execute(&admin, &shard, &membership, &step).await;
                        None
                    }
                    Action::Report => confirmed_report(&shard, &set).await,
                };
                (shard.id(), report)
            });
        }
    }

    /// Collects the finished actions, and sends their reports in one request. A lost report is created again.
    async fn send_reports(&mut self) {
        let mut reports = Vec::new();
        while let Some(finished) = self.tasks.try_join_next() {
            let Ok((shard, report)) = finished else { continue };
            self.in_flight.remove(&shard);
            reports.extend(report);
        }
        if !reports.is_empty()
            && let Err(error) = self.admin.call(ReportMembership::new(reports)).await
        {
            tracing::warn!(%error, "cannot report the progress of moves to the controller yet");
        }
    }
}

/// Whether a report of this membership would change the replica set.
fn is_unreported(set: &ReplicaSet, membership: &Membership) -> bool {
    let mut recorded = set.clone();
    recorded.record(&membership.voters, &membership.learners);
    membership.is_committed && !membership.is_joint && recorded != *set
}

async fn execute(admin: &Admin, shard: &Shard, membership: &Membership, step: &Step) {
    let executed = async {
        match step {
            Step::Change(change) => shard.change_membership(membership, change).await,
            Step::TransferLeadership(node) => shard.transfer_leadership(*node).await,
        }
    };
    let id = shard.id();
    match tokio::time::timeout(STEP_TIMEOUT, executed).await {
        Ok(Ok(())) => {
            tracing::info!(shard = %id, %step, "replicas changed");
            let now = shard.membership();
            admin.notices.reverted.lock().retain(|(of, node), _| *of != id || now.on(*node).is_some());
        }
        Ok(Err(error)) => tracing::warn!(shard = %id, %step, %error, "cannot change replicas yet"),
        Err(_) => tracing::warn!(shard = %id, %step, "replica change timed out"),
    }
}

/// The membership after a read barrier. A deposed leader could otherwise report the removal of a replica that its
/// successor has added.
async fn confirmed_report(shard: &Shard, set: &ReplicaSet) -> Option<MembershipReport> {
    shard.read_barrier().await.ok()?;
    let membership = Some(shard.membership()).filter(|membership| is_unreported(set, membership))?;
    let Membership { voters, learners, .. } = membership;
    Some(MembershipReport { shard: shard.id(), version: set.version, voters, learners })
}

#[cfg(test)]
mod tests;
