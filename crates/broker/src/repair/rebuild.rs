//! Requests a new generation for a replica whose damage cannot be repaired entry by entry.
//!
//! A rebuild deletes the replica, so it requires a majority of the shard on other nodes without known damage. After a chain
//! mismatch, that majority must also agree on the chain, because the leader may be the replica that is wrong. A replica
//! that has stopped for another reason is never rebuilt: it may hold the only copy of acknowledged records.

use super::Repairer;
use crate::core::control::replicas::placement;
use crate::core::control::{ControllerLeader, Version};
use crate::core::damage::is_damage;
use crate::forward::{Component, Retry, Wire, declare_request};
use flotilla_machine::controller::Command;
use flotilla_raft::BrokenCause;
use flotilla_store::ReplicaRecord;
use flotilla_types::{LogIndex, Monotonic, Mutant, NodeId, ReplicaId, ShardId, planted};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Damage must persist for this long, so that repairs of entries can finish first.
pub(super) const GRACE: Duration = Duration::from_secs(60);
/// Backoff after a rebuild was not possible.
const RETRY_BACKOFF: Duration = Duration::from_secs(10);
/// Backoff between two rebuilds of one shard on one node. It doubles each time.
pub(super) const BACKOFF_MIN: Duration = Duration::from_secs(10 * 60);
const BACKOFF_MAX: Duration = Duration::from_secs(24 * 60 * 60);

declare_request! {
    /// Replaces a damaged replica with a new generation on the same node.
    struct RebuildReplica { shard: ShardId, replica: ReplicaId }
    wire: Wire::new("RebuildReplica", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |request, repairer: &Repairer| -> Version {
        repairer.command(Command::RebuildReplica { shard: request.shard, replica: request.replica }).await?;
        Ok(repairer.done())
    }
}

declare_request! {
    /// Returns the integrity of a node's replica, or `None` if it does not run or has known damage.
    struct GetIntegrity { shard: ShardId }
    wire: Wire::new("Integrity", "Integrity"),
    handle: |request, repairer: &Repairer| -> Option<Intact> { Ok(repairer.integrity(request.shard)) }
}

/// A running voter without known damage.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Intact {
    /// Recent values of its hash chain, in hexadecimal.
    marks: Vec<(LogIndex, String)>,
}

/// A shard, and the node of its damaged replica.
type Target = (ShardId, NodeId);

#[derive(Debug, Default)]
struct Schedule {
    /// The next attempt for each replica that is damaged now.
    attempts: BTreeMap<Target, Monotonic>,
    /// The time of the last rebuild, and the backoff after it.
    rebuilds: BTreeMap<Target, (Monotonic, Duration)>,
}

impl Schedule {
    /// Replaces the set of damaged replicas, and returns those that are due.
    fn due(&mut self, damaged: &BTreeSet<Target>, now: Monotonic) -> Vec<Target> {
        self.attempts.retain(|target, _| damaged.contains(target));
        self.rebuilds.retain(|_, (at, _)| now.since(*at) < 2 * BACKOFF_MAX);
        let mut due = Vec::new();
        for target in damaged {
            let attempt = self.attempts.entry(*target).or_insert(now.plus(GRACE));
            let is_allowed = self.rebuilds.get(target).is_none_or(|(at, backoff)| now.since(*at) >= *backoff);
            if *attempt <= now && is_allowed {
                *attempt = now.plus(RETRY_BACKOFF);
                due.push(*target);
            }
        }
        due
    }

    fn record_rebuild(&mut self, target: Target, now: Monotonic) {
        let backoff =
            self.rebuilds.get(&target).map_or(BACKOFF_MIN, |(_, last)| (*last * 2).min(BACKOFF_MAX));
        self.rebuilds.insert(target, (now, backoff));
    }
}

