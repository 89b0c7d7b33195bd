//! What readers and group consumers share.

use crate::args::{Arg, Args};
use crate::failure::{Failure, Result};
use crate::value::Value;
use flotilla_client::{Client, ConsumedRecord, ConsumerOptions, Error, Isolation, OffsetQuery, OutOfRange};
use flotilla_types::{Offset, PartitionId, Reason, TopicName};
use parking_lot::Mutex;

/// A reader or a group consumer, for iteration without a call per record.
pub trait Source: Send + Sync {
    /// Returns the first of the [buffered](Self::buffered) records, as a `poll` for one record would. After `None`, that
    /// `poll` is necessary.
    fn try_next(&self) -> Option<ConsumedRecord>;

    /// Shows the records that `try_next` may return next. Any other call can replace them.
    fn buffered(&self, read: &mut dyn FnMut(&[ConsumedRecord]));
}

/// Where the records of the latest poll start. `unread` returns there if a signal has kept them from the application.
/// Both calls have the same `id`.
#[derive(Default)]
pub(crate) struct LastPoll(Mutex<(u64, Vec<Start>)>);

pub(crate) type Start = (TopicName, PartitionId, Offset);

/// Where each run of a partition's records starts. The last entry of a partition has its lowest offset.
pub(crate) fn starts(records: &[ConsumedRecord]) -> Vec<Start> {
    let runs = records.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic);
    runs.rev().map(|run| (run[0].topic.clone(), run[0].partition, run[0].offset)).collect()
}

impl LastPoll {
    pub(crate) fn set(&self, args: &Args, records: Vec<ConsumedRecord>) -> Result<Value> {
        if let Some(id) = Self::id(args)? {
            *self.0.lock() = (id, starts(&records));
        }
        Ok(Value::list(records))
    }

    pub(crate) fn take(&self, args: &Args) -> Result<Vec<Start>> {
        let (id, starts) = &mut *self.0.lock();
        Ok(if Self::id(args)? == Some(*id) { std::mem::take(starts) } else { Vec::new() })
    }

    fn id(args: &Args) -> Result<Option<u64>> {
        args.optional("id", |arg| arg.integer(0..=u64::MAX >> 1))
    }
}

pub(crate) fn options(args: &Args) -> Result<ConsumerOptions> {
    let policies =
        [("fail", OutOfRange::Fail), ("earliest", OutOfRange::Earliest), ("latest", OutOfRange::Latest)];
    let levels =
        [("read_committed", Isolation::ReadCommitted), ("read_uncommitted", Isolation::ReadUncommitted)];
    Ok(ConsumerOptions {
        out_of_range: args.optional("out_of_range", |arg| arg.choice(&policies))?.unwrap_or_default(),
        isolation: args.optional("isolation", |arg| arg.choice(&levels))?.unwrap_or_default(),
        rack: args.optional("rack", |arg| arg.text())?,
        ..ConsumerOptions::default()
    })
}

pub(crate) fn max_records(args: &Args) -> Result<usize> {
    Ok(args.optional("max_records", |arg| arg.integer(1..=usize::MAX >> 1))?.unwrap_or(500))
}

/// Adds prefetched records up to `most`. Otherwise, each poll would return a single fetch, which can have one record, and
/// an application that spends time per batch would never catch up. An error is dropped, because the next poll repeats it.
pub(crate) fn fill(
    mut records: Vec<ConsumedRecord>,
    most: usize,
    mut prefetched: impl FnMut(usize) -> Option<Vec<ConsumedRecord>>,
) -> Vec<ConsumedRecord> {
    while records.len() < most
        && let Some(more) = prefetched(most - records.len()).filter(|more| !more.is_empty())
    {
        records.extend(more);
    }
    records
}

/// Adds the remedy to the error of a poll.
pub(crate) fn explain(error: Error, args: &Args) -> Failure {
    if error.reason() != Some(Reason::OffsetOutOfRange) {
        return error.into();
    }
    Failure::from(error)
        .note(format!("seek, or set {} to 'earliest' or 'latest'", args.dialect.spell("out_of_range")))
}

#[derive(Clone, Copy)]
pub(crate) enum Position {
    Offset(Offset),
    Query(OffsetQuery),
}

impl Position {
    pub(crate) fn read(arg: Arg) -> Result<Self> {
        match arg.value {
            Value::Text(text) if text == "earliest" => Ok(Self::Query(OffsetQuery::Earliest)),
            Value::Text(text) if text == "latest" => Ok(Self::Query(OffsetQuery::Latest)),
            Value::Time(time) => Ok(Self::Query(OffsetQuery::At((*time).max(0)))),
            Value::Int(_) | Value::Offset(_) => arg.offset().map(Self::Offset),
            _ => Err(arg.invalid("'earliest', 'latest', an offset or a date")),
        }
    }

    pub(crate) async fn resolve(
        self,
        client: &Client,
        topic: &str,
        partition: PartitionId,
        isolation: Isolation,
    ) -> Result<Offset> {
        Ok(match self {
            Self::Offset(offset) => offset,
            Self::Query(query) => {
                client.admin().partition_offset(topic, partition, query, isolation).await?.offset
            }
        })
    }
}
