//! Makes what a member owns equal to what it is assigned. Revoked partitions are drained (until the
//! application polls again), reported to the listener, committed, and only then acknowledged, all within the
//! rebalance timeout. Partitions that stay are not touched.

use super::GroupHandle;
use super::commits::{self, Trigger};
use super::event::Event;
use super::member::{State, Target, Work};
use super::shared::{Shared, named};
use super::subscription_state::{Begin, Key, SubscriptionState};
use super::{GroupOptions, OffsetReset};
use crate::consumer::Position;
use crate::error::Result;
use flotilla_types::Monotonic;
use std::sync::Arc;
use std::time::Duration;

/// Most of the rebalance timeout is the application's, to poll again; the rest is for the listener, the offset
/// commit and the word to the coordinator: four tenths, at most this.
pub(crate) const SETTLE_MAX: Duration = Duration::from_secs(12);
/// A member whose application stopped polling leaves after this at the latest, committed or not.
const STALE_COMMIT: Duration = Duration::from_secs(5);

/// Deadlines for the steps of a revocation, since its beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Limits {
    /// The application has polled again.
    drain: Duration,
    /// The listener has returned.
    listen: Duration,
    /// The offsets are stored.
    commit: Duration,
}

impl Limits {
    fn within(rebalance_timeout: Duration) -> Self {
        let settle = (rebalance_timeout * 2 / 5).min(SETTLE_MAX);
        let before_end = |time| rebalance_timeout.saturating_sub(time);
        Self { drain: before_end(settle), listen: before_end(settle * 3 / 4), commit: before_end(settle / 4) }
    }
}

/// Runs for as long as the consumer lives.
pub(crate) async fn run(shared: Arc<Shared>, busy: Arc<tokio::sync::Mutex<()>>) {
    let group = GroupHandle { shared: Arc::clone(&shared) };
    loop {
        let job = tokio::select! {
            work = shared.until(|inside| inside.member.work()) => Some(work),
            () = poll_missed(&shared) => None,
            () = shared.session_over() => {
                shared.check_session();
                continue;
            }
        };
        let _busy = busy.lock().await;
        match job {
            // It may have been closed while this waited.
            Some(work) if shared.look(|inside| inside.member.work()).as_ref() != Some(&work) => {}
            Some(Work::Reconcile { revoke, take }) => reconcile(&group, revoke, take).await,
            Some(Work::Drop) => drop_everything(&group).await,
            None => go_stale(&shared).await,
        }
    }
}

/// Ends when the application has not polled for too long.
async fn poll_missed(shared: &Shared) {
    let patience = shared.options.max_poll_interval;
    loop {
        let left = shared.until(|inside| {
            let since = shared.clock().monotonic().since(inside.polled_at);
            let left = if inside.polling { patience } else { patience.saturating_sub(since) };
            inside.member.may_read().then_some(left)
        });
        let left = left.await;
        if left.is_zero() {
            return;
        }
        tokio::time::sleep(left).await;
    }
}

async fn go_stale(shared: &Shared) {
    tracing::warn!(
        group = %shared.group, member = %shared.member_id,
        "application did not poll for {:?}; leaving the group until it does", shared.options.max_poll_interval
    );
    shared.change(|inside| inside.subscriptions.drain(|_| true));
    if shared.options.auto_commit.is_some() {
        let pick = |subscriptions: &SubscriptionState| subscriptions.processed(|_| true);
        let _ = commits::store(shared, Trigger::Release, pick, STALE_COMMIT).await;
    }
    shared.change(|inside| inside.member.go_stale());
}

async fn drop_everything(group: &GroupHandle) {
    let shared = &group.shared;
    let (keys, state, silenced) = shared.change(|inside| {
        inside.session_ends = None;
        let silenced = std::mem::take(&mut inside.silenced);
        (inside.subscriptions.clear(), inside.member.state(), silenced)
    });
    if !keys.is_empty() {
        let why = match state {
            State::Stale => format!("application did not poll for {:?}", shared.options.max_poll_interval),
            State::Fatal => "the member stopped after a fatal error".to_owned(),
            _ if silenced => "no heartbeat response within the session timeout".to_owned(),
            _ => "the coordinator no longer recognizes the member".to_owned(),
        };
        let partitions = named(&keys);
        let heard = shared.listener.lost(&partitions, group);
        let _ = tokio::time::timeout(shared.look(|inside| inside.rebalance_timeout), heard).await;
        shared.tell(Event::Lost { partitions, why });
    }
    shared.change(|inside| inside.member.dropped());
}

