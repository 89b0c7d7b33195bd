//! The lease table: the leader's in-memory view of one group's records in one partition, with the scan position and the
//! holder of each lease. It uses neither a clock nor the log, so its rules are tested without them.
//!
//! 1. The leader scans records in log order ([`Table::learn`]). Each one is ready, delayed, blocked by an earlier
//!    record of its key, or doubtful because an earlier leader may have delivered it without replicating the lease.
//! 2. Ready records are leased to workers ([`Table::pick`]), in log order or by priority and tenant (`order`).
//! 3. The replicated outcome of a delivery is applied with [`Table::settled`] or [`Table::returned`].

mod breakers;
mod leases;
mod order;
mod pick;
mod ranking;
mod spill;
mod split;
mod tenants;

pub(super) use pick::{Acquire, Assignment, PROBE_WINDOW};
pub(super) use ranking::Class;

use super::types::request::{Side, StreamOptions};
use flotilla_machine::queue::{IN_FLIGHT_MAX, Policy, RANGES_MAX, Record, Settings};
use flotilla_types::trace::TraceContext;
use flotilla_types::{LogIndex, Monotonic, Offset, TimestampMs};
use split::{Lane, Split};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Identifies a lease holder: the hash of a worker's member id, or a random number.
pub(super) type Holder = u64;

/// The holder of a lease that was restored without a stream.
pub(super) const NO_STREAM: Holder = 0;

/// The maximum number of unsettled records in the table. At the limit, the records with the longest delays are evicted
/// and rescanned when they are due. If none can be evicted, the scan stops.
const KNOWN_MAX: usize = 100_000;
/// The scan stops before new records once the settled offsets form this many ranges. The remaining ranges suffice to
/// settle the records that are in flight or ready by then.
const PIECES_MAX: usize = RANGES_MAX - 3 * IN_FLIGHT_MAX as usize;
/// After this many crashes, a record is delivered alone, so that it cannot fail other records by crashing its worker.
const ALONE_FROM: u32 = 3;

/// The fields of a record that affect its delivery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RecordFields {
    /// The hash of its key, if the group orders by key.
    pub key: Option<u64>,
    /// The earliest delivery time.
    pub deliver_at: Option<TimestampMs>,
    /// The time at which it expires.
    pub expire_at: Option<TimestampMs>,
    /// The span in which it was produced, if that is sampled.
    pub trace: Option<TraceContext>,
    /// The group's filter excludes it.
    pub is_excluded: bool,
    /// It is in the canary share.
    pub is_canary: bool,
    /// Its priority and tenant, if the group has such settings.
    pub class: Class,
}

/// A worker's exclusive, time-limited hold on a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lease {
    pub holder: Holder,
    pub until: Monotonic,
    /// When the record was delivered, by the leader's clock.
    pub delivered_at: TimestampMs,
    /// The worker has yet to confirm, with an extension, that it starts processing the record.
    pub is_unconfirmed: bool,
    /// The holder's side. It is unknown for a lease that was reclaimed without a stream.
    pub side: Option<Side>,
    /// An earlier leader granted it.
    pub is_inherited: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Ready(Side),
    Leased(Lease),
    Delayed(TimestampMs),
    /// An earlier leader may have delivered it.
    Doubtful(Side),
    /// An earlier record of its key is not settled.
    Blocked,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// A copy of the replicated state, like the next four fields.
    since: LogIndex,
    failures: u32,
    crashes: u32,
    returns: u32,
    ready_at: TimestampMs,
    fields: RecordFields,
    /// Whether the record has been scanned and matches the filter. If not, it is removed when its lease ends.
    is_seen: bool,
    /// When it first became ready for the canary; 0 until then.
    offered_at: TimestampMs,
    state: State,
}

/// The state that an earlier leader left behind.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Takeover {
    /// The last entry that was applied when this leader took over.
    pub at: LogIndex,
    /// Records at or above this offset have never been delivered.
    pub reach: Offset,
    /// The end of the grace period, in which workers can claim the records that they hold.
    pub grace_until: Monotonic,
}

/// A worker's latest stream.
#[derive(Debug)]
struct Stream {
    number: u64,
    options: StreamOptions,
    /// When it last requested records, if the group has priorities.
    polled_at: TimestampMs,
    breakers: breakers::Breakers,
    /// Expired leases that have not been reported to the worker yet.
    lost: Vec<(Offset, LogIndex)>,
}

/// The number of records in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub acquired: usize,
    pub delayed: usize,
    pub blocked: usize,
}

