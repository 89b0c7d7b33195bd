//! Records that a queue group has given up: list them, send them again, delete them.

use crate::admin::Admin;
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use crate::queue::wire::{headers, queue};
use crate::record::{Record, RecordTimes};
use flotilla_proto::convert::queue::rate_to_wire;
use flotilla_proto::convert::timestamp_from_wire;
use flotilla_proto::v1;
pub use flotilla_types::api::ReplayTo;
use flotilla_types::{Offset, PartitionId, Rate, Reason, TimestampMs};
use tonic::Streaming;

/// Dead letters in one answer.
const PAGE_SIZE: i32 = 100;

/// Why a record was dead-lettered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Cause {
    /// The record reached the maximum number of failed attempts.
    MaxDeliveries,
    /// A handler rejected the record.
    Rejected,
    /// The record expired before a worker processed it.
    Expired,
    /// The record does not match its schema.
    InvalidRecord,
    /// A cause that this library does not know.
    Unknown,
}

impl Cause {
    /// Returns the API name, such as `REJECTED`.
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

/// A record that a queue group has dead-lettered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// The topic of the original record.
    pub topic: String,
    /// The partition of the original record.
    pub partition: PartitionId,
    /// The offset of the original record.
    pub offset: Offset,
    /// The group that dead-lettered the record.
    pub group_id: String,
    /// Why the record was dead-lettered.
    pub cause: Cause,
    /// The failure reason that the last worker reported.
    pub reason: String,
    /// The number of failed attempts.
    pub delivery_count: u32,
    /// The time of the first delivery, in milliseconds since the Unix epoch.
    pub first_delivery: Option<TimestampMs>,
    /// When the record was dead-lettered.
    pub dead_lettered: Option<TimestampMs>,
    /// The ID of the record's trace. Empty if unknown.
    pub trace_id: String,
    /// The record's contents, if available.
    pub record: Option<Record>,
    /// The dead-letter topic and partition.
    pub stored_in: Option<(String, PartitionId)>,
    /// The offset in the dead-letter topic, which [selects](Chosen::Offsets) this dead letter in other calls.
    pub stored_offset: Offset,
}

/// A dead letter with everything that the node reports about its record.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetterDetails {
    /// The dead letter.
    pub letter: DeadLetter,
    /// The delivery and expiry times of the original record.
    pub times: RecordTimes,
    /// The record's `correlation-id` header, even if the dead letter has no copy of the record.
    pub correlation_id: Option<String>,
    /// The schema ID of the original record.
    pub schema_id: Option<i32>,
    /// The [stack](crate::queue::HandlerError::with_stack) of the last attempt.
    pub stack: Option<String>,
}

impl DeadLetterDetails {
    fn from_wire(wire: v1::DeadLetter) -> Self {
        let times = RecordTimes { deliver_at: wire.deliver_at_ms, expire_at: wire.expire_at_ms };
        let correlation_id = Some(wire.correlation_id.clone()).filter(|id| !id.is_empty());
        let stack = Some(wire.stack.clone()).filter(|stack| !stack.is_empty());
        Self { schema_id: wire.schema_id, letter: DeadLetter::from_wire(wire), times, correlation_id, stack }
    }
}

impl DeadLetter {
    fn from_wire(wire: v1::DeadLetter) -> Self {
        let timestamp = wire.timestamp_ms;
        let number = |number: i32| PartitionId(number.unsigned_abs());
        let time = |at: Option<prost_types::Timestamp>| {
            at.and_then(|at| timestamp_from_wire("time", at).ok()).filter(|at| *at != 0)
        };
        let content = |record: v1::Record| Record {
            key: record.key,
            value: record.value,
            headers: headers(record.headers),
            message_id: record.message_id,
            timestamp,
            parent: None,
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

/// The result of listing dead letters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeadLetters {
    /// The dead letters, up to the requested limit.
    pub dead_letters: Vec<DeadLetter>,
    /// The total number of matching dead letters.
    pub total_count: u64,
}

/// Selects dead letters of a group and topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Chosen {
    /// Dead letters that match a filter in the API's syntax, such as `cause=REJECTED reason~timeout age<1h`.
    /// An empty filter matches all.
    Filter(String),
    /// Dead letters with these [stored offsets](DeadLetter::stored_offset).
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
                Err(Error::invalid("no dead letters were selected"))
            }
            _ => Ok(()),
        }
    }
}

