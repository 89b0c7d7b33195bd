//! Dead letters are sent again, or purged: page by page, for as long as the caller listens.
//!
//! A letter is handled first and noted as handled afterwards. A run that ends in between handles it again when it is
//! repeated: records that are appended to their topic are known there by then, those that a group gets again are not.

use super::format::{DeadLetter, bare};
use super::list::{GetLetters, ListLetters, PAGE_MAX};
use super::settle::{Finish, Reopen};
use crate::context::Context;
use crate::forward::{Component, RequestError};
use crate::queue::QueueManager;
use crate::queue::append_once::{AppendOnce, UniqueRecord};
use crate::queue::error::Error;
use crate::queue::names::letters_group;
use crate::queue::read::ReadRecords;
use bytes::Bytes;
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, Monotonic, Offset, Reason, ShardId, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use xxhash_rust::xxh3::Xxh3;

/// Letters that are sent again in one go.
const TOGETHER_MAX: usize = 100;
/// A pause between two tries to give a group more records than it has room for.
const ROOM_PAUSE: Duration = Duration::from_secs(1);
/// Letters that can be chosen one by one.
const SELECTED_MAX: usize = 10_000;
/// Distinct causes of failure that a run reports.
const CAUSES_MAX: usize = 20;
const NO_COPY: &str = "the record is no longer in the topic, and its dead letter has no copy";

/// Which dead letters are meant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LetterSelection {
    /// Of this group.
    pub group: GroupId,
    /// Of this topic.
    pub topic: TopicName,
    /// As in [`ListLetters::filter`].
    pub filter: String,
    /// Only these, by their places in the dead-letter topic; empty = all.
    pub offsets: Vec<Offset>,
}

/// Where a dead letter goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplayTo {
    /// To the group that gave it up, and to no other.
    Group,
    /// To the end of its topic: every group gets it.
    Topic,
}

/// How far a run is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Letters that are meant.
    pub matched: u64,
    /// Sent again, or purged.
    pub done: u64,
    /// Left as they were.
    pub failed: u64,
    /// Nothing is left.
    pub is_finished: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Act {
    Count,
    /// With so many records a second; 0 = as fast as it goes.
    Replay(ReplayTo, u32),
    Purge,
}

/// A replay or a purge. It goes on with [`LetterRun::next`], and ends when it is dropped.
#[derive(Debug)]
pub struct LetterRun {
    manager: Arc<QueueManager>,
    act: Act,
    list: ListLetters,
    /// Absent = there never was a dead letter.
    shard: Option<ShardId>,
    /// Their group has no room for them yet.
    waiting: Vec<DeadLetter>,
    /// No page is left.
    is_listed: bool,
    progress: Progress,
    /// The number of failed letters by cause.
    failures: BTreeMap<String, u64>,
    begun: Monotonic,
}

impl QueueManager {
    pub async fn replay_dead_letters(
        self: &Arc<Self>,
        _context: &Context,
        selection: LetterSelection,
        to: ReplayTo,
        per_second: u32,
        validate_only: bool,
    ) -> Result<LetterRun, Error> {
        let act = if validate_only { Act::Count } else { Act::Replay(to, per_second) };
        self.begin_letter_run(selection, act).await
    }

    pub async fn purge_dead_letters(
        self: &Arc<Self>,
        _context: &Context,
        selection: LetterSelection,
        validate_only: bool,
    ) -> Result<LetterRun, Error> {
        self.begin_letter_run(selection, if validate_only { Act::Count } else { Act::Purge }).await
    }

    async fn begin_letter_run(
        self: &Arc<Self>,
        selection: LetterSelection,
        act: Act,
    ) -> Result<LetterRun, Error> {
        let LetterSelection { group, topic, filter, offsets } = selection;
        if offsets.len() > SELECTED_MAX {
            return Err(Error::invalid("stored_offsets", offsets.len(), "at most 10000"));
        }
        let shard = self.letters_shard(&group, &topic).await?;
        let page_size = match act {
            // Ten steps a second, so that the rate is even.
            Act::Replay(_, per_second @ 1..) => (per_second as usize / 10).clamp(1, TOGETHER_MAX),
            Act::Replay(..) => TOGETHER_MAX,
            Act::Count | Act::Purge => PAGE_MAX,
        };
        let from = offsets.iter().copied().min().unwrap_or(Offset(0));
        let below = offsets.iter().copied().max().map(Offset::next);
        let mut list = ListLetters {
            group: Some(group),
            topic: Some(topic),
            filter,
            offsets,
            page_size,
            from,
            below: None,
        };
        if let Some(shard) = shard {
            // What dies while the run goes on is not part of it. A filter that cannot be read is refused here.
            let look = ListLetters { page_size: 1, ..list.clone() };
            let end = self.call(GetLetters { shard, list: look }).await?.end;
            list.below = Some(below.map_or(end, |below| below.min(end)));
        }
        Ok(LetterRun {
            manager: Arc::clone(self),
            act,
            list,
            shard,
            waiting: Vec::new(),
            is_listed: false,
            progress: Progress::default(),
            failures: BTreeMap::new(),
            begun: self.clock.monotonic(),
        })
    }
}