/// A summary of the delayed records that were evicted from the table.
#[derive(Clone, Copy, Debug)]
struct Evicted {
    count: usize,
    /// The lowest offset.
    from: Offset,
    /// When the first delay ends.
    until: TimestampMs,
}

#[derive(Debug)]
pub(super) struct Table {
    policy: Policy,
    settings: Settings,
    takeover: Takeover,
    /// Its share of the node's memory, in records. At most [`KNOWN_MAX`].
    records_max: usize,
    /// All records below this offset have been scanned.
    cursor: Offset,
    /// The lowest offset that was reopened since the current scan started.
    reopened: Option<Offset>,
    /// No leader has scanned this offset or any later one.
    furthest: Offset,
    /// The offset after the last lease that preceded its scan. The keys of leases are known once the cursor has reached it.
    claimed_to: Offset,
    entries: BTreeMap<Offset, Entry>,
    lanes: [Lane; 2],
    split: Split,
    delayed: BTreeSet<(TimestampMs, Offset)>,
    evicted: Option<Evicted>,
    doubtful: BTreeSet<Offset>,
    blocked: usize,
    leases: BTreeSet<(Monotonic, Offset)>,
    held: BTreeMap<Holder, BTreeSet<Offset>>,
    /// The leased records that are delivered alone.
    held_alone: BTreeSet<(Holder, Offset)>,
    /// The holders that have had several leases at once since they last had none.
    crowded: BTreeSet<Holder>,
    /// Records that are not settled, by key.
    keys: BTreeMap<u64, BTreeSet<Offset>>,
    /// The leased record of each key.
    out: BTreeMap<u64, Offset>,
    streams: BTreeMap<Holder, Stream>,
    /// The breakers of the last streams that were closed, because a worker reopens its stream to withdraw credit.
    closed_breakers: VecDeque<(Holder, breakers::Breakers)>,
    /// Fresh records that were delivered as probes.
    probes: usize,
    /// How often workers have released each unsettled record.
    releases: BTreeMap<Offset, u32>,
    /// For each class with records that the scan has skipped, the offset from which the table lacks them.
    spilled: BTreeMap<Class, Offset>,
    /// The number of leases of each tenant, if the table is ranked.
    tenant_leases: BTreeMap<u64, u32>,
    /// Near the limit on settled ranges, the only records that each side may receive.
    in_order: Option<[Vec<Offset>; 2]>,
    /// Whether the previous scan ended before the end of the log.
    pub is_behind: bool,
}

impl Table {
    pub fn new(policy: Policy, takeover: Takeover, start: Offset) -> Self {
        Self {
            policy,
            settings: Settings::default(),
            takeover,
            records_max: KNOWN_MAX,
            cursor: start,
            reopened: None,
            furthest: takeover.reach,
            claimed_to: Offset(0),
            entries: BTreeMap::new(),
            lanes: Default::default(),
            split: Split::default(),
            delayed: BTreeSet::new(),
            evicted: None,
            doubtful: BTreeSet::new(),
            blocked: 0,
            leases: BTreeSet::new(),
            held: BTreeMap::new(),
            held_alone: BTreeSet::new(),
            crowded: BTreeSet::new(),
            keys: BTreeMap::new(),
            out: BTreeMap::new(),
            streams: BTreeMap::new(),
            closed_breakers: VecDeque::new(),
            probes: 0,
            releases: BTreeMap::new(),
            spilled: BTreeMap::new(),
            tenant_leases: BTreeMap::new(),
            in_order: None,
            is_behind: false,
        }
    }

