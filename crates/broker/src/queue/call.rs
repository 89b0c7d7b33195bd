//! What nodes ask of each other about queue groups: always of the leader of a partition.

use super::append_once::{LogRecord, UniqueRecord};
use super::delivery_id::DeliveryId;
use super::groups::PolicyDto;
use super::letters::{LetterPage, ListLetters};
use super::list::ListedQueue;
use super::request::{Delivery, Settlement};
use super::stats::QueueSummary;
use super::{Error, QueueManager};
use flotilla_types::error::Describe;
use flotilla_types::{Action, Failure, GroupId, NodeId, Offset, Reason, ShardId};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// What one node asks of another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum PeerCall {
    Queue(Box<Call>),
}

/// What is asked of a node about partitions that it leads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    /// Records that are ready.
    Take {
        group: GroupId,
        shards: Vec<ShardId>,
        records: u32,
        bytes: usize,
        lease: Option<Duration>,
    },
    /// Answers when there may be a record, or the time is over.
    Wait {
        group: GroupId,
        shards: Vec<ShardId>,
        most: Duration,
    },
    Settle {
        group: GroupId,
        shard: ShardId,
        settlements: Vec<Settlement>,
    },
    Stats {
        group: GroupId,
        shards: Vec<ShardId>,
    },
    /// The first groups after a name in the partitions that the node leads.
    List {
        after: Option<GroupId>,
        limit: u32,
        /// Only this partition, which the node must lead. Older nodes ignore it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        shard: Option<ShardId>,
    },
    Configure {
        group: GroupId,
        shard: ShardId,
        policy: PolicyDto,
    },
    Policy {
        group: GroupId,
        shard: ShardId,
    },
    Delete {
        group: GroupId,
        shard: ShardId,
    },
    /// Records that are appended once, however often they are sent.
    Append {
        shard: ShardId,
        records: Vec<UniqueRecord>,
    },
    /// Records of the log, as their producers sent them.
    Read {
        shard: ShardId,
        offsets: Vec<Offset>,
    },
    Letters {
        shard: ShardId,
        list: ListLetters,
    },
    /// Nothing is left to do with these records.
    Finish {
        group: GroupId,
        shard: ShardId,
        offsets: Vec<Offset>,
    },
    /// These records are handed out again.
    Reopen {
        group: GroupId,
        shard: ShardId,
        offsets: Vec<Offset>,
    },
}

/// What it answers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    Taken(Vec<Delivery>),
    Settled(Vec<Option<RemoteFailure>>),
    Stats(Vec<QueueSummary>),
    /// By name, and one more than the limit if there are so many.
    Listed(Vec<ListedQueue>),
    /// Absent = the partition has no such group.
    Policy(Option<PolicyDto>),
    Read(Vec<Option<LogRecord>>),
    Letters(LetterPage),
    /// Those that are open now.
    Reopened(Vec<Offset>),
    Done,
}

/// A failure on its way.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RemoteFailure(#[serde(with = "crate::forward::failure")] pub Failure);

/// A pause between tries, while a partition finds a leader.
const PAUSE: Duration = Duration::from_millis(20);

impl QueueManager {
    /// Answers another node.
    pub(crate) async fn carry_out(&self, call: PeerCall) -> Result<Answer, Error> {
        let PeerCall::Queue(call) = call;
        self.lead_queue(*call).await
    }

    /// Does what another node, or this one, asks of partitions that are led here.
    async fn lead_queue(&self, call: Call) -> Result<Answer, Error> {
        match call {
            Call::Take { group, shards, records, bytes, lease } => {
                self.take_here(&group, &shards, (records as usize, bytes), lease).await.map(Answer::Taken)
            }
            Call::Wait { group, shards, most } => {
                self.wait_here(&group, &shards, most).await.map(|()| Answer::Done)
            }
            Call::Settle { group, shard, settlements } => {
                let named =
                    settlements.into_iter().filter_map(|said| Some((DeliveryId::decode(&said.id)?, said)));
                let named: Vec<_> = named.collect();
                let told =
                    |answer: Result<(), Error>| answer.err().map(|error| RemoteFailure(error.describe()));
                let answers = self.settle_here(shard, &group, &named).await?;
                Ok(Answer::Settled(answers.into_iter().map(told).collect()))
            }
            Call::Stats { group, shards } => Ok(Answer::Stats(self.stats_here(&group, &shards).await)),
            Call::List { shard: Some(shard), .. } => self.list_partition(shard).await.map(Answer::Listed),
            Call::List { after, limit, shard: None } => {
                Ok(Answer::Listed(self.list_here(after.as_ref(), limit as usize).await))
            }
            Call::Configure { group, shard, policy } => {
                self.configure_here(shard, group, policy).await.map(|()| Answer::Done)
            }
            Call::Policy { group, shard } => self.policy_here(shard, &group).await.map(Answer::Policy),
            Call::Delete { group, shard } => {
                self.delete_queue_here(shard, group).await.map(|()| Answer::Done)
            }
            Call::Append { shard, records } => self.append_once(shard, records).await.map(|()| Answer::Done),
            Call::Read { shard, offsets } => self.originals_here(shard, &offsets).await.map(Answer::Read),
            Call::Letters { shard, list } => self.letters_here(shard, &list).await.map(Answer::Letters),
            Call::Finish { group, shard, offsets } => {
                self.finish_here(shard, &group, &offsets).await.map(|()| Answer::Done)
            }
            Call::Reopen { group, shard, offsets } => {
                self.reopen_here(shard, &group, &offsets).await.map(Answer::Reopened)
            }
        }
    }

    /// Asks one node, this one included.
    pub(super) async fn ask_queue(&self, node: NodeId, call: Call, limit: Duration) -> Result<Answer, Error> {
        if node == self.info.id {
            return self.lead_queue(call).await;
        }
        Ok(self.peers.ask_within(node, &PeerCall::Queue(Box::new(call)), limit).await?)
    }

    /// Asks the leader of a partition, wherever it is, until it answers or the time of a control call is over.
    pub(super) async fn ask_leader_of(&self, shard: ShardId, call: Call) -> Result<Answer, Error> {
        let begun = self.clock.monotonic();
        let limit = self.config.forward_timeout;
        loop {
            let answer = match self.leader_of(shard)? {
                Some(node) => self.ask_queue(node, call.clone(), limit).await,
                None => Err(Error::Unavailable("it currently has no leader".to_owned())),
            };
            match answer {
                Err(error) if error.is_elsewhere() && self.clock.monotonic().since(begun) < limit => {
                    tokio::time::sleep(PAUSE).await;
                }
                answer => return answer,
            }
        }
    }

    /// The node that leads a partition, as far as is known.
    pub(super) fn leader_of(&self, id: ShardId) -> Result<Option<NodeId>, Error> {
        if self.led(id).is_some() {
            return Ok(Some(self.info.id));
        }
        let routes = self.routes();
        match routes.of_shard(id) {
            Some((_, _, placed)) => Ok(self.who_leads(placed)),
            // It was given out, and no topic has it any more.
            None if id < routes.next_shard => {
                let why = "the record's partition no longer exists";
                let failure = Failure::new(Reason::UnknownTopicOrPartition, why).action(Action::Fail);
                Err(Error::Remote(Box::new(failure)))
            }
            None => Ok(None),
        }
    }
}

/// A node that answers another question.
pub(super) fn unexpected(answer: &dyn std::fmt::Debug) -> Error {
    Error::OutcomeUnknown(format!("unexpected response from the partition's leader: {answer:?}"))
}
