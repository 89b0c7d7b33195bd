//! From a transactional id to the leader of its coordinator, here or on another node.

use super::{Answer, Call, Error, PeerAnswer, PeerCall, TransactionCoordinator};
use crate::context::Context;
use crate::forward;
use flotilla_types::{ShardId, TransactionalId};
use std::time::Duration;

/// A pause between tries, while a coordinator finds a leader.
const PAUSE: Duration = Duration::from_millis(20);

impl TransactionCoordinator {
    /// Asks the leader of the id's coordinator, wherever it is, until it answers or the time of a control
    /// call is over.
    pub(crate) async fn ask_transaction_coordinator(
        &self,
        context: &Context,
        id: &TransactionalId,
        call: Call,
    ) -> Result<Answer, Error> {
        self.serving().map_err(Error::Quarantined)?;
        let wait = context.remaining(self.clock.monotonic(), self.config.forward_timeout);
        let Some(shard) = self.coordinators(wait).await.and_then(|count| id.coordinator(count)) else {
            let why = "coordinators are not assigned to nodes yet".to_owned();
            return Err(Error::Loading { id: id.clone(), why });
        };
        self.ask_transaction_shard(context, shard, id, call).await
    }

    /// The same for a coordinator by number; `id` is for messages.
    pub(super) async fn ask_transaction_shard(
        &self,
        context: &Context,
        shard: ShardId,
        id: &TransactionalId,
        call: Call,
    ) -> Result<Answer, Error> {
        let limit = context.remaining(self.clock.monotonic(), self.config.forward_timeout);
        let mut last = Error::Loading { id: id.clone(), why: "it has no leader".to_owned() };
        let mut lost = None;
        let mut leaders = self.leaders_of(shard, limit, PAUSE);
        while let Some(node) = leaders.next().await {
            let left = leaders.left();
            let answer = if node == self.info.id {
                self.lead_transaction(call.clone(), left).await
            } else {
                let passed_on = PeerCall::Transaction(Box::new(call.clone()), left.as_millis() as u64);
                let asked = self.peers.ask_within::<_, PeerAnswer>(node, &passed_on, left.max(PAUSE));
                tokio::select! {
                    answer = asked => answered(answer),
                    () = self.is_deposed(shard, node), if call.is_repeatable() => {
                        Err(Error::OutcomeUnknown(format!("node {node} is no longer the coordinator's leader")))
                    }
                }
            };
            match answer {
                Err(error) if error.is_elsewhere() => last = error,
                Err(error) if error.is_outcome_unknown() && call.is_repeatable() => lost = Some(error),
                // The earlier attempt may have decided it, and another producer may have taken the id over since.
                Err(error) if lost.is_some() && call.decides() => return Err(error.with_outcome_unknown()),
                answer => return answer,
            }
        }
        Err(lost.unwrap_or(last))
    }
}

fn answered(answer: Result<PeerAnswer, forward::Error>) -> Result<Answer, Error> {
    match answer? {
        PeerAnswer::Transaction(answer) => Ok(*answer),
        other @ PeerAnswer::Marked(_) => {
            Err(Error::OutcomeUnknown(format!("unexpected response from the coordinator's node: {other:?}")))
        }
    }
}
