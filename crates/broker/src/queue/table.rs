//! The lease table: the leader's in-memory view of one group's next records in one partition, with the scan position and the
//! holder of each lease. It uses neither a clock, the log nor the store, so its rules are tested without them.
//!
//! 1. Records enter from the log or from the store ([`Table::learn`]), as `sources` requests them. Each one is ready,
//!    delayed, or blocked by an earlier record of its key.
//! 2. Those that would wait for long leave again, to be parked (`window`), or do not enter yet (`deferred`).
//! 3. Ready records are leased to workers ([`Table::pick`]), in log order or by priority and tenant (`order`).
//!    While attempts keep failing, circuit breakers withhold them (`gate`).
//! 4. The replicated outcome of a delivery is applied with [`Table::settled`] or [`Table::returned`].

mod breakers;
mod deferred;
mod deferring;
mod gate;
mod isolation;
mod keys;
mod leases;
mod lines;
mod order;
mod pick;
mod ranking;
mod sources;
mod split;
mod unique;
mod window;
mod withheld;

pub(super) use breakers::Breakers;
pub(super) use deferred::Part;
pub(super) use gate::Gate;
pub(super) use lines::FirstParked;
pub(super) use pick::{Acquire, Assignment};
pub(super) use ranking::Class;
pub(super) use sources::{LineRead, Query, Source};
pub(super) use window::{Admission, Outgoing};
pub(super) use withheld::Withheld;

use super::types::request::{PRIORITY_MAX, Side, StreamOptions};
use flotilla_machine::queue::parked::Fields;
use flotilla_machine::queue::{Policy, Record, Settings};
use flotilla_types::trace::TraceContext;
use flotilla_types::{LogIndex, Monotonic, Offset, TimestampMs};
use lines::Lines;
use split::{Lane, Split};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

/// Identifies a lease holder: the hash of a worker's member id, or a random number.
pub(super) type Holder = u64;

/// Two independent hashes of a key. With only one, a collision would occasionally skip a unique job.
pub(super) type UniqueKey = (u64, u64);

/// The holder of a lease that was restored without a stream.
pub(super) const NO_STREAM: Holder = 0;

/// The largest window of a table: twice the largest delivery.
pub(super) const WINDOW: usize = 2_048;

/// A worker's exclusive, time-limited hold on a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lease {
    pub holder: Holder,
    pub until: Monotonic,
    /// When the record was delivered, by the leader's clock.
    pub delivered_at: TimestampMs,
    /// The worker has yet to confirm, with an extension, that it starts processing the record.
    pub is_unconfirmed: bool,
    /// The holder's side. It is unknown for an inherited lease until its worker opens a stream.
    pub side: Option<Side>,
    /// An earlier leader granted it.
    pub is_inherited: bool,
}

impl Lease {
    pub const fn new(holder: Holder, until: Monotonic, delivered_at: TimestampMs) -> Self {
        Self { holder, until, delivered_at, is_unconfirmed: false, side: None, is_inherited: false }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Ready(Side),
    Leased(Lease),
    Delayed(TimestampMs),
    /// An earlier record of its key is not settled.
    Blocked,
    /// It is ready, but about to be parked.
    Surplus,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// A copy of the replicated state, like the next six fields.
    since: LogIndex,
    failures: u32,
    crashes: u32,
    was_released_in_batch: bool,
    returns: u32,
    ready_at: TimestampMs,
    is_replayed: bool,
    /// The size of its last delivery that `batch_limit` did not reduce, if this table made it.
    batch: Option<NonZeroU16>,
    fields: Fields,
    /// Whether the record has been scanned and matches the filter. If not, it is removed when its lease ends.
    is_seen: bool,
    /// When it first became ready for the canary; 0 until then.
    offered_at: TimestampMs,
    state: State,
}

/// A worker's latest stream.
#[derive(Debug)]
struct Stream {
    number: u64,
    options: StreamOptions,
    /// When it last requested records, if the group has priorities.
    polled_at: TimestampMs,
    /// Expired leases that have not been reported to the worker yet.
    lost: Vec<(Offset, LogIndex)>,
    /// The same for the leases of cancelled jobs.
    cancelled: Vec<(Offset, LogIndex)>,
}

/// The records that are not leased and cannot be delivered now, by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub delayed: u64,
    pub blocked: u64,
    pub expired: u64,
    /// The earliest due time of any record.
    pub first_due: Option<TimestampMs>,
}

