//! Quiesced shards: an idle replica releases its cache, and the ticker no longer visits it.
//!
//! Each replica decides that by itself. Elections and leases work the same for quiesced and active shards.

use crate::host::Host;
use crate::shard::Shard;
use crate::transport::Frame;
use crate::types::node;
use crate::wire;
use flotilla_types::{Monotonic, NodeId, ShardId, Term};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The shards of a node that are not quiesced.
#[derive(Debug, Default)]
pub(crate) struct ActiveShards(Mutex<BTreeMap<ShardId, Weak<Shard>>>);

impl ActiveShards {
    pub fn add(&self, shard: &Shard) {
        self.0.lock().insert(shard.id(), shard.me.clone());
    }

    /// Also removes those that have quiesced or stopped.
    pub fn list(&self) -> Vec<Arc<Shard>> {
        let mut listed = Vec::new();
        self.0.lock().retain(|_, shard| {
            let active = shard.upgrade().filter(|shard| !shard.is_quiesced() && !shard.is_stopped());
            active.map(|shard| listed.push(shard)).is_some()
        });
        listed
    }
}

impl Shard {
    pub(crate) fn is_idle(&self, now: Monotonic, idle: Duration) -> bool {
        let active_at = Duration::from_millis(self.replica.active_at_ms.load(Ordering::Relaxed));
        now.since(Monotonic(active_at)) >= idle
    }

    /// The time since this replica applied records, if it has since its start.
    pub(crate) fn since_last_record(&self) -> Option<Duration> {
        let appended_at_ms = self.replica.appended_at_ms.load(Ordering::Relaxed);
        (appended_at_ms > 0).then(|| self.links.now().since(Monotonic(Duration::from_millis(appended_at_ms))))
    }

    /// Whether this replica follows `leader` in `term`.
    pub(crate) fn is_with(&self, leader: NodeId, term: Term) -> bool {
        let vote = self.vote();
        vote.committed
            && (node(vote.leader_id.voted_for), vote.leader_id.term) == (leader, term.0)
            && self.refusal().is_none()
    }

    /// `is_settled` is true if the ticker has no work left for this replica.
    pub(crate) fn quiesce_if_idle(&self, is_settled: bool) {
        let is_idle =
            || self.links.config.quiesce_after().is_some_and(|idle| self.is_idle(self.links.now(), idle));
        if !is_idle() {
            return;
        }
        // An idle shard may be unable to quiesce, and must not keep the memory of busy ones.
        self.log.evict();
        if !is_settled || self.last_if_applied().is_none() {
            return;
        }
        let gate = self.gate.lock();
        if gate.is_empty()
            && is_idle()
            && self.refusal().is_none()
            && !self.quiesced.swap(true, Ordering::AcqRel)
        {
            self.log.shrink();
            self.links.metrics.shards_resting.inc();
        }
    }

    /// Makes the shard active, and keeps it so for a while.
    pub(crate) fn resume(&self, why: &'static str) {
        self.replica.touch();
        let was_quiesced = {
            let _gate = self.gate.lock();
            self.quiesced.swap(false, Ordering::AcqRel)
        };
        if was_quiesced {
            tracing::debug!(shard = %self.id(), why, "resumes");
            self.links.active.add(self);
            self.links.metrics.shards_resting.dec();
            self.links.metrics.wakes.inc();
        }
    }
}

impl Host {
    /// Notifies the leader, which may be quiesced, that this replica has started or stopped.
    pub(crate) fn request_heartbeat(&self, shard: ShardId) {
        let leader = self.known.borrow().get(&shard).map(|(leader, _)| *leader);
        if let Some(leader) = leader.filter(|leader| *leader != self.links.node) {
            self.post(leader, wire::resume(&[shard]));
        }
    }

    pub(crate) fn receive_resume(&self, from: NodeId, frame: &Frame) {
        let Ok(shards) = wire::read_resume(frame) else {
            self.links.metrics.frames_malformed.inc();
            return;
        };
        for shard in shards.into_iter().filter_map(|shard| self.shard(shard)) {
            shard.recheck_follower(from);
        }
    }
}
