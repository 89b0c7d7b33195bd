//! One election campaign of this node for one shard: from the first vote request until a leader is known.

use crate::metrics::Cause;
use crate::spans::Spans;
use crate::types::{LogId, Vote};
use flotilla_types::trace::{Origin, Span, SpanKind};
use flotilla_types::{Monotonic, NodeId, ShardId, Term};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use tokio::sync::watch;

/// The terms that split votes and shorter logs explain.
const ORDINARY_TERMS: u64 = 2;
const PATIENCE_MAX: u64 = 6;

/// The factor on the timeouts of an election. It grows with each further term that has had no leader: if a voter needs longer
/// to store its vote than the candidate waits, no election succeeds.
pub(crate) fn patience(vote: &Vote, last: Option<LogId>) -> u32 {
    let failed = last.filter(|_| !vote.committed).map(|id| vote.leader_id.term.saturating_sub(*id.leader_id));
    (2 * failed.unwrap_or(0).saturating_sub(ORDINARY_TERMS)).clamp(1, PATIENCE_MAX) as u32
}

#[derive(Debug, Default)]
pub(crate) struct Campaign {
    /// When the current campaign began, and how many votes were requested.
    started: Mutex<Option<(Monotonic, u32)>>,
    /// The nodes that have not granted the vote of the current attempt.
    pub rejections: watch::Sender<BTreeSet<NodeId>>,
}

impl Campaign {
    /// A vote is requested from one peer.
    pub fn ask(&self, now: Monotonic) {
        self.started.lock().get_or_insert((now, 0)).1 += 1;
    }

    /// A leader is known. This node won if it is the leader.
    pub fn ends(&self, spans: &Spans, shard: ShardId, term: Term, leader: NodeId, cause: Cause) {
        let Some((since, asked)) = self.started.lock().take() else { return };
        let Some(begun) = spans.tracer.begin_as(None, Origin::Event) else { return };
        let won = leader == spans.node;
        let span =
            Span::new("election", SpanKind::Internal, begun.place, spans.tracer.times(since, spans.now()))
                .with("messaging.system", "flotilla")
                .with("messaging.flotilla.node", spans.node.get())
                .with("messaging.flotilla.shard", shard.get())
                .with("messaging.flotilla.leader_epoch", term.get())
                .with("messaging.flotilla.cause", cause.name())
                .with("messaging.flotilla.won", won)
                .with("messaging.flotilla.votes_asked", asked)
                .with("messaging.flotilla.origin", begun.origin.name());
        spans.tracer.record(if won { span } else { span.failed("lost", format!("node {leader} leads")) });
    }
}
