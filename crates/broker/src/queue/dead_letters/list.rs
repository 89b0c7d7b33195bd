//! Lists a group's dead letters, with filters and pagination.
//!
//! A dead-letter topic is an ordinary topic. A queue group on it (see `owner`) records which dead letters have been
//! replayed or purged, so the listing consists of that group's unsettled records.

use super::access::Access;
use super::format::{self, DeadLetter};
use super::owner::{letter_count, owning_queue};
use crate::context::Context;
use crate::fetch::Isolation;
use crate::forward::{Component, Retry, Wire, declare_request};
use crate::memory::{IfFull, Stage};
use crate::queue::QueueManager;
use crate::queue::manager::routing::PartitionLeader;
use crate::queue::partition::{TopicPartition, read_queue};
use crate::queue::types::error::Error;
use crate::queue::types::names::{PARTITION, check_group, letters_group, topic_of};
use crate::routes::{RouteError, TopicRoute};
use flotilla_machine::queue::{Cause, Policy, Queue};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, Offset, PartitionId, ShardId, TimestampMs, TopicName, dead_letter, limits};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// The default and the maximum number of dead letters per page.
const PAGE_DEFAULT: usize = 100;
pub(crate) const PAGE_MAX: usize = 1_000;
/// The size limit of a page.
const PAGE_BYTES: usize = 2 << 20;
/// The maximum number of bytes scanned for one page, however few dead letters match.
const SCAN_BYTES: usize = 16 << 20;
/// The size of one read from the log.
const STEP_BYTES: usize = 1 << 20;

/// A request for a page of dead letters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListLetters {
    /// Only those of this group, if set.
    pub group: Option<GroupId>,
    /// Only those of this source topic, if set.
    pub topic: Option<TopicName>,
    /// Conditions that must all hold, separated by spaces or commas: `cause=REJECTED reason~timeout age<1h`.
    pub filter: String,
    /// Only these offsets of the dead-letter topic, unless empty.
    pub offsets: Vec<Offset>,
    /// The page size. 0 means 100, and the maximum is 1000.
    pub page_size: usize,
    /// The first offset to consider.
    pub from: Offset,
    /// The exclusive upper bound of the offsets, if set.
    pub below: Option<Offset>,
}

/// A page of dead letters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LetterPage {
    /// In the order in which they were stored.
    pub letters: Vec<DeadLetter>,
    /// The offset at which the next page starts, or `None` on the last page.
    pub next: Option<Offset>,
    /// The number of dead letters in the dead-letter topic, regardless of the filter.
    pub total: u64,
    /// The end offset of the dead-letter topic.
    pub end: Offset,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Filter {
    cause: Option<Cause>,
    /// A substring of the reason, matched case-insensitively.
    reason: Option<String>,
    correlation_id: Option<String>,
    job: Option<(PartitionId, Offset)>,
    younger: Option<Duration>,
    older: Option<Duration>,
}

impl FromStr for Filter {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let mut filter = Self::default();
        // For an age, `<=` is equivalent to `<`, and `>=` to `>`.
        let age = |text: &str| flotilla_types::duration::parse(text.strip_prefix('=').unwrap_or(text)).ok();
        for word in text.split([' ', ',']).filter(|word| !word.is_empty()) {
            let is_known = if let Some(name) = word.strip_prefix("cause=") {
                filter.cause = Cause::ALL.into_iter().find(|cause| cause.name().eq_ignore_ascii_case(name));
                filter.cause.is_some()
            } else if let Some(part) = word.strip_prefix("reason~") {
                filter.reason = Some(part.to_lowercase());
                true
            } else if let Some(id) = word.strip_prefix("correlation_id=") {
                filter.correlation_id = Some(id.to_owned());
                !id.is_empty()
            } else if let Some(text) = word.strip_prefix("job=") {
                filter.job = text.split_once('@').and_then(|(partition, offset)| {
                    Some((PartitionId(partition.parse().ok()?), Offset(offset.parse().ok()?)))
                });
                filter.job.is_some()
            } else if let Some(text) = word.strip_prefix("age<") {
                filter.younger = age(text);
                filter.younger.is_some()
            } else if let Some(text) = word.strip_prefix("age>") {
                filter.older = age(text);
                filter.older.is_some()
            } else {
                false
            };
            if !is_known {
                let expected = "cause=MAX_DELIVERIES|REJECTED|EXPIRED|INVALID_RECORD, reason~<text>, age<<time as in 1h>, age><time>, correlation_id=<id>, job=<partition>@<offset>";
                return Err(Error::invalid("filter", word, expected));
            }
        }
        Ok(filter)
    }
}

impl Filter {
    fn matches(&self, letter: &DeadLetter, now: TimestampMs) -> bool {
        let age = Duration::from_millis(now.saturating_sub(letter.at).max(0).unsigned_abs());
        self.cause.is_none_or(|cause| cause.name() == letter.cause)
            && self.reason.as_ref().is_none_or(|part| letter.reason.to_lowercase().contains(part))
            && (self.correlation_id.is_none() || self.correlation_id == letter.correlation_id())
            && self.job.is_none_or(|job| job == (letter.partition, letter.offset))
            && self.younger.is_none_or(|max| age < max)
            && self.older.is_none_or(|min| age > min)
    }
}