    pub fn policy(&self) -> &Policy {
        &self.policy
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Sets the settings of a table that has not scanned any record.
    pub fn with_settings(mut self, settings: Settings) -> Self {
        self.settings = settings;
        if self.is_ranked() {
            // The tenants of the leased records are unknown until they are scanned.
            self.count_lease(Class::default().tenant, self.leases.len() as i32);
        }
        self
    }

    /// A new table with another policy. Workers keep their leases, and all other records are rescanned.
    pub fn with_policy(&mut self, policy: Policy, start: Offset) -> Self {
        let mut table = Self::new(policy, self.takeover, start);
        table.furthest = self.furthest;
        table.releases = std::mem::take(&mut self.releases);
        table.streams = std::mem::take(&mut self.streams);
        for (_, offset) in &self.leases {
            let Some(entry) = self.entries.get(offset) else { continue };
            table.claimed_to = table.claimed_to.max(offset.next());
            table.blocked += 1;
            table.entries.insert(
                *offset,
                Entry {
                    fields: RecordFields::default(),
                    is_seen: false,
                    offered_at: 0,
                    state: State::Blocked,
                    ..*entry
                },
            );
            table.set(*offset, entry.state);
        }
        table.crowded = std::mem::take(&mut self.crowded);
        table
    }

    /// All records below this offset have been scanned.
    pub fn cursor(&self) -> Offset {
        self.cursor
    }

    /// The number of records in the table.
    pub fn records(&self) -> usize {
        self.entries.len()
    }

    /// Sets the maximum number of records, and evicts delayed ones above it. Twice `max_in_flight` always fits.
    pub fn set_records_max(&mut self, records: usize) {
        self.records_max = records.max(2 * self.policy.max_in_flight as usize).min(KNOWN_MAX);
        self.shed();
        while self.entries.len() >= self.records_max && !self.policy.order_by_key && !self.delayed.is_empty()
        {
            self.evict();
        }
    }

    /// The offset at which to continue the scan, or `None` if enough records are ready or a limit is reached. A ranked
    /// table scans the whole log, because its last record may be the next one to deliver.
    pub fn scan_from(&mut self, side: Side, wanted: usize) -> Option<Offset> {
        self.reopened = None;
        let is_needed = self.is_ranked()
            || self.has_unknown_keys()
            || (self.has_room() && self.needs_records(side, wanted));
        (is_needed && self.entries.len() < self.records_max).then_some(self.cursor)
    }

    /// Whether the scan may continue at `from`, given that the settled offsets form `pieces` ranges. Delayed records
    /// split the ranges, and settling each newly scanned record could add one more.
    pub fn may_scan(&self, from: Offset, pieces: usize) -> bool {
        pieces < PIECES_MAX || from < self.furthest
    }

    /// Advances the cursor to `offset`, but not past a record that was reopened during the scan.
    pub fn scanned_to(&mut self, offset: Offset) {
        self.furthest = self.furthest.max(offset);
        let cursor = self.cursor.max(offset);
        self.cursor = self.reopened.map_or(cursor, |reopened| cursor.min(reopened));
    }

    /// Moves the cursor back to a record that has been reopened.
    pub fn rescan(&mut self, offset: Offset) {
        self.cursor = self.cursor.min(offset);
        self.reopened = Some(self.reopened.map_or(offset, |reopened| reopened.min(offset)));
    }

    /// Whether the scan has passed an unsettled record that is not in the table, which means that a result was missed.
    pub fn misses(&self, open: Offset) -> bool {
        let is_evicted = self.evicted.is_some_and(|all| all.from <= open);
        let is_spilled = self.spilled.values().any(|from| *from <= open);
        open < self.cursor && !is_evicted && !is_spilled && !self.entries.contains_key(&open)
    }

    /// Adds an unsettled record, with its replicated state.
    pub fn learn(&mut self, offset: Offset, fields: RecordFields, record: &Record, now: TimestampMs) {
        // An excluded record that is still leased blocks its key until the lease ends.
        if fields.is_excluded && self.lease(offset).is_none() {
            return;
        }
        if !self.entries.contains_key(&offset) && self.spill(offset, &fields) {
            return;
        }
        if let Some(key) = fields.key {
            self.keys.entry(key).or_default().insert(offset);
        }
        if let Some(entry) = self.entries.get_mut(&offset) {
            // The entry may stem from a worker's claim that preceded the scan.
            let counted_for = entry.fields.class.tenant;
            (entry.fields, entry.is_seen) = (fields, !fields.is_excluded);
            if matches!(entry.state, State::Leased(_)) {
                self.out.extend(fields.key.map(|key| (key, offset)));
                if counted_for != fields.class.tenant {
                    self.count_lease(counted_for, -1);
                    self.count_lease(fields.class.tenant, 1);
                }
                // It blocks an earlier record of its key that was replayed.
                self.unblock(offset, now);
            }
            return;
        }
        self.enter(offset, Some(fields), record);
        self.place(offset, now);
        // If this record was reopened, it blocks the next record of its key again.
        let of_key = fields.key.and_then(|key| self.keys.get(&key));
        if let Some(next) = of_key.and_then(|of_key| of_key.range(offset.next()..).next().copied()) {
            self.place_unless_out(next, now);
        }
        if self.entries.len() >= self.records_max && !self.policy.order_by_key {
            self.evict();
        }
    }

    /// Evicts the record with the longest delay until it is due.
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
        let entry = Entry {
            since,
            failures,
            crashes: record.crashes(),
            returns,
            ready_at,
            fields,
            is_seen,
            offered_at: 0,
            state,
        };
        self.entries.insert(offset, entry);
    }