impl LetterRun {
    /// Goes on by one step. `None` after the last one.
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
    fn why_gone(&self, letter: &DeadLetter) -> String {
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
        let (handled, ended) = match self.act {
            Act::Count => (Vec::new(), Ok(())),
            Act::Purge => (letters.iter().map(|letter| letter.stored_offset).collect(), Ok(())),
            Act::Replay(ReplayTo::Group, _) => self.redeliver(letters).await,
            Act::Replay(ReplayTo::Topic, _) => (self.republish(&letters).await, Ok(())),
        };
        if !handled.is_empty() {
            let done = handled.len() as u64;
            self.manager.call(Finish { group: letters_group()?, shard, offsets: handled }).await?;
            self.progress.done += done;
        } else if !self.waiting.is_empty() {
            tokio::time::sleep(ROOM_PAUSE).await;
        }
        ended?;
        if self.act != Act::Count {
            let waiting = self.waiting.len() as u64;
            self.progress.failed = self.progress.matched - self.progress.done - waiting;
        }
        self.progress.is_finished = self.is_listed && self.waiting.is_empty();
        self.keep_to_rate().await;
        Ok(())
    }

    async fn keep_to_rate(&self) {
        if let Act::Replay(_, per_second @ 1..) = self.act {
            let due = Duration::from_secs_f64(self.progress.done as f64 / f64::from(per_second));
            let early = due.saturating_sub(self.manager.clock.monotonic().since(self.begun));
            tokio::time::sleep(early).await;
        }
    }

    /// The partition that a letter's record is from, unless the topic was deleted.
    fn source(&self, letter: &DeadLetter) -> Option<ShardId> {
        let routes = self.manager.routes();
        let found = routes.find(&letter.topic, letter.partition, Some(letter.topic_id));
        found.ok().map(|(_, placed)| placed.shard)
    }

    /// Opens the records again for the group that gave them up. Answers the places of the letters that this was done for,
    /// and an error if there is no such group any more. Those that it has no room for wait.
    async fn redeliver(&mut self, letters: Vec<DeadLetter>) -> (Vec<Offset>, Result<(), Error>) {
        let mut by_source: BTreeMap<(ShardId, GroupId), Vec<DeadLetter>> = BTreeMap::new();
        for letter in letters {
            if let Some(shard) = self.source(&letter) {
                by_source.entry((shard, letter.group.clone())).or_default().push(letter);
            } else {
                self.fail(self.why_gone(&letter), 1);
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
                    // Where some were opened, the next try says what keeps the others.
                    if opened.is_empty() {
                        left.iter().for_each(|letter| self.fail(self.why_gone(letter), 1));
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

    /// The partition with the letter's number in the topic of its name. In a topic that was created again with fewer
    /// partitions, the number wraps around.
    fn destination(&self, letter: &DeadLetter) -> Option<ShardId> {
        let routes = self.manager.routes();
        let partitions = &routes.topics.get(&letter.topic)?.partitions;
        Some(partitions[(letter.partition.get() as usize).checked_rem(partitions.len())?].shard)
    }

    /// Appends the records to their topic.
    async fn republish(&mut self, letters: &[DeadLetter]) -> Vec<Offset> {
        let mut handled = Vec::new();
        // Of a page, one letter waits for a partition that does not answer, not each of them.
        let mut silent: BTreeMap<ShardId, String> = BTreeMap::new();
        for letter in letters {
            let Some(shard) = self.destination(letter) else {
                self.fail(self.why_gone(letter), 1);
                continue;
            };
            if let Some(cause) = silent.get(&shard) {
                self.fail(cause.clone(), 1);
                continue;
            }
            let appended = match self.record_of(letter).await {
                Ok(Some(record)) => self.manager.call(append(letter, shard, record)).await,
                Ok(None) => {
                    self.fail(NO_COPY.to_owned(), 1);
                    continue;
                }
                Err(error) => Err(error),
            };
            let Err(error) = appended else {
                handled.push(letter.stored_offset);
                continue;
            };
            tracing::warn!(topic = %letter.topic, %error, "a dead letter cannot be republished");
            if error.is_redirect() || error.describe().outcome_unknown {
                silent.insert(shard, error.to_string());
            }
            self.fail(error.to_string(), 1);
        }
        handled
    }

    /// The record of a letter; `None` where the letter has no copy, and retention has removed the record.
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

/// Whether there is room once workers have settled some records.
fn is_full(error: &Error) -> bool {
    [Reason::QuotaExceeded, Reason::Overloaded].contains(&error.describe().reason)
}

/// The same for every try to republish a letter.
fn append(letter: &DeadLetter, shard: ShardId, record: Bytes) -> AppendOnce {
    let mut hash = Xxh3::new();
    hash.update(letter.stored_in.0.as_str().as_bytes());
    for number in [letter.stored_offset.get(), letter.at as u64, letter.topic_id.get(), letter.offset.get()] {
        hash.update(&number.to_be_bytes());
    }
    let once = UniqueRecord { id: hash.digest128(), timestamp: letter.timestamp, record };
    AppendOnce { shard, records: vec![once] }
}