#[derive(Debug, Default)]
pub(super) struct Table {
    policy: Policy,
    settings: Settings,
    /// The number of waiting records that it aims to keep: of the ready ones of each priority, of the blocked ones, and of
    /// the delayed ones.
    window: usize,
    /// The largest window since the table was last shrunk.
    sized_for: usize,
    /// The number of tenants that may be unable to receive a job.
    withheld_max: usize,
    pub deferred: deferred::Deferred,
    /// All records below this offset have been scanned.
    cursor: Offset,
    /// The cursor, or the highest offset if no open record follows it.
    unread_from: Offset,
    /// The lowest offset that was reopened since the current scan started.
    reopened: Option<Offset>,
    /// The offset after the last lease that preceded its scan. The keys of leases are known once the cursor has reached it.
    claimed_to: Offset,
    entries: BTreeMap<Offset, Entry>,
    lanes: [Lane; 2],
    split: Split,
    /// Those that can be parked, and the replayed ones.
    delayed: [BTreeSet<(TimestampMs, Offset)>; 2],
    /// No record expires before this time.
    expires_from: TimestampMs,
    leases: BTreeSet<(Monotonic, Offset)>,
    held: BTreeMap<Holder, BTreeSet<Offset>>,
    /// The leased records that are delivered alone.
    held_alone: BTreeSet<(Holder, Offset)>,
    /// The holders that have had several leases at once since they last had none.
    crowded: BTreeSet<Holder>,
    /// The records of each key, if the group orders by key.
    keys: BTreeMap<u64, BTreeSet<Offset>>,
    /// The records by the two hashes of their key, if the group skips duplicates.
    unique: BTreeSet<(UniqueKey, Offset)>,
    /// The leased record of each key.
    out: BTreeMap<u64, Offset>,
    streams: BTreeMap<Holder, Stream>,
    /// The group's circuit breakers, and the number that identifies this partition to them.
    breakers: Arc<Breakers>,
    partition: u64,
    /// The number of probes that were delivered, and those that are still leased.
    probes: usize,
    running_probes: BTreeSet<Offset>,
    /// How often workers have released each unsettled record.
    releases: BTreeMap<Offset, u32>,
    /// The records to park.
    outgoing: BTreeSet<Offset>,
    /// Where the parked ready jobs of each priority are.
    lines: [Lines; PRIORITY_MAX as usize + 1],
    /// No parked job is due before this time.
    next_timer: Option<TimestampMs>,
    /// Whether more parked jobs were due than the last step could take.
    is_overdue: bool,
    /// The first parked job of each key that has records in the table, or whose first parked job is blocked.
    parked_keys: BTreeMap<u64, FirstParked>,
    /// The keys whose first parked job is blocked, although nothing precedes it anymore.
    waiting_keys: BTreeSet<u64>,
    /// The number of leases of each tenant, if the table is ranked.
    tenant_leases: BTreeMap<u64, u32>,
    /// The number of records that `pick` has leased.
    pub deliveries: u64,
    /// Whether the previous request ended before it had taken the parked jobs that it needed.
    pub is_refilling: bool,
}

impl Table {
    pub fn new(policy: Policy, start: Offset) -> Self {
        let (withheld_max, unread_from) = (policy.max_in_flight as usize, Offset(u64::MAX));
        let (window, cursor, expires_from) = (WINDOW, start, TimestampMs::MAX);
        Self { policy, window, withheld_max, cursor, unread_from, expires_from, ..Self::default() }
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
        // These settings may isolate other records.
        let leased: Vec<_> =
            self.leased().filter_map(|offset| Some((offset, self.lease(offset)?.0))).collect();
        let limits = self.limits();
        let alone = leased.into_iter().filter(|(offset, _)| self.entries[offset].goes_alone(limits));
        self.held_alone = alone.map(|(offset, lease)| (lease.holder, offset)).collect();
        if self.is_ranked() {
            // The tenants of the leased records are unknown until they are scanned.
            self.count_lease(Class::default().tenant, self.leases.len() as i32);
        }
        self
    }