declare_request! {
    struct GetLetters { shard: ShardId, list: ListLetters }
    wire: Wire::queue("Letters", "Letters"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> LetterPage {
        queues.letters_here(request.shard, &request.list).await
    }
}

impl QueueManager {
    pub async fn list_dead_letters(
        &self,
        context: &Context,
        group: &GroupId,
        topic: &TopicName,
        list: ListLetters,
    ) -> Result<LetterPage, Error> {
        list.filter.parse::<Filter>()?;
        let Some(shard) = self.letters_shard(group, topic).await? else { return Ok(LetterPage::default()) };
        self.permit_letters(context, shard, Access::List)?;
        let leader = self.routes().of_shard(shard).and_then(|(_, _, placed)| placed.leader);
        let is_local = leader.is_some_and(|(node, _)| node == self.info.id);
        let list = ListLetters { group: Some(group.clone()), topic: Some(topic.clone()), ..list };
        let mut page = self.call(GetLetters { shard, list }).await?;
        self.permit_letters(context, shard, Access::List)?;
        // A page from another node has no reservation here.
        if !is_local
            && let Err(bytes) =
                self.memory.adopt(page.letters.iter_mut().map(|letter| &mut letter.record).collect())
        {
            drop(page);
            self.memory.await_capacity(bytes).await.ok();
            return Err(Error::Read(self.memory.exhausted().into()));
        }
        Ok(page)
    }

    /// Whether a topic has an unhandled dead letter of this kind.
    #[crate::boxed]
    pub(crate) async fn has_letters<'a>(
        &'a self,
        topic: &'a TopicName,
        is_wanted: &'a (dyn Fn(&DeadLetter) -> bool + Sync),
    ) -> Result<bool, Error> {
        let shard = self.routes().topics.get(topic).and_then(|topic| Some(topic.partitions.first()?.shard));
        let Some(shard) = shard else { return Ok(false) };
        let mut next = Some(Offset(0));
        while let Some(from) = next {
            let list = ListLetters { from, page_size: PAGE_MAX, ..ListLetters::default() };
            let page = self.call(GetLetters { shard, list }).await?;
            if page.letters.iter().any(is_wanted) {
                return Ok(true);
            }
            next = page.next;
        }
        Ok(false)
    }

    /// The partition that stores a group's dead letters from a topic, or `None` if there have never been any.
    pub(super) async fn letters_shard(
        &self,
        group: &GroupId,
        topic: &TopicName,
    ) -> Result<Option<ShardId>, Error> {
        check_group(group)?;
        let source =
            self.serving_routes()?.topics.get(topic).and_then(|topic| Some(topic.partitions.first()?.shard));
        let policy = match source {
            Some(shard) => self.definition_of(group, shard).await?.unwrap_or_default().policy,
            // The topic was deleted, but its dead letters may still exist.
            None => Policy::default(),
        };
        let (mut name, routes) = (topic_of(&policy, topic, group), self.routes());
        // The policy that named the topic may have been deleted with its group.
        if policy.dead_letter_topic.is_none() && !routes.topics.contains_key(&name) {
            let is_candidate = |route: &&Arc<TopicRoute>| {
                dead_letter::sources(&route.labels).any(|of| of == topic.as_str())
                    && !is_default_name(&route.name, topic)
                    && !self.owns_dead_letters(&route.name)
            };
            for route in routes.topics.values().filter(is_candidate).collect::<Vec<_>>() {
                if self
                    .has_letters(&route.name, &|letter| letter.group == *group && letter.topic == *topic)
                    .await?
                {
                    name = route.name.clone();
                    break;
                }
            }
        }
        let found = routes.topics.get(&name).and_then(|topic| topic.partitions.get(PARTITION.get() as usize));
        match found {
            Some(placed) => Ok(Some(placed.shard)),
            None if source.is_some() => Ok(None),
            None => Err(RouteError::UnknownTopic(topic.clone()).into()),
        }
    }

    /// Lists the dead letters in a partition that this node leads.
    pub(crate) async fn letters_here(&self, id: ShardId, list: &ListLetters) -> Result<LetterPage, Error> {
        let (place, shard) = self.confirmed_place(id).await?;
        let Some(owner) = owning_queue(&shard, &place.topic) else {
            return self.scan_letters((&place, &shard), (&letters_group()?, false), list).await;
        };
        let mut page = self.scan_letters((&place, &shard), (&owner, true), list).await?;
        let queue = self.serve(id, &owner).await?;
        let offsets = page.letters.iter().map(|letter| letter.stored_offset).collect();
        let mut standings = queue.standings(offsets).await?.into_iter();
        page.letters.retain(|_| standings.next().is_some_and(|standing| !standing.is_settled()));
        Ok(page)
    }

    /// If the group `parks` jobs, which look like settled ones in its memory, the page can include handled letters.
    #[crate::boxed]
    async fn scan_letters(
        &self,
        (place, shard): (&TopicPartition, &Arc<Shard>),
        (group, parks): (&GroupId, bool),
        list: &ListLetters,
    ) -> Result<LetterPage, Error> {
        let (filter, now) = (list.filter.parse::<Filter>()?, self.clock.wall());
        let progress = shard.progress();
        let end = crate::fetch::bound(Isolation::ReadCommitted, &progress);
        let below = list.below.unwrap_or(end).min(end);
        let size = if list.page_size == 0 { PAGE_DEFAULT } else { list.page_size.min(PAGE_MAX) };
        // The first offset at or after `from` that has not been replayed or purged.
        let next_open = |from: Offset| {
            let next = |queue: &Queue| match parks && queue.parking().totals().jobs() > 0 {
                true => from.max(queue.start()),
                false => queue.next_open(from),
            };
            read_queue(shard, group, next).unwrap_or(from).max(progress.log_start)
        };
        let chosen: BTreeSet<Offset> = list.offsets.iter().copied().collect();
        let is_chosen = |offset: Offset| chosen.is_empty() || chosen.contains(&offset);
        // Also skips the offsets that were not requested, which need not be read.
        let next_chosen = |from: Offset| {
            let mut next = next_open(from);
            while !is_chosen(next) {
                let Some(offset) = chosen.range(next..).next() else { return below };
                next = next_open(*offset);
            }
            next
        };
        let retained = end.get() - progress.log_start.get().min(end.get());
        let total = letter_count(shard, &place.topic, end).unwrap_or(retained);
        let mut page = LetterPage { total, end, ..LetterPage::default() };
        let (mut next, mut scanned, mut bytes) = (next_chosen(list.from), 0, 0);
        while next < below {
            if page.letters.len() >= size || bytes >= PAGE_BYTES || scanned >= SCAN_BYTES {
                page.next = Some(next);
                break;
            }
            let (batches, read_to) = self.log.read_records(shard, next, STEP_BYTES).await?;
            scanned += STEP_BYTES;
            if read_to <= next {
                break;
            }
            let mut is_read = true;
            'page: for batch in batches {
                for offset in batch.offsets(next) {
                    if offset >= below || page.letters.len() >= size || bytes >= PAGE_BYTES {
                        is_read = false;
                        break 'page;
                    }
                    next = offset.next();
                    if !is_chosen(offset) || next_open(offset) != offset {
                        continue;
                    }
                    let Some(original) = batch.log_record(offset) else { continue };
                    let stored_in = (place.topic.clone(), place.partition);
                    let letter = format::read(&original, stored_in, offset);
                    let is_wanted = |letter: &DeadLetter| {
                        list.group.as_ref().is_none_or(|group| *group == letter.group)
                            && list.topic.as_ref().is_none_or(|topic| *topic == letter.topic)
                            && filter.matches(letter, now)
                    };
                    if let Some(mut letter) = letter.filter(is_wanted) {
                        bytes += letter.record.len();
                        if bytes > limits::RESPONSE_MAX_BYTES && !page.letters.is_empty() {
                            return Ok(LetterPage { next: Some(offset), ..page });
                        }
                        let if_full = IfFull::Wait.after(!page.letters.is_empty());
                        match self.memory.reserve(Stage::Response, letter.record.len(), if_full).await {
                            Ok(memory) => memory.attach([&mut letter.record]),
                            Err(exhausted) if page.letters.is_empty() => {
                                return Err(Error::Read(exhausted.into()));
                            }
                            Err(_) => return Ok(LetterPage { next: Some(offset), ..page }),
                        }
                        page.letters.push(letter);
                    }
                }
            }
            next = next_chosen(if is_read { next.max(read_to) } else { next });
        }
        Ok(page)
    }
}

/// Whether a name is `SOURCE.GROUP.dlq` for some group.
fn is_default_name(name: &TopicName, source: &TopicName) -> bool {
    let rest = name.as_str().strip_prefix(source.as_str());
    rest.and_then(|rest| rest.strip_prefix('.')?.strip_suffix(".dlq")).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_read_as_they_are_documented() {
        let filter: Filter = "cause=rejected, reason~TimeOut age<1h age>5s".parse().unwrap();
        let expected = Filter {
            correlation_id: None,
            job: None,
            cause: Some(Cause::Rejected),
            reason: Some("timeout".to_owned()),
            younger: Some(Duration::from_secs(3600)),
            older: Some(Duration::from_secs(5)),
        };
        assert_eq!(filter, expected);
        assert_eq!("".parse::<Filter>().unwrap(), Filter::default());
        assert_eq!("cause=REJECTED reason~timeout age<=1h age>=5s".parse::<Filter>().unwrap(), expected);
        for bad in ["cause=BAD", "reason=x", "age<x", "age=5m", "job=3", "job=0@-1", "rejected"] {
            assert!(bad.parse::<Filter>().is_err(), "{bad}");
        }
    }
}
