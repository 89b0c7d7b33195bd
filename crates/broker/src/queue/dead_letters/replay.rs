//! Replays or purges dead letters, one page at a time, for as long as the caller polls.
//!
//! A dead letter is replayed first and marked as handled afterwards. If a run stops in between, the next run replays it
//! again. A record that is republished to its topic is then deduplicated, but one that is redelivered to its group is
//! not.
//!
//! With per-key order, a job must run in the partition of its key. If added partitions have moved the key, the job is
//! republished to the new one, and cannot be redelivered.

use super::access::Access;
use super::format::{DeadLetter, bare};
use super::list::{GetLetters, ListLetters, PAGE_MAX};
use super::settle::{Finish, Reopen};
use crate::context::Context;
use crate::forward::{Component, RequestError};
use crate::queue::QueueManager;
use crate::queue::manager::append_once::{AppendOnce, UniqueRecord};
use crate::queue::manager::read::ReadRecords;
use crate::queue::types::error::Error;
use crate::queue::types::names::letters_group;
use bytes::Bytes;
use flotilla_filter::Filter;
pub use flotilla_types::api::ReplayTo;
use flotilla_types::error::Describe;
use flotilla_types::{
    GroupId, Monotonic, Offset, Permission, Rate, Reason, Resource, ShardId, TopicName, record,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use xxhash_rust::xxh3::Xxh3;

/// The maximum number of dead letters that one step replays.
const BATCH_MAX: usize = 100;
/// The backoff when a group has no capacity for more replayed records.
const FULL_BACKOFF: Duration = Duration::from_secs(1);
/// The maximum number of offsets in a selection.
const SELECTED_MAX: usize = 10_000;
/// Distinct causes of failure that a run reports.
const CAUSES_MAX: usize = 20;
const NO_COPY: &str = "the record is no longer in the topic, and its dead letter has no copy";
const KEY_MOVED: &str = "the group orders by key, and added partitions have moved the key: republish instead";
const EXCLUDED: &str = "the group's filter would skip the record: change the filter first";

/// The dead letters to replay or purge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LetterSelection {
    /// The group that dead-lettered them.
    pub group: GroupId,
    /// Their source topic.
    pub topic: TopicName,
    /// As in [`ListLetters::filter`].
    pub filter: String,
    /// Only these offsets of the dead-letter topic, unless empty.
    pub offsets: Vec<Offset>,
}

impl LetterSelection {
    /// The permissions for a replay to this destination, or for a purge if there is none.
    pub(crate) fn permissions(
        &self,
        to: Option<ReplayTo>,
    ) -> impl Iterator<Item = (Permission, Resource<'_>)> {
        let topic = |permission| (permission, Resource::topic(self.topic.as_str()));
        let on_group = if to.is_some() { Permission::Alter } else { Permission::Delete };
        let write = (to == Some(ReplayTo::Topic)).then(|| topic(Permission::Write));
        [(on_group, Resource::group(self.group.as_str())), topic(Permission::Read)].into_iter().chain(write)
    }
}

/// The progress of a replay or purge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The number of dead letters that have matched the selection.
    pub matched: u64,
    /// The number that were replayed or purged.
    pub done: u64,
    /// The number that failed and remain dead letters.
    pub failed: u64,
    /// Whether the run is complete.
    pub is_finished: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// A dry run.
    Count,
    Replay(ReplayTo, Option<Rate>),
    Purge,
}

/// A replay or purge in progress. [`LetterRun::next`] advances it, and dropping it cancels it.
#[derive(Debug)]
pub struct LetterRun {
    manager: Arc<QueueManager>,
    context: Context,
    action: Action,
    /// A dry run has that of its action.
    access: Access,
    list: ListLetters,
    /// `None` if there have never been any dead letters.
    shard: Option<ShardId>,
    /// Dead letters whose group has no capacity for them yet.
    waiting: Vec<DeadLetter>,
    /// Whether the last page has been read.
    is_listed: bool,
    progress: Progress,
    /// The number of failed letters by cause.
    failures: BTreeMap<String, u64>,
    started: Monotonic,
}