    /// A new table with another policy. Workers keep their leases, and all other records are rescanned.
    pub fn with_policy(&mut self, policy: Policy, start: Offset) -> Self {
        let mut table = Self::new(policy, start).with_breakers(Arc::clone(&self.breakers), self.partition);
        table.running_probes = std::mem::take(&mut self.running_probes);
        table.set_window(self.window);
        table.releases = std::mem::take(&mut self.releases);
        table.streams = std::mem::take(&mut self.streams);
        for (_, offset) in &self.leases {
            let Some(entry) = self.entries.get(offset) else { continue };
            table.claimed_to = table.claimed_to.max(offset.next());
            let (fields, state) = (Fields::default(), State::Blocked);
            table.entries.insert(*offset, Entry { fields, is_seen: false, offered_at: 0, state, ..*entry });
            table.set(*offset, entry.state);
        }
        table.crowded = std::mem::take(&mut self.crowded);
        table
    }

    /// All records below this offset have been scanned.
    pub fn cursor(&self) -> Offset {
        self.cursor
    }

    pub fn records(&self) -> usize {
        self.entries.len()
    }

    /// The number of records from `from` on.
    pub fn records_from(&self, from: Offset) -> usize {
        self.entries.range(from..).count()
    }

    /// The fields of a record, if the table has them.
    pub fn fields(&self, offset: Offset) -> Option<&Fields> {
        self.entries.get(&offset).filter(|entry| entry.is_seen).map(|entry| &entry.fields)
    }

    /// The records of a range whose fields the table has.
    pub fn fields_between(&self, (from, to): (Offset, Offset)) -> impl Iterator<Item = (Offset, &Fields)> {
        let entries = self.entries.range(from..to.max(from));
        entries.filter(|(_, entry)| entry.is_seen).map(|(offset, entry)| (*offset, &entry.fields))
    }

    /// Advances the cursor to `offset`, but not past a record that was reopened during the scan.
    pub fn scanned_to(&mut self, offset: Offset) {
        let cursor = self.cursor.max(offset);
        self.cursor = self.reopened.map_or(cursor, |reopened| cursor.min(reopened));
    }

    /// Moves the cursor back to a record that has been reopened.
    pub fn rescan(&mut self, offset: Offset) {
        self.cursor = self.cursor.min(offset);
        self.reopened = Some(self.reopened.map_or(offset, |reopened| reopened.min(offset)));
    }

    /// Whether the scan has passed an open record that is not in the table, which means that a result was missed.
    pub fn misses(&self, open: Offset) -> bool {
        open < self.cursor
            && !self.entries.contains_key(&open)
            && !self.deferred.ranges().any(|(from, to)| (from..to).contains(&open))
    }

    /// Adds an unsettled record, with its replicated state in cluster time.
    pub fn learn(&mut self, offset: Offset, mut fields: Fields, record: &Record, now: TimestampMs) {
        if record.is_replayed {
            (fields.deliver_at, fields.expire_at) = (None, None);
        }
        fields.deliver_at = due_of(record).or(fields.deliver_at);
        self.expires_from = self.expires_from.min(fields.expire_at.unwrap_or(TimestampMs::MAX));
        self.unique.extend(self.unique_key(&fields).map(|key| (key, offset)));
        let key = self.key_of(&fields);
        if let Some(key) = key {
            self.keys.entry(key).or_default().insert(offset);
        }
        if let Some(entry) = self.entries.get_mut(&offset) {
            // The entry may stem from a lease that preceded the scan.
            let counted_for = entry.fields.tenant;
            (entry.fields, entry.is_seen) = (fields, true);
            if matches!(entry.state, State::Leased(_)) {
                self.out.extend(key.map(|key| (key, offset)));
                if counted_for != fields.tenant {
                    self.count_lease(counted_for, -1);
                    self.count_lease(fields.tenant, 1);
                }
                // It blocks an earlier record of its key that was replayed.
                self.unblock(offset, now);
            }
        } else {
            self.enter(offset, Some(fields), record);
            self.place(offset, now);
            if self.entries[&offset].keeps_order() {
                self.await_deferred(offset, &fields);
            }
        }
        // The next record of its key is known already if it was parked, or if this one was reopened.
        let of_key = key.and_then(|key| self.keys.get(&key));
        if let Some(next) = of_key.and_then(|of_key| of_key.range(offset.next()..).next().copied()) {
            self.place_unless_out(next, now);
        }
    }

