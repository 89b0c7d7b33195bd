//! The heartbeat: one long poll after the other, through any node. The coordinator holds it and answers at
//! once when the assignment changes, so a rebalance takes round trips. What must be said now (an
//! acknowledgement, a leave) does not wait for a held one.

use super::coordinator::ANSWER_SLACK;
use super::member::{Entry, Request, State, Target};
use super::shared::Shared;
use crate::error::{Error, Result};
use crate::retry::Backoff;
use flotilla_proto::convert::errors::leader_from_wire;
use flotilla_proto::v1;
use flotilla_types::{Monotonic, Offset, PartitionId, Reason, Term, TopicName};
use std::sync::Arc;
use std::time::Duration;

/// The heartbeat interval until the coordinator has named its own.
const INTERVAL_FIRST: Duration = Duration::from_secs(5);
/// Bounds for the coordinator's interval.
const INTERVAL_MIN: Duration = Duration::from_millis(50);
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The session timeout until the coordinator has named its own.
const SESSION_FIRST: Duration = Duration::from_secs(45);

/// Runs for as long as the consumer lives.
pub(crate) async fn run(shared: Arc<Shared>) {
    let mut backoff = Backoff::default();
    let mut interval = INTERVAL_FIRST;
    let mut session = SESSION_FIRST;
    let mut conflict = InstanceConflict::default();
    let mut number = 0;
    loop {
        let request = shared.until(|inside| inside.member.request()).await;
        let begun = shared.clock().monotonic();
        number += 1;
        let wire = shared.heartbeat(&request, interval, number);
        let answer = tokio::select! {
            // Short enough to leave time for another heartbeat in the session.
            answer = shared.coordinator.heartbeat(&wire, ANSWER_SLACK.min(session / 3)) => answer,
            () = outdated(&shared, &request) => {
                shared.change(|inside| inside.member.interrupted(&request));
                continue;
            }
        };
        let answer = match answer {
            Ok(response) => adopt_filter(&shared, wire, &response).await.map(|()| response),
            Err(error) => Err(error),
        };
        match answer.and_then(|answer| read(&shared, answer)) {
            Ok(answer) => {
                interval = answer.interval.unwrap_or(interval).clamp(INTERVAL_MIN, INTERVAL_MAX);
                session = answer.session.filter(|session| !session.is_zero()).unwrap_or(session);
                backoff.reset();
                conflict = InstanceConflict::default();
                let news = shared.change(|inside| {
                    inside.heartbeat_error = None;
                    inside.rebalance_timeout = answer.rebalance.unwrap_or(inside.rebalance_timeout);
                    if inside.member.session() == request.session {
                        inside.session_ends = Some(begun.plus(session));
                    }
                    inside.member.answered(&request, answer.epoch, answer.assignment)
                });
                let took = shared.clock().monotonic().since(begun);
                // A coordinator that does not hold heartbeats is not asked without pause.
                if !news && took < interval / 2 {
                    tokio::select! {
                        () = tokio::time::sleep(interval.saturating_sub(took)) => {}
                        () = outdated(&shared, &request) => {}
                    }
                }
            }
            Err(error) => {
                tracing::debug!(group = %shared.group, member = %shared.member_id, %error, "heartbeat failed");
                let pause = backoff.pause(&*shared.client.options.random, error.retry_after());
                let error = conflict.judge(error, shared.clock().monotonic());
                shared.change(|inside| {
                    inside.member.failed(&request, &error);
                    inside.heartbeat_error = Some(error);
                });
                let leaving = |state| matches!(state, State::Leaving | State::Unsubscribed);
                let was_leaving = request.leave.is_some();
                tokio::select! {
                    () = tokio::time::sleep(pause) => {}
                    () = shared.until(|i| (leaving(i.member.state()) && !was_leaving).then_some(())) => {}
                }
            }
        }
    }
}

/// Stores the filter of a new assignment before its partitions are read. If the filter cannot be applied, leaves the
/// group, so that the partitions are reassigned without waiting for the session timeout.
async fn adopt_filter(
    shared: &Shared,
    sent: v1::HeartbeatRequest,
    response: &v1::HeartbeatResponse,
) -> Result<()> {
    let Some(assignment) = &response.assignment else { return Ok(()) };
    let adopted = shared.look(|inside| inside.filter.assign(&shared.group, assignment.filter.as_ref()));
    if adopted.is_err() {
        shared.change(|inside| inside.subscriptions.drain(|_| true));
        let leave = v1::HeartbeatRequest {
            member_epoch: response.member_epoch,
            leave: Some(v1::heartbeat_request::Leave::Forever as i32),
            filter: None,
            max_wait_ms: 0,
            ..sent
        };
        let _ = shared.coordinator.heartbeat(&leave, ANSWER_SLACK).await;
    }
    adopted
}