/// The progress of a replay or purge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The number of selected dead letters.
    pub matched: u64,
    /// The number that were replayed or deleted.
    pub done: u64,
    /// The number that failed and were left unchanged.
    pub failed: u64,
}

/// A replay or purge in progress. Dropping it cancels the operation. Completed work is not rolled back.
#[derive(Debug)]
pub struct DeadLetterRun {
    answers: Streaming<v1::DeadLetterProgress>,
    is_finished: bool,
    failures: Vec<(String, u64)>,
}

impl DeadLetterRun {
    /// Waits for the next progress update. Returns `None` once the operation has finished.
    pub async fn next(&mut self) -> Result<Option<Progress>> {
        if self.is_finished {
            return Ok(None);
        }
        let answer = self.answers.message().await.map_err(|status| Error::from_status(&status))?;
        let ended = || Error::outcome_unknown("the node closed the stream before the operation finished");
        let answer = answer.ok_or_else(ended)?;
        self.is_finished = answer.finished;
        let count = |number: i64| u64::try_from(number).unwrap_or(0);
        let (matched, done, failed) = (count(answer.matched), count(answer.done), count(answer.failed));
        self.failures = answer.failures.into_iter().map(|of| (of.cause, count(of.count))).collect();
        Ok(Some(Progress { matched, done, failed }))
    }

    /// The causes of the failures so far, each with its number of dead letters.
    pub fn failures(&self) -> &[(String, u64)] {
        &self.failures
    }

    /// Waits for the operation to finish and returns its final progress.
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
    /// Lists up to `most` dead letters of a group and topic. See [`Chosen::Filter`] for the syntax of
    /// `filter`.
    pub async fn dead_letters(
        &self,
        group: &str,
        topic: &str,
        filter: &str,
        most: usize,
    ) -> Result<DeadLetters> {
        let (found, total_count) = self.dead_letters_with_times(group, topic, filter, most).await?;
        Ok(DeadLetters { dead_letters: found.into_iter().map(|(letter, _)| letter).collect(), total_count })
    }

    /// Like [`Self::dead_letters`], with the delivery and expiry times of each original record. The number is
    /// [`DeadLetters::total_count`].
    pub async fn dead_letters_with_times(
        &self,
        group: &str,
        topic: &str,
        filter: &str,
        most: usize,
    ) -> Result<(Vec<(DeadLetter, RecordTimes)>, u64)> {
        let (found, total_count) = self.describe_dead_letters(group, topic, filter, most).await?;
        Ok((found.into_iter().map(|details| (details.letter, details.times)).collect(), total_count))
    }

    /// Like [`Self::dead_letters`], with all details. The number is [`DeadLetters::total_count`].
    pub async fn describe_dead_letters(
        &self,
        group: &str,
        topic: &str,
        filter: &str,
        most: usize,
    ) -> Result<(Vec<DeadLetterDetails>, u64)> {
        let mut found: Vec<DeadLetterDetails> = Vec::new();
        let mut request = request(group, topic, filter);
        loop {
            let left = most - found.len();
            // At least one, so that the number of all is known.
            request.page_size = i32::try_from(left.max(1)).unwrap_or(PAGE_SIZE).min(PAGE_SIZE);
            let page = self.page(&request).await?;
            let total_count = u64::try_from(page.total_count).unwrap_or(0);
            found.extend(page.dead_letters.into_iter().take(left).map(DeadLetterDetails::from_wire));
            request.page_token = page.next_page_token;
            if request.page_token.is_empty() || found.len() >= most {
                return Ok((found, total_count));
            }
        }
    }

