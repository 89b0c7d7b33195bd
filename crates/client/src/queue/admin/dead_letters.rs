//! Records that a queue group has given up: list them, send them again, delete them.

use crate::admin::Admin;
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use crate::queue::wire::{headers, queue};
use crate::record::Record;
use flotilla_proto::convert::timestamp_from_wire;
use flotilla_proto::v1;
use flotilla_types::{Offset, PartitionId, Reason, TimestampMs};
use tonic::Streaming;

/// Dead letters in one answer.
const PAGE_SIZE: i32 = 100;

/// Why a record was given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Cause {
    /// Its last attempt failed.
    MaxDeliveries,
    /// A handler rejected it.
    Rejected,
    /// Its time was over before a worker had processed it.
    Expired,
    /// It does not match its schema.
    InvalidRecord,
    /// A later version's.
    Unknown,
}

impl Cause {
    /// As the contract spells it: `REJECTED`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::MaxDeliveries => "MAX_DELIVERIES",
            Self::Rejected => "REJECTED",
            Self::Expired => "EXPIRED",
            Self::InvalidRecord => "INVALID_RECORD",
            Self::Unknown => "UNKNOWN",
        }
    }

    fn from_wire(cause: i32) -> Self {
        use v1::dead_letter::Cause;
        match Cause::try_from(cause) {
            Ok(Cause::MaxDeliveries) => Self::MaxDeliveries,
            Ok(Cause::Rejected) => Self::Rejected,
            Ok(Cause::Expired) => Self::Expired,
            Ok(Cause::InvalidRecord) => Self::InvalidRecord,
            Ok(Cause::Unspecified) | Err(_) => Self::Unknown,
        }
    }
}

/// A record that a group has given up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// Where the record is from.
    pub topic: String,
    /// Where it is from.
    pub partition: PartitionId,
    /// Where it is from.
    pub offset: Offset,
    /// The group that gave it up.
    pub group_id: String,
    /// Why.
    pub cause: Cause,
    /// What the last worker said of it.
    pub reason: String,
    /// Attempts that failed.
    pub delivery_count: u32,
    /// When it was first handed out, in milliseconds since the Unix epoch.
    pub first_delivery: Option<TimestampMs>,
    /// When it was given up.
    pub dead_lettered: Option<TimestampMs>,
    /// The trace that it was created in; empty = none is known.
    pub trace_id: String,
    /// Its content, where that is still known. The contract does not say its time.
    pub record: Option<Record>,
    /// The dead-letter topic and partition.
    pub stored_in: Option<(String, PartitionId)>,
    /// Its place there, by which it is [chosen](Chosen::Offsets).
    pub stored_offset: Offset,
}

impl DeadLetter {
    fn from_wire(wire: v1::DeadLetter) -> Self {
        let number = |number: i32| PartitionId(number.unsigned_abs());
        let time = |at: Option<prost_types::Timestamp>| {
            at.and_then(|at| timestamp_from_wire("time", at).ok()).filter(|at| *at != 0)
        };
        let content = |record: v1::Record| Record {
            key: record.key,
            value: record.value,
            headers: headers(record.headers),
            message_id: record.message_id,
            ..Record::default()
        };
        Self {
            topic: wire.topic,
            partition: number(wire.partition),
            offset: Offset(wire.offset.unsigned_abs()),
            group_id: wire.group_id,
            cause: Cause::from_wire(wire.cause),
            reason: wire.reason,
            delivery_count: wire.delivery_count.unsigned_abs(),
            first_delivery: time(wire.first_delivery),
            dead_lettered: time(wire.dead_lettered),
            trace_id: wire.trace_id,
            record: wire.record.map(content),
            stored_in: wire.stored_in.map(|place| (place.topic, number(place.partition))),
            stored_offset: Offset(wire.stored_offset.unsigned_abs()),
        }
    }
}

/// Dead letters that were asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeadLetters {
    /// As many as were asked for.
    pub dead_letters: Vec<DeadLetter>,
    /// How many there are.
    pub total_count: u64,
}

/// Which dead letters of a group and topic are meant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Chosen {
    /// Those that match the contract's filter: `cause=REJECTED reason~timeout age<1h`; empty = all.
    Filter(String),
    /// Those with these [places](DeadLetter::stored_offset).
    Offsets(Vec<Offset>),
}

impl Chosen {
    fn to_wire(&self) -> (String, Vec<i64>) {
        match self {
            Self::Filter(filter) => (filter.clone(), Vec::new()),
            Self::Offsets(offsets) => {
                (String::new(), offsets.iter().map(|offset| offset.get() as i64).collect())
            }
        }
    }

    /// No offsets would mean "all" on the wire.
    fn check(&self) -> Result<()> {
        match self {
            Self::Offsets(offsets) if offsets.is_empty() => {
                Err(Error::invalid("no dead letters were chosen"))
            }
            _ => Ok(()),
        }
    }
}

/// Where a dead letter goes that is sent again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplayTo {
    /// The group that gave it up, and no other.
    #[default]
    Group,
    /// The topic that it is from: every group sees it, as a new record.
    Topic,
}

/// How far a replay or a purge is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Dead letters that were chosen.
    pub matched: u64,
    /// Sent again, or deleted.
    pub done: u64,
    /// Left as they were.
    pub failed: u64,
}

/// A replay or a purge that goes on. Dropping it asks the node to stop; what is done stays done.
#[derive(Debug)]
pub struct DeadLetterRun {
    answers: Streaming<v1::DeadLetterProgress>,
    is_finished: bool,
    failures: Vec<(String, u64)>,
}