    /// Recomputes the state of a record that is not leased.
    fn place(&mut self, offset: Offset, now: TimestampMs) {
        let Some(entry) = self.entries.get(&offset) else { return };
        let until = entry.ready_at.max(entry.fields.deliver_at.unwrap_or(entry.ready_at));
        // A record is dead-lettered when it expires, even if its delay lasts longer.
        let until = until.min(entry.fields.expire_at.unwrap_or(until));
        let state = if self.is_blocked(offset, entry) {
            State::Blocked
        } else if until > now {
            State::Delayed(until)
        } else if offset < self.takeover.reach && entry.since <= self.takeover.at {
            State::Doubtful(self.side_of(entry))
        } else {
            State::Ready(self.side_of(entry))
        };
        if state == State::Ready(Side::Canary)
            && let Some(entry) = self.entries.get_mut(&offset).filter(|entry| entry.offered_at == 0)
        {
            entry.offered_at = now;
        }
        self.set(offset, state);
    }

    /// Whether another record with the same key precedes it or is leased.
    fn is_blocked(&self, offset: Offset, entry: &Entry) -> bool {
        let Some(key) = entry.fields.key else { return false };
        let first = self.keys.get(&key).and_then(|of_key| of_key.first());
        first.is_some_and(|first| *first < offset) || self.out.get(&key).is_some_and(|out| *out != offset)
    }

    fn set(&mut self, offset: Offset, state: State) {
        let Some(entry) = self.entries.get_mut(&offset) else { return };
        let goes_alone = entry.goes_alone(self.policy.max_deliveries);
        let (key, offer) = (entry.fields.key, (entry.offered_at, offset));
        let (class, previous) = (entry.fields.class, std::mem::replace(&mut entry.state, state));
        if self.is_ranked() {
            self.rank(offset, class, (previous, state));
        }
        match previous {
            State::Ready(side) => {
                self.lanes[side as usize].ready.remove(&offset);
                self.lanes[side as usize].alone.remove(&offset);
                self.split.offered.remove(&offer);
            }
            State::Leased(lease) => {
                self.leases.remove(&(lease.until, offset));
                self.held_alone.remove(&(lease.holder, offset));
                if let Some(held) = self.held.get_mut(&lease.holder) {
                    held.remove(&offset);
                    if held.is_empty() {
                        self.held.remove(&lease.holder);
                        if !matches!(state, State::Leased(next) if next.holder == lease.holder) {
                            self.crowded.remove(&lease.holder);
                        }
                    }
                }
                if let Some(key) = key.filter(|key| self.out.get(key) == Some(&offset)) {
                    self.out.remove(&key);
                }
            }
            State::Delayed(until) => _ = self.delayed.remove(&(until, offset)),
            State::Doubtful(_) => _ = self.doubtful.remove(&offset),
            State::Blocked => self.blocked -= 1,
        }
        match state {
            State::Ready(side) => {
                self.lanes[side as usize].ready.insert(offset);
                self.lanes[side as usize].alone.extend(goes_alone.then_some(offset));
                if side == Side::Canary {
                    self.split.offered.insert(offer);
                }
            }
            State::Leased(lease) => {
                self.leases.insert((lease.until, offset));
                let held = self.held.entry(lease.holder).or_default();
                held.insert(offset);
                self.crowded.extend((held.len() > 1).then_some(lease.holder));
                self.held_alone.extend(goes_alone.then_some((lease.holder, offset)));
                self.out.extend(key.map(|key| (key, offset)));
            }
            State::Delayed(until) => _ = self.delayed.insert((until, offset)),
            State::Doubtful(_) => _ = self.doubtful.insert(offset),
            State::Blocked => self.blocked += 1,
        }
    }

    /// Updates the rankings for a record's change of state.
    fn rank(&mut self, offset: Offset, class: Class, (previous, state): (State, State)) {
        if let State::Ready(side) | State::Doubtful(side) = previous {
            self.lanes[side as usize].ranking.remove(class, offset);
        }
        match (previous, state) {
            (State::Leased(_), State::Leased(_)) => {}
            (State::Leased(_), _) => self.count_lease(class.tenant, -1),
            (_, State::Leased(_)) => self.count_lease(class.tenant, 1),
            _ => {}
        }
        if let State::Ready(side) | State::Doubtful(side) = state {
            let leases = self.leases_of(class.tenant);
            self.lanes[side as usize].ranking.insert(class, offset, leases);
        }
    }

