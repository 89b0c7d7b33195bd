//! The offsets of a member's partitions: handed out, processed, committed. Pure, so that the promise "a
//! committed offset never goes back without a seek" is tested without a network.

use crate::consumer::Position;
use flotilla_types::{Offset, PartitionId, Term, TopicName};
use std::collections::BTreeMap;

/// A partition by name.
pub(crate) type Key = (TopicName, PartitionId);

/// What may be done with a partition now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Assigned; the listener has not heard of it yet, and nothing is read.
    Prepared,
    /// Read and handed out.
    Active,
    /// Being revoked: nothing more is handed out, and the application has yet to finish what it was given.
    Draining,
}

/// One partition while this member has it.
#[derive(Clone, Debug)]
struct Held {
    /// This holding; the same partition assigned again is another one.
    serial: u64,
    /// Changes with every seek, so that what was fetched for an earlier place is recognised.
    reading: u64,
    assignment_epoch: i64,
    /// The topic id that its offsets belong to, if known.
    topic_id: Option<String>,
    stage: Stage,
    /// `None`: nothing is committed, and the application has to say where to begin.
    start: Option<Position>,
    /// The leader epoch in which `start` was reached, if it is known.
    start_epoch: Option<Term>,
    /// The coordinator is being asked where it is committed; nothing is read until then.
    awaited: bool,
    /// Where to read from if nothing is committed.
    otherwise: Option<Position>,
    /// Where that turned out to be.
    origin: Option<Offset>,
    paused: bool,
    /// After the last record that the application was given.
    handed: Option<(Offset, Option<Term>)>,
    /// After the last record that the application is done with.
    processed: Option<(Offset, Option<Term>)>,
    /// What the coordinator has.
    committed: Option<Offset>,
    /// Nothing was handed out between what is committed and `handed`: those records are left out.
    passed: bool,
    /// A seek or a truncation moved the position, so the next offset commit may go back.
    rewound: bool,
}

/// A partition's start as the coordinator and the options say it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Begin {
    pub(crate) assignment_epoch: i64,
    pub(crate) topic_id: Option<String>,
    pub(crate) committed: Option<Offset>,
    /// The leader epoch that was committed with the offset.
    pub(crate) leader_epoch: Option<Term>,
    /// Where to read from if nothing is committed; `None`: the application has to say.
    pub(crate) otherwise: Option<Position>,
    /// What is committed may be out of date: a transaction of the last owner may be about to move it.
    pub(crate) stable: bool,
}

/// An offset on its way to the coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pending {
    pub(crate) key: Key,
    pub(crate) serial: u64,
    /// Changes with a seek, as that of the partition.
    pub(crate) reading: u64,
    pub(crate) offset: Offset,
    pub(crate) leader_epoch: Option<Term>,
    pub(crate) topic_id: Option<String>,
    pub(crate) metadata: String,
}

/// What the reader should be doing for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reading {
    pub(crate) number: u64,
    pub(crate) start: Option<Position>,
    pub(crate) epoch: Option<Term>,
    pub(crate) paused: bool,
}

/// All partitions of a member.
#[derive(Clone, Debug, Default)]
pub(crate) struct SubscriptionState {
    held: BTreeMap<Key, Held>,
    /// Handed out since the application last asked.
    outstanding: Vec<Key>,
    next: u64,
    version: u64,
    /// A partition went away with records in hand whose positions were not committed.
    torn: bool,
}