impl DeadLetterRun {
    /// How far it is, each time that changes; `None` once it is finished.
    pub async fn next(&mut self) -> Result<Option<Progress>> {
        if self.is_finished {
            return Ok(None);
        }
        let answer = self.answers.message().await.map_err(|status| Error::from_status(&status))?;
        let ended = || Error::outcome_unknown("the node ended the run before it was finished");
        let answer = answer.ok_or_else(ended)?;
        self.is_finished = answer.finished;
        let count = |number: i64| u64::try_from(number).unwrap_or(0);
        let (matched, done, failed) = (count(answer.matched), count(answer.done), count(answer.failed));
        self.failures = answer.failures.into_iter().map(|of| (of.cause, count(of.count))).collect();
        Ok(Some(Progress { matched, done, failed }))
    }

    /// The causes of the failures so far, each with its number of dead letters. Older nodes report none.
    pub fn failures(&self) -> &[(String, u64)] {
        &self.failures
    }

    /// Waits until it is finished, and says how far it came.
    pub async fn finish(mut self) -> Result<Progress> {
        let mut last = Progress::default();
        while let Some(progress) = self.next().await? {
            last = progress;
        }
        Ok(last)
    }
}

/// The first page.
fn request(group: &str, topic: &str, filter: &str) -> v1::ListDeadLettersRequest {
    v1::ListDeadLettersRequest {
        group_id: group.to_owned(),
        topic: topic.to_owned(),
        page_size: PAGE_SIZE,
        page_token: String::new(),
        filter: filter.to_owned(),
    }
}

impl Admin {
    /// The first `most` dead letters of a group and topic. `filter` is the contract's, as in [`Chosen::Filter`].
    pub async fn dead_letters(
        &self,
        group: &str,
        topic: &str,
        filter: &str,
        most: usize,
    ) -> Result<DeadLetters> {
        let mut found = DeadLetters::default();
        let mut request = request(group, topic, filter);
        loop {
            let left = most - found.dead_letters.len();
            // At least one, so that the number of all is known.
            request.page_size = i32::try_from(left.max(1)).unwrap_or(PAGE_SIZE).min(PAGE_SIZE);
            let page = self.page(&request).await?;
            found.total_count = u64::try_from(page.total_count).unwrap_or(0);
            found.dead_letters.extend(page.dead_letters.into_iter().take(left).map(DeadLetter::from_wire));
            request.page_token = page.next_page_token;
            if request.page_token.is_empty() || found.dead_letters.len() >= most {
                return Ok(found);
            }
        }
    }

    /// The dead letter with this [place](DeadLetter::stored_offset).
    pub async fn dead_letter(&self, group: &str, topic: &str, stored_offset: Offset) -> Result<DeadLetter> {
        // A page that begins there has it first.
        let page_token = stored_offset.to_string();
        let request = v1::ListDeadLettersRequest { page_token, page_size: 1, ..request(group, topic, "") };
        let page = self.page(&request).await?;
        let is_it = |letter: &v1::DeadLetter| letter.stored_offset == stored_offset.get() as i64;
        page.dead_letters.into_iter().find(is_it).map(DeadLetter::from_wire).ok_or_else(|| {
            let message = format!("group {group} has no dead letter {stored_offset} of topic {topic}");
            Error::fatal(Reason::NotFound, message).with("resource", "dead letter")
        })
    }

    async fn page(&self, request: &v1::ListDeadLettersRequest) -> Result<v1::ListDeadLettersResponse> {
        let answer = anywhere(self.inner(), Repeat::Freely, |channel| {
            let request = request.clone();
            async move { queue(channel).list_dead_letters(request).await }
        });
        answer.await
    }

    /// Sends dead letters again, at most so many a second (0 = as fast as it goes). With `validate_only` it only counts
    /// them. Not repeated once its outcome is unknown.
    pub async fn replay_dead_letters(
        &self,
        group: &str,
        topic: &str,
        chosen: &Chosen,
        to: ReplayTo,
        records_per_second: u32,
        validate_only: bool,
    ) -> Result<DeadLetterRun> {
        use v1::replay_dead_letters_request::Mode;
        chosen.check()?;
        let (filter, stored_offsets) = chosen.to_wire();
        let mode = match to {
            ReplayTo::Group => Mode::Redeliver,
            ReplayTo::Topic => Mode::Republish,
        };
        let request = v1::ReplayDeadLettersRequest {
            group_id: group.to_owned(),
            topic: topic.to_owned(),
            filter,
            stored_offsets,
            mode: mode as i32,
            records_per_second: i32::try_from(records_per_second).unwrap_or(i32::MAX),
            validate_only,
        };
        let answer = anywhere(self.inner(), Repeat::WhileNothingHappened, |channel| {
            let request = request.clone();
            async move { queue(channel).replay_dead_letters(request).await }
        });
        Ok(DeadLetterRun { answers: answer.await?, is_finished: false, failures: Vec::new() })
    }

    /// Deletes dead letters for good. With `validate_only` it only counts them.
    pub async fn purge_dead_letters(
        &self,
        group: &str,
        topic: &str,
        chosen: &Chosen,
        validate_only: bool,
    ) -> Result<DeadLetterRun> {
        chosen.check()?;
        let (filter, stored_offsets) = chosen.to_wire();
        let request = v1::PurgeDeadLettersRequest {
            group_id: group.to_owned(),
            topic: topic.to_owned(),
            filter,
            stored_offsets,
            validate_only,
        };
        let answer = anywhere(self.inner(), Repeat::WhileNothingHappened, |channel| {
            let request = request.clone();
            async move { queue(channel).purge_dead_letters(request).await }
        });
        Ok(DeadLetterRun { answers: answer.await?, is_finished: false, failures: Vec::new() })
    }
}
