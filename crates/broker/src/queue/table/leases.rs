//! The life of a lease after it is granted, and the streams of the workers that hold leases.

use super::{Entry, Holder, Lease, State, Stream, Table};
use crate::queue::types::request::StreamOptions;
use flotilla_machine::queue::Record;
use flotilla_types::{LogIndex, Monotonic, Offset, TimestampMs};

/// The number of jobs whose releases are counted, including parked ones.
const RELEASED_MAX: usize = 100_000;

impl Table {
    /// Cancels the lease of a record that was never sent.
    pub fn put_back(&mut self, offset: Offset, now: TimestampMs) {
        match self.entries.get(&offset) {
            Some(Entry { state: State::Leased(_), is_seen: true, .. }) => {
                self.set(offset, State::Blocked);
                self.place(offset, now);
            }
            // The scan will add it again.
            Some(Entry { state: State::Leased(_), is_seen: false, .. }) => self.settled(offset, now),
            _ => {}
        }
    }

    /// Restores a lease that the caller has checked against the replicated state. Returns
    /// `false` if the record has been made available to another worker since.
    pub fn restore(&mut self, offset: Offset, record: &Record, lease: Lease) -> bool {
        let lease = match self.entries.get(&offset) {
            None => {
                self.enter(offset, None, record);
                self.claimed_to = self.claimed_to.max(offset.next());
                lease
            }
            Some(entry) if entry.since != record.since => return false,
            // This leader granted the lease, so its deadline must not be shortened.
            Some(Entry { state: State::Leased(known), .. }) => {
                Lease { holder: lease.holder, until: known.until.max(lease.until), ..*known }
            }
            Some(_) => lease,
        };
        self.set(offset, State::Leased(lease));
        true
    }

    /// Sets the start of a holder's lease to the one that is replicated.
    pub fn backdate(&mut self, offset: Offset, holder: Holder, delivered_at: TimestampMs) {
        if let Some(Entry { state: State::Leased(lease), .. }) = self.entries.get_mut(&offset)
            && lease.holder == holder
        {
            lease.delivered_at = delivered_at;
        }
    }

    /// Counts a release and returns the record's total; 0 if `since` does not name its latest delivery.
    pub fn count_release(&mut self, offset: Offset, since: LogIndex) -> u32 {
        if self.entries.get(&offset).is_none_or(|entry| entry.since != since) {
            return 0;
        }
        if self.releases.len() >= RELEASED_MAX && !self.releases.contains_key(&offset) {
            self.releases.pop_last();
        }
        let releases = self.releases.entry(offset).or_default();
        *releases = releases.saturating_add(1);
        *releases
    }

    /// Extends a lease. Returns `None` if `since` does not identify the record's current lease.
    pub fn extend(&mut self, offset: Offset, since: LogIndex, until: Monotonic) -> Option<Lease> {
        let (lease, _) = self.lease(offset).filter(|(_, of)| *of == since)?;
        let lease = Lease { until, is_unconfirmed: false, ..lease };
        self.set(offset, State::Leased(lease));
        Some(lease)
    }

    /// Returns up to `max` expired leases. They are returned again after `retry_at` unless they are settled by then.
    pub fn overdue(
        &mut self,
        now: Monotonic,
        retry_at: Monotonic,
        max: usize,
    ) -> Vec<(Offset, LogIndex, Lease)> {
        let due = self.leases.iter().take_while(|(until, _)| *until <= now).take(max);
        let due: Vec<Offset> = due.map(|(_, offset)| *offset).collect();
        let mut overdue = Vec::with_capacity(due.len());
        for offset in due {
            if let Some((lease, since)) = self.lease(offset) {
                self.set(offset, State::Leased(Lease { until: retry_at, ..lease }));
                overdue.push((offset, since, lease));
            }
        }
        overdue
    }