    /// Like `learn`, for a record that the group's filter excludes. If it is leased, it blocks its key until the lease ends.
    pub fn learn_excluded(&mut self, offset: Offset, fields: Fields, record: &Record, now: TimestampMs) {
        if record.is_replayed || self.lease(offset).is_some() {
            self.learn(offset, fields, record, now);
            self.entries.entry(offset).and_modify(|entry| entry.is_seen = record.is_replayed);
        }
    }

    fn enter(&mut self, offset: Offset, fields: Option<Fields>, record: &Record) {
        let Record { since, failures, returns, ready_at, is_replayed, .. } = *record;
        let (is_seen, fields, state) = (fields.is_some(), fields.unwrap_or_default(), State::Blocked);
        let entry = Entry {
            since,
            failures,
            crashes: record.crashes(),
            was_released_in_batch: record.was_released_in_batch(),
            batch: None,
            returns,
            ready_at,
            is_replayed,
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
        let until = entry.delayed_until();
        let state = if self.is_blocked(offset, entry) {
            State::Blocked
        } else if until > now {
            State::Delayed(until)
        } else if entry.state == State::Surplus {
            State::Surplus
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

    fn set(&mut self, offset: Offset, state: State) {
        let limits = self.limits();
        let Some(entry) = self.entries.get_mut(&offset) else { return };
        let goes_alone = entry.goes_alone(limits);
        let key = entry.fields.key.filter(|_| self.policy.order_by_key);
        let (offer, delays) = ((entry.offered_at, offset), usize::from(entry.is_replayed));
        let (class, previous) = (entry.class(), std::mem::replace(&mut entry.state, state));
        if matches!(state, State::Ready(_) | State::Leased(_)) {
            self.outgoing.remove(&offset);
        }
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
                if !matches!(state, State::Leased(_)) && self.running_probes.remove(&offset) {
                    self.breakers.end_probe(self.job(offset));
                }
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
            State::Delayed(until) => _ = self.delayed[delays].remove(&(until, offset)),
            State::Blocked | State::Surplus => {}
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
            State::Delayed(until) => _ = self.delayed[delays].insert((until, offset)),
            State::Blocked | State::Surplus => {}
        }
    }

    /// Updates the rankings for a record's change of state.
    fn rank(&mut self, offset: Offset, class: Class, (previous, state): (State, State)) {
        if let State::Ready(side) = previous {
            self.lanes[side as usize].ranking.remove(class, offset);
        }
        match (previous, state) {
            (State::Leased(_), State::Leased(_)) => {}
            (State::Leased(_), _) => self.count_lease(class.tenant, -1),
            (_, State::Leased(_)) => self.count_lease(class.tenant, 1),
            _ => {}
        }
        if let State::Ready(side) = state {
            let leases = self.leases_of(class.tenant);
            self.lanes[side as usize].ranking.insert(class, offset, leases);
        }
        self.check_line(class);
    }

    /// Marks records whose delay has ended as ready. Returns whether there were any.
    pub fn advance_time(&mut self, now: TimestampMs) -> bool {
        let mut is_over = false;
        while let Some((_, offset)) = self.first_delayed().filter(|(until, _)| *until <= now) {
            self.place(offset, now);
            is_over = true;
        }
        is_over
    }

    fn first_delayed(&self) -> Option<(TimestampMs, Offset)> {
        self.delayed.iter().filter_map(BTreeSet::first).min().copied()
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
        self.has_room()
            && (self.cursor < end || self.has_parked_ready() || !self.lanes.iter().all(Lane::is_empty))
    }

    fn has_unknown_keys(&self) -> bool {
        self.policy.order_by_key && self.cursor < self.claimed_to
    }

    pub fn has_room(&self) -> bool {
        self.leases.len() < self.policy.max_in_flight as usize
    }

    /// A record's lease and the log index in its delivery id.
    pub fn lease(&self, offset: Offset) -> Option<(Lease, LogIndex)> {
        match self.entries.get(&offset) {
            Some(Entry { state: State::Leased(lease), since, .. }) => Some((*lease, *since)),
            _ => None,
        }
    }

    /// The log index in a record's delivery id, and its number of failures.
    pub fn known(&self, offset: Offset) -> Option<(LogIndex, u32)> {
        self.entries.get(&offset).map(|entry| (entry.since, entry.failures))
    }

    pub fn trace(&self, offset: Offset) -> Option<TraceContext> {
        self.entries.get(&offset)?.fields.trace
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
        (entry.crashes, entry.was_released_in_batch) = (record.crashes(), record.was_released_in_batch());
        entry.fields.deliver_at = due_of(record).or(entry.fields.deliver_at);
        // End the lease first, so that the record no longer counts as the leased one of its key.
        self.set(offset, State::Blocked);
        self.place(offset, now);
        self.unblock(offset, now);
    }

    /// Removes a record that is settled or is about to be dead-lettered.
    pub fn settled(&mut self, offset: Offset, now: TimestampMs) {
        self.releases.remove(&offset);
        let has_deferred = self.deferred.ranges().next().is_some();
        let fields = if has_deferred { self.fields(offset).copied() } else { None };
        self.remove(offset, now);
        if let Some(fields) = fields {
            self.wake_deferred(&fields);
        }
    }

    fn remove(&mut self, offset: Offset, now: TimestampMs) {
        self.set(offset, State::Blocked);
        self.outgoing.remove(&offset);
        let Some(Entry { fields, .. }) = self.entries.remove(&offset) else { return };
        if let Some(key) = self.unique_key(&fields) {
            self.unique.remove(&(key, offset));
        }
        if let Some(key) = self.key_of(&fields) {
            self.forget_key(offset, key, now);
        }
    }

    fn place_unless_out(&mut self, offset: Offset, now: TimestampMs) {
        if self.lease(offset).is_none() {
            self.place(offset, now);
        }
    }

    /// The number of leases.
    pub fn acquired(&self) -> usize {
        self.leases.len()
    }

    /// Visits every record.
    pub fn counts(&self, now: TimestampMs) -> Counts {
        let mut counts = Counts::default();
        for entry in self.entries.values().filter(|entry| entry.is_seen) {
            match entry.state {
                State::Leased(_) => {}
                _ if entry.is_expired(now) => counts.expired += 1,
                State::Delayed(_) => counts.delayed += 1,
                State::Blocked => counts.blocked += 1,
                State::Ready(_) | State::Surplus => {}
            }
            let due = entry.fields.due();
            counts.first_due = Some(counts.first_due.map_or(due, |first| first.min(due)));
        }
        counts
    }

    /// Whether [`Table::expired`] may find a record.
    pub fn may_have_expired(&self, now: TimestampMs) -> bool {
        self.expires_from <= now
    }

    /// The expired records that no worker holds, each with the log index of its delivery id.
    pub fn expired(&mut self, now: TimestampMs) -> Vec<(Offset, LogIndex)> {
        if !self.may_have_expired(now) {
            return Vec::new();
        }
        let times = self.entries.values().filter_map(|entry| entry.fields.expire_at);
        self.expires_from = times.min().unwrap_or(TimestampMs::MAX);
        let free = self.entries.iter().filter(|(_, entry)| !matches!(entry.state, State::Leased(_)));
        free.filter(|(_, entry)| entry.is_expired(now))
            .map(|(offset, entry)| (*offset, entry.since))
            .collect()
    }

    /// When the first lease expires.
    pub fn next_expiry(&self) -> Option<Monotonic> {
        self.leases.first().map(|(until, _)| *until)
    }

    /// When the first delay ends, including those of parked jobs unless workers have enough to do.
    pub fn next_ready(&self) -> Option<TimestampMs> {
        let parked = self.next_timer.filter(|_| !self.has_full_window());
        let deferred = self.deferred_times().map(|(due, _)| due);
        self.first_delayed().map(|(until, _)| until).into_iter().chain(parked).chain(deferred).min()
    }
}

/// The time to which a record was snoozed or rescheduled. It replaces its producer's delivery time.
fn due_of(record: &Record) -> Option<TimestampMs> {
    record.due().map(|due| due.min(record.ready_at))
}

impl Entry {
    const fn class(&self) -> Class {
        Class::of(&self.fields)
    }

    /// Whether it keeps its place in its tenant's log order.
    const fn keeps_order(&self) -> bool {
        self.returns == 0 && self.fields.deliver_at.is_none() && !self.is_replayed
    }

    /// A record is dead-lettered when it expires, even if its delay lasts longer.
    fn delayed_until(&self) -> TimestampMs {
        let until = self.ready_at.max(self.fields.deliver_at.unwrap_or(self.ready_at));
        until.min(self.fields.expire_at.unwrap_or(until))
    }

    fn is_expired(&self, now: TimestampMs) -> bool {
        self.fields.expire_at.is_some_and(|at| at <= now)
    }
}

#[cfg(test)]
mod tests;