impl QueueManager {
    /// Starts a replay to a destination, with an optional rate, or else a purge.
    pub async fn start_letter_run(
        self: &Arc<Self>,
        context: &Context,
        selection: LetterSelection,
        replay: Option<(ReplayTo, Option<Rate>)>,
        validate_only: bool,
    ) -> Result<LetterRun, Error> {
        let access = if replay.is_some() { Access::Replay } else { Access::Purge };
        let action = match replay {
            _ if validate_only => Action::Count,
            Some((to, rate)) => Action::Replay(to, rate),
            None => Action::Purge,
        };
        let LetterSelection { group, topic, filter, offsets } = selection;
        if offsets.len() > SELECTED_MAX {
            return Err(Error::invalid("stored_offsets", offsets.len(), "at most 10000"));
        }
        let shard = self.letters_shard(&group, &topic).await?;
        let page_size = match action {
            // Ten steps a second, so that the rate is even.
            Action::Replay(_, Some(rate)) => {
                (rate.records_in(Duration::from_millis(100)) as usize).clamp(1, BATCH_MAX)
            }
            Action::Replay(..) => BATCH_MAX,
            Action::Count | Action::Purge => PAGE_MAX,
        };
        let from = offsets.iter().copied().min().unwrap_or(Offset(0));
        let below = offsets.iter().copied().max().map(Offset::next);
        let (group, topic) = (Some(group), Some(topic));
        let mut list = ListLetters { group, topic, filter, offsets, page_size, from, below: None };
        if let Some(shard) = shard {
            self.permit_letters(context, shard, access)?;
            // Exclude records that are dead-lettered during the run. This request also validates the filter.
            let probe = ListLetters { page_size: 1, ..list.clone() };
            let end = self.call(GetLetters { shard, list: probe }).await?.end;
            list.below = Some(below.map_or(end, |below| below.min(end)));
        }
        Ok(LetterRun {
            manager: Arc::clone(self),
            context: context.clone(),
            action,
            access,
            list,
            shard,
            waiting: Vec::new(),
            is_listed: false,
            progress: Progress::default(),
            failures: BTreeMap::new(),
            started: self.clock.monotonic(),
        })
    }
}

impl LetterRun {
    /// Runs one step. Returns `None` after the last one.
    pub async fn next(&mut self) -> Option<Result<Progress, Error>> {
        if self.progress.is_finished {
            return None;
        }
        let stepped = self.step().await;
        self.progress.is_finished |= stepped.is_err();
        Some(stepped.map(|()| self.progress))
    }

    /// The causes of the failures so far, each with its number of dead letters.
    pub fn failures(&self) -> impl Iterator<Item = (&str, u64)> {
        self.failures.iter().map(|(cause, count)| (cause.as_str(), *count))
    }

    fn fail(&mut self, cause: String, letters: usize) {
        let has_room = self.failures.len() < CAUSES_MAX || self.failures.contains_key(&cause);
        *self.failures.entry(if has_room { cause } else { "other causes".to_owned() }).or_default() +=
            letters as u64;
    }

    /// Why a letter's record cannot be reopened where it was.
    fn missing_record_reason(&self, letter: &DeadLetter) -> String {
        let name = &letter.topic;
        match self.manager.routes().topics.get(name) {
            _ if !letter.is_copy => NO_COPY.to_owned(),
            None => format!("topic {name} does not exist: create it, then republish"),
            Some(topic) if topic.id != letter.topic_id => {
                format!("topic {name} was deleted and created again: republish instead")
            }
            Some(_) => "the record is no longer in the topic: republish instead".to_owned(),
        }
    }

