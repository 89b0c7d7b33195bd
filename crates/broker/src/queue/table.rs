//! What the leader remembers of one group's records in one partition: which ones it has looked at, and which worker has
//! which. Neither clock nor log, so that its rules are tested without them.
//!
//! 1. The leader looks at records in the order of the log ([`Table::learn`]). Each one is ready, or waits: for the end of
//!    a delay, for an earlier record of its key, or because an earlier leader may have handed it out.
//! 2. Ready records are handed out ([`Table::pick`]), each with a lease.
//! 3. What the partition decides about a record comes back as [`Table::settled`] or [`Table::returned`].

mod leases;
mod pick;

pub(super) use pick::{Acquire, HandOut, PROBE_WINDOW};

use flotilla_machine::queue::{IN_FLIGHT_MAX, Policy, RANGES_MAX, Record};
use flotilla_types::trace::TraceContext;
use flotilla_types::{LogIndex, Monotonic, Offset, TimestampMs};
use std::collections::{BTreeMap, BTreeSet};

/// A worker that has streams, by a hash of its member id, or one call for records.
pub(super) type Holder = u64;

/// Records that are known and not settled. Where there are more, the leader lets go of those that are delayed longest,
/// and looks at them again in time; where it cannot, it looks at no further ones.
const KNOWN_MAX: usize = 100_000;
/// Where settled records lie in so many pieces, the leader looks at no new ones. What is in work or ready by then can
/// still be settled.
const PIECES_MAX: usize = RANGES_MAX - 3 * IN_FLIGHT_MAX as usize;
/// From so many failures on, a record is handed out alone: what it does to its worker hurts no other record.
const ALONE_FROM: u32 = 3;

/// What the record itself says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RecordFields {
    /// Hash of its key, where the group wants order by key.
    pub key: Option<u64>,
    /// Not handed out before.
    pub deliver_at: Option<TimestampMs>,
    /// Not handed out afterwards.
    pub expire_at: Option<TimestampMs>,
    /// The span that it was created in, if that is sampled.
    pub trace: Option<TraceContext>,
}

/// A worker has the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lease {
    pub holder: Holder,
    pub until: Monotonic,
    /// When it was handed out, by the leader's clock.
    pub delivered_at: TimestampMs,
    /// The worker has yet to confirm, with an extension, that it starts processing the record.
    pub is_unconfirmed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Ready,
    Leased(Lease),
    Delayed(TimestampMs),
    /// An earlier leader may have handed it out.
    Doubtful,
    /// An earlier record of its key is not settled.
    Blocked,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// As in the partition's state.
    since: LogIndex,
    failures: u32,
    returns: u32,
    ready_at: TimestampMs,
    fields: RecordFields,
    /// The leader has looked at the record itself.
    is_seen: bool,
    state: State,
}

/// Where an earlier leader left off.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Takeover {
    /// The last entry that was applied when this leader took over.
    pub at: LogIndex,
    /// Records at or above this offset were never handed out before.
    pub reach: Offset,
    /// Until then, workers may say which records they have.
    pub grace_until: Monotonic,
}

/// A worker's latest stream.
#[derive(Debug)]
struct Stream {
    number: u64,
    /// Leases that ended, until the worker is told.
    lost: Vec<(Offset, LogIndex)>,
}

/// How many records are in which state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub acquired: usize,
    pub delayed: usize,
    pub blocked: usize,
}

/// Delayed records that there was no room for.
#[derive(Clone, Copy, Debug)]
struct Evicted {
    count: usize,
    /// The first one of the log.
    from: Offset,
    /// When the first delay ends.
    until: TimestampMs,
}

#[derive(Debug)]
pub(super) struct Table {
    policy: Policy,
    takeover: Takeover,
    /// Everything below has been looked at.
    cursor: Offset,
    /// The first record that was opened again since the leader began to look.
    reopened: Option<Offset>,
    /// No leader has looked at records from here on.
    furthest: Offset,
    /// Retention had removed the records below when the leader looked last.
    trimmed: Offset,
    entries: BTreeMap<Offset, Entry>,
    ready: BTreeSet<Offset>,
    /// Ready ones that are handed out alone.
    alone: BTreeSet<Offset>,
    /// The worker that gets the next of these, once it has settled what it has.
    reserved: Option<Holder>,
    delayed: BTreeSet<(TimestampMs, Offset)>,
    evicted: Option<Evicted>,
    doubtful: BTreeSet<Offset>,
    blocked: usize,
    leases: BTreeSet<(Monotonic, Offset)>,
    held: BTreeMap<Holder, BTreeSet<Offset>>,
    /// Records that are not settled, by key.
    keys: BTreeMap<u64, BTreeSet<Offset>>,
    /// The record of a key that a worker has.
    out: BTreeMap<u64, Offset>,
    streams: BTreeMap<Holder, Stream>,
    /// Fresh records that were delivered as probes.
    probes: usize,
    /// How often workers have released each unsettled record.
    releases: BTreeMap<Offset, u32>,
}