    /// Marks records whose delay has ended as ready. Returns whether there were any.
    pub fn advance_time(&mut self, now: TimestampMs) -> bool {
        let mut is_over = false;
        while let Some((_, offset)) = self.delayed.first().copied().filter(|(until, _)| *until <= now) {
            self.place(offset, now);
            is_over = true;
        }
        if let Some(due) = self.evicted.take_if(|all| all.until <= now) {
            self.rescan(due.from);
            is_over = true;
        }
        is_over
    }

    /// Removes the records below the group's first unsettled offset, except for leased ones. Returns whether there
    /// were any.
    pub fn trim(&mut self, start: Offset, now: TimestampMs) -> bool {
        self.releases = self.releases.split_off(&start);
        self.remove_unleased((Offset(0), start), now)
    }

    /// Removes the records of a range that are not leased. Returns whether there were any.
    pub fn remove_unleased(&mut self, (from, to): (Offset, Offset), now: TimestampMs) -> bool {
        let free = self.entries.range(from..to).filter(|(_, entry)| !matches!(entry.state, State::Leased(_)));
        let gone: Vec<Offset> = free.map(|(offset, _)| *offset).collect();
        gone.iter().for_each(|offset| self.settled(*offset, now));
        !gone.is_empty()
    }

    /// Whether a record can be delivered now, or might be after scanning up to `end`.
    pub fn may_have_records(&self, end: Offset) -> bool {
        self.has_room() && (self.cursor < end || self.has_spilled() || !self.lanes.iter().all(Lane::is_empty))
    }

    fn has_unknown_keys(&self) -> bool {
        self.policy.order_by_key && self.cursor < self.claimed_to
    }

    fn has_room(&self) -> bool {
        self.leases.len() < self.policy.max_in_flight as usize
    }

    /// A record's lease and the log index in its delivery id.
    pub fn lease(&self, offset: Offset) -> Option<(Lease, LogIndex)> {
        match self.entries.get(&offset) {
            Some(Entry { state: State::Leased(lease), since, .. }) => Some((*lease, *since)),
            _ => None,
        }
    }

    /// The log index in a record's delivery id, its number of failures, and its trace.
    pub fn known(&self, offset: Offset) -> Option<(LogIndex, u32, Option<TraceContext>)> {
        self.entries.get(&offset).map(|entry| (entry.since, entry.failures, entry.fields.trace))
    }

    /// Applies a replicated settlement that made a record available again.
    pub fn returned(&mut self, offset: Offset, record: &Record, now: TimestampMs) {
        let Some(entry) = self.entries.get_mut(&offset) else { return };
        // The record was rescanned after it returned, and may already be leased to the next worker.
        if record.since <= entry.since {
            return;
        }
        if !entry.is_seen {
            // Leave it to the scan, because its key may block it.
            return self.settled(offset, now);
        }
        let Record { since, failures, returns, ready_at, .. } = *record;
        (entry.since, entry.failures, entry.returns, entry.ready_at) = (since, failures, returns, ready_at);
        entry.crashes = record.crashes();
        entry.fields.deliver_at.take_if(|_| record.due().is_some());
        // End the lease first, so that the record no longer counts as the leased one of its key.
        self.set(offset, State::Blocked);
        self.place(offset, now);
        self.unblock(offset, now);
    }

    /// Removes a record that is settled or is about to be dead-lettered.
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

    /// Recomputes the state of the first record with the same key, which this one may block or unblock.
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

    /// When the first lease expires or, if deliveries wait for doubtful records, the grace period ends.
    pub fn next_due(&self) -> Option<Monotonic> {
        let grace = self.awaits_release().then_some(self.takeover.grace_until);
        self.next_expiry().into_iter().chain(grace).min()
    }

    /// When the first lease expires.
    pub fn next_expiry(&self) -> Option<Monotonic> {
        self.leases.first().map(|(until, _)| *until)
    }

    /// When the first delay ends.
    pub fn next_ready(&self) -> Option<TimestampMs> {
        let first = self.delayed.first().map(|(until, _)| *until);
        first.into_iter().chain(self.evicted.map(|all| all.until)).min()
    }
}

impl Entry {
    /// Whether it must be delivered alone. After any crash, this includes its last attempt.
    const fn goes_alone(&self, max_deliveries: u32) -> bool {
        self.crashes >= ALONE_FROM || (self.crashes > 0 && self.failures + 1 >= max_deliveries)
    }
}

#[cfg(test)]
mod tests;