async fn reconcile(group: &GroupHandle, revoke: Vec<Key>, take: Target) {
    let shared = &group.shared;
    let begun = shared.clock().monotonic();
    let session = shared.look(|inside| inside.member.session());
    let taken: Vec<Key> = take.keys().cloned().collect();
    shared.change(|inside| {
        inside.subscriptions.drain(|key| revoke.binary_search(key).is_ok());
        for (key, entry) in take {
            let begin = Begin {
                assignment_epoch: entry.assignment_epoch,
                topic_id: entry.topic_id,
                committed: entry.committed,
                leader_epoch: entry.leader_epoch,
                otherwise: start(&shared.options),
                stable: shared.options.transactional,
            };
            inside.subscriptions.assign(key, begin);
        }
    });
    revoke_or_warn(group, &revoke, begun).await;
    if !taken.is_empty() {
        let partitions = named(&taken);
        let heard = shared.listener.assigned(&partitions, group);
        let _ = tokio::time::timeout(shared.look(|inside| inside.rebalance_timeout), heard).await;
        if shared.look(|inside| inside.member.session() == session) {
            let since = shared.clock().monotonic();
            let (read, gone) = shared.change(|inside| inside.begin_reading(&taken));
            if !read.is_empty() {
                shared.tell(Event::Assigned(named(&read)));
            }
            revoke_or_warn(group, &gone, since).await;
        }
    }
    shared.change(|inside| {
        if inside.member.session() == session {
            let owned = inside.subscriptions.owned();
            inside.member.reconciled(owned);
        }
    });
}

/// Revokes partitions. Offsets that could not be committed are only logged.
async fn revoke_or_warn(group: &GroupHandle, keys: &[Key], begun: Monotonic) {
    if keys.is_empty() {
        return;
    }
    if let Err(error) = revoke(group, keys, begun).await {
        let shared = &group.shared;
        tracing::warn!(
            group = %shared.group, member = %shared.member_id, %error,
            "failed to commit the offsets of revoked partitions; their next owner will reprocess records"
        );
    }
}

/// Where a partition without a committed offset begins. For [`OffsetReset::Latest`] this is the fallback for
/// coordinators that ignore `start_at_end`; others send an offset with every partition.
fn start(options: &GroupOptions) -> Option<Position> {
    match options.offset_reset {
        OffsetReset::Earliest => Some(Position::Start),
        OffsetReset::Latest => Some(Position::End),
        OffsetReset::Fail => None,
    }
}

/// Drains revoked partitions (sorted by key), calls the listener, commits, then forgets them. `begun` is when
/// this member heard of the revocation.
pub(crate) async fn revoke(group: &GroupHandle, keys: &[Key], begun: Monotonic) -> Result<()> {
    let shared = &group.shared;
    let (session, timeout) = shared.look(|inside| (inside.member.session(), inside.rebalance_timeout));
    let limits = Limits::within(timeout);
    let left = |limit| begun.plus(limit).since(shared.clock().monotonic());
    let drained = shared.until(|inside| {
        let fenced = inside.member.session() != session;
        (fenced || keys.iter().all(|key| inside.subscriptions.is_drained(key))).then_some(())
    });
    tokio::select! {
        () = drained => {}
        () = tokio::time::sleep(left(limits.drain)) => {}
        // An application that hangs holds the revocation up for at most its poll interval.
        () = poll_missed(shared) => {}
    }
    if shared.look(|inside| inside.member.session() != session) {
        return Ok(()); // all is lost, which is told once
    }
    let (clean, torn): (Vec<Key>, Vec<Key>) =
        shared.look(|inside| keys.iter().cloned().partition(|key| inside.subscriptions.is_drained(key)));
    let (revoked, lost) = (named(&clean), named(&torn));
    if !revoked.is_empty() {
        let _ = tokio::time::timeout(left(limits.listen), shared.listener.revoked(&revoked, group)).await;
    }
    if !lost.is_empty() {
        let _ = tokio::time::timeout(left(limits.listen), shared.listener.lost(&lost, group)).await;
    }
    let mut stored = Ok(());
    if shared.options.auto_commit.is_some() {
        let pick = |subscriptions: &SubscriptionState| {
            subscriptions.processed(|key| keys.binary_search(key).is_ok())
        };
        let within = left(limits.commit).min(shared.options.commit_timeout);
        stored = commits::store(shared, Trigger::Release, pick, within).await.map(drop);
    }
    shared.change(|inside| keys.iter().for_each(|key| inside.subscriptions.remove(key)));
    if !revoked.is_empty() {
        shared.tell(Event::Revoked(revoked));
    }
    if !lost.is_empty() {
        let why = "application did not poll within the rebalance timeout".to_owned();
        shared.tell(Event::Lost { partitions: lost, why });
    }
    stored
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_application_has_its_whole_poll_interval_to_finish_what_is_revoked() {
        let seconds = Duration::from_secs;
        let options = GroupOptions::default().bounded();
        assert_eq!((options.max_poll_interval, options.rebalance_timeout), (seconds(300), seconds(312)));
        let limits = |drain, listen, commit| Limits {
            drain: seconds(drain),
            listen: seconds(listen),
            commit: seconds(commit),
        };
        assert_eq!(Limits::within(seconds(312)), limits(300, 303, 309));
        assert_eq!(Limits::within(seconds(30)), limits(18, 21, 27), "a shorter time is shared out");
    }

    #[test]
    fn what_is_asked_for_follows_the_poll_interval_unless_it_is_set() {
        let asked = |max_poll_interval, rebalance_timeout| {
            let options = GroupOptions { rebalance_timeout, max_poll_interval, ..GroupOptions::default() };
            options.bounded().rebalance_timeout
        };
        let minute = Duration::from_secs(60);
        assert_eq!(asked(minute * 10, Duration::ZERO), minute * 10 + SETTLE_MAX);
        assert_eq!(asked(minute * 10, minute), minute);
        assert_eq!(asked(Duration::MAX, Duration::ZERO), minute * 60 * 24);
    }
}