impl Table {
    pub fn new(policy: Policy, takeover: Takeover, start: Offset) -> Self {
        Self {
            policy,
            takeover,
            cursor: start,
            reopened: None,
            furthest: takeover.reach,
            trimmed: Offset(0),
            entries: BTreeMap::new(),
            ready: BTreeSet::new(),
            alone: BTreeSet::new(),
            reserved: None,
            delayed: BTreeSet::new(),
            evicted: None,
            doubtful: BTreeSet::new(),
            blocked: 0,
            leases: BTreeSet::new(),
            held: BTreeMap::new(),
            keys: BTreeMap::new(),
            out: BTreeMap::new(),
            streams: BTreeMap::new(),
            probes: 0,
            releases: BTreeMap::new(),
        }
    }

    pub fn policy(&self) -> &Policy {
        &self.policy
    }

    /// The same with another policy: workers keep their records, and all others are looked at anew.
    pub fn with_policy(&mut self, policy: Policy, start: Offset) -> Self {
        let mut table = Self::new(policy, self.takeover, start);
        table.furthest = self.furthest;
        table.releases = std::mem::take(&mut self.releases);
        table.streams = std::mem::take(&mut self.streams);
        for (_, offset) in &self.leases {
            let Some(Entry { since, failures, returns, ready_at, state, .. }) = self.entries.get(offset)
            else {
                continue;
            };
            let record = Record {
                since: *since,
                failures: *failures,
                returns: *returns,
                ready_at: *ready_at,
                ..Record::default()
            };
            table.enter(*offset, None, &record);
            table.set(*offset, *state);
        }
        table
    }

    /// Where to look for more records; `None` while there are enough.
    pub fn look_from(&mut self, wanted: usize) -> Option<Offset> {
        self.reopened = None;
        let has_room = self.entries.len() < KNOWN_MAX && self.has_room();
        (self.ready.len() < wanted && has_room).then_some(self.cursor)
    }

    /// Whether the leader may look at records from here on, where settled ones lie in so many pieces. They are many
    /// where delayed ones lie in between, and each new one that is settled could make one more.
    pub fn may_look_at(&self, from: Offset, pieces: usize) -> bool {
        pieces < PIECES_MAX || from < self.furthest
    }

    /// Everything below has been looked at, but for what was opened meanwhile.
    pub fn looked_to(&mut self, offset: Offset) {
        self.furthest = self.furthest.max(offset);
        let cursor = self.cursor.max(offset);
        self.cursor = self.reopened.map_or(cursor, |reopened| cursor.min(reopened));
    }

    /// A record that was settled is open again.
    pub fn look_again(&mut self, offset: Offset) {
        self.cursor = self.cursor.min(offset);
        self.reopened = Some(self.reopened.map_or(offset, |reopened| reopened.min(offset)));
    }

    /// Whether a record was passed by that is open. Then a decision about it was never heard of.
    pub fn misses(&self, open: Offset) -> bool {
        let is_evicted = self.evicted.is_some_and(|all| all.from <= open);
        open < self.cursor && !is_evicted && !self.entries.contains_key(&open)
    }

    /// Takes in a record that is not settled, with what the partition knows of it.
    pub fn learn(&mut self, offset: Offset, fields: RecordFields, record: &Record, now: TimestampMs) {
        if let Some(key) = fields.key {
            self.keys.entry(key).or_default().insert(offset);
        }
        if let Some(entry) = self.entries.get_mut(&offset) {
            // A worker said that it has the record before the leader came to look at it.
            (entry.fields, entry.is_seen) = (fields, true);
            if let (State::Leased(_), Some(key)) = (entry.state, fields.key) {
                self.out.insert(key, offset);
            }
            return;
        }
        self.enter(offset, Some(fields), record);
        self.place(offset, now);
        // Where the record is one that was settled before, the next one of its key has to wait again.
        let of_key = fields.key.and_then(|key| self.keys.get(&key));
        if let Some(next) = of_key.and_then(|of_key| of_key.range(offset.next()..).next().copied()) {
            self.place_unless_out(next, now);
        }
        if self.entries.len() >= KNOWN_MAX && !self.policy.order_by_key {
            self.evict();
        }
    }

