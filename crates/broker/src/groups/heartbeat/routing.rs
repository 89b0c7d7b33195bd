//! Forwards heartbeats, which are long polls. A node holds a bounded number of them at other nodes; beyond that, a
//! heartbeat returns from the coordinator at once and waits on the forwarding node.

use super::super::routing::Coordinator;
use super::super::{Error, Heartbeat, Permit};
use crate::forward::{Attempt, LeaderRequest, ResultOf, Retry};
use futures::future::BoxFuture;
use std::time::Duration;

/// The heartbeats of this node that other nodes hold.
const FORWARDS_HELD_MAX: u32 = 4096;

impl LeaderRequest for Heartbeat {
    type Leader = Coordinator;

    fn leader(&self) -> Coordinator {
        Coordinator::of(&self.group)
    }

    /// A heartbeat that only polls fails at once, so that the client can repeat it with its latest state.
    fn retry(&self) -> Retry {
        let only_polls = self.member_epoch > 0
            && !self.max_wait.is_zero()
            && self.leave.is_none()
            && self.subscription.is_none()
            && self.owned.is_none();
        if only_polls { Retry::ByClient } else { Retry::Safe }
    }

    fn attempt(self, attempt: Attempt<'_, Self>) -> BoxFuture<'_, ResultOf<Self>> {
        if attempt.node == attempt.component.info.id {
            return attempt.send(self, Duration::ZERO);
        }
        Box::pin(forward(self, attempt))
    }
}

async fn forward(heartbeat: Heartbeat, attempt: Attempt<'_, Heartbeat>) -> ResultOf<Heartbeat> {
    let (groups, max_wait) = (attempt.component, heartbeat.max_wait);
    let config = &groups.config.groups;
    let permit = match max_wait.is_zero() {
        true => None,
        false => {
            Permit::take(&groups.local.forwards_held, FORWARDS_HELD_MAX, &groups.metrics.group_forwards_held)
        }
    };
    let Some(_permit) = permit else {
        let response =
            attempt.send(Heartbeat { max_wait: Duration::ZERO, ..heartbeat }, Duration::ZERO).await?;
        if response.assignment.is_none() {
            tokio::time::sleep(max_wait.min(config.heartbeat_interval)).await;
        }
        return Ok(response);
    };
    let (group, only_polls) = (heartbeat.group.clone(), heartbeat.retry() == Retry::ByClient);
    let draining = async {
        let _ = groups.draining.subscribe().wait_for(|draining| *draining).await;
    };
    tokio::select! {
        result = attempt.send(heartbeat, max_wait) => result,
        () = draining, if only_polls => Err(Error::Loading { group, why: "this node is stopping".to_owned() }),
    }
}
