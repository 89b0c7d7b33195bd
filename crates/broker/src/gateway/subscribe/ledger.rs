//! A member's partitions, and the records that it has delivered. It does no I/O.
//!
//! A partition's offset is committed up to its first unacknowledged record. A revoked partition is released when all
//! its records are acknowledged and committed, or at a deadline.
//!
//! Overdue records are read again and delivered with their first ID, so either delivery can be acknowledged. A slow
//! record looks like a lost one, and each copy of it can occupy a worker, so its timeout grows with each copy.

use super::window::{MIN_RECORDS, Window};
use super::{ACK_TIMEOUT_MAX, DEFAULT_UNACKNOWLEDGED, Subscribe, Update};
use crate::gateway::Partition;
use crate::gateway::feed::{Feed, Position, ReadLimits, Taken, about};
use crate::groups::{Assigned, OffsetCommit};
use flotilla_types::mutant::{Mutant, planted};
use flotilla_types::{Failure, Monotonic, Offset, Reason, Term, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// Each stream counts from a random ID in this range, so that a late ID of another stream acknowledges nothing. IDs stay exact
/// in a JavaScript number.
const FIRST_IDS: Range<u64> = 1 << 32..1 << 52;
/// HTTP/2's initial window. A larger response may wait at the node until the caller has processed the previous one.
const CLIENT_BUFFER_BYTES: usize = 64 << 10;
/// The factor by which each redelivery extends a record's timeout.
const TIMEOUT_GROWTH: u32 = 8;

/// An unacknowledged record.
struct Outstanding {
    partition: Partition,
    /// The time of its last delivery.
    delivered_at: Monotonic,
    timeout: Duration,
}

struct Owned {
    topic_id: TopicId,
    assignment_epoch: u64,
    committed: Option<Offset>,
    /// By ID, which is also the order of their offsets.
    unacknowledged: BTreeMap<u64, Offset>,
    /// The position after the last delivery, and the deadline of the release.
    revoked: Option<(Position, Monotonic)>,
}

impl Owned {
    /// What to commit when the next delivery is at `position`, unless that is committed already.
    fn commit_at(&self, position: Position) -> Option<Position> {
        let first = self.unacknowledged.first_key_value();
        let offset = first.map_or(position.offset, |(_, first)| position.offset.min(*first));
        (!position.is_start && self.committed != Some(offset)).then_some(Position { offset, ..position })
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Pace {
    Open,
    /// The next response waits until the last record is acknowledged.
    Held,
    /// The caller seems to collect several responses before it acknowledges.
    Exempt,
}

pub(crate) struct Ledger {
    pub feed: Feed,
    /// Those that are not revoked are exactly the partitions of the feed.
    owned: BTreeMap<Partition, Owned>,
    /// If false, no partition is revoked.
    is_revoking: bool,
    /// By ID.
    outstanding: BTreeMap<u64, Outstanding>,
    ack_timeout: Duration,
    /// The first of them, and since when it has been.
    oldest: Option<(u64, Monotonic)>,
    /// The last acknowledgement, or the delivery that followed a time without unacknowledged records.
    progress_at: Monotonic,
    highest_acknowledged: u64,
    /// The IDs of the records that wait for their redelivery.
    overdue: BTreeSet<u64>,
    /// Reads the first of them, which has this ID.
    rereading: Option<(u64, Feed)>,
    limits: ReadLimits,
    max_outstanding: usize,
    /// `None` if the caller has set the limit.
    window: Option<Window>,
    pace: Pace,
    last_id: u64,
    /// The assignment that the caller knows.
    reported: Option<Vec<Partition>>,
    must_report: bool,
}

/// An offset to commit, and the assignment epoch of its partition.
pub(crate) type Commit = (Partition, u64, OffsetCommit);

impl Ledger {
    pub fn new(request: &Subscribe, ack_timeout: Duration, random: u64) -> Self {
        let random = if planted(Mutant::AckIdsRepeat) { 0 } else { random };
        let last_id = FIRST_IDS.start + random % (FIRST_IDS.end - FIRST_IDS.start);
        let is_adaptive = request.max_unacknowledged == 0;
        Self {
            feed: Feed::new(None, request.limits),
            owned: BTreeMap::new(),
            is_revoking: false,
            outstanding: BTreeMap::new(),
            ack_timeout,
            oldest: None,
            progress_at: Monotonic(Duration::ZERO),
            highest_acknowledged: last_id,
            overdue: BTreeSet::new(),
            rereading: None,
            limits: request.limits,
            max_outstanding: if is_adaptive { DEFAULT_UNACKNOWLEDGED } else { request.max_unacknowledged },
            window: is_adaptive.then(|| Window::new(last_id, DEFAULT_UNACKNOWLEDGED, ack_timeout)),
            pace: Pace::Open,
            last_id,
            reported: None,
            must_report: false,
        }
    }

    /// The partitions that are missing from `entries` must be released by `deadline`.
    pub fn assign(&mut self, entries: Vec<Assigned>, deadline: Monotonic) {
        let target: BTreeMap<_, _> =
            entries.into_iter().map(|entry| ((entry.topic.clone(), entry.partition), entry)).collect();
        self.must_report = self.reported.as_ref().is_none_or(|reported| !reported.iter().eq(target.keys()));
        for (partition, owned) in &mut self.owned {
            if !target.contains_key(partition)
                && let Some(position) = self.feed.remove(partition)
            {
                owned.revoked = Some((position, deadline));
                self.is_revoking = true;
            }
        }
        for (partition, entry) in target {
            // A new epoch means that a seek or another member has moved the offset.
            let is_same = |owned: &&mut Owned| {
                (owned.topic_id, owned.assignment_epoch) == (entry.topic_id, entry.assignment_epoch)
            };
            if let Some(owned) = self.owned.get_mut(&partition).filter(is_same) {
                if let Some((position, _)) = owned.revoked.take() {
                    self.feed.insert(partition, entry.topic_id, position);
                }
                continue;
            }
            self.release(&partition);
            let Assigned { topic_id, assignment_epoch, .. } = entry;
            let committed = entry.committed.map(Offset);
            let position = committed
                .map_or(Position::START, |offset| Position::at(offset, entry.leader_epoch.map(Term)));
            self.feed.insert(partition.clone(), topic_id, position);
            self.owned.insert(
                partition,
                Owned {
                    topic_id,
                    assignment_epoch,
                    committed,
                    unacknowledged: BTreeMap::new(),
                    revoked: None,
                },
            );
        }
    }

    /// Releases the revoked partitions that are finished or overdue.
    pub fn release_revoked(&mut self, now: Monotonic) {
        if !self.is_revoking {
            return;
        }
        let is_done = |(_, owned): &(&Partition, &Owned)| {
            owned.revoked.is_some_and(|(position, deadline)| {
                now >= deadline || (owned.unacknowledged.is_empty() && owned.commit_at(position).is_none())
            })
        };
        let done: Vec<_> =
            self.owned.iter().filter(is_done).map(|(partition, _)| partition.clone()).collect();
        for partition in &done {
            self.release(partition);
        }
        self.is_revoking = self.revocation_deadline().is_some();
    }

    fn release(&mut self, partition: &Partition) {
        self.feed.remove(partition);
        for id in self.owned.remove(partition).iter().flat_map(|owned| owned.unacknowledged.keys()) {
            self.outstanding.remove(id);
        }
    }

    /// The earliest deadline of a revoked partition.
    pub fn revocation_deadline(&self) -> Option<Monotonic> {
        if !self.is_revoking {
            return None;
        }
        self.owned.values().filter_map(|owned| Some(owned.revoked?.1)).min()
    }

    pub fn owned(&self) -> Vec<Partition> {
        self.owned.keys().cloned().collect()
    }

    /// The number of records that may be delivered now.
    pub fn capacity(&self) -> usize {
        if self.pace == Pace::Held {
            return 0;
        }
        let of_window = self.window.as_ref().map_or(usize::MAX, |window| window.capacity(self.last_id));
        self.max_outstanding.saturating_sub(self.outstanding.len()).min(of_window)
    }

    /// A whole window. Fewer records would cause a fetch for each acknowledgement, and more would delay the other partitions.
    pub fn fetch_records(&self) -> usize {
        self.window.as_ref().map_or(self.max_outstanding, Window::size).max(MIN_RECORDS as usize)
    }

    /// While memory is scarce, holds a large response back until the caller is ready for it. Otherwise busy callers would be
    /// disconnected as stalled, in turns, before they acknowledge anything. Returns when it must be called again.
    pub fn adjust_pace(&mut self, is_scarce: bool, max_wait: Duration, now: Monotonic) -> Option<Monotonic> {
        let is_busy = is_scarce && self.outstanding.contains_key(&self.last_id);
        let deadline = if is_busy { self.oldest(now).map(|(.., since)| since.plus(max_wait)) } else { None };
        self.pace = match (self.pace, deadline) {
            (Pace::Held, None) => Pace::Open,
            (Pace::Held, Some(deadline)) if now >= deadline => Pace::Exempt,
            (Pace::Open, Some(deadline))
                if now < deadline && self.feed.buffered_bytes() > CLIENT_BUFFER_BYTES =>
            {
                self.feed.discard();
                Pace::Held
            }
            (pace, _) => pace,
        };
        deadline
    }

    /// Returns when it must be called again.
    pub fn adjust_window(&mut self, now: Monotonic) -> Option<Monotonic> {
        let window = self.window.as_mut()?;
        window.skip_to(self.outstanding.keys().next().map_or(self.last_id, |first| first - 1));
        window.grow(self.last_id, now)
    }

    /// The unacknowledged record that was delivered first, and since when it has been. The time before that does not count,
    /// because the caller may work in order.
    pub fn oldest(&mut self, now: Monotonic) -> Option<(Partition, Offset, Monotonic)> {
        let (id, Outstanding { partition, .. }) = self.outstanding.first_key_value()?;
        self.oldest.take_if(|(earlier, _)| earlier != id);
        let since = self.oldest.get_or_insert((*id, now)).1;
        Some((partition.clone(), *self.owned.get(partition)?.unacknowledged.get(id)?, since))
    }

    /// When the caller last acknowledged a record, or received one while it had none.
    pub fn progress_at(&self) -> Monotonic {
        self.progress_at
    }

    /// How long the caller may acknowledge nothing. It is longer while all of its workers may hold copies of the oldest record.
    pub fn progress_timeout(&self) -> Duration {
        self.outstanding.first_key_value().map_or(self.ack_timeout, |(_, oldest)| oldest.timeout)
    }

    /// Schedules the redelivery of the records that the caller has passed over, and has had for their timeout. A caller that
    /// has acknowledged nothing recently has no capacity for them.
    pub fn mark_overdue(&mut self, now: Monotonic) {
        if now.since(self.progress_at) >= self.ack_timeout {
            return;
        }
        let passed = self.outstanding.range(..self.highest_acknowledged);
        let overdue = passed.filter(|(_, record)| now.since(record.delivered_at) >= record.timeout);
        self.overdue.extend(overdue.map(|(id, _)| *id));
    }

    /// The ID of the next overdue record, and the feed that has yet to read it.
    pub fn reread(&mut self) -> Option<&mut (u64, Feed)> {
        // The record may have been acknowledged, or its partition released.
        self.rereading.take_if(|(id, _)| !self.outstanding.contains_key(id));
        while self.rereading.is_none() {
            let id = self.overdue.pop_first()?;
            let Some(Outstanding { partition, .. }) = self.outstanding.get(&id) else { continue };
            let (owned, mut feed) = (&self.owned[partition], Feed::new(None, self.limits));
            feed.insert(partition.clone(), owned.topic_id, Position::at(owned.unacknowledged[&id], None));
            self.rereading = Some((id, feed));
        }
        self.rereading.as_mut().filter(|(_, feed)| !is_read(feed))
    }

    /// Takes the overdue record that was read. Fails if it no longer exists, because nothing else would end the wait for it.
    fn take_overdue(&mut self, now: Monotonic) -> Result<Option<Update>, Failure> {
        let Some((id, mut feed)) = self.rereading.take_if(|(_, feed)| is_read(feed)) else { return Ok(None) };
        let Some(Outstanding { partition, delivered_at, timeout }) = self.outstanding.get_mut(&id) else {
            return Ok(None);
        };
        let (mut taken, offset) = (Taken::default(), self.owned[partition].unacknowledged[&id]);
        feed.take(&mut taken, 1)?;
        let Some((topic, record)) = taken.records.pop().filter(|(_, record)| record.offset == offset) else {
            let message =
                format!("offset {offset} is not acknowledged, and was deleted; acknowledge every record");
            return Err(about(partition, Failure::new(Reason::RequestTimedOut, message)));
        };
        (*delivered_at, *timeout) = (now, (*timeout * TIMEOUT_GROWTH).min(ACK_TIMEOUT_MAX));
        Ok(Some(Update { records: vec![(id, topic, record)], ..Update::default() }))
    }

    pub fn has_update(&self) -> bool {
        self.rereading.as_ref().is_some_and(|(_, feed)| is_read(feed))
            || self.must_report
            || !self.feed.skipped.is_empty()
            || (self.feed.has_records() && self.capacity() > 0)
    }

    pub fn take_update(&mut self, now: Monotonic) -> Result<Update, Failure> {
        if let Some(update) = self.take_overdue(now)? {
            return Ok(update);
        }
        if self.outstanding.is_empty() {
            self.progress_at = now;
        }
        let (mut taken, capacity) = (Taken::default(), self.capacity());
        self.feed.take(&mut taken, capacity)?;
        if let Some(window) = &mut self.window {
            window.on_delivery(now);
        }
        let mut update = Update { skipped: std::mem::take(&mut self.feed.skipped), ..Update::default() };
        if std::mem::take(&mut self.must_report) {
            let active = self.owned.iter().filter(|(_, owned)| owned.revoked.is_none());
            self.reported = Some(active.map(|(partition, _)| partition.clone()).collect());
            update.assignment.clone_from(&self.reported);
        }
        for (topic, record) in taken.records {
            self.last_id += 1;
            let partition = (topic.clone(), record.partition);
            let owned = self.owned.get_mut(&partition).expect("the feed has only owned partitions");
            owned.unacknowledged.insert(self.last_id, record.offset);
            self.outstanding.insert(
                self.last_id,
                Outstanding { partition, delivered_at: now, timeout: self.ack_timeout },
            );
            update.records.push((self.last_id, topic, record));
        }
        Ok(update)
    }

    /// Ignores an ID that is repeated, is from another stream, or whose partition was released.
    pub fn acknowledge(&mut self, id: u64, now: Monotonic) -> Result<(), Failure> {
        if id < FIRST_IDS.start {
            let message =
                format!("ack_ids contains {id}, which no stream has delivered; send the ack_id of a record");
            return Err(Failure::new(Reason::InvalidArgument, message).with("field", "ack_ids"));
        }
        let Some(Outstanding { partition, delivered_at, .. }) = self.outstanding.remove(&id) else {
            return Ok(());
        };
        (self.progress_at, self.highest_acknowledged) = (now, self.highest_acknowledged.max(id));
        if let Some(owned) = self.owned.get_mut(&partition) {
            owned.unacknowledged.remove(&id);
        }
        if let Some(window) = &mut self.window {
            window.on_ack(id, delivered_at, now);
        }
        Ok(())
    }

    /// The offsets that differ from the committed ones.
    pub fn commits(&self) -> impl Iterator<Item = Commit> {
        let mut active = self.feed.entries();
        self.owned.iter().filter_map(move |(partition, owned)| {
            let (of, position) =
                owned.revoked.map(|(position, _)| (partition, position)).or_else(|| active.next())?;
            let Position { offset, epoch, .. } = owned.commit_at(position)?;
            assert_eq!(of, partition, "the feed has the partitions that are not revoked");
            let commit = OffsetCommit {
                topic: partition.0.to_string(),
                partition: partition.1.get() as i32,
                offset: offset.get() as i64,
                leader_epoch: epoch.map(|epoch| epoch.get() as i64),
                metadata: String::new(),
                topic_id: Some(owned.topic_id),
            };
            Some((partition.clone(), owned.assignment_epoch, commit))
        })
    }

    pub fn set_committed(&mut self, (partition, assignment_epoch, commit): &Commit) {
        if let Some(owned) =
            self.owned.get_mut(partition).filter(|owned| owned.assignment_epoch == *assignment_epoch)
        {
            owned.committed = Some(Offset(commit.offset as u64));
        }
    }
}

/// Whether a feed has a result for its position.
fn is_read(feed: &Feed) -> bool {
    feed.has_records() || (feed.is_drained() && feed.failures().next().is_none())
}