    /// Forgets the record that is delayed longest, until it is due.
    fn evict(&mut self) {
        let Some((until, offset)) = self.delayed.last().copied() else { return };
        self.set(offset, State::Blocked);
        self.entries.remove(&offset);
        self.blocked -= 1;
        let all = self.evicted.unwrap_or(Evicted { count: 0, from: offset, until });
        let (from, until) = (all.from.min(offset), all.until.min(until));
        self.evicted = Some(Evicted { count: all.count + 1, from, until });
    }

    fn enter(&mut self, offset: Offset, fields: Option<RecordFields>, record: &Record) {
        let Record { since, failures, returns, ready_at, .. } = *record;
        self.blocked += 1;
        let (is_seen, fields, state) = (fields.is_some(), fields.unwrap_or_default(), State::Blocked);
        let entry = Entry { since, failures, returns, ready_at, fields, is_seen, state };
        self.entries.insert(offset, entry);
    }

    /// Gives a record that no worker has the state that follows from the rest.
    fn place(&mut self, offset: Offset, now: TimestampMs) {
        let Some(entry) = self.entries.get(&offset) else { return };
        let until = entry.ready_at.max(entry.fields.deliver_at.unwrap_or(entry.ready_at));
        // It becomes a dead letter when its time is over, not when its delay is.
        let until = until.min(entry.fields.expire_at.unwrap_or(until));
        let state = if self.is_blocked(offset, entry) {
            State::Blocked
        } else if until > now {
            State::Delayed(until)
        } else if offset < self.takeover.reach && entry.since <= self.takeover.at {
            State::Doubtful
        } else {
            State::Ready
        };
        self.set(offset, state);
    }

    /// Whether another record of its key comes first, or is with a worker.
    fn is_blocked(&self, offset: Offset, entry: &Entry) -> bool {
        let Some(key) = entry.fields.key else { return false };
        let first = self.keys.get(&key).and_then(|of_key| of_key.first());
        first.is_some_and(|first| *first < offset) || self.out.get(&key).is_some_and(|out| *out != offset)
    }

    fn set(&mut self, offset: Offset, state: State) {
        let Some(entry) = self.entries.get_mut(&offset) else { return };
        let goes_alone = goes_alone(entry.failures, self.policy.max_deliveries);
        let key = entry.fields.key;
        match std::mem::replace(&mut entry.state, state) {
            State::Ready => {
                self.ready.remove(&offset);
                self.alone.remove(&offset);
            }
            State::Leased(lease) => {
                self.leases.remove(&(lease.until, offset));
                if let Some(held) = self.held.get_mut(&lease.holder) {
                    held.remove(&offset);
                    if held.is_empty() {
                        self.held.remove(&lease.holder);
                    }
                }
                if let Some(key) = key.filter(|key| self.out.get(key) == Some(&offset)) {
                    self.out.remove(&key);
                }
            }
            State::Delayed(until) => _ = self.delayed.remove(&(until, offset)),
            State::Doubtful => _ = self.doubtful.remove(&offset),
            State::Blocked => self.blocked -= 1,
        }
        match state {
            State::Ready if goes_alone => _ = self.alone.insert(offset),
            State::Ready => _ = self.ready.insert(offset),
            State::Leased(lease) => {
                self.leases.insert((lease.until, offset));
                self.held.entry(lease.holder).or_default().insert(offset);
                self.out.extend(key.map(|key| (key, offset)));
            }
            State::Delayed(until) => _ = self.delayed.insert((until, offset)),
            State::Doubtful => _ = self.doubtful.insert(offset),
            State::Blocked => self.blocked += 1,
        }
    }

    /// Records whose delay is over become ready. Says whether there were some.
    pub fn pass_time(&mut self, now: TimestampMs) -> bool {
        let mut is_over = false;
        while let Some((_, offset)) = self.delayed.first().copied().filter(|(until, _)| *until <= now) {
            self.place(offset, now);
            is_over = true;
        }
        if let Some(due) = self.evicted.take_if(|all| all.until <= now) {
            self.look_again(due.from);
            is_over = true;
        }
        is_over
    }

    /// Forgets the records below `log_start`, which retention has removed, but for those that workers have. Says whether
    /// there were some.
    pub fn trim(&mut self, log_start: Offset, now: TimestampMs) -> bool {
        if log_start <= self.trimmed {
            return false;
        }
        self.trimmed = log_start;
        self.releases = self.releases.split_off(&log_start);
        let removed = self.entries.range(..log_start);
        let free = removed.filter(|(_, entry)| !matches!(entry.state, State::Leased(_)));
        let gone: Vec<Offset> = free.map(|(offset, _)| *offset).collect();
        gone.iter().for_each(|offset| self.settled(*offset, now));
        !gone.is_empty()
    }

