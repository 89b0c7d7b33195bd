//! What a coordinator's leader keeps besides the replicated state: each member's last heartbeat and last
//! answer, held heartbeats, and all deadlines.
//!
//! None of it is replicated. A new leader begins with nothing and gives every member a full session. All of
//! it belongs to a term of leadership: it is dropped with the term, which ends held heartbeats.

mod seen;

pub(crate) use seen::{CallId, Heard, LastSent};

use super::classic::Sessions;
use super::kafka::Ownership;
use super::timers::Timers;
use flotilla_machine::groups::classic::Timeout;
use flotilla_machine::groups::{Answer, Change, Outcome};
use flotilla_types::{GroupId, MemberId, Monotonic, ShardId, Term, TimestampMs};
use parking_lot::Mutex;
use seen::Seen;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use tokio::sync::watch;

/// Changes that may wait to be told of; more are dropped, oldest first, and counted.
const CHANGES_MAX: usize = 16 * 1024;

/// A member of a group whose coordinator this node leads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MemberKey {
    pub shard: ShardId,
    pub group: GroupId,
    pub member: MemberId,
}

/// What a deadline is for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// A heartbeat of the member is due.
    Session(MemberKey),
    /// The member's acknowledgement of a revocation is due.
    Revocation(MemberKey),
}

impl Timer {
    pub const fn key(&self) -> &MemberKey {
        match self {
            Self::Session(key) | Self::Revocation(key) => key,
        }
    }
}

/// The memory of all coordinators that this node leads.
#[derive(Debug, Default)]
pub(crate) struct Memory(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    led: BTreeMap<ShardId, Led>,
    timers: Timers<Timer>,
    /// Members whose assignment changed and that were not looked at since.
    revised: BTreeSet<MemberKey>,
    changes: VecDeque<Changed>,
    dropped: u64,
}

/// A coordinator in a term of this node's leadership.
#[derive(Debug)]
struct Led {
    term: Term,
    members: BTreeMap<MemberKey, Seen>,
    classic: Sessions,
}

/// A change that this leader saw applied.
#[derive(Clone, Debug)]
pub(crate) struct Changed {
    pub shard: ShardId,
    pub change: Change,
    pub at: Monotonic,
    pub wall: TimestampMs,
}

impl Memory {
    /// Whether this term of leadership is known here.
    pub fn knows(&self, shard: ShardId, term: Term) -> bool {
        self.0.lock().led.get(&shard).is_some_and(|led| led.term == term)
    }

    /// A term of leadership begins: from now on changes are noted.
    pub fn begin(&self, shard: ShardId, term: Term) {
        let mut state = self.0.lock();
        state.forget(shard);
        state.led.insert(shard, Led { term, members: BTreeMap::new(), classic: Sessions::default() });
    }

    /// Leadership is over: held heartbeats end, as their channels close.
    pub fn end(&self, shard: ShardId) {
        self.0.lock().forget(shard);
    }

    /// Whether a coordinator is led here, as far as was noted.
    pub fn is_led(&self, shard: ShardId) -> bool {
        self.0.lock().led.contains_key(&shard)
    }

    /// The coordinators that are led here, as far as was noted.
    pub fn led(&self) -> Vec<ShardId> {
        self.0.lock().led.keys().copied().collect()
    }

    /// Sets or moves a deadline; answers whether it is the earliest now. Only for led coordinators.
    pub fn arm(&self, timer: Timer, at: Monotonic) -> bool {
        let mut state = self.0.lock();
        state.led.contains_key(&timer.key().shard) && state.timers.set(timer, at)
    }

    /// Sets a deadline where there is none; answers whether it is the earliest now. Only for led coordinators.
    pub fn arm_if_absent(&self, timer: Timer, at: Monotonic) -> bool {
        let mut state = self.0.lock();
        state.led.contains_key(&timer.key().shard) && state.timers.set_if_absent(timer, at)
    }

    /// Forgets a deadline.
    pub fn disarm(&self, timer: &Timer) {
        self.0.lock().timers.clear(timer);
    }

    /// Whether a deadline is set.
    pub fn is_armed(&self, timer: &Timer) -> bool {
        self.0.lock().timers.at(timer).is_some()
    }

    /// A member that was there before this term counts as present at its beginning.
    pub fn expect(&self, key: &MemberKey, now: Monotonic) {
        let mut state = self.0.lock();
        if let Some(led) = state.led.get_mut(&key.shard) {
            let seen = led.members.entry(key.clone()).or_default();
            seen.present = seen.present.max(Some(now));
        }
    }

    /// When something is due.
    pub fn next_due(&self) -> Option<Monotonic> {
        let state = self.0.lock();
        state.led.values().filter_map(|led| led.classic.timers.next()).chain(state.timers.next()).min()
    }

