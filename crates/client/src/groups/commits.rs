//! Offset commits. One attempt is on its way at a time; one that was given up may still arrive late, so
//! attempts are numbered and the coordinator passes over what a later one has overtaken. Between attempts no
//! lock is held. They never wait for a held heartbeat, nor a heartbeat for them.

use super::shared::Shared;
use super::subscription_state::{Key, Pending, SubscriptionState};
use crate::error::{Error, Result};
use crate::retry::Backoff;
use flotilla_proto::v1;
use flotilla_types::limits::OFFSET_COMMITS_MAX;
use flotilla_types::{Action, PartitionId, Reason, TopicName};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// One attempt takes no longer.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// A refusal for a stale epoch waits this long for the heartbeat that brings the new one.
const EPOCH_WAIT: Duration = Duration::from_secs(5);

/// The order of attempts.
#[derive(Debug, Default)]
pub(crate) struct Commits {
    /// The number of the last attempt.
    lane: tokio::sync::Mutex<i64>,
}

/// What has started a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trigger {
    Application,
    Interval,
    /// A revocation, a missed poll or closing.
    Release,
}

/// The outcome of an attempt.
struct Attempt {
    session: u64,
    epoch: i64,
    /// Where a seek has moved the group away from what was picked.
    moved: Vec<Key>,
    /// Not all that was picked fits into one call.
    more: bool,
    /// The refusal that matters most, if there was one.
    refused: Option<Error>,
}

/// Stores what `pick` returns, and tries again until it is stored, refused for good, or `within` has passed.
/// Each attempt picks anew: what was processed meanwhile goes along, what was lost stays behind. Answers where offsets
/// were left out because a seek has moved the group.
pub(crate) async fn store(
    shared: &Shared,
    trigger: Trigger,
    pick: impl Fn(&SubscriptionState) -> Vec<Pending>,
    within: Duration,
) -> Result<Vec<Key>> {
    let deadline = shared.clock().monotonic().plus(within);
    let left = || deadline.since(shared.clock().monotonic());
    let mut backoff = Backoff::default();
    loop {
        let attempt = tokio::time::timeout(left(), attempt(shared, trigger, &pick, left())).await;
        let attempt = attempt.unwrap_or_else(|_| {
            Err(Error::outcome_unknown(format!("offset commit timed out after {within:?}")))
        })?;
        let Attempt { session, epoch, moved, more, refused } = attempt;
        let Some(refused) = refused else {
            if more {
                continue; // what is stored is not picked again
            }
            return Ok(moved);
        };
        match refused.action() {
            Action::Rejoin => {
                shared.fence(session);
                return Err(refused);
            }
            Action::RefreshMember => {
                let moved = epoch_after(shared, session, epoch);
                let _ = tokio::time::timeout(EPOCH_WAIT.min(left()), moved).await;
                if shared.look(|inside| inside.member.session() != session) {
                    return Err(refused);
                }
                // An epoch that did not move is no reason to ask without pause.
                tokio::time::sleep(backoff.pause(&*shared.client.options.random, None).min(left())).await;
            }
            _ if refused.class() == crate::Class::Fatal => return Err(refused),
            _ => {
                let pause = backoff.pause(&*shared.client.options.random, refused.retry_after());
                tokio::time::sleep(pause.min(left())).await;
            }
        }
        if left().is_zero() {
            return Err(refused);
        }
    }
}

/// Commits what was processed, at an interval. One attempt each time: what failed is part of the next.
pub(crate) async fn run(shared: Arc<Shared>, every: Duration) {
    let mut backoff = Backoff::default();
    let mut pause = every;
    loop {
        tokio::time::sleep(pause).await;
        pause = every;
        let ended = attempt(
            &shared,
            Trigger::Interval,
            &|subscriptions: &SubscriptionState| subscriptions.processed(|_| true),
            ATTEMPT_TIMEOUT,
        )
        .await;
        let Ok(Attempt { session, epoch, more, refused, .. }) = ended else { continue };
        let Some(refused) = refused else {
            backoff.reset();
            if more {
                pause = Duration::ZERO;
            }
            continue;
        };
        tracing::debug!(group = %shared.group, member = %shared.member_id, error = %refused, "auto-commit failed");
        match refused.action() {
            Action::Rejoin => shared.fence(session),
            Action::RefreshMember => {
                let moved = epoch_after(&shared, session, epoch);
                let _ = tokio::time::timeout(EPOCH_WAIT, moved).await;
                pause = backoff.pause(&*shared.client.options.random, None).min(every);
            }
            _ if refused.class() == crate::Class::Fatal => {
                tracing::warn!(group = %shared.group, error = %refused, "auto-commit was rejected");
            }
            _ => pause = backoff.pause(&*shared.client.options.random, refused.retry_after()).min(every),
        }
    }
}

/// Waits for another epoch than this, or another membership.
pub(crate) async fn epoch_after(shared: &Shared, session: u64, epoch: i64) {
    let moved = |inside: &mut super::shared::Inside| {
        (inside.member.session() != session || inside.member.epoch() != epoch).then_some(())
    };
    shared.until(moved).await;
}

/// Picks offsets, and waits until the records that the client had sent by then are stored.
async fn prepare(
    shared: &Shared,
    trigger: Trigger,
    pick: &impl Fn(&SubscriptionState) -> Vec<Pending>,
) -> Result<Vec<Pending>> {
    let picked = shared.look(|inside| pick(&inside.subscriptions));
    if picked.is_empty() {
        return Ok(picked);
    }
    let barrier = &shared.barrier;
    let topics = picked.iter().map(|pending| pending.key.0.clone()).collect();
    barrier.wait(topics).await;
    if trigger == Trigger::Interval && shared.look(|inside| inside.polling) {
        barrier.confirm(); // a poll can wait indefinitely
    }
    let checked = if trigger == Trigger::Application { barrier.report() } else { barrier.check() };
    if let (Trigger::Interval, Err(error)) = (trigger, &checked) {
        tracing::warn!(group = %shared.group, %error, "auto-commit is suspended until the failure is handled");
    }
    checked.map(|()| picked).map_err(|error| error.context("offsets were not committed"))
}

