//! A member's state machine, after KIP-848's client. Pure: it gives the next heartbeat and the work to do,
//! and takes their results.
//!
//! | State | Heartbeats | Left when |
//! | --- | --- | --- |
//! | Unsubscribed | none | it is started |
//! | Joining | epoch 0, everything | the coordinator gives it an epoch |
//! | Reconciling | plain, so that the session lives | partitions are revoked and taken as assigned |
//! | Acknowledging | what it owns now, at once | that is answered |
//! | Stable | plain | another assignment comes |
//! | Fenced | none | its partitions are dropped; then it joins |
//! | Preparing to leave | plain | its partitions are drained and committed |
//! | Leaving | the leave | that is answered |
//! | Stale | none | the application polls again; then it joins |
//! | Fatal | none | never |
//!
//! A heartbeat whose answer was lost may have been handled. The next one therefore repeats everything, so
//! that the coordinator answers with everything.

use super::subscription_state::Key;
use crate::error::Error;
use flotilla_types::{Action, Offset, Reason, Term};
use std::collections::BTreeMap;

/// The membership state of a group consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Not a member of the group.
    Unsubscribed,
    /// Joining the group.
    Joining,
    /// Revoking partitions and taking on newly assigned ones.
    Reconciling,
    /// Acknowledging its new assignment to the coordinator.
    Acknowledging,
    /// Owns its target assignment.
    Stable,
    /// Fenced by the coordinator and dropping its partitions.
    Fenced,
    /// Draining and committing before it leaves.
    PreparingToLeave,
    /// Sending its final heartbeat to leave the group.
    Leaving,
    /// Left the group because the application stopped polling.
    Stale,
    /// Stopped by a permanent error.
    Fatal,
}

/// What a member asks to read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Subscription {
    pub(crate) topics: Vec<String>,
    pub(crate) pattern: String,
}

/// One partition of an assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) assignment_epoch: i64,
    pub(crate) committed: Option<Offset>,
    /// The leader epoch that was committed with the offset.
    pub(crate) leader_epoch: Option<Term>,
    /// The topic id that its offsets belong to.
    pub(crate) topic_id: Option<String>,
}

/// What the coordinator wants a member to own.
pub(crate) type Target = BTreeMap<Key, Entry>;

/// How a member leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leave {
    Forever,
    /// A static member that will be back; its partitions wait for it.
    Temporarily,
}

/// A heartbeat to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    /// The membership it belongs to, so that late answers are recognised.
    pub(crate) session: u64,
    pub(crate) epoch: i64,
    pub(crate) subscription: Option<Subscription>,
    pub(crate) owned: Option<Vec<Key>>,
    pub(crate) leave: Option<Leave>,
    /// What the coordinator knows once it has answered.
    versions: Versions,
}

/// Versions of the subscription and of the owned partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Versions {
    subscription: u64,
    owned: u64,
}

/// What there is to do besides heartbeats.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// Make what is owned equal to what is assigned.
    Reconcile {
        /// No longer assigned.
        revoke: Vec<Key>,
        /// Assigned and not owned, or owned under an earlier assignment and to be read from elsewhere.
        take: Target,
    },
    /// Drop everything at once: others own it already, or soon.
    Drop,
}

/// The state machine of a group's member.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    state: State,
    session: u64,
    epoch: i64,
    subscription: Subscription,
    target: Option<Target>,
    owned: BTreeMap<Key, i64>,
    current: Versions,
    /// What the coordinator has acknowledged.
    acked: Versions,
    /// Of an earlier heartbeat, which was not answered or not waited for.
    outcome_unknown: bool,
    leave: Leave,
    /// It leaves because the application does not poll.
    going_stale: bool,
    /// What it had is dropped, so it may join again.
    dropped: bool,
    fatal: Option<Error>,
}

impl Member {
    pub(crate) fn new(subscription: Subscription) -> Self {
        Self {
            state: State::Unsubscribed,
            session: 0,
            epoch: 0,
            subscription,
            target: None,
            owned: BTreeMap::new(),
            current: Versions { subscription: 1, owned: 1 },
            acked: Versions::default(),
            outcome_unknown: false,
            leave: Leave::Forever,
            going_stale: false,
            dropped: true,
            fatal: None,
        }
    }

    pub(crate) fn state(&self) -> State {
        self.state
    }

    /// The epoch it has reached; 0 before the first answer.
    pub(crate) fn epoch(&self) -> i64 {
        self.epoch
    }

    /// This membership; a member that joins again begins another one.
    pub(crate) fn session(&self) -> u64 {
        self.session
    }

    /// Why it cannot be a member, if the reason is permanent.
    pub(crate) fn fatal(&self) -> Option<&Error> {
        self.fatal.as_ref()
    }

