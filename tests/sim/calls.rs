//! A client's calls: on their way for a while, answered, lost on the way, or answered too late.

use crate::cluster::Cluster;
use crate::trace::Trace;
use flotilla_broker::produce::{Answer, Request};
use flotilla_broker::{Broker, Context};
use flotilla_tests::dice::Dice;
use flotilla_types::error::{Action, Describe};
use flotilla_types::{Failure, NodeId, PartitionId, TopicName};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A client waits this long for an answer.
pub const PATIENCE: Duration = Duration::from_secs(3);

/// A client's calls: the node it asks about groups and transactions, and the leaders it sends records to.
pub struct Caller {
    /// The nodes.
    pub cluster: Arc<Cluster>,
    /// Its number in the history.
    pub process: u32,
    dice: Mutex<Dice>,
    /// For a reader with a rack, the entry can be a follower.
    leaders: Mutex<BTreeMap<(TopicName, PartitionId), NodeId>>,
    /// The node in whose rack it reads.
    pub neighbor: Option<NodeId>,
}

/// The longest delay of a request from an abandoned connection.
const DELAY_MAX: Duration = Duration::from_secs(5);

/// Each node is in a rack of its own.
pub fn rack_of(node: NodeId) -> String {
    format!("rack-{node}")
}

/// Why a call brought nothing.
#[derive(Clone, Debug)]
pub enum Unanswered {
    /// It did not get there. Nothing was done.
    Unreachable,
    /// Anything may have happened.
    NoAnswer,
    /// The node says why.
    Refused(Failure),
}

impl Unanswered {
    /// Whether it may have been done, or may yet be.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Unreachable => false,
            Self::NoAnswer => true,
            Self::Refused(failure) => failure.outcome_unknown,
        }
    }

    /// What to do about it.
    pub fn action(&self) -> Action {
        match self {
            Self::Refused(failure) => failure.action,
            Self::Unreachable | Self::NoAnswer => Action::RefreshMetadata,
        }
    }
}

impl std::fmt::Display for Unanswered {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unreachable => f.write_str("unreachable"),
            Self::NoAnswer => f.write_str("no answer"),
            Self::Refused(failure) => write!(f, "{failure}"),
        }
    }
}

impl Caller {
    /// A client with a number of its own.
    pub fn new(cluster: &Arc<Cluster>, process: u32) -> Self {
        let dice = Dice::new(cluster.params.seed ^ (u64::from(process) << 20) ^ 0xca11);
        Self {
            cluster: cluster.clone(),
            process,
            dice: Mutex::new(dice),
            leaders: Mutex::default(),
            neighbor: None,
        }
    }

    fn trace(&self) -> &Trace {
        &self.cluster.trace
    }

    /// A number below a bound.
    pub fn below(&self, bound: u64) -> u64 {
        self.dice.lock().below(bound)
    }

    /// Waits for at most this long.
    pub async fn pause(&self, most: Duration) {
        let most = most.as_micros() as u64;
        tokio::time::sleep(Duration::from_micros(self.below(most.max(1)))).await;
    }

    /// A random latency between this client and a node.
    pub fn one_way(&self) -> Duration {
        Duration::from_micros(self.below(self.cluster.params.client_delay_us) + 10)
    }

