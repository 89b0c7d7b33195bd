//! What the leader remembers of one group's records in one partition: which ones it has looked at, and which worker has
//! which. Neither clock nor log, so that its rules are tested without them.
//!
//! 1. The leader looks at records in the order of the log ([`Table::learn`]). Each one is ready, or waits: for the end of
//!    a delay, for an earlier record of its key, or because an earlier leader may have handed it out.
//! 2. Ready records are handed out ([`Table::pick`]), each with a lease.
//! 3. What the partition decides about a record comes back as [`Table::settled`] or [`Table::returned`].

use super::request::{Probe, StreamOptions};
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
/// Records that are picked at once, with those whose time is over.
const PICKED_MAX: usize = 2_000;
/// A record whose time is over, and that the partition has not taken as a dead letter, is tried again after this, in
/// milliseconds.
const EXPIRED_AGAIN_MS: i64 = 1_000;
/// Ready records among which a probe is chosen.
pub(super) const PROBE_WINDOW: usize = 10_000;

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

/// What a worker wants.
#[derive(Clone, Copy, Debug)]
pub(super) struct Acquire {
    pub holder: Holder,
    pub records: usize,
    /// It has no other record.
    pub is_idle: bool,
    /// It asks again, so that it can settle first what it has.
    pub is_stream: bool,
    pub lease_until: Monotonic,
    pub options: StreamOptions,
}

