//! Where queue requests go: to the leader of a partition.

use super::{Error, QueueManager};
use crate::forward::{Component, Leader, Peers, RequestError};
use flotilla_types::{Action, Failure, NodeId, Reason, ShardId};

impl Component for QueueManager {
    type Error = Error;

    fn peers(&self) -> &Peers {
        &self.core.peers
    }
}

pub(crate) struct PartitionLeader(pub ShardId);

impl Leader<QueueManager> for PartitionLeader {
    fn find(&self, queues: &QueueManager) -> Result<Option<NodeId>, Error> {
        queues.leader_of(self.0)
    }

    fn no_leader(&self, _last: Option<Error>) -> Error {
        Error::Unavailable("it currently has no leader".to_owned())
    }
}

impl QueueManager {
    /// The last known leader of a partition.
    pub(super) fn leader_of(&self, id: ShardId) -> Result<Option<NodeId>, Error> {
        if self.led(id).is_some() {
            return Ok(Some(self.info.id));
        }
        let routes = self.serving_routes()?;
        match routes.of_shard(id) {
            Some((_, _, placed)) => Ok(self.who_leads(placed)),
            // The shard id was allocated, so its topic has been deleted.
            None if id < routes.next_shard => {
                let why = "the record's partition no longer exists";
                Err(Error::remote(Failure::new(Reason::UnknownTopicOrPartition, why).action(Action::Fail)))
            }
            None => Ok(None),
        }
    }
}