    /// Whether the coordinator counts it as a member, as far as it knows.
    pub(crate) fn is_joined(&self) -> bool {
        self.epoch > 0
            && matches!(
                self.state,
                State::Reconciling | State::Acknowledging | State::Stable | State::PreparingToLeave
            )
    }

    /// Whether what it was assigned is its own still.
    pub(crate) fn keeps(&self) -> bool {
        !matches!(self.state, State::Unsubscribed | State::Joining | State::Fenced)
    }

    /// Whether records may be handed out.
    pub(crate) fn may_read(&self) -> bool {
        self.is_joined() && self.state != State::PreparingToLeave
    }

    /// Begins.
    pub(crate) fn start(&mut self) {
        if self.state == State::Unsubscribed {
            self.join();
        }
    }

    fn join(&mut self) {
        self.state = State::Joining;
        self.session += 1;
        self.epoch = 0;
        self.target = None;
        self.owned.clear();
        self.acked = Versions::default();
        self.outcome_unknown = false;
        self.going_stale = false;
        self.dropped = false;
    }

    /// Asks to read something else.
    pub(crate) fn subscribe(&mut self, subscription: Subscription) {
        self.subscription = subscription;
        self.current.subscription += 1;
    }

    /// The heartbeat to send now, if it should send one.
    pub(crate) fn request(&self) -> Option<Request> {
        let full = self.state == State::Joining || self.outcome_unknown;
        let (subscription, owned, leave) = match self.state {
            State::Unsubscribed | State::Fenced | State::Stale | State::Fatal => return None,
            State::PreparingToLeave if self.epoch == 0 => return None,
            State::Leaving => (false, false, Some(self.leave)),
            State::Joining | State::Acknowledging | State::Stable => {
                (full || self.current.subscription > self.acked.subscription, true, None)
            }
            State::Reconciling | State::PreparingToLeave => {
                (full || self.current.subscription > self.acked.subscription, full, None)
            }
        };
        let owned = owned && (full || self.current.owned > self.acked.owned);
        let versions = Versions {
            subscription: if subscription { self.current.subscription } else { self.acked.subscription },
            owned: if owned { self.current.owned } else { self.acked.owned },
        };
        Some(Request {
            session: self.session,
            epoch: self.epoch,
            subscription: subscription.then(|| self.subscription.clone()),
            owned: owned.then(|| self.owned.keys().cloned().collect()),
            leave,
            versions,
        })
    }

    /// Whether to interrupt a sent heartbeat, because there is something newer to say. Never interrupt a
    /// join: an overtaking leave would orphan the member until its session expires.
    pub(crate) fn is_outdated(&self, sent: &Request) -> bool {
        if sent.session != self.session {
            return true;
        }
        let news = |next: Request| next.leave != sent.leave || next.versions > sent.versions;
        sent.epoch > 0 && self.request().is_none_or(news)
    }

    /// A heartbeat was interrupted on its way.
    pub(crate) fn interrupted(&mut self, sent: &Request) {
        if sent.session == self.session {
            self.outcome_unknown = true;
        }
    }

    /// A heartbeat was answered. An answer to another membership, or one older than what is known, is
    /// forgotten. Says whether anything is new.
    pub(crate) fn answered(&mut self, sent: &Request, epoch: i64, assignment: Option<Target>) -> bool {
        if sent.session != self.session {
            return false;
        }
        if sent.leave.is_some() {
            self.left();
            return true;
        }
        if epoch < self.epoch {
            return false;
        }
        let before = (self.state, self.epoch);
        match self.state {
            State::Joining | State::Reconciling | State::Acknowledging | State::Stable => {}
            // No more partitions are taken. The last commits need the epoch, and which partitions a seek has moved.
            State::PreparingToLeave | State::Leaving => {
                self.epoch = epoch;
                self.target = assignment.or(self.target.take());
                return before.1 != epoch;
            }
            State::Unsubscribed | State::Fenced | State::Stale | State::Fatal => return false,
        }
        self.epoch = epoch;
        self.outcome_unknown = false;
        self.acked.subscription = self.acked.subscription.max(sent.versions.subscription);
        self.acked.owned = self.acked.owned.max(sent.versions.owned);
        let news = assignment.is_some();
        if let Some(target) = assignment {
            self.target = Some(target);
        }
        // A new coordinator does not know what the previous one answered. It sends the assignment again, and
        // earlier acknowledgements do not count: a member that stays in its epoch repeats its own.
        let told_again = news && before.0 != State::Joining && before.1 == epoch;
        if self.state != State::Reconciling {
            if told_again && self.is_reconciled() {
                self.current.owned = self.current.owned.max(self.acked.owned + 1);
            }
            self.state = if !self.is_reconciled() {
                State::Reconciling
            } else if self.current.owned > self.acked.owned {
                State::Acknowledging
            } else {
                State::Stable
            };
        }
        news || before != (self.state, self.epoch)
    }