/// A record that is handed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HandOut {
    pub offset: Offset,
    pub since: LogIndex,
    pub failures: u32,
    pub returns: u32,
    pub trace: Option<TraceContext>,
    pub confirm_start: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Picked {
    pub records: Vec<HandOut>,
    /// Their time was over before a worker had them.
    pub expired: Vec<(Offset, LogIndex)>,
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

    /// Hands out what the worker wants, as far as it is ready.
    pub fn pick(&mut self, acquire: &Acquire, now: TimestampMs) -> Picked {
        let mut picked = Picked::default();
        let has_one_attempt = self.policy.max_deliveries == 1;
        let room = (self.policy.max_in_flight as usize).saturating_sub(self.leases.len());
        if self.alone.is_empty() {
            self.reserved = None;
        }
        let may_probe = acquire.options.probe.is_some() && acquire.is_idle && room > 0;
        let fresh = if may_probe { self.next_probe() } else { None };
        let offsets: Vec<Offset> = if fresh.is_some() || acquire.options.probe == Some(Probe::FreshOnly) {
            fresh.into_iter().collect()
        } else if acquire.is_idle && !self.alone.is_empty() {
            if self.reserved == Some(acquire.holder) {
                self.reserved = None;
            }
            self.alone.iter().copied().take(room.min(1)).collect()
        } else if acquire.is_stream && self.must_drain(acquire.holder) {
            Vec::new()
        } else {
            let mut places = room.min(acquire.records);
            if has_one_attempt && !acquire.options.confirms_start {
                // A record that only waited at this worker would be dead-lettered if the worker died.
                places = places.min(usize::from(acquire.is_idle));
            }
            // Those whose time is over are picked too, and take no place.
            let is_picked = |offset: &Offset| {
                let expire_at = self.entries.get(offset).and_then(|entry| entry.fields.expire_at);
                let is_over = expire_at.is_some_and(|at| at <= now);
                let fits = is_over || places > 0;
                places -= usize::from(fits && !is_over);
                fits
            };
            self.ready.iter().copied().take_while(is_picked).take(PICKED_MAX).collect()
        };
        for offset in offsets {
            let Some(Entry { since, failures, returns, fields, .. }) = self.entries.get(&offset).copied()
            else {
                continue;
            };
            if fields.expire_at.is_some_and(|at| at <= now) {
                // Out of the others' way: while no dead letters can be stored, the partition may not take it.
                self.set(offset, State::Delayed(now.saturating_add(EXPIRED_AGAIN_MS)));
                picked.expired.push((offset, since));
                continue;
            }
            // Confirmation costs a round trip, so a first attempt requires it only if it is also the last.
            let confirm_start = acquire.options.confirms_start && (failures > 0 || has_one_attempt);
            let lease = Lease {
                holder: acquire.holder,
                until: acquire.lease_until,
                delivered_at: now,
                is_unconfirmed: confirm_start,
            };
            self.set(offset, State::Leased(lease));
            picked.records.push(HandOut {
                offset,
                since,
                failures,
                returns,
                trace: fields.trace,
                confirm_start,
            });
        }
        picked
    }

    /// A ready record without a failed attempt. Bad records often come in runs, and the oldest ones have just failed, so
    /// successive probes take the newest record, then records at other positions.
    fn next_probe(&mut self) -> Option<Offset> {
        /// Positions in quarters of the candidates, from the newest.
        const QUARTERS: [usize; 4] = [0, 2, 1, 3];
        let is_fresh = |offset: &Offset| self.entries.get(offset).is_some_and(|entry| entry.failures == 0);
        let fresh: Vec<Offset> =
            self.ready.iter().rev().take(PROBE_WINDOW).copied().filter(is_fresh).collect();
        let offset = *fresh.get(fresh.len() * QUARTERS[self.probes % QUARTERS.len()] / QUARTERS.len())?;
        self.probes = self.probes.wrapping_add(1);
        Some(offset)
    }

    /// Whether a worker that has records must settle them before it gets more, because its next one is to be its only
    /// one. Of all workers it is one at a time.
    pub fn must_drain(&mut self, holder: Holder) -> bool {
        !self.alone.is_empty() && *self.reserved.get_or_insert(holder) == holder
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

    /// How many records a worker has, and whether one of them is to be its only one.
    pub fn holdings(&self, holder: Holder) -> (usize, bool) {
        let Some(held) = self.held.get(&holder) else { return (0, false) };
        let is_alone = |offset: &Offset| {
            let failures = self.entries.get(offset).map_or(0, |entry| entry.failures);
            goes_alone(failures, self.policy.max_deliveries)
        };
        (held.len(), held.iter().any(is_alone))
    }

    /// A hand-out did not leave the node.
    pub fn put_back(&mut self, offset: Offset, now: TimestampMs) {
        match self.entries.get(&offset) {
            Some(Entry { state: State::Leased(_), is_seen: true, .. }) => {
                self.set(offset, State::Ready);
                self.place(offset, now);
            }
            // It comes back when the leader looks at it.
            Some(Entry { state: State::Leased(_), is_seen: false, .. }) => self.settled(offset, now),
            _ => {}
        }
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

    /// A worker says that it has a record. The caller has found that the partition agrees. `false` = another worker has
    /// it by now.
    pub fn restore(&mut self, offset: Offset, record: &Record, lease: Lease) -> bool {
        let lease = match self.entries.get(&offset) {
            None => {
                self.enter(offset, None, record);
                lease
            }
            Some(entry) if entry.since != record.since => return false,
            // This leader has handed it out: the worker has it for as long as it was told, or longer.
            Some(Entry { state: State::Leased(known), .. }) => {
                Lease { holder: lease.holder, until: known.until.max(lease.until), ..*known }
            }
            Some(_) => lease,
        };
        self.set(offset, State::Leased(lease));
        true
    }

    /// Counts a release and returns the record's total; 0 if `since` does not name its latest delivery.
    pub fn count_release(&mut self, offset: Offset, since: LogIndex) -> u32 {
        if self.entries.get(&offset).is_none_or(|entry| entry.since != since) {
            return 0;
        }
        let releases = self.releases.entry(offset).or_default();
        *releases = releases.saturating_add(1);
        *releases
    }

    /// A worker wants to hold a record for longer. `false` = it does not have it.
    pub fn extend(&mut self, offset: Offset, since: LogIndex, until: Monotonic) -> bool {
        match self.lease(offset).filter(|(_, of)| *of == since) {
            Some((lease, _)) => {
                self.set(offset, State::Leased(Lease { until, is_unconfirmed: false, ..lease }));
            }
            None => return false,
        }
        true
    }

    /// A worker's stream is over. Its leases go on.
    pub fn leave(&mut self, holder: Holder, number: u64) {
        if self.is_latest(holder, number) {
            self.streams.remove(&holder);
            self.reserved.take_if(|reserved| *reserved == holder);
        }
    }

    /// Leases that are over, at most so many. They are looked at again after `again_at`, should the partition not decide
    /// by then.
    pub fn overdue(
        &mut self,
        now: Monotonic,
        again_at: Monotonic,
        most: usize,
    ) -> Vec<(Offset, LogIndex, Lease)> {
        let due: Vec<Offset> = self
            .leases
            .iter()
            .take_while(|(until, _)| *until <= now)
            .map(|(_, offset)| *offset)
            .take(most)
            .collect();
        let mut overdue = Vec::with_capacity(due.len());
        for offset in due {
            if let Some((lease, since)) = self.lease(offset) {
                self.set(offset, State::Leased(Lease { until: again_at, ..lease }));
                overdue.push((offset, since, lease));
            }
        }
        overdue
    }

    /// Records that an earlier leader may have handed out, and that no worker has asked for in time, at most so many.
    pub fn doubtful(&self, now: Monotonic, most: usize) -> Vec<(Offset, LogIndex)> {
        if now < self.takeover.grace_until {
            return Vec::new();
        }
        let since = |offset: &Offset| Some((*offset, self.entries.get(offset)?.since));
        self.doubtful.iter().filter_map(since).take(most).collect()
    }

    /// A worker's stream begins, in place of the one before it.
    pub fn join(&mut self, holder: Holder, number: u64) {
        self.streams.insert(holder, Stream { number, lost: Vec::new() });
    }

    /// Whether a worker has opened no other stream since this one.
    pub fn is_latest(&self, holder: Holder, number: u64) -> bool {
        self.streams.get(&holder).is_some_and(|stream| stream.number == number)
    }

    /// Workers that have a stream.
    pub fn workers(&self) -> usize {
        self.streams.len()
    }

    /// The records that a worker has.
    pub fn held_by(&self, holder: Holder) -> Vec<(Offset, LogIndex)> {
        let held = self.held.get(&holder).into_iter().flatten();
        held.filter_map(|offset| Some((*offset, self.entries.get(offset)?.since))).collect()
    }

    /// A worker's lease ended without its doing. One without a stream cannot be told.
    pub fn lose(&mut self, holder: Holder, offset: Offset, since: LogIndex) {
        if let Some(stream) = self.streams.get_mut(&holder) {
            stream.lost.push((offset, since));
        }
    }

    /// What a worker has lost since it was told last.
    pub fn take_lost(&mut self, holder: Holder) -> Vec<(Offset, LogIndex)> {
        self.streams.get_mut(&holder).map(|stream| std::mem::take(&mut stream.lost)).unwrap_or_default()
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
        let lease = self.leases.first().map(|(until, _)| *until);
        let grace = (!self.doubtful.is_empty()).then_some(self.takeover.grace_until);
        lease.into_iter().chain(grace).min()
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
