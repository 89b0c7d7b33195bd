//! Decides which records leave the table to be parked. **A record stays only if it is among the next to be delivered.**
//!
//! | State | It stays if |
//! | --- | --- |
//! | ready | no parked job of its line precedes it, and its line has less than its share of the window |
//! | blocked | no parked job of its key precedes it, and its key has less than its share |
//! | delayed | it is due within [`SOON_MS`], and among the first half of a window of those |
//!
//! A replayed record always stays, and the number of those is limited.

use super::lines::Extent;
use super::{Class, Entry, FirstParked, PRIORITY_MAX, State, Table};
use flotilla_machine::queue::parked::{Fields, Place};
use flotilla_types::{LogIndex, Offset, TimestampMs};

/// A shorter delay is not worth two commits.
const SOON_MS: i64 = 2_000;
/// Fewer jobs are not worth a step.
const PAGE_MIN: usize = 128;

/// Which of the records that enter the table stay in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) enum Admission {
    Always,
    /// They are the next ones of their lines. Those that are ready stay.
    Next,
    IfRoom,
    Never,
}

/// A record to park.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) struct Outgoing {
    pub offset: Offset,
    pub since: LogIndex,
    pub fields: Fields,
    pub place: Place,
}

impl Table {
    pub fn window(&self) -> usize {
        self.window
    }

    /// The number of jobs that a worker's step brings into the table.
    pub fn page(&self) -> usize {
        self.window.max(PAGE_MIN)
    }

    /// Records that exceed a smaller window stay until [`Table::shrink`].
    pub fn set_window(&mut self, window: usize) {
        (self.window, self.sized_for) = (window, self.sized_for.max(window));
        self.withheld_max = self.policy.max_in_flight as usize;
        if window < self.withheld_max {
            let failing = self.breakers.open_count();
            self.withheld_max = self.withheld_max.min(window + self.leases.len() + failing);
        }
    }

    pub fn is_oversized(&self) -> bool {
        self.sized_for > 2 * self.window
    }

    /// Reduces the table to its window. In log order, ready records that are `only_logged` leave without being parked.
    pub fn shrink(&mut self, only_logged: impl Fn(Offset) -> bool, now: TimestampMs) {
        self.sized_for = self.window;
        for priority in 0..=PRIORITY_MAX {
            if self.lines(priority).starts.len().max(self.classes_of(priority)) > self.lines_max() {
                self.start_turns(priority);
            }
        }
        let is_plain = !self.is_ranked() && !self.depends_on_keys();
        for offset in self.entries.keys().rev().copied().collect::<Vec<_>>() {
            let Entry { state, since, fields, .. } = self.entries[&offset];
            let is_new =
                matches!(state, State::Ready(_)) && since == LogIndex(0) && fields.expire_at.is_none();
            if is_plain && is_new && self.ready_count() > self.window && only_logged(offset) {
                self.remove(offset, now);
                self.rescan(offset);
            } else {
                self.limit(offset, false, now);
            }
        }
    }

    /// Whether a job is due so late that it is parked in any case.
    pub fn is_far(fields: &Fields, now: TimestampMs) -> bool {
        let until = fields.deliver_at.map(|at| at.min(fields.expire_at.unwrap_or(at)));
        until.is_some_and(|until| until > now.saturating_add(SOON_MS))
    }

    /// Decides whether a record that has just entered stays.
    pub fn admit(&mut self, offset: Offset, admission: Admission, now: TimestampMs) {
        match admission {
            Admission::Always => {}
            Admission::Next | Admission::IfRoom => self.limit(offset, admission == Admission::Next, now),
            Admission::Never => self.send_out(offset),
        }
    }

    /// The ready records of a class after an offset, if the table is ranked.
    pub(super) fn later_of(&self, class: Class, offset: Offset) -> impl Iterator<Item = Offset> {
        self.lanes
            .iter()
            .flat_map(move |lane| lane.ranking.records(class).rev().take_while(move |later| *later > offset))
    }

    /// Whether a ranked table would keep another ready record.
    pub(super) fn has_share_for(&self, offset: Offset, class: Class) -> bool {
        !self.follows_line(offset, class)
            && match self.count_of(class) {
                0 => self.classes_of(class.priority) < self.lines_max(),
                count => count < self.share(class.priority),
            }
    }

    fn follows_line(&self, offset: Offset, class: Class) -> bool {
        let lines = self.lines(class.priority);
        lines.extent != Extent::Few || lines.starts.get(&class.tenant).is_some_and(|start| *start < offset)
    }

    /// Marks a new record to be parked, unless it may stay. With `is_needed`, it may if it is ready.
    pub fn limit(&mut self, offset: Offset, is_needed: bool, now: TimestampMs) {
        let Some(entry) = self.entries.get(&offset) else { return };
        let stays = match entry.state {
            State::Leased(_) | State::Surplus => true,
            State::Ready(_) => is_needed || self.admits(offset, entry.class()),
            State::Delayed(until) => {
                until <= now.saturating_add(SOON_MS) && self.delayed[0].len() <= self.window
            }
            State::Blocked => self.key_of(&entry.fields).is_none_or(|key| self.admits_blocked(offset, key)),
        };
        if !stays {
            self.send_out(offset);
            // A new leader can have a tenant's later jobs before it reads the earlier ones.
            if let Some(entry) =
                self.entries.get(&offset).filter(|of| of.state == State::Surplus && of.keeps_order())
            {
                self.later_of(entry.class(), offset)
                    .collect::<Vec<_>>()
                    .into_iter()
                    .for_each(|later| self.send_out(later));
            }
        }
    }