    /// Whether records may be waiting for a lease to end.
    pub fn may_wait_for_leases(&self) -> bool {
        self.policy.order_by_key
            || !self.has_room()
            || self.has_parked_ready()
            || !self.lanes.iter().all(|lane| lane.is_empty())
    }

    /// The leased records.
    pub fn leased(&self) -> impl Iterator<Item = Offset> {
        self.leases.iter().map(|(_, offset)| *offset)
    }

    /// Removes the records below `to`, which a seek has settled, and queues a notification for each lost lease.
    pub fn skip_to(&mut self, to: Offset, now: TimestampMs) {
        let skipped: Vec<Offset> = self.entries.range(..to).map(|(offset, _)| *offset).collect();
        for offset in skipped {
            if let Some((lease, since)) = self.lease(offset) {
                self.lose(lease.holder, offset, since);
            }
            self.settled(offset, now);
        }
    }

    /// Registers a worker's stream, which replaces its previous one.
    pub fn join(&mut self, holder: Holder, number: u64, options: StreamOptions, now: TimestampMs) {
        let (lost, cancelled) = Default::default();
        self.streams.insert(holder, Stream { number, options, polled_at: now, lost, cancelled });
    }

    /// Unregisters a worker's stream. Its leases remain valid.
    pub fn leave(&mut self, holder: Holder, number: u64) {
        if self.is_latest(holder, number) {
            self.streams.remove(&holder);
            for lane in &mut self.lanes {
                lane.reserved.take_if(|reserved| *reserved == holder);
            }
        }
    }

    /// Whether this is the worker's most recent stream.
    pub fn is_latest(&self, holder: Holder, number: u64) -> bool {
        self.streams.get(&holder).is_some_and(|stream| stream.number == number)
    }

    /// The options of a worker's most recent stream.
    pub fn stream_options(&self, holder: Holder) -> Option<StreamOptions> {
        self.streams.get(&holder).map(|stream| stream.options)
    }

    pub fn has_stream(&self, holder: Holder) -> bool {
        self.streams.contains_key(&holder)
    }

    /// The number of workers with a stream.
    pub fn workers(&self) -> usize {
        self.streams.len()
    }

    /// The records that a worker holds.
    pub fn held_by(&self, holder: Holder) -> Vec<(Offset, LogIndex)> {
        let held = self.held.get(&holder).into_iter().flatten();
        held.filter_map(|offset| Some((*offset, self.entries.get(offset)?.since))).collect()
    }

    /// Queues a notification that a worker's lease has expired. A worker without a stream cannot be notified.
    pub fn lose(&mut self, holder: Holder, offset: Offset, since: LogIndex) {
        if let Some(stream) = self.streams.get_mut(&holder) {
            stream.lost.push((offset, since));
        }
    }

    /// Queues a notification that a leased job is cancelled, if its worker has requested those.
    pub fn report_cancelled(&mut self, offset: Offset) {
        if let Some((lease, since)) = self.lease(offset)
            && let Some(stream) = self.streams.get_mut(&lease.holder).filter(|of| of.options.report_cancelled)
        {
            stream.cancelled.push((offset, since));
        }
    }

    /// Whether a worker has pending notifications.
    pub fn has_notifications(&self, holder: Holder) -> bool {
        self.streams
            .get(&holder)
            .is_some_and(|stream| !stream.lost.is_empty() || !stream.cancelled.is_empty())
    }

    /// Takes a worker's pending notifications of cancelled jobs.
    pub fn take_cancelled(&mut self, holder: Holder) -> Vec<(Offset, LogIndex)> {
        self.streams.get_mut(&holder).map(|stream| std::mem::take(&mut stream.cancelled)).unwrap_or_default()
    }

    /// Takes a worker's pending notifications of expired leases.
    pub fn take_lost(&mut self, holder: Holder) -> Vec<(Offset, LogIndex)> {
        self.streams.get_mut(&holder).map(|stream| std::mem::take(&mut stream.lost)).unwrap_or_default()
    }
}
