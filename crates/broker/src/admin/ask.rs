//! From any node to the controller's leader, or to the leader of a partition.

use super::{Admin, Answer, Call, Error};
use flotilla_types::error::Describe;
use flotilla_types::{LogIndex, NodeId, Reason, ShardId};
use std::time::Duration;

/// A pause between tries, while the controller finds a leader.
const PAUSE: Duration = Duration::from_millis(50);

impl Admin {
    /// Asks one node, this one included.
    pub(crate) async fn ask(&self, node: NodeId, call: Call) -> Result<Answer, Error> {
        if node == self.info.id {
            return self.carry_out(call).await;
        }
        Ok(self.peers.ask(node, &call).await?)
    }

    /// Asks the controller's leader, wherever it is, until it answers or the time is over. A repeat after a
    /// lost answer is safe: each such call gives the same answer again.
    pub(crate) async fn ask_controller(&self, call: Call) -> Result<Answer, Error> {
        self.serving().map_err(Error::Quarantined)?;
        let mut lost = None;
        let mut away = Error::ControllerAway("it has no leader".to_owned());
        let mut leaders = self.leaders_of(ShardId::CONTROLLER, self.config.forward_timeout, PAUSE);
        while let Some(node) = leaders.next().await {
            if matches!(call, Call::UpdateFeatures(_))
                && let Err(error) = Box::pin(self.ensure_upgraded_leader(node)).await
            {
                away = error;
                continue;
            }
            match self.ask(node, call.clone()).await {
                // A retry could delete a topic that was created since under the same name.
                Err(error @ Error::OutcomeUnknown(_))
                    if matches!(call, Call::DeleteTopic { id: None, .. }) =>
                {
                    return Err(error);
                }
                Err(Error::OutcomeUnknown(why)) => lost = Some(why),
                Err(error @ (Error::ControllerAway(_) | Error::NotController(_))) => away = error,
                Err(Error::Remote(failure))
                    if failure.reason == Reason::LeaderNotAvailable && !failure.outcome_unknown =>
                {
                    away = Error::ControllerAway(failure.message.clone());
                }
                // An earlier try, whose answer was lost, has deleted it.
                Err(error)
                    if lost.is_some()
                        && matches!(call, Call::DeleteTopic { .. })
                        && error.describe().reason == Reason::NotFound =>
                {
                    return Ok(Answer::Done { version: LogIndex(0) });
                }
                Err(error) if lost.is_some() && !call.is_read_only() => {
                    return Err(error.with_outcome_unknown());
                }
                answer => return answer,
            }
        }
        Err(lost.map_or(away, Error::OutcomeUnknown))
    }
}