    /// Accesses the sessions of a coordinator's classic groups. Returns `None` unless this node is the leader.
    pub fn classic<T>(&self, shard: ShardId, access: impl FnOnce(&mut Sessions) -> T) -> Option<T> {
        self.0.lock().led.get_mut(&shard).map(|led| access(&mut led.classic))
    }

    /// Removes and returns the expired timers of classic groups.
    pub fn due_classic(&self, now: Monotonic) -> Vec<(ShardId, GroupId, Timeout)> {
        let mut due = Vec::new();
        for (shard, led) in &mut self.0.lock().led {
            due.extend(
                led.classic.timers.due(now).into_iter().map(|(group, timeout)| (*shard, group, timeout)),
            );
        }
        due
    }

    /// Takes what is due.
    pub fn due(&self, now: Monotonic) -> Vec<Timer> {
        self.0.lock().timers.due(now)
    }

    /// A sign of life: the session counts from here. Answers whether its end is the earliest deadline now.
    pub fn heard(
        &self,
        key: &MemberKey,
        (call, peer): (Option<CallId>, &str),
        (at, wall): (Monotonic, TimestampMs),
        session: Duration,
    ) -> bool {
        let mut state = self.0.lock();
        let Some(led) = state.led.get_mut(&key.shard) else { return false };
        let seen = led.members.entry(key.clone()).or_default();
        seen.heard = Some((at, wall));
        seen.present = Some(at);
        seen.call = call;
        seen.disconnected = None;
        if seen.peer != peer {
            peer.clone_into(&mut seen.peer);
        }
        state.timers.set(Timer::Session(key.clone()), at.plus(session))
    }

    /// The client has gone away that waited for this call of a member. If that was the member's last one, or none was
    /// heard in this term, its session ends at `ends`, where that is given, unless another comes before. Answers whether
    /// that is the earliest deadline now; `None` = another call has come since, or it is no member.
    pub fn disconnected(
        &self,
        key: &MemberKey,
        call: CallId,
        now: Monotonic,
        ends: Option<Monotonic>,
    ) -> Option<bool> {
        let mut state = self.0.lock();
        let state = &mut *state;
        let seen = state.led.get_mut(&key.shard)?.members.get_mut(key)?;
        if seen.call.is_some_and(|last| last != call) {
            return None;
        }
        seen.disconnected = Some(now);
        let timer = Timer::Session(key.clone());
        let sooner = ends.filter(|ends| state.timers.at(&timer).is_some_and(|at| *ends < at));
        Some(sooner.is_some_and(|ends| state.timers.set(timer, ends)))
    }

    /// The member is out: nothing of it is remembered, and its heartbeats are answered.
    pub fn forget(&self, key: &MemberKey) {
        let mut state = self.0.lock();
        state.timers.clear(&Timer::Session(key.clone()));
        state.timers.clear(&Timer::Revocation(key.clone()));
        if let Some(led) = state.led.get_mut(&key.shard) {
            led.members.remove(key);
        }
    }

    /// Keeps what a heartbeat reports about its member. The numbers of a member that joins start again.
    pub fn record_heartbeat(&self, key: &MemberKey, heartbeat: &super::Heartbeat) {
        self.with(key, |seen| {
            seen.supports_filter = Some(heartbeat.filter.is_some());
            seen.unacknowledged.clone_from(&heartbeat.unacknowledged);
            if heartbeat.member_epoch == 0 {
                seen.number = seen.number.min(heartbeat.number);
            }
        });
    }

    pub fn unacknowledged(&self, key: &MemberKey) -> Option<Box<super::Unacknowledged>> {
        self.with(key, |seen| seen.unacknowledged.clone()).flatten()
    }

    /// Whether the member's client applies filters. `None` until its first heartbeat in this term.
    pub fn supports_filter(&self, key: &MemberKey) -> Option<bool> {
        self.with(key, |seen| seen.supports_filter).flatten()
    }

    /// Accesses the state of a Kafka member's client. Returns `None` if the leadership or the membership has ended.
    pub fn ownership<T>(&self, key: &MemberKey, access: impl FnOnce(&mut Ownership) -> T) -> Option<T> {
        self.with(key, |seen| access(&mut seen.ownership))
    }

    /// What the member was sent last.
    pub fn last_sent(&self, key: &MemberKey) -> Option<LastSent> {
        self.with(key, |seen| seen.last_sent).flatten()
    }

    /// The member is sent this.
    pub fn note_sent(&self, key: &MemberKey, sent: LastSent) {
        self.with(key, |seen| seen.last_sent = Some(sent));
    }