    /// Whether there is a record that may go out.
    pub fn has_ready(&self) -> bool {
        self.has_room() && !(self.ready.is_empty() && self.alone.is_empty())
    }

    /// The same, or the leader has not looked at all records below `end`.
    pub fn may_have_records(&self, end: Offset) -> bool {
        self.has_ready() || (self.has_room() && self.cursor < end)
    }

    fn has_room(&self) -> bool {
        self.leases.len() < self.policy.max_in_flight as usize
    }

    /// The worker that has a record, and as of which entry.
    pub fn lease(&self, offset: Offset) -> Option<(Lease, LogIndex)> {
        match self.entries.get(&offset) {
            Some(Entry { state: State::Leased(lease), since, .. }) => Some((*lease, *since)),
            _ => None,
        }
    }

    /// What is known of a record: as of which entry, its failures, its trace.
    pub fn known(&self, offset: Offset) -> Option<(LogIndex, u32, Option<TraceContext>)> {
        self.entries.get(&offset).map(|entry| (entry.since, entry.failures, entry.fields.trace))
    }

    /// The partition has made a record available again.
    pub fn returned(&mut self, offset: Offset, record: &Record, now: TimestampMs) {
        let Some(entry) = self.entries.get_mut(&offset) else { return };
        // Looked at since it came back, it may be with its next worker already.
        if record.since <= entry.since {
            return;
        }
        if !entry.is_seen {
            // It comes back when the leader looks at it: its key may hold it back.
            return self.settled(offset, now);
        }
        let Record { since, failures, returns, ready_at, .. } = *record;
        (entry.since, entry.failures, entry.returns, entry.ready_at) = (since, failures, returns, ready_at);
        // Out of its worker's hands, so that it does not count as one of its key that is out.
        self.set(offset, State::Blocked);
        self.place(offset, now);
        self.unblock(offset, now);
    }

    /// Nothing is left to do with a record, or it becomes a dead letter.
    pub fn settled(&mut self, offset: Offset, now: TimestampMs) {
        self.releases.remove(&offset);
        self.set(offset, State::Blocked);
        if let Some(entry) = self.entries.remove(&offset) {
            self.blocked -= 1;
            self.forget_key(offset, entry.fields.key, now);
        }
    }

    fn forget_key(&mut self, offset: Offset, key: Option<u64>, now: TimestampMs) {
        let Some(key) = key else { return };
        let Some(of_key) = self.keys.get_mut(&key) else { return };
        of_key.remove(&offset);
        match of_key.first().copied() {
            Some(next) => self.place_unless_out(next, now),
            None => _ = self.keys.remove(&key),
        }
    }

    /// The first record of this one's key may go now.
    fn unblock(&mut self, offset: Offset, now: TimestampMs) {
        let key = self.entries.get(&offset).and_then(|entry| entry.fields.key);
        let first = key.and_then(|key| self.keys.get(&key)?.first().copied());
        if let Some(first) = first.filter(|first| *first != offset) {
            self.place_unless_out(first, now);
        }
    }

    fn place_unless_out(&mut self, offset: Offset, now: TimestampMs) {
        if self.lease(offset).is_none() {
            self.place(offset, now);
        }
    }

    pub fn counts(&self) -> Counts {
        let delayed = self.delayed.len() + self.evicted.map_or(0, |all| all.count);
        Counts { acquired: self.leases.len(), delayed, blocked: self.blocked }
    }

    /// When the first lease ends, or the first doubt.
    pub fn next_due(&self) -> Option<Monotonic> {
        let grace = (!self.doubtful.is_empty()).then_some(self.takeover.grace_until);
        self.next_end().into_iter().chain(grace).min()
    }

    /// When the first lease ends.
    pub fn next_end(&self) -> Option<Monotonic> {
        self.leases.first().map(|(until, _)| *until)
    }

    /// When the first delay ends.
    pub fn next_ready(&self) -> Option<TimestampMs> {
        let first = self.delayed.first().map(|(until, _)| *until);
        first.into_iter().chain(self.evicted.map(|all| all.until)).min()
    }
}

/// Also a record's last attempt is its own, if others failed.
const fn goes_alone(failures: u32, max_deliveries: u32) -> bool {
    failures >= ALONE_FROM || (failures > 0 && failures + 1 >= max_deliveries)
}

#[cfg(test)]
mod tests;