    async fn step(&mut self) -> Result<(), Error> {
        let Some(shard) = self.shard else {
            self.progress.is_finished = true;
            return Ok(());
        };
        self.throttle().await;
        let mut letters = std::mem::take(&mut self.waiting);
        if letters.is_empty() {
            let page = self.manager.call(GetLetters { shard, list: self.list.clone() }).await?;
            self.progress.matched += page.letters.len() as u64;
            match page.next {
                Some(next) => self.list.from = next,
                None => self.is_listed = true,
            }
            letters = page.letters;
        }
        self.manager.recheck(&self.context)?;
        self.manager.permit_letters(&self.context, shard, self.access)?;
        let (handled, ended) = match self.action {
            Action::Count => (Vec::new(), Ok(())),
            Action::Purge => (letters.iter().map(|letter| letter.stored_offset).collect(), Ok(())),
            Action::Replay(ReplayTo::Group, _) => self.redeliver(letters).await,
            Action::Replay(ReplayTo::Topic, _) => (self.republish(&letters).await, Ok(())),
        };
        if !handled.is_empty() {
            let done = handled.len() as u64;
            self.manager.call(Finish { group: letters_group()?, shard, offsets: handled }).await?;
            self.progress.done += done;
        } else if !self.waiting.is_empty() {
            tokio::time::sleep(FULL_BACKOFF).await;
        }
        ended?;
        if !matches!(self.action, Action::Count) {
            let waiting = self.waiting.len() as u64;
            self.progress.failed = self.progress.matched - self.progress.done - waiting;
        }
        self.progress.is_finished = self.is_listed && self.waiting.is_empty();
        Ok(())
    }

    async fn throttle(&self) {
        if let Action::Replay(_, Some(rate)) = self.action {
            let due = rate.time_for(u32::try_from(self.progress.done).unwrap_or(u32::MAX));
            let early = due.saturating_sub(self.manager.clock.monotonic().since(self.started));
            tokio::time::sleep(early).await;
        }
    }

    /// The source partition of a dead letter, unless its topic was deleted.
    fn source(&self, letter: &DeadLetter) -> Option<ShardId> {
        let routes = self.manager.routes();
        let found = routes.find(&letter.topic, letter.partition, Some(letter.topic_id));
        found.ok().map(|(_, placed)| placed.shard)
    }

    /// Reopens the records for the group that dead-lettered them. Returns the stored offsets of the dead letters that
    /// were redelivered, and an error if the group no longer exists. Those that exceed its capacity are added to
    /// `waiting`.
    async fn redeliver(&mut self, letters: Vec<DeadLetter>) -> (Vec<Offset>, Result<(), Error>) {
        let mut by_source: BTreeMap<(ShardId, GroupId), Vec<DeadLetter>> = BTreeMap::new();
        for letter in letters {
            let Some(shard) = self.source(&letter) else {
                self.fail(self.missing_record_reason(&letter), 1);
                continue;
            };
            let is_ordered = || self.manager.queue_record(&letter.group).definition.policy.order_by_key;
            match self.destination(&letter).await {
                Ok(Some(moved)) if moved != shard && is_ordered() => self.fail(KEY_MOVED.to_owned(), 1),
                Ok(_) => by_source.entry((shard, letter.group.clone())).or_default().push(letter),
                Err(error) => self.fail(error.to_string(), 1),
            }
        }
        let (mut handled, mut ended) = (Vec::new(), Ok(()));
        for ((shard, group), letters) in by_source {
            let offsets = letters.iter().map(|letter| letter.offset).collect();
            match self.manager.call(Reopen { group: group.clone(), shard, offsets }).await {
                Ok(open) => {
                    let is_open = |letter: &DeadLetter| open.contains(&letter.offset);
                    let (opened, left): (Vec<_>, Vec<_>) = letters.into_iter().partition(is_open);
                    handled.extend(opened.iter().map(|letter| letter.stored_offset));
                    // If some were reopened, the next attempt reveals why the others were not.
                    if opened.is_empty() {
                        left.iter().for_each(|letter| self.fail(self.missing_record_reason(letter), 1));
                    } else {
                        self.waiting.extend(left);
                    }
                }
                Err(error) if is_full(&error) => self.waiting.extend(letters),
                Err(error) if error.describe().reason == Reason::NotFound => ended = Err(error),
                Err(error) => {
                    tracing::warn!(%group, %error, "dead letters cannot be redelivered");
                    self.fail(error.to_string(), letters.len());
                }
            }
        }
        (handled, ended)
    }