impl Repairer {
    pub(super) async fn run_rebuilds(&self) {
        let mut schedule = Schedule::default();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            self.clear_started();
            if !self.config.rebuild_damaged {
                continue;
            }
            let due = schedule.due(&self.damaged_replicas(), self.clock.monotonic());
            for (shard, node) in due {
                match self.rebuild(shard, node).await {
                    Ok(replica) => {
                        schedule.record_rebuild((shard, node), self.clock.monotonic());
                        self.metrics.replica_rebuilds.inc();
                        self.notices.reverted.lock().remove(&(shard, node));
                        tracing::warn!(%shard, %replica, "rebuilding a damaged replica");
                    }
                    Err(why) => {
                        tracing::warn!(%shard, %node, why, "cannot rebuild a damaged replica; retrying");
                    }
                }
            }
        }
    }

    /// Stops reporting shards that failed to start and have started since.
    pub(super) fn clear_started(&self) {
        let mut broken = self.notices.broken.lock();
        broken.retain(|shard, _| self.shard(*shard).is_none_or(|running| running.broken().is_some()));
        self.metrics.broken_shards.set(broken.len() as i64);
    }

    /// This node's damaged replicas, and the reverted replicas of the shards that it leads.
    fn damaged_replicas(&self) -> BTreeSet<Target> {
        let mut own: Vec<ShardId> = self.suspects.lock().keys().copied().collect();
        own.extend(self.notices.damaged_entries.unrepaired().into_keys());
        let broken = self.notices.broken.lock().clone();
        let needs_rebuild = |shard: ShardId, cause| is_damage(cause) || self.shard(shard).is_none();
        own.extend(
            broken
                .iter()
                .filter(|(shard, (cause, _))| needs_rebuild(**shard, *cause))
                .map(|(shard, _)| *shard),
        );
        let mut targets: Vec<Target> = self.notices.reverted.lock().keys().copied().collect();
        targets.retain(|(shard, node)| self.replica_on(*shard, *node).is_some());
        targets.extend(own.into_iter().map(|shard| (shard, self.info.id)));
        targets.into_iter().filter(|(shard, _)| *shard != ShardId::CONTROLLER).collect()
    }

    /// This node's replica, or the reverted replica of another node.
    fn replica_on(&self, shard: ShardId, node: NodeId) -> Option<ReplicaId> {
        if node != self.info.id {
            return self.led(shard)?.reverted_on(node);
        }
        match self.serving().ok()?.host.stored_replica(shard).ok()?? {
            ReplicaRecord::Live(generation) => Some(ReplicaId { node, generation }),
            ReplicaRecord::Removed(_) => None,
        }
    }

    async fn rebuild(&self, shard: ShardId, node: NodeId) -> Result<ReplicaId, String> {
        let replica = self.replica_on(shard, node).ok_or("its generation is unknown")?;
        let nodes = self.voters(shard);
        let others = nodes.iter().filter(|other| **other != node);
        let requests: Vec<_> = others.map(|other| (*other, GetIntegrity { shard })).collect();
        // A missing node does not count toward the majority.
        let (responses, _) =
            self.core.gather(self, self.core.config.forward_timeout, requests).await.partial();
        let intact: Vec<Intact> = responses.into_values().flatten().collect();
        check_majority(&intact, nodes.len(), self.mismatch_from(shard))?;
        self.call(RebuildReplica { shard, replica }).await.map_err(|error| error.to_string())?;
        Ok(replica)
    }

    /// The voters that the controller has recorded. A stopped replica's own membership may be outdated.
    fn voters(&self, shard: ShardId) -> BTreeSet<NodeId> {
        let Some(set) = self.core.replica_set(shard) else { return placement(&self.core, shard) };
        set.members.iter().filter(|member| member.is_voter).map(|member| member.id.node).collect()
    }

    /// If this node's replica stopped on a chain mismatch, its last mark.
    fn mismatch_from(&self, shard: ShardId) -> Option<LogIndex> {
        let stopped = self.shard(shard)?;
        self.notices.broken_cause(shard).filter(|cause| *cause == BrokenCause::Diverged)?;
        Some(stopped.read(|state| state.marks().map(|mark| mark.at).max()).unwrap_or_default())
    }

    fn integrity(&self, shard: ShardId) -> Option<Intact> {
        let running = self.shard(shard)?;
        let is_damaged = running.broken().is_some()
            || self.notices.damaged_entries.first(shard).is_some()
            || !running.missing_chunks().is_empty()
            || self.suspect_shards().contains_key(&shard);
        if is_damaged || !running.leadership().voters.contains(&self.info.id) {
            return None;
        }
        let marks = running
            .read(|state| state.marks().map(|mark| (mark.at, format!("{:032x}", mark.chain))).collect());
        Some(Intact { marks })
    }
}

/// Requires that a majority of the `replicas` is intact and, after a mismatch, shares a mark at or after `mismatch_from`.
fn check_majority(intact: &[Intact], replicas: usize, mismatch_from: Option<LogIndex>) -> Result<(), String> {
    let majority = if planted(Mutant::RebuildWithoutMajority) { 1 } else { replicas / 2 + 1 };
    if intact.len() < majority {
        return Err(format!(
            "{} other replicas are reachable and intact, and {majority} are required",
            intact.len()
        ));
    }
    let Some(from) = mismatch_from else { return Ok(()) };
    let is_agreed = intact.iter().flat_map(|replica| &replica.marks).any(|mark| {
        mark.0 >= from && intact.iter().filter(|replica| replica.marks.contains(mark)).count() >= majority
    });
    if is_agreed { Ok(()) } else { Err("no majority of the replicas agrees on the hash chain".to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rebuild_requires_an_intact_majority_that_agrees() {
        let intact = |at: u64, chain: &str| Intact { marks: vec![(LogIndex(at), chain.to_owned())] };
        for (others, replicas, mismatch, is_allowed) in [
            (vec![intact(8, "a"), intact(4, "b")], 3, None, true),
            (vec![intact(8, "a")], 3, None, false),
            (vec![intact(8, "a")], 2, None, false),
            (vec![], 1, None, false),
            (vec![intact(8, "a"), intact(8, "a")], 3, Some(8), true),
            (vec![intact(8, "a"), intact(8, "b")], 3, Some(8), false),
            (vec![intact(4, "a"), intact(4, "a")], 3, Some(8), false),
            (vec![intact(8, "a"), intact(8, "a"), intact(8, "b")], 5, Some(8), false),
        ] {
            let result = check_majority(&others, replicas, mismatch.map(LogIndex));
            assert_eq!(result.is_ok(), is_allowed, "{others:?} of {replicas}");
        }
    }

    #[test]
    fn the_backoff_between_rebuilds_doubles_up_to_a_day() {
        let (target, mut schedule) = ((ShardId(1024), NodeId(1)), Schedule::default());
        let mut rebuilt_at = Vec::new();
        for minute in 0..5000 {
            let now = Monotonic(Duration::from_secs(60 * minute));
            if schedule.due(&BTreeSet::from([target]), now) == [target] {
                schedule.record_rebuild(target, now);
                rebuilt_at.push(minute);
            }
        }
        assert_eq!(rebuilt_at, [1, 11, 31, 71, 151, 311, 631, 1271, 2551, 3991]);
    }
}