    /// Heartbeats of a group's members are looked at again.
    pub fn wake(&self, shard: ShardId, group: &GroupId) {
        let state = self.0.lock();
        let members = state.led.get(&shard).into_iter().flat_map(|led| &led.members);
        for (_, seen) in members.filter(|(key, _)| key.group == *group) {
            seen.news.send_modify(|number| *number += 1);
        }
    }

    /// A heartbeat with this number has come: earlier ones of the member that are held end. 0 = not numbered.
    pub fn overtake(&self, key: &MemberKey, number: u64) {
        self.with(key, |seen| {
            if number > seen.number {
                seen.number = number;
                if seen.held > 0 {
                    seen.news.send_modify(|news| *news += 1);
                }
            }
        });
    }

    /// Whether a later heartbeat of the member has come, so that nobody waits for the one with this number.
    pub fn is_overtaken(&self, key: &MemberKey, number: u64) -> bool {
        number > 0 && self.with(key, |seen| number < seen.number).unwrap_or(false)
    }

    /// For a heartbeat that is to be held. `None` = the coordinator is not led here any more, or the member is
    /// out.
    pub fn hold(&self, key: &MemberKey) -> Option<watch::Receiver<u64>> {
        self.with(key, |seen| {
            seen.held += 1;
            seen.news.subscribe()
        })
    }

    /// The held heartbeat is over: answered, or cancelled by the client.
    pub fn release(&self, key: &MemberKey, at: Monotonic) {
        self.with(key, |seen| {
            seen.held = seen.held.saturating_sub(1);
            seen.present = Some(at);
        });
    }

    /// Whether another process may take the member's place: its client has been gone for `reconnect`, or no heartbeat
    /// was here for longer than `silence`. Never while one is held.
    pub fn is_gone(
        &self,
        key: &MemberKey,
        now: Monotonic,
        (reconnect, silence): (Duration, Duration),
    ) -> bool {
        let is_gone = self.with(key, |seen| {
            let is_disconnected = seen.disconnected.is_some_and(|at| now.since(at) >= reconnect);
            let is_silent = seen.present.is_some_and(|at| now.since(at) > silence);
            seen.held == 0 && (is_disconnected || is_silent)
        });
        is_gone.unwrap_or(false)
    }

    /// When the member's session was last renewed in this term.
    pub fn heard_at(&self, key: &MemberKey) -> Option<Monotonic> {
        self.with(key, |seen| seen.heard.map(|(at, _)| at)).flatten()
    }

    /// When a member was heard of, and from where.
    pub fn last_heard(&self, key: &MemberKey) -> Heard {
        let heard = |seen: &mut Seen| Heard { at: seen.heard.map(|(_, wall)| wall), peer: seen.peer.clone() };
        self.with(key, heard).unwrap_or_default()
    }

    fn with<T>(&self, key: &MemberKey, act: impl FnOnce(&mut Seen) -> T) -> Option<T> {
        let mut state = self.0.lock();
        let led = state.led.get_mut(&key.shard)?;
        led.members.get_mut(key).map(act)
    }

    /// A command was applied. Wakes the members that it concerns and keeps the changes for reports.
    pub fn applied(&self, shard: ShardId, outcome: &Outcome, at: Monotonic, wall: TimestampMs) -> bool {
        if outcome.changes.is_empty() && !matches!(outcome.answer, Ok(Answer::Classic(_))) {
            return false;
        }
        let mut state = self.0.lock();
        let state = &mut *state;
        let Some(led) = state.led.get_mut(&shard) else { return false };
        for change in &outcome.changes {
            for member in change.revised.iter().chain(&change.removed) {
                let key = MemberKey { shard, group: change.group.clone(), member: member.clone() };
                if let Some(seen) = led.members.get(&key) {
                    seen.news.send_modify(|number| *number += 1);
                }
                state.revised.insert(key);
            }
            if state.changes.len() == CHANGES_MAX {
                state.changes.pop_front();
                state.dropped += 1;
            }
            state.changes.push_back(Changed { shard, change: change.clone(), at, wall });
        }
        led.classic.applied(outcome, at) || !outcome.changes.is_empty()
    }

    /// Takes the members whose assignment changed since the last time.
    pub fn take_revised(&self) -> BTreeSet<MemberKey> {
        std::mem::take(&mut self.0.lock().revised)
    }

    /// Takes the changes, and how many were lost.
    pub fn take_changes(&self) -> (VecDeque<Changed>, u64) {
        let mut state = self.0.lock();
        (std::mem::take(&mut state.changes), std::mem::take(&mut state.dropped))
    }
}

impl State {
    fn forget(&mut self, shard: ShardId) {
        if self.led.remove(&shard).is_some() {
            self.timers.retain(|timer| timer.key().shard != shard);
            self.revised.retain(|key| key.shard != shard);
        }
    }
}

#[cfg(test)]
mod tests;