impl SubscriptionState {
    /// Rises whenever the reader has to do something else.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    fn number(&mut self) -> u64 {
        self.next += 1;
        self.version += 1;
        self.next
    }

    /// Takes a partition, from its committed offset if it has one. One that is held already starts again.
    pub(crate) fn assign(&mut self, key: Key, begin: Begin) {
        let serial = self.number();
        let start = begin.committed.map(Position::Offset).or(begin.otherwise);
        let paused = self.held.get(&key).is_some_and(|held| held.paused);
        self.torn |= self.held.get(&key).is_some_and(Held::has_uncommitted);
        let held = Held {
            serial,
            reading: serial,
            assignment_epoch: begin.assignment_epoch,
            topic_id: begin.topic_id,
            stage: Stage::Prepared,
            start,
            start_epoch: begin.committed.and(begin.leader_epoch),
            awaited: begin.stable,
            otherwise: begin.otherwise,
            origin: None,
            paused,
            handed: None,
            processed: None,
            committed: begin.committed,
            passed: false,
            rewound: false,
        };
        self.held.insert(key, held);
    }

    /// Reads what was assigned, of these.
    pub(crate) fn activate(&mut self, which: impl Fn(&Key) -> bool) {
        self.version += 1;
        for (_, held) in self.held.iter_mut().filter(|(key, _)| which(key)) {
            if held.stage == Stage::Prepared {
                held.stage = Stage::Active;
            }
        }
    }

    /// Hands nothing more out of these.
    pub(crate) fn drain(&mut self, which: impl Fn(&Key) -> bool) {
        self.version += 1;
        for (_, held) in self.held.iter_mut().filter(|(key, _)| which(key)) {
            held.stage = Stage::Draining;
        }
    }

    /// Whether the application is done with everything it was given of a partition.
    pub(crate) fn is_drained(&self, key: &Key) -> bool {
        self.held.get(key).is_none_or(|held| held.handed.is_none() || held.handed == held.processed)
    }

    /// Forgets a partition.
    pub(crate) fn remove(&mut self, key: &Key) {
        self.version += 1;
        self.torn |= self.held.remove(key).is_some_and(|held| held.has_uncommitted());
    }

    /// Forgets all partitions, and returns them.
    pub(crate) fn clear(&mut self) -> Vec<Key> {
        self.version += 1;
        self.torn |= self.held.values().any(Held::has_uncommitted);
        std::mem::take(&mut self.held).into_keys().collect()
    }

    /// Every partition, with the epoch it was assigned at.
    pub(crate) fn owned(&self) -> BTreeMap<Key, i64> {
        self.held.iter().map(|(key, held)| (key.clone(), held.assignment_epoch)).collect()
    }

    /// What the reader should be reading.
    pub(crate) fn readable(&self) -> BTreeMap<Key, Reading> {
        let reading = |held: &Held| Reading {
            number: held.reading,
            start: held.start,
            epoch: held.start_epoch,
            paused: held.paused,
        };
        let active = self.held.iter().filter(|(_, held)| held.stage == Stage::Active && !held.awaited);
        active.map(|(key, held)| (key.clone(), reading(held))).collect()
    }

    /// Notes that the application gets the records before `next`. False if it must not: the partition is
    /// being revoked, or a seek moved it. (A pause is the reader's to keep: refused here, records that it has
    /// already passed over would be left out.)
    pub(crate) fn hand_out(&mut self, key: &Key, reading: u64, next: Offset, epoch: Term) -> bool {
        let held = self.held.get_mut(key);
        let Some(held) = held.filter(|held| held.stage == Stage::Active && held.reading == reading) else {
            return false;
        };
        held.handed = Some((next, Some(epoch)));
        held.passed = false;
        self.outstanding.push(key.clone());
        true
    }

    /// Notes that the reader has gone on to `next` over records that are left out.
    pub(crate) fn pass(&mut self, key: &Key, reading: u64, next: Offset, epoch: Option<Term>) {
        let held = self.held.get_mut(key);
        let Some(held) = held.filter(|held| held.stage == Stage::Active && held.reading == reading) else {
            return;
        };
        held.passed = !held.has_uncommitted();
        let before = held.handed.or(held.processed);
        let place = Some((next, epoch.or(before.and_then(|(_, epoch)| epoch))));
        if held.handed.is_none() || held.handed == held.processed {
            held.processed = place; // nothing is in hand
        }
        held.handed = place;
    }

    /// Moves back to `to`, where the log diverged in a forced recovery. Records below it that the application is still
    /// processing stay uncommitted.
    pub(crate) fn truncate(&mut self, key: &Key, reading: u64, to: Offset, epoch: Option<Term>) {
        self.pass(key, reading, to, epoch);
        // A new number, so that the response to a commit of the lost position does not clear `rewound`.
        let number = self.number();
        let held = self.held.get_mut(key);
        let Some(held) = held.filter(|held| held.stage == Stage::Active && held.reading == reading) else {
            return;
        };
        held.reading = number;
        (held.start, held.start_epoch) = (Some(Position::Offset(to)), epoch);
        held.origin = held.origin.map(|origin| origin.min(to));
        if held.processed.is_some_and(|(processed, _)| processed >= to) {
            held.processed = held.handed;
        }
        held.rewound = true;
    }

    /// The application polls, so it is done with what it has. True if a revocation waits for that.
    pub(crate) fn all_processed(&mut self) -> bool {
        let mut awaited = false;
        for key in self.outstanding.drain(..) {
            if let Some(held) = self.held.get_mut(&key)
                && held.handed.is_some()
            {
                held.processed = held.handed;
                awaited |= held.stage == Stage::Draining;
            }
        }
        awaited
    }

    /// What the application has in hand does not count as processed: another member gets it again.
    pub(crate) fn take_back(&mut self) {
        self.outstanding.clear();
        self.held.values_mut().for_each(|held| held.handed = held.processed);
    }

    /// Where a reader that began at the end turned out to begin. That place is committed too: the next
    /// owner would otherwise begin at a later end and leave out what lies between.
    pub(crate) fn began(&mut self, key: &Key, reading: u64, at: Offset) {
        if let Some(held) = self.held.get_mut(key)
            && held.reading == reading
            && held.processed.is_none()
        {
            held.origin = Some(at);
            held.processed = Some((at, None));
        }
    }

    /// Goes elsewhere. False if the partition is not held.
    pub(crate) fn seek(&mut self, key: &Key, to: Position) -> bool {
        let reading = self.number();
        let Some(held) = self.held.get_mut(key) else { return false };
        held.reading = reading;
        (held.start, held.start_epoch) = (Some(to), None);
        held.awaited = false;
        held.handed = None;
        held.processed = match to {
            Position::Offset(offset) => Some((offset, None)),
            _ => None,
        };
        held.rewound = true;
        true
    }

    /// Whether a revocation waits for what the application has in hand.
    pub(crate) fn is_waited_for(&self) -> bool {
        self.held.iter().any(|(key, held)| held.stage == Stage::Draining && !self.is_drained(key))
    }

    /// Whether there is something to commit although nothing was handed out.
    pub(crate) fn has_passed(&self) -> bool {
        self.held.values().any(|held| held.passed && held.handed.is_some_and(|(to, _)| held.wants(to)))
    }

    /// Whether a partition was lost while the application had records of it that were not committed. Another
    /// member gets them, so their results must not be committed here.
    pub(crate) fn is_torn(&self) -> bool {
        self.torn
    }

    /// Forgets everything that was read and not committed, and asks where that is.
    pub(crate) fn rewind(&mut self) {
        self.outstanding.clear();
        self.torn = false;
        self.version += 1;
        for held in self.held.values_mut() {
            self.next += 1;
            held.reading = self.next;
            (held.handed, held.processed) = (None, None);
            (held.awaited, held.rewound) = (true, false);
        }
    }

    /// Partitions whose committed offsets are asked for, each with its reading.
    pub(crate) fn awaited(&self) -> Vec<(Key, u64)> {
        let awaited = |held: &Held| held.awaited && held.stage == Stage::Active;
        self.held
            .iter()
            .filter(|(_, held)| awaited(held))
            .map(|(key, held)| (key.clone(), held.reading))
            .collect()
    }

    /// What the coordinator has of an awaited partition: reading begins there, or where it would have begun
    /// without this member.
    pub(crate) fn settle(&mut self, key: &Key, reading: u64, committed: Option<Offset>, epoch: Option<Term>) {
        self.version += 1;
        if let Some(held) = self.held.get_mut(key)
            && held.reading == reading
            && held.awaited
        {
            held.awaited = false;
            held.committed = committed;
            held.start_epoch = committed.and(epoch);
            let began = held.origin.filter(|_| committed.is_none());
            held.processed = began.map(|origin| (origin, None));
            held.start = committed.or(began).map(Position::Offset).or(held.otherwise);
        }
    }

    /// Pauses or resumes. False if the partition is not held.
    pub(crate) fn pause(&mut self, key: &Key, paused: bool) -> bool {
        self.version += 1;
        let Some(held) = self.held.get_mut(key) else { return false };
        held.paused = paused;
        true
    }

    /// What the coordinator has of a partition; `None` if that is nothing, or the partition is not held.
    pub(crate) fn committed(&self, key: &Key) -> Option<Offset> {
        self.held.get(key)?.committed
    }

    /// The epoch that a partition was assigned at when its reading began.
    pub(crate) fn assignment_epoch(&self, key: &Key) -> Option<i64> {
        self.held.get(key).map(|held| held.assignment_epoch)
    }

    /// This holding of a partition.
    pub(crate) fn serial(&self, key: &Key) -> Option<u64> {
        self.held.get(key).map(|held| held.serial)
    }

    /// After the last record the application was given, else where it began.
    pub(crate) fn position(&self, key: &Key) -> Option<Offset> {
        let held = self.held.get(key).filter(|held| !held.awaited)?;
        let began = || match held.start {
            Some(Position::Offset(offset)) => Some(offset),
            _ => None,
        };
        held.handed.or(held.processed).map(|(offset, _)| offset).or_else(began)
    }

    /// What was processed and is not committed, of the partitions that `which` names.
    pub(crate) fn processed(&self, which: impl Fn(&Key) -> bool) -> Vec<Pending> {
        let pending = |(key, held): (&Key, &Held)| {
            let (offset, epoch) = held.processed?;
            held.wants(offset).then(|| held.pending(key, offset, epoch, String::new()))
        };
        self.held.iter().filter(|(key, _)| which(key)).filter_map(pending).collect()
    }

    /// The same of everything handed out: for an application that says it is done.
    pub(crate) fn handed(&self) -> Vec<Pending> {
        let pending = |(key, held): (&Key, &Held)| {
            let (offset, epoch) = held.handed.or(held.processed)?;
            held.wants(offset).then(|| held.pending(key, offset, epoch, String::new()))
        };
        self.held.iter().filter_map(pending).collect()
    }

    /// An offset that the application gave. `None`: the partition is not held (any more), or there is
    /// nothing to do because the coordinator has this offset or a later one.
    pub(crate) fn explicit(&self, key: &Key, serial: u64, offset: Offset, metadata: &str) -> Option<Pending> {
        let held = self.held.get(key).filter(|held| held.serial == serial)?;
        let epoch = held.handed.filter(|(handed, _)| *handed >= offset).and_then(|(_, epoch)| epoch);
        held.wants(offset).then(|| held.pending(key, offset, epoch, metadata.to_owned()))
    }

    /// Whether an offset that was picked earlier still has to be committed.
    pub(crate) fn is_due(&self, pending: &Pending) -> bool {
        self.held.get(&pending.key).is_some_and(|held| {
            held.serial == pending.serial && held.reading == pending.reading && held.wants(pending.offset)
        })
    }

    /// Whether records were returned since they were last marked as processed.
    pub(crate) fn has_outstanding(&self) -> bool {
        let is_uncommitted = |key| self.held.get(key).is_some_and(Held::has_uncommitted);
        self.outstanding.iter().any(is_uncommitted)
    }

    /// The coordinator has stored an offset.
    pub(crate) fn stored(&mut self, pending: &Pending) {
        if let Some(held) = self.held.get_mut(&pending.key)
            && held.serial == pending.serial
        {
            held.committed = Some(pending.offset);
            // Still rewound if the application went elsewhere while this was on its way.
            held.rewound &= held.reading != pending.reading;
        }
    }
}

impl Held {
    /// Whether something was handed out that is not committed.
    fn has_uncommitted(&self) -> bool {
        !self.passed && self.handed.is_some_and(|(handed, _)| self.wants(handed))
    }

    /// Whether an offset is news to the coordinator: further on, or anywhere after a seek.
    fn wants(&self, offset: Offset) -> bool {
        self.committed.is_none_or(|committed| offset > committed || (self.rewound && offset != committed))
    }

    fn pending(&self, key: &Key, offset: Offset, epoch: Option<Term>, metadata: String) -> Pending {
        Pending {
            key: key.clone(),
            serial: self.serial,
            reading: self.reading,
            offset,
            leader_epoch: epoch,
            topic_id: self.topic_id.clone(),
            metadata,
        }
    }
}

#[cfg(test)]
mod tests;
