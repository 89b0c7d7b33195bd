//! Compacts a topic on request.
//!
//! The first call obtains a goal from the leader of each partition, and returns the goals as a page token. Later calls pass
//! them to the current leaders, so any node can continue the request, and it survives leader changes.

use super::Compactor;
use super::goal::{Goal, Scope};
use super::routing::Target;
use crate::core::control::{Error, find_topic};
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use flotilla_types::error::Describe;
use flotilla_types::{Failure, Offset, PartitionId, TopicId, TopicName};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a call with a page token waits for unfinished partitions.
const WAIT_MAX: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Most requests to leaders that one call has in flight.
const IN_FLIGHT_MAX: usize = 256;

/// The result of one call.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompactionPage {
    /// All partitions on the first page. On later pages, those that were unfinished.
    pub partitions: Vec<PartitionCompaction>,
    /// Empty once every partition is done or has failed.
    pub next_page_token: String,
}

/// The state of a request in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionCompaction {
    pub partition: PartitionId,
    /// A failure is final for this request.
    pub result: Result<CompactionStatus, Failure>,
}

/// How far a partition is compacted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactionStatus {
    /// Whether everything is compacted that was eligible at the time of the request.
    pub is_done: bool,
    /// Below this offset, each key has at most one record.
    pub compacted_to: Offset,
    /// The offset of the next record.
    pub end_offset: Offset,
    /// The number of chunks.
    pub chunks: u32,
    /// Their total size.
    pub compacted_bytes: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Progress {
    goal: Goal,
    status: CompactionStatus,
}

declare_request! {
    /// Schedules passes until a goal is reached, and reports the progress. Without a goal, it starts a new request.
    struct CompactPartition { target: Target, goal: Option<Goal> }
    wire: Wire::new("Compact", "Compacting"),
    leader: Target = |request| request.target.clone(),
    retry: |_| Retry::Safe,
    handle: |request, compactor: &Compactor| -> Progress { compactor.accept(&request.target, request.goal).await }
}

impl Compactor {
    /// Requests the compaction of every partition, or with a page token, waits briefly for that request.
    pub(crate) async fn compact(&self, topic: &TopicName, page_token: &str) -> Result<CompactionPage, Error> {
        self.core.serving().map_err(Error::quarantined)?;
        if page_token.is_empty() {
            self.core.freshen().await?;
        }
        let route = find_topic(&self.core.routes(), topic)?.clone();
        if !route.resolved.cleanup.is_compacted() {
            return Err(Error::Refused(format!(
                "topic {topic} is not compacted: set its cleanup to compact first"
            )));
        }
        let mut targets = Target::all(&route);
        let mut goals = BTreeMap::new();
        if !page_token.is_empty() {
            goals = parse_token(page_token, topic, route.id)?;
            targets.retain(|target| goals.contains_key(&target.partition.get()));
        }
        let (started, mut results) = (self.core.clock.monotonic(), BTreeMap::new());
        loop {
            for group in targets.chunks(IN_FLIGHT_MAX) {
                let mut calls = Vec::with_capacity(group.len());
                for target in group {
                    let goal = goals.remove(&target.partition.get());
                    calls.push(self.call(CompactPartition { target: target.clone(), goal }));
                }
                let responses = join_all(calls).await;
                for (target, response) in group.iter().zip(responses) {
                    let result = match response {
                        Ok(Progress { goal, status }) => {
                            goals.extend((!status.is_done).then_some((target.partition.get(), goal)));
                            Ok(status)
                        }
                        Err(error) => Err(error.describe()),
                    };
                    results.insert(
                        target.partition,
                        PartitionCompaction { partition: target.partition, result },
                    );
                }
            }
            targets.retain(|target| goals.contains_key(&target.partition.get()));
            if targets.is_empty()
                || page_token.is_empty()
                || self.core.clock.monotonic().since(started) >= WAIT_MAX
            {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let next_page_token = if targets.is_empty() {
            String::new()
        } else {
            serde_json::to_string(&(route.id, goals)).expect("numbers are valid keys")
        };
        Ok(CompactionPage { partitions: results.into_values().collect(), next_page_token })
    }

    async fn accept(&self, target: &Target, requested: Option<Goal>) -> Result<Progress, Error> {
        let changed = || Error::NoLeader("the leader or the topic's settings have changed".to_owned());
        let led = self.led(target).ok_or_else(changed)?;
        if requested.is_none() {
            // The goal must cover every record that was acknowledged before the request.
            self.core.confirmed_shard(led.shard.id()).await.ok_or_else(changed)?;
        }
        let limit =
            self.goal(&led, Scope::Requested).await.map_err(|error| Error::remote(error.describe()))?;
        let goal = requested.map_or(limit, |goal| goal.within(limit));
        let status = led.read(|partition| CompactionStatus {
            is_done: goal.is_reached(partition),
            compacted_to: partition.dirty_start(),
            end_offset: partition.next_offset(),
            chunks: partition.chunks().local().count() as u32,
            compacted_bytes: partition.chunks().local_bytes(),
        });
        if status.is_done {
            return Ok(Progress { goal, status });
        }
        self.schedule(target, |state| {
            if requested.is_none() {
                (state.failures, state.request_failure) = (None, None);
            }
            if let Some(failure) = &state.request_failure {
                return Err(Error::remote(failure.clone()));
            }
            if requested.is_none() || state.request.is_none() {
                state.request = Some(goal);
                self.requested.notify_one();
            }
            Ok(Progress { goal, status })
        })
    }
}

/// The goals of the unfinished partitions, by number.
fn parse_token(token: &str, topic: &TopicName, id: TopicId) -> Result<BTreeMap<u32, Goal>, Error> {
    let Ok((requested, goals)) = serde_json::from_str::<(TopicId, BTreeMap<u32, Goal>)>(token) else {
        let shown: String = token.chars().take(40).collect();
        return Err(Error::invalid("page_token", shown, "expected the token of the previous response"));
    };
    if requested != id {
        return Err(Error::OtherTopic {
            name: topic.to_string(),
            found: id.to_wire(),
            asked: requested.to_wire(),
        });
    }
    Ok(goals)
}
