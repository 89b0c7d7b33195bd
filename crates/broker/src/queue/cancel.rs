//! Cancels records that no worker holds: settles them without a delivery and without a dead letter.
//!
//! Each call reads a bounded part of each partition. The page token lists the ranges that remain.

mod partition;

pub(crate) use partition::CancelRecords;
pub use partition::Cancelled;

use super::QueueManager;
use super::error::Error;
use super::names::check_group;
use super::timeline::Run;
use crate::context::Context;
use crate::forward::RequestError;
use flotilla_filter::Filter;
use flotilla_types::{Failure, FeatureLevel, GroupId, Offset, PartitionId, Reason, TopicName};
use partition::Match;
use std::collections::BTreeMap;
use std::fmt;

/// The maximum number of offsets in one request.
const OFFSETS_MAX: usize = 10_000;

/// A request to cancel records.
#[derive(Clone, Debug)]
pub struct Cancel {
    /// Other groups are not affected.
    pub group: GroupId,
    /// The topic of the records.
    pub topic: TopicName,
    /// Selects the records.
    pub target: CancelTarget,
    /// Only counts them.
    pub validate_only: bool,
    /// From the previous response; empty in the first request.
    pub page_token: String,
}

/// The records to cancel.
#[derive(Clone, Debug)]
pub enum CancelTarget {
    /// Those with this key, in any partition.
    Key(Vec<u8>),
    /// Those that match a filter.
    Filter(Filter),
    /// Those at these positions.
    Offsets(Vec<(PartitionId, Offset)>),
}

/// For the audit log, which must not contain the content of records.
impl fmt::Display for CancelTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key(_) => f.write_str("by key"),
            Self::Filter(filter) => write!(f, "filter {filter}"),
            Self::Offsets(offsets) => write!(f, "{} by offset", offsets.len()),
        }
    }
}

/// The result of one call.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CancelPage {
    /// The records that this call has found.
    pub counts: Cancelled,
    /// Empty once all partitions have been read.
    pub next_page_token: String,
}

/// The range that is left in each partition. `None` stands for all records.
type Remaining = BTreeMap<PartitionId, Option<Run>>;

impl QueueManager {
    /// A partition that fails stays in the page token. The call fails only if all partitions do.
    pub async fn cancel_records(&self, context: &Context, cancel: &Cancel) -> Result<CancelPage, Error> {
        check_group(&cancel.group)?;
        self.require_level(FeatureLevel::V0_2).map_err(Error::remote)?;
        let shards = self.shards_of([cancel.topic.clone()].into_iter())?;
        let remaining = match (cancel.page_token.as_str(), &cancel.target) {
            (_, CancelTarget::Offsets(offsets)) if !(1..=OFFSETS_MAX).contains(&offsets.len()) => {
                return Err(Error::invalid(
                    "offsets",
                    offsets.len(),
                    format!("1 to {OFFSETS_MAX} positions"),
                ));
            }
            ("", CancelTarget::Offsets(offsets)) => {
                offsets.iter().map(|(partition, _)| (*partition, None)).collect()
            }
            ("", _) => (0..shards.len() as u32).map(|partition| (PartitionId(partition), None)).collect(),
            (token, _) => parse_token(token)
                .ok_or_else(|| Error::invalid("page_token", token, "a token from the previous response"))?,
        };
        let mut requests = Vec::with_capacity(remaining.len());
        for (partition, range) in &remaining {
            let unknown =
                || Error::invalid("partition", partition.get(), format!("0 to {}", shards.len() - 1));
            requests.push(CancelRecords {
                group: cancel.group.clone(),
                shard: *shards.get(partition.get() as usize).ok_or_else(unknown)?,
                target: cancel.target.in_partition(*partition),
                range: *range,
                validate_only: cancel.validate_only,
            });
        }
        if cancel.page_token.is_empty() {
            self.check_reader(context, cancel).await?;
        }
        let results = self.call_each(requests).await;
        if let Some(Err(error)) = results.first().filter(|_| results.iter().all(Result::is_err)) {
            return Err(error.clone());
        }
        let (mut counts, mut next) = (Cancelled::default(), Remaining::new());
        for ((partition, range), result) in remaining.into_iter().zip(results) {
            match result {
                Ok((found, rest)) => {
                    counts.add(found);
                    next.extend(rest.map(|rest| (partition, Some(rest))));
                }
                Err(_) => _ = next.insert(partition, range),
            }
        }
        Ok(CancelPage { counts, next_page_token: format_token(&next) })
    }

    /// Fails unless the group reads the topic. A cancellation must not add it to another one.
    async fn check_reader(&self, context: &Context, cancel: &Cancel) -> Result<(), Error> {
        let Cancel { group, topic, .. } = cancel;
        let mut unknown = None;
        for stats in self.queue_stats(context, group, Some(topic)).await? {
            match stats.summary {
                Ok(summary) if summary.is_there => return Ok(()),
                Ok(_) => {}
                Err(failure) => unknown = Some(failure),
            }
        }
        let message = format!("queue group {group} does not exist in topic {topic}");
        Err(Error::remote(
            unknown
                .unwrap_or_else(|| Failure::new(Reason::NotFound, message).with("resource", "queue group")),
        ))
    }
}

impl CancelTarget {
    fn in_partition(&self, partition: PartitionId) -> Match {
        match self {
            Self::Key(key) => Match::Key(key.clone().into()),
            Self::Filter(filter) => Match::Filter(filter.as_str().to_owned()),
            Self::Offsets(all) => Match::Offsets(
                all.iter().filter(|(of, _)| *of == partition).map(|(_, offset)| *offset).collect(),
            ),
        }
    }
}

/// For example, `0:17-900,2`.
fn format_token(remaining: &Remaining) -> String {
    let parts = remaining.iter().map(|(partition, range)| match range {
        Some((from, to)) => format!("{partition}:{from}-{to}"),
        None => partition.to_string(),
    });
    parts.collect::<Vec<_>>().join(",")
}

fn parse_token(token: &str) -> Option<Remaining> {
    let parse = |part: &str| {
        let Some((partition, range)) = part.split_once(':') else {
            return Some((PartitionId(part.parse().ok()?), None));
        };
        let (from, to) = range.split_once('-')?;
        Some((
            PartitionId(partition.parse().ok()?),
            Some((Offset(from.parse().ok()?), Offset(to.parse().ok()?))),
        ))
    };
    token.split(',').map(parse).collect()
}
