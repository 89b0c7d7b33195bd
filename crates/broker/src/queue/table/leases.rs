//! The life of a lease after it is granted, and the streams of the workers that hold leases.

use super::{Entry, Holder, Lease, State, Stream, Table};
use flotilla_machine::queue::Record;
use flotilla_types::{LogIndex, Monotonic, Offset, TimestampMs};

impl Table {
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

    /// A worker's stream is over. Its leases go on.
    pub fn leave(&mut self, holder: Holder, number: u64) {
        if self.is_latest(holder, number) {
            self.streams.remove(&holder);
            self.reserved.take_if(|reserved| *reserved == holder);
        }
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
}
