//! The application's side of a member: each poll marks the records before it as processed.

use super::builder::GroupBuilder;
use super::commits;
use super::config::GroupOptions;
use super::event::{Event, Listener};
use super::member::{Leave, State, Subscription};
use super::shared::Shared;
use super::subscription_state::{Key, Reading};
use super::{GroupHandle, committed, heartbeat, reconcile};
use crate::client::Inner;
use crate::consumer::{Consumer, PollStep, Position, Truncation};
use crate::error::{Error, Result};
use crate::record::ConsumedRecord;
use crate::task::Owned;
use flotilla_filter::Filter;
use flotilla_types::{PartitionId, Reason, TopicName};
use futures::{FutureExt, Stream};
use std::collections::{BTreeMap, HashSet};
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

/// How often a reader that begins at the end is asked where that is.
const START_LOOK: Duration = Duration::from_millis(100);
const LEAVE_WAIT: Duration = Duration::from_secs(2);

/// A member of a consumer group. Created by [`crate::Client::group`]. All methods of [`GroupHandle`] are
/// available on it.
///
/// Close it with [`GroupConsumer::close`]. A consumer that is dropped without closing remains in the group
/// until its session expires, and the records that it processed since the last offset commit are delivered
/// again.
#[derive(Debug)]
pub struct GroupConsumer {
    handle: GroupHandle,
    reader: Consumer,
    /// The filter that the reader applies.
    applied_filter: Option<Filter>,
    /// What the reader is reading.
    reading: BTreeMap<Key, Reading>,
    /// The version of the subscription state that the reader follows.
    version: Option<u64>,
    /// Partitions without a start that were reported, by number.
    reported: HashSet<u64>,
    /// Partitions whose start is being looked up, and must be known.
    starting: Vec<(Key, u64)>,
    /// Locked by the reconciler while it works.
    busy: Arc<tokio::sync::Mutex<()>>,
    tasks: Vec<Owned>,
}

impl Deref for GroupConsumer {
    type Target = GroupHandle;

    fn deref(&self) -> &GroupHandle {
        &self.handle
    }
}

/// Marks the application as inside `poll`, until the call ends or is cancelled.
struct Polling<'a>(&'a Shared);

impl<'a> Polling<'a> {
    fn begin(shared: &'a Shared) -> Self {
        shared.barrier.confirm();
        let awaited = shared.look(|inside| {
            inside.polling = true;
            inside.early_events = None;
            inside.subscriptions.all_processed()
        });
        if awaited {
            shared.change(|_| ());
        }
        Self(shared)
    }

    /// The same, of an application that is not done with what it has.
    fn go_on(shared: &'a Shared) -> Self {
        shared.look(|inside| {
            inside.polling = true;
            inside.early_events = None;
        });
        Self(shared)
    }
}

impl Drop for Polling<'_> {
    fn drop(&mut self) {
        self.0.look(|inside| {
            inside.polling = false;
            inside.polled_at = self.0.clock().monotonic();
        });
    }
}

impl GroupConsumer {
    pub(super) fn start(
        client: Arc<Inner>,
        group: String,
        subscription: Subscription,
        filter: Option<Filter>,
        options: GroupOptions,
        listener: Arc<dyn Listener>,
    ) -> Self {
        let shared =
            Arc::new(Shared::new(Arc::clone(&client), group, subscription, filter, options, listener));
        let busy = Arc::new(tokio::sync::Mutex::new(()));
        let mut tasks = vec![
            Owned::spawn(heartbeat::run(Arc::clone(&shared))),
            Owned::spawn(reconcile::run(Arc::clone(&shared), Arc::clone(&busy))),
            Owned::spawn(committed::run(Arc::clone(&shared))),
        ];
        if let Some(every) = shared.options.auto_commit {
            tasks.push(Owned::spawn(commits::run(Arc::clone(&shared), every)));
        }
        let reader = Consumer::in_group(client, shared.options.consumer.clone(), shared.trail.clone());
        Self {
            handle: GroupHandle { shared },
            reader,
            applied_filter: None,
            reading: BTreeMap::new(),
            version: None,
            reported: HashSet::new(),
            starting: Vec::new(),
            busy,
            tasks,
        }
    }