    /// The partition of the letter's key if that may have moved, and otherwise the one with the letter's number, in the topic
    /// of its name. In a topic that was created again with fewer partitions, the number wraps around.
    async fn destination(&self, letter: &DeadLetter) -> Result<Option<ShardId>, Error> {
        let routes = self.manager.routes();
        let partitions = routes.topics.get(&letter.topic).map_or(&[][..], |topic| &topic.partitions[..]);
        let (count, mut partition) = (partitions.len() as u32, letter.partition);
        if count > 0
            && letter.partitions.is_some_and(|before| before != count)
            && let Some(record) = self.record_of(letter).await?
            && let Some(key) = record::Parts::read(&record).ok().and_then(|parts| parts.key)
            && let Some(topic) = routes.topics.get(&letter.topic)
        {
            partition = topic.partition_of(key);
        }
        Ok(partition.get().checked_rem(count).map(|index| partitions[index as usize].shard))
    }

    /// Appends the records to their topic.
    async fn republish(&mut self, letters: &[DeadLetter]) -> Vec<Offset> {
        let mut handled = Vec::new();
        // Wait for an unavailable partition once per page, not once per dead letter.
        let mut unavailable: BTreeMap<ShardId, String> = BTreeMap::new();
        let filter = self.filter();
        for letter in letters {
            match self.republish_one(letter, filter.as_ref(), &mut unavailable).await {
                Ok(()) => handled.push(letter.stored_offset),
                Err(cause) => self.fail(cause, 1),
            }
        }
        handled
    }

    async fn republish_one(
        &self,
        letter: &DeadLetter,
        filter: Option<&Filter>,
        unavailable: &mut BTreeMap<ShardId, String>,
    ) -> Result<(), String> {
        let shard = self.destination(letter).await.map_err(|error| error.to_string())?;
        let shard = shard.ok_or_else(|| self.missing_record_reason(letter))?;
        if let Some(cause) = unavailable.get(&shard) {
            return Err(cause.clone());
        }
        let appended = match self.record_of(letter).await {
            Ok(Some(record)) if filter.is_some_and(|of| !of.matches(&record, letter.timestamp)) => {
                return Err(EXCLUDED.to_owned());
            }
            Ok(Some(record)) => self.manager.call(append(letter, shard, record)).await,
            Ok(None) => return Err(NO_COPY.to_owned()),
            Err(error) => Err(error),
        };
        let Err(error) = appended else { return Ok(()) };
        tracing::warn!(topic = %letter.topic, %error, "a dead letter cannot be republished");
        if error.is_redirect() || error.describe().outcome_unknown {
            unavailable.insert(shard, error.to_string());
        }
        Err(error.to_string())
    }

    /// The current filter of the group whose dead letters are selected.
    fn filter(&self) -> Option<Filter> {
        let record = self.manager.queue_record(self.list.group.as_ref()?);
        let text = record.definition.settings.filter.as_deref().filter(|_| !record.topics.is_empty())?;
        Filter::parse(text).ok()
    }

    /// The original record, or `None` if the dead letter has no copy and retention has deleted the record.
    async fn record_of(&self, letter: &DeadLetter) -> Result<Option<Bytes>, Error> {
        if letter.is_copy {
            return Ok(Some(letter.record.clone()));
        }
        let Some(shard) = self.source(letter) else { return Ok(None) };
        let original =
            self.manager.call(ReadRecords { shard, offsets: vec![letter.offset] }).await?.pop().flatten();
        Ok(original.and_then(|original| bare(&original.record)).map(Into::into))
    }
}

/// Whether the error means that the group is full until workers settle some records.
fn is_full(error: &Error) -> bool {
    [Reason::QuotaExceeded, Reason::Overloaded].contains(&error.describe().reason)
}

/// The request that republishes a dead letter. Its deduplication id is the same for every attempt.
fn append(letter: &DeadLetter, shard: ShardId, record: Bytes) -> AppendOnce {
    let mut hash = Xxh3::new();
    hash.update(letter.stored_in.0.as_str().as_bytes());
    for number in [letter.stored_offset.get(), letter.at as u64, letter.topic_id.get(), letter.offset.get()] {
        hash.update(&number.to_be_bytes());
    }
    let DeadLetter { timestamp, schema_id, .. } = *letter;
    AppendOnce { shard, records: vec![UniqueRecord { id: hash.digest128(), timestamp, record, schema_id }] }
}