    /// Returns the dead letter with this [stored offset](DeadLetter::stored_offset).
    pub async fn dead_letter(&self, group: &str, topic: &str, stored_offset: Offset) -> Result<DeadLetter> {
        Ok(self.dead_letter_with_times(group, topic, stored_offset).await?.0)
    }

    /// Like [`Self::dead_letter`], with the delivery and expiry times of the original record.
    pub async fn dead_letter_with_times(
        &self,
        group: &str,
        topic: &str,
        stored_offset: Offset,
    ) -> Result<(DeadLetter, RecordTimes)> {
        let details = self.describe_dead_letter(group, topic, stored_offset).await?;
        Ok((details.letter, details.times))
    }

    /// Like [`Self::dead_letter`], with all details.
    pub async fn describe_dead_letter(
        &self,
        group: &str,
        topic: &str,
        stored_offset: Offset,
    ) -> Result<DeadLetterDetails> {
        // A page that begins there has it first.
        let page_token = stored_offset.to_string();
        let request = v1::ListDeadLettersRequest { page_token, page_size: 1, ..request(group, topic, "") };
        let page = self.page(&request).await?;
        let is_it = |letter: &v1::DeadLetter| letter.stored_offset == stored_offset.get() as i64;
        page.dead_letters.into_iter().find(is_it).map(DeadLetterDetails::from_wire).ok_or_else(|| {
            let message = format!("group {group} has no dead letter {stored_offset} of topic {topic}");
            Error::fatal(Reason::NotFound, message).with("resource", "dead letter")
        })
    }

    /// Returns the stored offsets of all dead letters that match `filter`, in ascending order. Unlike the filter, they do
    /// not select further dead letters as time passes.
    pub async fn dead_letter_offsets(&self, group: &str, topic: &str, filter: &str) -> Result<Vec<Offset>> {
        let mut offsets = Vec::new();
        let mut request = request(group, topic, filter);
        loop {
            let page = self.page(&request).await?;
            offsets
                .extend(page.dead_letters.iter().map(|letter| Offset(letter.stored_offset.unsigned_abs())));
            request.page_token = page.next_page_token;
            if request.page_token.is_empty() {
                return Ok(offsets);
            }
        }
    }

    async fn page(&self, request: &v1::ListDeadLettersRequest) -> Result<v1::ListDeadLettersResponse> {
        let answer = anywhere(self.inner(), Repeat::Freely, |channel| {
            let request = request.clone();
            async move { queue(channel).list_dead_letters(request).await }
        });
        answer.await
    }

    /// Replays dead letters at up to the given rate per second (0 means unlimited). With `validate_only`,
    /// only counts them. The call is not retried after an unknown outcome.
    pub async fn replay_dead_letters(
        &self,
        group: &str,
        topic: &str,
        chosen: &Chosen,
        to: ReplayTo,
        records_per_second: u32,
        validate_only: bool,
    ) -> Result<DeadLetterRun> {
        let rate = Rate::per_second(records_per_second);
        self.replay_dead_letters_at(group, topic, chosen, to, rate, validate_only).await
    }

    /// Like [`Self::replay_dead_letters`], with any rate.
    pub async fn replay_dead_letters_at(
        &self,
        group: &str,
        topic: &str,
        chosen: &Chosen,
        to: ReplayTo,
        rate: Option<Rate>,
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
            records_per_second: 0,
            rate: rate.map(rate_to_wire),
            validate_only,
        };
        let answer = anywhere(self.inner(), Repeat::WhileNothingHappened, |channel| {
            let request = request.clone();
            async move { queue(channel).replay_dead_letters(request).await }
        });
        Ok(DeadLetterRun { answers: answer.await?, is_finished: false, failures: Vec::new() })
    }

    /// Permanently deletes dead letters. With `validate_only`, only counts them.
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