    /// Returns a handle for using this consumer from other tasks.
    pub fn handle(&self) -> GroupHandle {
        self.handle.clone()
    }

    /// Returns a stream of this member's rebalance events. A stream that is created before the first poll starts
    /// at the member's first event, even if the member has already joined. A later one starts at the next event.
    ///
    /// A receiver that falls hundreds of events behind misses the oldest ones.
    pub fn events(&self) -> impl Stream<Item = Event> + Send + use<> {
        self.handle.shared.events()
    }

    /// Returns up to [`GroupOptions::poll_records`] records from one partition, or no records if `timeout`
    /// expires first. Calling it marks all previously returned records as processed.
    ///
    /// An error in one partition does not affect the others. A [fatal](crate::Class::Fatal) error with no
    /// partition in its metadata permanently stops the consumer.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Vec<ConsumedRecord>> {
        let most = self.handle.shared.options.poll_records;
        self.poll_up_to(most, timeout).await
    }

    /// Like [`Self::poll`], but returns at most `most` records.
    pub async fn poll_up_to(&mut self, most: usize, timeout: Duration) -> Result<Vec<ConsumedRecord>> {
        let shared = Arc::clone(&self.handle.shared);
        let _polling = Polling::begin(&shared);
        tokio::time::timeout(timeout, self.arrived(&shared, most)).await.unwrap_or_else(|_| Ok(Vec::new()))
    }

    /// Continues a poll with records that have already arrived, from any one partition. It marks nothing as processed.
    pub fn poll_prefetched(&mut self, most: usize) -> Result<Vec<ConsumedRecord>> {
        let shared = Arc::clone(&self.handle.shared);
        let _polling = Polling::go_on(&shared);
        tokio::task::unconstrained(self.arrived(&shared, most)).now_or_never().unwrap_or(Ok(Vec::new()))
    }

    /// More records, for an application that is not done with those before: it commits them all together.
    /// Ends early when a revocation waits for that commit.
    pub(crate) async fn poll_on(&mut self, timeout: Duration) -> Result<Vec<ConsumedRecord>> {
        let shared = Arc::clone(&self.handle.shared);
        let _polling = Polling::go_on(&shared);
        let most = shared.options.poll_records;
        tokio::select! {
            biased;
            () = shared.until(|inside| inside.subscriptions.is_waited_for().then_some(())) => Ok(Vec::new()),
            records = self.arrived(&shared, most) => records,
            () = tokio::time::sleep(timeout) => Ok(Vec::new()),
        }
    }

    /// Marks all records returned so far as processed, as the next poll would. Call it before [`Self::close`] if the
    /// last records were processed completely.
    pub fn mark_processed(&self) {
        self.handle.shared.barrier.confirm();
        self.handle.shared.change(|inside| inside.subscriptions.all_processed());
    }

    /// Waits for the next record from any partition. Calling it marks the previous record as processed. This
    /// method is cancel safe.
    pub async fn next(&mut self) -> Result<ConsumedRecord> {
        let shared = Arc::clone(&self.handle.shared);
        let _polling = Polling::begin(&shared);
        loop {
            if let Some(record) = self.arrived(&shared, 1).await?.pop() {
                return Ok(record);
            }
        }
    }

    /// See [`Consumer::buffered`].
    pub fn buffered(&self) -> &[ConsumedRecord] {
        self.reader.buffered()
    }

    /// A faster [`Self::next`], which returns the first of several [buffered](Self::buffered) records, unless the
    /// assignment has changed. After `None`, call `next`.
    pub fn try_next(&mut self) -> Option<ConsumedRecord> {
        let [first, _, ..] = self.reader.buffered() else { return None };
        let (shared, key) = (&self.handle.shared, (first.topic.clone(), first.partition));
        let (number, now) = (self.reading.get(&key)?.number, shared.clock().monotonic());
        let epoch = self.reader.buffered_epoch().unwrap_or(first.leader_epoch);
        let is_given = shared.look(|inside| {
            let is_current = self.version == Some(inside.subscriptions.version())
                && inside.filter.current == self.applied_filter
                && inside.member.may_read()
                && !inside.is_over(now);
            is_current && {
                shared.barrier.confirm();
                inside.polled_at = now;
                inside.subscriptions.all_processed();
                inside.subscriptions.hand_out(&key, number, first.offset.next(), epoch)
            }
        });
        is_given.then(|| self.reader.try_next())?
    }

    /// See [`Consumer::repeat_errors`].
    pub fn repeat_errors(&mut self) {
        self.reader.repeat_errors();
    }

    /// Returns the records as a stream. Requesting the next item marks the previous one as processed. With
    /// adapters that read ahead (`buffered`, `chunks`), disable auto-commit and commit offsets manually.
    pub fn records(&mut self) -> impl Stream<Item = Result<ConsumedRecord>> + '_ {
        futures::stream::unfold(self, |consumer| async move { Some((consumer.next().await, consumer)) })
    }

    /// Returns the partitions that currently cannot be fetched, with their errors. The consumer keeps
    /// retrying them.
    pub fn trouble(&self) -> Vec<(TopicName, PartitionId, Error)> {
        self.reader.trouble()
    }

    /// Like [`Consumer::is_idle`], for the assigned partitions. It is false while the member joins the group or applies a
    /// new assignment, unless its [heartbeats fail](GroupHandle::heartbeat_error).
    pub fn is_idle(&self) -> bool {
        let is_reading = self.handle.shared.look(|inside| {
            let subscriptions = &inside.subscriptions;
            matches!(inside.member.state(), State::Stable | State::Acknowledging)
                && self.version == Some(subscriptions.version())
                && subscriptions.readable().len() == subscriptions.owned().len()
        });
        (is_reading || self.heartbeat_error().is_some()) && self.reader.is_idle()
    }

    /// Returns the truncations since the last call. See [`Consumer::take_truncations`]. The next offset commit
    /// moves the committed offset back too.
    pub fn take_truncations(&mut self) -> Vec<Truncation> {
        self.reader.take_truncations()
    }

    /// Waits for records that may be handed out.
    async fn arrived(&mut self, shared: &Shared, most: usize) -> Result<Vec<ConsumedRecord>> {
        let mut versions = shared.watch();
        loop {
            versions.borrow_and_update();
            self.follow(shared)?;
            tokio::select! {
                biased;
                changed = versions.changed() => {
                    if changed.is_err() {
                        return Ok(Vec::new());
                    }
                }
                () = tokio::time::sleep(START_LOOK), if !self.starting.is_empty() => {}
                came = self.reader.poll_step(most) => {
                    let records = match came? {
                        PollStep::Records(records) => records,
                        PollStep::Past(topic, partition) => {
                            self.pass(shared, (topic, partition));
                            continue;
                        }
                        PollStep::Truncated(topic, partition) => {
                            self.truncate(shared, &(topic, partition));
                            continue;
                        }
                    };
                    let Some(last) = records.last() else { continue };
                    let key = (last.topic.clone(), last.partition);
                    let number = self.reading.get(&key).map_or(0, |reading| reading.number);
                    // Behind them there may be records that were left out.
                    let place = self.reader.position(key.0.as_str(), key.1);
                    let next = place.map_or(last.offset.next(), |place| place.max(last.offset.next()));
                    let epoch = self.reader.epoch(&key).unwrap_or(last.leader_epoch);
                    shared.check_session();
                    let given = shared.look(|inside| {
                        inside.member.may_read() && inside.subscriptions.hand_out(&key, number, next, epoch)
                    });
                    if given {
                        return Ok(records);
                    }
                    // Revoked or moved in the meantime; the reader hears of it with the next look.
                    self.version = None;
                }
            }
        }
    }

    /// The reader has passed records that are left out. They are not processed, so they count as consumed.
    fn pass(&mut self, shared: &Shared, key: Key) {
        self.note_starts(shared);
        let number = self.reading.get(&key).map_or(0, |reading| reading.number);
        if let Some(to) = self.reader.position(key.0.as_str(), key.1) {
            shared.look(|inside| inside.subscriptions.pass(&key, number, to, self.reader.epoch(&key)));
        }
    }

    /// The reader has moved back to the offset at which the log diverged.
    fn truncate(&self, shared: &Shared, key: &Key) {
        let number = self.reading.get(key).map_or(0, |reading| reading.number);
        if let Some(to) = self.reader.position(key.0.as_str(), key.1) {
            shared.change(|inside| inside.subscriptions.truncate(key, number, to, self.reader.epoch(key)));
        }
    }

    /// Makes the reader follow the subscription state.
    fn follow(&mut self, shared: &Shared) -> Result<()> {
        let seen = self.version;
        let (fatal, wanted, filter) = shared.look(|inside| {
            let version = inside.subscriptions.version();
            let wanted = (seen != Some(version)).then(|| inside.subscriptions.readable());
            self.version = Some(version);
            (inside.member.fatal().cloned(), wanted, inside.filter.current.clone())
        });
        if let Some(fatal) = fatal {
            return Err(fatal);
        }
        // The others are woken only if it joins again: this poll would wake itself without end.
        if shared.look(|inside| inside.member.polled()) {
            shared.change(|_| ());
        }
        if filter != self.applied_filter {
            self.reader.set_filter(filter.clone());
            self.applied_filter = filter;
        }
        if let Some(wanted) = wanted {
            self.read(wanted)?;
        }
        self.note_starts(shared);
        Ok(())
    }

    fn read(&mut self, wanted: BTreeMap<Key, Reading>) -> Result<()> {
        let gone: Vec<Key> = self.reading.keys().filter(|key| !wanted.contains_key(*key)).cloned().collect();
        for key in gone {
            self.reader.unassign(key.0.as_str(), key.1)?;
            self.reading.remove(&key);
        }
        let mut homeless = None;
        for (key, reading) in wanted {
            let (topic, partition) = (key.0.as_str(), key.1);
            let known = self.reading.get(&key).copied();
            if known == Some(reading) {
                continue;
            }
            let Some(start) = reading.start else {
                if self.reported.insert(reading.number) {
                    homeless = Some(key);
                }
                continue;
            };
            if known.is_none_or(|known| known.number != reading.number) {
                // A new reader, so that nothing fetched before can come after.
                self.reader.start_fetcher(key.clone(), start, reading.epoch);
                if matches!(start, Position::End | Position::Timestamp(_)) {
                    self.starting.push((key.clone(), reading.number));
                }
            }
            let was_paused = known.is_some_and(|known| known.number == reading.number && known.paused);
            match (was_paused, reading.paused) {
                (false, true) => self.reader.pause(topic, partition)?,
                (true, false) => self.reader.resume(topic, partition)?,
                _ => {}
            }
            self.reading.insert(key, reading);
        }
        let Some((topic, partition)) = homeless else { return Ok(()) };
        // The next call goes on with the others, and reports the next one.
        self.version = None;
        let message =
            format!("partition {topic}/{partition} has no committed offset; seek to a start position");
        Err(Error::fatal(Reason::OffsetOutOfRange, message).with("topic", topic).with("partition", partition))
    }

    /// Readers that began at the end say where that was.
    fn note_starts(&mut self, shared: &Shared) {
        let (reader, reading) = (&self.reader, &self.reading);
        self.starting.retain(|(key, number)| {
            if reading.get(key).is_none_or(|reading| reading.number != *number) {
                return false;
            }
            let Some(at) = reader.position(key.0.as_str(), key.1) else { return true };
            shared.look(|inside| inside.subscriptions.began(key, *number, at));
            false
        });
    }

    /// Closes the consumer and leaves the group. With auto-commit, the processed records are committed. The records
    /// of the last poll are delivered again, unless you call [`Self::mark_processed`] or [`GroupHandle::commit`]
    /// first. The partitions are reassigned immediately, except that a static member keeps them until its session
    /// expires.
    ///
    /// Takes at most [`GroupOptions::close_timeout`]. An error means that a record which the client had sent was
    /// not stored, or that the coordinator did not confirm the commit or the leave in time. Records may then be
    /// delivered again, or the partitions may stay idle until the session expires.
    pub async fn close(self) -> Result<()> {
        let shared = &self.handle.shared;
        if shared.options.auto_commit.is_some()
            && shared.look(|inside| inside.subscriptions.has_outstanding())
        {
            tracing::warn!(
                group = %shared.group,
                "the records of the last poll will be delivered again; call mark_processed before close if they are processed"
            );
        }
        let leave = self.kind_of_leave();
        self.end(leave, Duration::MAX).await
    }

    /// Like [`Self::close`], but only a failed commit is an error. It waits for at most 2 s until the coordinator confirms
    /// the leave, and does not warn about the records of the last poll.
    pub async fn close_quietly(self) -> Result<()> {
        let leave = self.kind_of_leave();
        self.end(leave, LEAVE_WAIT).await
    }

    fn kind_of_leave(&self) -> Leave {
        if self.handle.shared.options.instance_id.is_some() { Leave::Temporarily } else { Leave::Forever }
    }

    /// Like [`Self::close`], but leaves the group permanently, even as a static member.
    pub async fn leave(self) -> Result<()> {
        self.end(Leave::Forever, Duration::MAX).await
    }

    /// The same as [`Self::leave`]. Another member receives the records of the last poll.
    pub async fn abandon(self) -> Result<()> {
        self.leave().await
    }

    async fn end(self, leave: Leave, leave_wait: Duration) -> Result<()> {
        let shared = Arc::clone(&self.handle.shared);
        let within = shared.options.close_timeout;
        let ended = tokio::time::timeout(within, self.say_goodbye(&shared, leave, leave_wait)).await;
        drop(self.tasks);
        ended.unwrap_or_else(|_| {
            Err(Error::outcome_unknown(format!(
                "group {} did not confirm the leave request within {within:?}",
                shared.group
            )))
        })
    }

    async fn say_goodbye(&self, shared: &Shared, leave: Leave, leave_wait: Duration) -> Result<()> {
        let member = shared.change(|inside| {
            inside.subscriptions.take_back();
            inside.subscriptions.drain(|_| true);
            inside.member.prepare_to_leave()
        });
        // A rebalance that is under way ends first; with everything drained it does so soon.
        let _busy = self.busy.lock().await;
        if !member {
            shared.change(|inside| inside.subscriptions.clear());
            return Ok(());
        }
        let keys: Vec<Key> = shared.look(|inside| inside.subscriptions.owned().into_keys().collect());
        // Most of the time belongs to listener and offsets, the rest to the leave.
        let within = shared.options.close_timeout * 7 / 10;
        let revoked = reconcile::revoke(&self.handle, &keys, shared.clock().monotonic());
        let stored = tokio::time::timeout(within, revoked).await;
        let stored = stored.unwrap_or_else(|_| Err(Error::outcome_unknown("the offset commit timed out")));
        shared.change(|inside| inside.member.leave(leave));
        let gone = |state| matches!(state, State::Unsubscribed | State::Fatal);
        let _ = tokio::time::timeout(
            leave_wait,
            shared.until(|inside| gone(inside.member.state()).then_some(())),
        )
        .await;
        stored
    }
}

impl crate::Client {
    /// Returns a builder for a member of a consumer group.
    ///
    /// ```no_run
    /// # async fn example(client: flotilla_client::Client) -> flotilla_client::Result<()> {
    /// use std::time::Duration;
    /// let mut consumer = client.group("billing").topics(["orders"]).start()?;
    /// for record in consumer.poll(Duration::from_secs(1)).await? {
    ///     println!("{}/{} at {}", record.topic, record.partition, record.offset);
    /// }
    /// consumer.mark_processed();
    /// consumer.close().await
    /// # }
    /// ```
    pub fn group(&self, group: impl Into<String>) -> GroupBuilder {
        GroupBuilder::new(self.inner(), group.into())
    }
}