/// One attempt. Nothing is sent where there is nothing to store.
async fn attempt(
    shared: &Shared,
    trigger: Trigger,
    pick: &impl Fn(&SubscriptionState) -> Vec<Pending>,
    left: Duration,
) -> Result<Attempt> {
    let mut prepared = prepare(shared, trigger, pick).await?;
    let mut number = shared.commits.lane.lock().await;
    shared.check_session();
    // Offsets and epoch are of one moment: an epoch heard later may belong to other places.
    let (mut picked, moved, session, epoch, joined) = shared.look(|inside| {
        let member = &inside.member;
        prepared.retain(|pending| inside.subscriptions.is_due(pending));
        let (moved, picked): (Vec<Pending>, Vec<Pending>) =
            prepared.into_iter().partition(|pending| inside.was_moved(pending));
        let moved: Vec<Key> = moved.into_iter().map(|pending| pending.key).collect();
        (picked, moved, member.session(), member.epoch(), member.is_joined())
    });
    if picked.is_empty() {
        return Ok(Attempt { session, epoch, moved, more: false, refused: None });
    }
    if !joined {
        let message = format!("cannot commit offsets: not currently a member of group {}", shared.group);
        return Err(Error::fatal(Reason::UnknownMemberId, message));
    }
    let more = picked.len() > OFFSET_COMMITS_MAX;
    picked.truncate(OFFSET_COMMITS_MAX);
    *number += 1;
    let request = v1::CommitOffsetsRequest {
        commit_number: *number,
        group_id: shared.group.clone(),
        member_id: shared.member_id.clone(),
        member_epoch: epoch,
        offsets: picked.iter().map(|pending| to_wire(shared, pending)).collect(),
    };
    let places = || picked.iter().map(|pending| (&pending.key, pending.offset));
    let around = shared.trail.as_ref().and_then(|trail| trail.commit(None, places()));
    let relayed = shared.client.tracing.relayed();
    let stamp = around.as_ref().map(|around| &around.stamp).or(relayed.as_ref());
    let answer = shared.coordinator.commit(&request, ATTEMPT_TIMEOUT.min(left), stamp).await;
    let answer = match &shared.trail {
        Some(trail) => trail.committed(around, places().map(|(key, _)| key), answer, |answer| &answer.errors),
        None => answer,
    };
    let errors = match answer {
        Ok(answer) => answer.errors,
        Err(error) => return Ok(Attempt { session, epoch, moved, more, refused: Some(error) }),
    };
    let is_final = are_of_deleted_topics(shared, &errors);
    let mut errors: HashMap<(String, i32), Error> = errors
        .into_iter()
        .filter_map(|e| Some(((e.topic, e.partition), Error::from_wire(e.error?))))
        .collect();
    let mut refused: Option<Error> = None;
    shared.change(|inside| {
        for pending in &picked {
            let name = (pending.key.0.as_str().to_owned(), pending.key.1.get() as i32);
            match errors.remove(&name) {
                None => inside.subscriptions.stored(pending),
                Some(error) if refused.as_ref().is_none_or(|worst| weight(&error) > weight(worst)) => {
                    let what = format!("offset commit of {}/{}", pending.key.0, pending.key.1);
                    refused = Some(error.context(what));
                }
                Some(_) => {}
            }
        }
    });
    match refused {
        Some(error) if is_final => Err(error),
        refused => Ok(Attempt { session, epoch, moved, more, refused }),
    }
}

/// Whether all errors are for unknown partitions that the group has revoked. A retry would only delay the rebalance. An unknown
/// partition that is still assigned may be missing only from the metadata of a new coordinator.
pub(crate) fn are_of_deleted_topics(shared: &Shared, errors: &[v1::PartitionError]) -> bool {
    errors.iter().all(|failed| {
        let reason = failed.error.clone().and_then(|error| Error::from_wire(error).reason());
        reason == Some(Reason::UnknownTopicOrPartition)
            && TopicName::new(failed.topic.as_str()).is_ok_and(|topic| {
                let key = (topic, PartitionId(failed.partition.cast_unsigned()));
                shared.look(|inside| inside.member.assigned_at(&key).is_none())
            })
    })
}

/// Which of several refusals decides what to do.
pub(crate) fn weight(error: &Error) -> u8 {
    match error.action() {
        Action::Rejoin => 3,
        Action::RefreshMember => 2,
        _ if error.class() == crate::Class::Fatal => 1,
        _ => 0,
    }
}

/// An offset as it travels.
pub(crate) fn to_wire(shared: &Shared, pending: &Pending) -> v1::OffsetCommit {
    let (topic, partition) = &pending.key;
    let known = || shared.client.metadata.routes().topic(topic.as_str()).map(|route| route.topic_id.clone());
    v1::OffsetCommit {
        topic: topic.as_str().to_owned(),
        partition: partition.get() as i32,
        committed_offset: pending.offset.get() as i64,
        committed_leader_epoch: pending.leader_epoch.map(|term| term.get() as i64),
        metadata: pending.metadata.clone(),
        topic_id: pending.topic_id.clone().or_else(known).filter(|id| !id.is_empty()),
    }
}