    /// Asks a node. What is asked goes on there if this client stops waiting.
    #[expect(clippy::disallowed_methods, reason = "a node works whether or not somebody waits")]
    pub async fn ask<T, Asked>(
        &self,
        node: NodeId,
        patience: Duration,
        work: impl FnOnce(Arc<Broker>) -> Asked,
    ) -> Result<T, Unanswered>
    where
        T: Send + 'static,
        Asked: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        tokio::time::sleep(self.one_way()).await;
        // A server accepts no clients before it has the cluster's metadata.
        let serving = self.cluster.net.broker(node).filter(|(broker, _)| broker.has_metadata());
        let Some((broker, life)) = serving else { return Err(Unanswered::Unreachable) };
        let work = Box::pin(work(broker));
        let trace = self.cluster.trace.clone();
        let task = tokio::spawn(async move {
            let answer = tokio::select! {
                biased;
                () = life.ended() => Err(Unanswered::NoAnswer),
                answer = life.on_request_threads(work) => answer.map_err(Unanswered::Refused),
            };
            if life.is_over() { Err(Unanswered::NoAnswer) } else { answer }
        });
        let answer = match tokio::time::timeout(patience, task).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Err(Unanswered::NoAnswer),
            Err(_) => {
                trace.sometimes("a client gave up waiting", 1);
                Err(Unanswered::NoAnswer)
            }
        };
        tokio::time::sleep(self.one_way()).await;
        answer
    }

    /// Sends a request on a connection that the client then abandons. It arrives up to [`DELAY_MAX`] later.
    #[expect(clippy::disallowed_methods, reason = "the request outlives its caller")]
    pub fn abandon<Asked>(&self, node: NodeId, work: impl FnOnce(Arc<Broker>) -> Asked + Send + 'static)
    where
        Asked: Future<Output = ()> + Send + 'static,
    {
        let (cluster, delay) = (Arc::clone(&self.cluster), self.below(DELAY_MAX.as_micros() as u64));
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_micros(delay)).await;
            let Some((broker, life)) = cluster.net.broker(node).filter(|(broker, _)| broker.has_metadata())
            else {
                return;
            };
            cluster.trace.sometimes("a request of an abandoned connection arrived", 1);
            tokio::select! {
                biased;
                () = life.ended() => {}
                () = life.on_request_threads(Box::pin(work(broker))) => {}
            }
        });
    }

    /// Like `ask`, with this client's usual patience, at any node.
    pub async fn ask_any<T, Asked>(&self, work: impl FnOnce(Arc<Broker>) -> Asked) -> Result<T, Unanswered>
    where
        T: Send + 'static,
        Asked: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let node = self.any();
        self.ask(node, PATIENCE, work).await
    }

    /// Sends a batch to the node that this client takes for its partition's leader.
    pub async fn produce(&self, batch: Request) -> Result<Answer, Unanswered> {
        let (topic, partition) = (batch.topic.clone(), batch.partition);
        let leader = self.leader(&topic, partition).await;
        let sent = self
            .ask(leader, PATIENCE, move |broker| async move {
                let permit =
                    broker.admit(batch.body.len(), Duration::ZERO).await.map_err(|error| error.describe())?;
                broker.produce(&context(), batch, permit).await.await.map_err(|error| error.describe())
            })
            .await;
        if let Err(why) = &sent {
            self.forget(&topic, partition, why);
        }
        sent
    }

    /// Any node, running or not.
    pub fn any(&self) -> NodeId {
        let ids = self.cluster.ids();
        ids[self.below(ids.len() as u64) as usize]
    }

    /// A partition's leader, as far as this client knows.
    pub async fn leader(&self, topic: &TopicName, partition: PartitionId) -> NodeId {
        let key = (topic.clone(), partition);
        if let Some(known) = self.leaders.lock().get(&key) {
            return *known;
        }
        let found = self
            .ask_any(|broker| async move {
                let routes = broker.routes();
                Ok(routes
                    .find(&key.0, key.1, None)
                    .ok()
                    .and_then(|(_, placed)| placed.leader)
                    .map(|(node, _)| node))
            })
            .await;
        let leader = found.ok().flatten().unwrap_or_else(|| self.any());
        self.leaders.lock().insert((topic.clone(), partition), leader);
        leader
    }

    /// The rack that its fetches name. Empty if it has none.
    pub fn rack(&self) -> String {
        self.neighbor.map(rack_of).unwrap_or_default()
    }

    /// Sends the next fetches to another replica.
    pub fn redirect(&self, topic: &TopicName, partition: PartitionId, node: NodeId) {
        self.trace().sometimes("a follower sent a reader back", u64::from(self.neighbor != Some(node)));
        self.leaders.lock().insert((topic.clone(), partition), node);
    }

    /// What was said about the leader was wrong, or it does not answer.
    pub fn forget(&self, topic: &TopicName, partition: PartitionId, why: &Unanswered) {
        let key = (topic.clone(), partition);
        let hint = match why {
            Unanswered::Refused(failure) => failure.leader.as_ref().map(|hint| hint.node),
            _ => None,
        };
        let mut leaders = self.leaders.lock();
        match hint {
            Some(node) => drop(leaders.insert(key, node)),
            None => drop(leaders.remove(&key)),
        }
        drop(leaders);
        if let Unanswered::Refused(failure) = why
            && failure.reason == flotilla_types::Reason::NotLeader
        {
            self.trace().sometimes("a call reached a node that does not lead", 1);
        }
    }
}

/// A call of a client.
pub fn context() -> Context {
    Context::internal()
}