    /// A heartbeat was refused, or its outcome is unknown.
    pub(crate) fn failed(&mut self, sent: &Request, error: &Error) {
        if sent.session != self.session {
            return;
        }
        match error.action() {
            Action::Rejoin if sent.leave.is_some() => self.left(),
            Action::Rejoin => self.fence(sent.session),
            Action::Fail | Action::AbortTransaction | Action::ReinitProducer
                if !error.is_outcome_unknown() =>
            {
                // A leave that is refused for good is as good as done: the session will end.
                if sent.leave.is_some() {
                    self.left();
                } else if error.reason() == Some(Reason::UnknownTopicOrPartition) {
                    self.outcome_unknown = true;
                } else {
                    self.fatal = Some(error.clone());
                    self.state = State::Fatal;
                }
            }
            _ => self.outcome_unknown = true,
        }
    }

    fn left(&mut self) {
        self.epoch = 0;
        self.state = if self.going_stale { State::Stale } else { State::Unsubscribed };
        self.going_stale = false;
    }

    /// The epoch at which a partition was assigned that this member is to have; `None` = it is not to have it.
    pub(crate) fn assigned_at(&self, key: &Key) -> Option<i64> {
        self.target.as_ref()?.get(key).map(|entry| entry.assignment_epoch)
    }

    /// Whether the coordinator has assigned a partition again since `epoch`, as it does after a seek.
    pub(crate) fn is_assigned_anew(&self, key: &Key, epoch: i64) -> bool {
        self.assigned_at(key).is_some_and(|at| at != epoch)
    }

    fn is_reconciled(&self) -> bool {
        let Some(target) = &self.target else { return true };
        target.len() == self.owned.len()
            && target.iter().all(|(key, entry)| self.owned.get(key) == Some(&entry.assignment_epoch))
    }

    /// What there is to do besides heartbeats.
    pub(crate) fn work(&self) -> Option<Work> {
        match self.state {
            State::Reconciling => {
                let target = self.target.as_ref()?;
                let revoke = self.owned.keys().filter(|key| !target.contains_key(*key)).cloned();
                let news =
                    |(key, entry): &(&Key, &Entry)| self.owned.get(*key) != Some(&entry.assignment_epoch);
                let take = target.iter().filter(news).map(|(key, entry)| (key.clone(), entry.clone()));
                Some(Work::Reconcile { revoke: revoke.collect(), take: take.collect() })
            }
            State::Fenced | State::Fatal | State::Stale if !self.dropped => Some(Work::Drop),
            _ => None,
        }
    }

    /// The work of [`Work::Reconcile`] is done.
    pub(crate) fn reconciled(&mut self, owned: BTreeMap<Key, i64>) {
        if self.state == State::Reconciling {
            self.owned = owned;
            self.current.owned += 1;
            self.state = State::Acknowledging;
        }
    }

    /// The coordinator does not know this membership any more. No heartbeat is sent until what it owned is
    /// dropped; a membership that has been left since is not harmed.
    pub(crate) fn fence(&mut self, session: u64) {
        if session != self.session {
            return;
        }
        match self.state {
            State::Joining | State::Reconciling | State::Acknowledging | State::Stable => {
                self.state = State::Fenced;
                self.session += 1;
                self.epoch = 0;
            }
            State::PreparingToLeave | State::Leaving => self.left(),
            State::Unsubscribed | State::Fenced | State::Stale | State::Fatal => {}
        }
    }

    /// Everything it owned is dropped.
    pub(crate) fn dropped(&mut self) {
        self.owned.clear();
        self.dropped = true;
        if self.state == State::Fenced {
            self.join();
        }
    }

    /// The application does not poll any more: others should have the work. A static member leaves for good
    /// too, since its partitions would wait for a process that hangs.
    pub(crate) fn go_stale(&mut self) {
        if self.is_joined() && self.state != State::PreparingToLeave {
            self.going_stale = true;
            self.leave = Leave::Forever;
            self.state = State::Leaving;
        }
    }

    /// The application polls. Says whether that changed anything.
    pub(crate) fn polled(&mut self) -> bool {
        let again = self.state == State::Stale && self.dropped;
        if again {
            self.join();
        }
        again
    }

    /// Nothing more is taken on. Says whether there is a membership to end.
    pub(crate) fn prepare_to_leave(&mut self) -> bool {
        match self.state {
            State::Joining | State::Reconciling | State::Acknowledging | State::Stable => {
                self.state = State::PreparingToLeave;
                true
            }
            State::PreparingToLeave | State::Leaving => true,
            State::Unsubscribed | State::Fenced | State::Stale | State::Fatal => {
                self.state = State::Unsubscribed;
                false
            }
        }
    }

    /// Leaves with the next heartbeat.
    pub(crate) fn leave(&mut self, leave: Leave) {
        if self.state == State::PreparingToLeave {
            self.leave = leave;
            self.state = State::Leaving;
        }
    }
}

#[cfg(test)]
mod tests;