    fn admits(&mut self, offset: Offset, class: Class) -> bool {
        if self.follows_line(offset, class) {
            return false;
        }
        if !self.is_ranked() {
            return self.ready_count() <= 2 * self.window;
        }
        if self.count_of(class) == 1 && self.classes_of(class.priority) > self.lines_max() {
            self.start_turns(class.priority);
            return false;
        }
        self.count_of(class) <= self.share(class.priority)
    }

    fn admits_blocked(&self, offset: Offset, key: u64) -> bool {
        let Some(of_key) = self.keys.get(&key) else { return true };
        let follows_outgoing =
            of_key.range(..offset).next_back().is_some_and(|last| self.outgoing.contains(last));
        !follows_outgoing && !self.follows_parked(key, offset) && of_key.len() <= self.key_share(0)
    }

    /// The number of records that a key may have, if this many keys are added.
    pub(super) fn key_share(&self, added: usize) -> usize {
        (self.window / (self.keys.len() + added).max(1)).max(2)
    }

    /// Marks a record to be parked, together with the later ones of its key.
    pub fn send_out(&mut self, offset: Offset) {
        let Some(entry) = self.entries.get(&offset).copied().filter(Entry::can_be_parked) else { return };
        if matches!(entry.state, State::Ready(_)) {
            self.set(offset, State::Surplus);
            self.outgoing.insert(offset);
            self.add_to_line(entry.class(), offset);
        }
        self.outgoing.insert(offset);
        let of_key = self.key_of(&entry.fields).and_then(|key| self.keys.get(&key));
        for later in of_key.into_iter().flat_map(|of_key| of_key.range(offset.next()..)) {
            if self.entries.get(later).is_some_and(Entry::can_be_parked) && !self.outgoing.insert(*later) {
                break;
            }
        }
    }

    /// Keeps a record that could not be parked.
    pub fn keep(&mut self, offset: Offset, now: TimestampMs) {
        if self.outgoing.remove(&offset) {
            self.set(offset, State::Blocked);
            self.place(offset, now);
        }
    }

    /// Whether enough records wait to be parked that no further ones may enter.
    pub fn must_park(&self) -> bool {
        self.outgoing.len() >= self.window / 2 || self.delayed[0].len() > self.window
    }

    /// Whether [`Table::next_outgoing`] has any record.
    pub fn has_outgoing(&self, now: TimestampMs) -> bool {
        !self.outgoing.is_empty() || self.delayed[0].last().is_some_and(|last| self.leaves(*last, 0, now))
    }

    /// Whether a delayed record leaves, given that this many later ones do.
    fn leaves(&self, (until, _): (TimestampMs, Offset), later: usize, now: TimestampMs) -> bool {
        let is_crowded =
            self.delayed[0].len() > self.window && self.delayed[0].len() - later > self.window / 2;
        is_crowded || until > now.saturating_add(SOON_MS)
    }

    /// The number of jobs that may be taken before they are due.
    pub fn room_for_delayed(&self) -> usize {
        (self.window / 2).saturating_sub(self.delayed[0].len())
    }

    /// Up to `max` records to park, in log order. They stay in the table until [`Table::parked`].
    pub fn next_outgoing(&mut self, max: usize, now: TimestampMs) -> Vec<Outgoing> {
        let latest =
            self.delayed[0].iter().rev().enumerate().take_while(|(later, of)| self.leaves(**of, *later, now));
        for offset in latest.map(|(_, (_, offset))| *offset).collect::<Vec<_>>() {
            self.send_out(offset);
        }
        self.outgoing.iter().take(max).filter_map(|offset| self.outgoing_at(*offset, now)).collect()
    }

    /// `None` unless the record is marked to be parked.
    pub fn outgoing_at(&self, offset: Offset, now: TimestampMs) -> Option<Outgoing> {
        let entry = self.entries.get(&offset).filter(|_| self.outgoing.contains(&offset))?;
        let place = match entry.delayed_until() {
            _ if entry.is_expired(now) => Place::Expired,
            _ if self.is_blocked(offset, entry) => Place::Blocked,
            until if until > now => Place::Delayed(until),
            _ => Place::Ready,
        };
        Some(Outgoing { offset, since: entry.since, fields: entry.fields, place })
    }

    /// Records that a job is parked, and removes it unless a worker has claimed it.
    pub fn parked(&mut self, offset: Offset, (fields, place): (&Fields, Place), now: TimestampMs) {
        if let Some(key) = self.key_of(fields).filter(|_| !matches!(place, Place::Expired | Place::Dead))
            && !self.follows_parked(key, offset)
        {
            self.parked_keys.insert(key, FirstParked { offset, is_blocked: place == Place::Blocked });
        }
        if self.lease(offset).is_none() {
            self.remove(offset, now);
        }
        match place {
            Place::Delayed(until) => {
                self.next_timer = Some(self.next_timer.map_or(until, |next| next.min(until)));
            }
            Place::Ready => self.add_to_line(Class::of(fields), offset),
            Place::Blocked | Place::Expired | Place::Dead => {}
        }
    }
}

impl Entry {
    fn can_be_parked(&self) -> bool {
        !self.is_replayed && !matches!(self.state, State::Leased(_))
    }
}