/// Another member with this one's instance id. The process before this one may need a moment to go, so joining is tried
/// for about a session. A holder that is still there then is alive: two processes have the same id.
#[derive(Default)]
struct InstanceConflict {
    since: Option<Monotonic>,
}

impl InstanceConflict {
    /// Gives the error back, as the last word once the time is over.
    fn judge(&mut self, error: Error, now: Monotonic) -> Error {
        if error.reason() != Some(Reason::UnreleasedInstanceId) {
            return error;
        }
        let told = error.metadata().get("timeout_ms").and_then(|ms| ms.parse::<u64>().ok());
        let patience = told.map_or(SESSION_FIRST, Duration::from_millis);
        let Some(since) = self.since else {
            tracing::warn!(%error, "another member has this instance id; retrying the join for {patience:?}");
            self.since = Some(now);
            return error;
        };
        if now.since(since) < patience {
            return error;
        }
        let mut last = Error::fatal(
            Reason::UnreleasedInstanceId,
            format!("{}; retried for {patience:?}: give each process its own instance id", error.message()),
        );
        for (key, value) in error.metadata() {
            last = last.with(key, value);
        }
        last
    }
}

async fn outdated(shared: &Shared, sent: &Request) {
    shared.until(|inside| inside.member.is_outdated(sent).then_some(())).await;
}

/// What an answer says.
struct Answer {
    epoch: i64,
    assignment: Option<Target>,
    interval: Option<Duration>,
    session: Option<Duration>,
    rebalance: Option<Duration>,
}

/// An invalid answer counts as none.
fn read(shared: &Shared, wire: v1::HeartbeatResponse) -> Result<Answer> {
    let time = |wire: Option<prost_types::Duration>| wire.and_then(|time| Duration::try_from(time).ok());
    let assignment = wire.assignment.map(|assignment| {
        hear_leaders(shared, &assignment);
        assignment.entries.into_iter().map(entry).collect::<Result<Target>>()
    });
    Ok(Answer {
        epoch: wire.member_epoch,
        assignment: assignment.transpose()?,
        interval: time(wire.heartbeat_interval),
        session: time(wire.session_timeout),
        rebalance: time(wire.rebalance_timeout),
    })
}

fn entry(wire: v1::assignment::Entry) -> Result<((TopicName, PartitionId), Entry)> {
    let what = || format!("assignment of {}/{}", wire.topic.escape_default(), wire.partition);
    let topic = TopicName::new(&wire.topic)
        .map_err(|error| Error::outcome_unknown(format!("{}: {error}", what())))?;
    let partition = u32::try_from(wire.partition)
        .map_err(|error| Error::outcome_unknown(format!("{}: {error}", what())))?;
    // Never taken for "no offset": that would begin elsewhere.
    let committed = wire.committed_offset.map(u64::try_from).transpose();
    let committed =
        committed.map_err(|_| Error::outcome_unknown(format!("{}: committed offset is negative", what())))?;
    let entry = Entry {
        assignment_epoch: wire.assignment_epoch,
        committed: committed.map(Offset),
        leader_epoch: wire.committed_leader_epoch.and_then(|epoch| u64::try_from(epoch).ok()).map(Term),
        topic_id: Some(wire.topic_id).filter(|id| !id.is_empty()),
    };
    Ok(((topic, PartitionId(partition)), entry))
}

/// An assignment names the leaders, which saves looking for them.
fn hear_leaders(shared: &Shared, assignment: &v1::Assignment) {
    let metadata = &shared.client.metadata;
    let routes = metadata.routes();
    let mut unknown = false;
    for entry in &assignment.entries {
        let partition = PartitionId(u32::try_from(entry.partition).unwrap_or(0));
        metadata.track(&entry.topic);
        unknown |= routes.leadership(&entry.topic, partition).is_none();
        let leader = entry.leader.as_ref().and_then(leader_from_wire);
        metadata.hint(&entry.topic, partition, leader.as_ref());
    }
    if unknown {
        metadata.refresh();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wire() -> v1::assignment::Entry {
        v1::assignment::Entry { topic: "orders".to_owned(), partition: 3, ..Default::default() }
    }

    /// platformatic/kafka 267: a failed look at the committed offset was taken for "no offset", and the
    /// consumer silently began at the end. Here only an absent offset is none; anything odd is an error.
    #[test]
    fn only_an_absent_offset_is_no_offset() {
        assert_eq!(entry(wire()).unwrap().1.committed, None);
        let with = |offset| entry(v1::assignment::Entry { committed_offset: Some(offset), ..wire() });
        assert_eq!(with(0).unwrap().1.committed, Some(Offset(0)));
        assert!(with(-1).is_err());
        assert!(entry(v1::assignment::Entry { topic: "no/name".to_owned(), ..wire() }).is_err());
        assert!(entry(v1::assignment::Entry { partition: -1, ..wire() }).is_err());
    }
}
