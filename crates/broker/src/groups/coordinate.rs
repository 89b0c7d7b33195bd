//! From a group's name to the leader of its coordinator, here or on another node.

use super::{Answer, Call, Error, GroupCoordinator, HeartbeatAnswer, PeerAnswer, PeerCall, Permit};
use crate::context::Context;
use flotilla_types::{GroupId, NodeId, ShardId};
use std::time::Duration;

/// A pause between tries, while a coordinator finds a leader.
const PAUSE: Duration = Duration::from_millis(20);

impl GroupCoordinator {
    /// Asks the leader of the group's coordinator, wherever it is, until it answers or the time of a control
    /// call is over.
    pub(crate) async fn ask_coordinator(
        &self,
        context: &Context,
        group: &GroupId,
        call: Call,
    ) -> Result<Answer, Error> {
        self.serving().map_err(Error::Quarantined)?;
        let wait = context.remaining(self.clock.monotonic(), self.config.forward_timeout);
        let Some(shard) = self.coordinators(wait).await.and_then(|count| group.coordinator(count)) else {
            let why = "coordinators are not assigned to nodes yet".to_owned();
            return Err(Error::Loading { group: group.clone(), why });
        };
        self.ask_coordinator_shard(context, shard, group, call).await
    }

    /// The same for a coordinator by number; `group` is for messages.
    pub(super) async fn ask_coordinator_shard(
        &self,
        context: &Context,
        shard: ShardId,
        group: &GroupId,
        call: Call,
    ) -> Result<Answer, Error> {
        self.serving().map_err(Error::Quarantined)?;
        let limit = context.remaining(self.clock.monotonic(), self.config.forward_timeout);
        let mut last = Error::Loading { group: group.clone(), why: "it has no leader".to_owned() };
        let mut leaders = self.leaders_of(shard, limit, PAUSE);
        while let Some(node) = leaders.next().await {
            let answer = if node == self.info.id {
                self.coordinate(call.clone()).await
            } else {
                self.pass_on(node, (shard, group), call.clone()).await
            };
            match answer {
                Err(error)
                    if error.is_elsewhere() || (error.is_outcome_unknown() && call.is_repeatable()) =>
                {
                    last = error;
                }
                answer => return answer,
            }
            if call.only_waits() {
                break;
            }
        }
        // A member's client repeats its heartbeat with the same epoch, whatever became of this one.
        match last {
            Error::OutcomeUnknown(why) if call.is_repeatable() => {
                Err(Error::Loading { group: group.clone(), why })
            }
            Error::Remote(failure) if failure.outcome_unknown && call.is_repeatable() => {
                Err(Error::Loading { group: group.clone(), why: failure.message })
            }
            last => Err(last),
        }
    }

    /// Forwards a call to another node. The number of calls held there is bounded; beyond it, a heartbeat
    /// waits here instead.
    async fn pass_on(
        &self,
        node: NodeId,
        (shard, group): (ShardId, &GroupId),
        mut call: Call,
    ) -> Result<Answer, Error> {
        let (hold, only_waits, may_move) = (call.hold(), call.only_waits(), call.is_repeatable());
        let most = self.config.groups.forwards_held_max;
        let permit = match hold.is_zero() {
            true => None,
            false => Permit::take(&self.local.forwards_held, most, &self.metrics.group_forwards_held),
        };
        let waits_there = permit.is_some();
        if let Call::Heartbeat(heartbeat) = &mut call
            && !waits_there
        {
            heartbeat.max_wait = Duration::ZERO;
        }
        let wait = if waits_there { hold } else { Duration::ZERO };
        let call = PeerCall::Group(Box::new(call));
        let limit = self.config.forward_timeout + wait;
        let asked = self.peers.ask_within::<_, PeerAnswer>(node, &call, limit);
        // What may be asked twice need not wait for a node that stands still once another one leads.
        let answer = if waits_there || may_move {
            tokio::select! {
                answer = asked => answer,
                () = self.is_deposed(shard, node) => return Err(self.elsewhere(group)),
                () = self.stops(), if waits_there && only_waits => {
                    let why = "this node is stopping".to_owned();
                    return Err(Error::Loading { group: group.clone(), why });
                }
            }
        } else {
            asked.await
        };
        drop(permit);
        match answer? {
            PeerAnswer::Group(answer) => {
                if !waits_there && let Answer::Heartbeat(HeartbeatAnswer { assignment: None, .. }) = &*answer
                {
                    tokio::time::sleep(hold.min(self.config.groups.heartbeat_interval)).await;
                }
                Ok(*answer)
            }
            other => Err(Error::OutcomeUnknown(format!("unexpected response from node {node}: {other:?}"))),
        }
    }

    /// Ends when this node drains.
    async fn stops(&self) {
        let _ = self.draining.subscribe().wait_for(|draining| *draining).await;
    }
}
