//! Reads plain, committed records after a cursor. The node keeps no state between requests.

use super::cursor::Cursor;
use super::feed::{self, Feed, Position, ReadLimits, Skipped, Taken};
use super::{DEADLINE_MARGIN, Gateway, check_partition, count_or, without_redirect};
use crate::access::quotas::Used;
use crate::admin::Error;
use crate::browse::{Browser, Direction, Query, Record, Selection};
use crate::context::Context;
use crate::fetch::{self, FetchedPartition};
use crate::forward::RequestError;
use crate::routes::TopicRoute;
use flotilla_filter::Filter;
use flotilla_types::position::Point;
use flotilla_types::{Failure, Offset, PartitionId, Reason, TopicName, limits};
use std::time::Duration;

const DEFAULT_RECORDS: usize = 100;
/// How long a read without records waits for partitions that have no leader.
const ELECTION_TIME: Duration = Duration::from_secs(5);
/// How long a read continues to search a backlog, unless it may wait longer.
const SCAN_TIME: Duration = Duration::from_secs(1);
/// A longer throttle time fails the request, unless it may wait longer.
const THROTTLE_MAX: Duration = Duration::from_secs(5);
/// The unavailable partitions that a response lists.
const UNAVAILABLE_MAX: usize = 100;

/// A request for the next records of a topic.
#[derive(Clone, Debug)]
pub struct Read {
    pub topic: TopicName,
    /// `None` reads all partitions, or the one that the cursor is for.
    pub partition: Option<PartitionId>,
    /// [`ReadPage::cursor`] of an earlier read, or empty.
    pub cursor: String,
    /// Where to start if there is no cursor, as [`Point::parse`] reads it. Empty for the start.
    pub from: String,
    /// 0 selects the default.
    pub max_records: usize,
    /// How long to wait for the first record.
    pub max_wait: Duration,
    /// Selects the records to return.
    pub filter: Option<Filter>,
    /// What the reader accepts.
    pub limits: ReadLimits,
}

/// The result of a [`Read`].
#[derive(Clone, Debug)]
pub struct ReadPage {
    /// In offset order within each partition.
    pub records: Vec<Record>,
    /// The position after the records.
    pub cursor: String,
    /// Whether all partitions were read to their end.
    pub is_at_end: bool,
    /// The first partitions that could not be read.
    pub unavailable: Vec<(PartitionId, Failure)>,
    /// Set only with [`ReadLimits::skip_deleted`].
    pub skipped: Vec<Skipped>,
}

impl Gateway {
    pub async fn read(&self, context: &Context, browser: &Browser, read: Read) -> Result<ReadPage, Error> {
        let max_records =
            count_or("max_records", read.max_records, DEFAULT_RECORDS, limits::BATCH_MAX_RECORDS as usize)?;
        let topic = self.find_topic(&read.topic).await?;
        let mut cursor = match read.cursor.as_str() {
            "" => self.resolve_start(context, browser, &topic, &read).await?,
            text => self.parse_cursor(text, &topic, read.partition)?,
        };
        let partitions =
            (0..).map(|number| (read.topic.clone(), cursor.partition.unwrap_or(PartitionId(number))));
        let mut feed = Feed::new(read.filter, read.limits)
            .with_positions(topic.id, partitions.zip(cursor.positions.clone()));
        let throttle_max = context.remaining(self.core.clock.monotonic(), read.max_wait.max(THROTTLE_MAX));
        let quota =
            self.core.require_quota(context, Used::Fetched, throttle_max.saturating_sub(DEADLINE_MARGIN));
        quota.await.map_err(Error::remote)?;
        let taken = self.fill(context, &mut feed, max_records, read.max_wait).await.map_err(Error::remote)?;
        let failures: Vec<_> = feed.failures().collect();
        if failures.len() == cursor.positions.len() && taken.records.is_empty() {
            return Err(Error::remote(feed::about(failures[0].0, failures[0].1.clone())));
        }
        let unavailable = failures
            .iter()
            .take(UNAVAILABLE_MAX)
            .map(|((_, partition), failure)| (*partition, (*failure).clone()));
        cursor.positions = feed.entries().map(|(_, position)| position).collect();
        Ok(ReadPage {
            records: taken.records.into_iter().map(|(_, record)| record).collect(),
            cursor: cursor.encode(self.core.info.cluster),
            is_at_end: feed.is_drained() && failures.is_empty(),
            unavailable: unavailable.collect(),
            skipped: feed.skipped.clone(),
        })
    }

    /// Fetches until the response is full, the partitions are drained or the time is up.
    async fn fill(
        &self,
        context: &Context,
        feed: &mut Feed,
        max_records: usize,
        max_wait: Duration,
    ) -> Result<Taken, Failure> {
        let (core, started) = (&self.core, self.core.clock.monotonic());
        let available = context.remaining(started, Duration::MAX).saturating_sub(DEADLINE_MARGIN);
        let max_wait = max_wait.min(core.config.fetch_wait_max);
        let max_bytes = limits::RESPONSE_MAX_BYTES.min(core.memory.response_limit());
        let (mut taken, mut scanned_bytes, mut wait) = (Taken::default(), 0, max_wait.min(available));
        loop {
            let (records, bytes) = (max_records - taken.records.len(), max_bytes - taken.bytes);
            let results = self.poll(&feed.request(core.clock.monotonic(), wait, records, bytes), None).await;
            scanned_bytes += results.iter().map(|result| result.scanned_bytes).sum::<usize>();
            feed.accept(results, core.clock.monotonic())?;
            feed.take(&mut taken, max_records)?;
            let has_news = !taken.records.is_empty() || !feed.skipped.is_empty();
            let limit = match (feed.is_drained(), has_news) {
                _ if feed.is_full()
                    || taken.records.len() == max_records
                    || taken.bytes >= max_bytes
                    || core.is_draining() =>
                {
                    Duration::ZERO
                }
                (true, true) => Duration::ZERO,
                (false, true) => SCAN_TIME,
                (false, false) => max_wait.max(SCAN_TIME),
                (true, false) if feed.failures().next().is_some() => {
                    if core.is_isolated() {
                        Duration::ZERO
                    } else {
                        max_wait.max(ELECTION_TIME)
                    }
                }
                (true, false) => max_wait,
            };
            let time_left = limit.min(available).saturating_sub(core.clock.monotonic().since(started));
            if time_left.is_zero() {
                let bytes = taken.records.iter().map(|(_, record)| record.content_bytes()).sum();
                core.charge(context, Used::Fetched, scanned_bytes.max(bytes) as u64);
                return Ok(taken);
            }
            wait = if feed.is_drained() { time_left } else { Duration::ZERO };
        }
    }

    /// Runs a request of a [`Feed`]. The caller applies the ACLs and the quota.
    pub async fn poll(&self, request: &fetch::Request, turn: Option<usize>) -> Vec<FetchedPartition> {
        if request.partitions.is_empty() {
            tokio::time::sleep(request.max_wait).await;
        }
        self.fetch_in_turn(&Context::administrator(), request, turn).await
    }

    fn parse_cursor(
        &self,
        text: &str,
        topic: &TopicRoute,
        partition: Option<PartitionId>,
    ) -> Result<Cursor, Error> {
        let invalid = |why: String| {
            let message =
                format!("cursor {text:.40} {why}; pass the cursor of an earlier response, or omit it");
            Error::remote(Failure::new(Reason::InvalidArgument, message).with("field", "cursor"))
        };
        let from_predecessor = || {
            let predecessors = self.core.read_controller(crate::archive::state::predecessors).ok()?;
            let mut sharing = predecessors.into_iter().filter(|earlier| topic.id < earlier.topics_below);
            sharing.find_map(|earlier| Cursor::decode(text, earlier.cluster))
        };
        let mut cursor = Cursor::decode(text, self.core.info.cluster)
            .or_else(from_predecessor)
            .ok_or_else(|| invalid("is damaged, or is from another cluster".to_owned()))?;
        if cursor.topic_id != topic.id {
            return Err(invalid(format!(
                "is for another topic, or for an earlier topic named {}",
                topic.name
            )));
        }
        match (cursor.partition, partition) {
            (None, Some(partition)) => {
                return Err(invalid(format!("is for all partitions, not for partition {partition}")));
            }
            (Some(own), Some(partition)) if own != partition => {
                return Err(invalid(format!("is for partition {own}, not {partition}")));
            }
            _ => {}
        }
        // Partitions that were added since are read from their start.
        let count =
            if cursor.partition.is_some() { 1 } else { topic.partitions.len().max(cursor.positions.len()) };
        if count > limits::TOPIC_MAX_PARTITIONS as usize {
            return Err(invalid("is damaged".to_owned()));
        }
        cursor.positions.resize(count, Position::START);
        Ok(cursor)
    }

    async fn resolve_start(
        &self,
        context: &Context,
        browser: &Browser,
        topic: &TopicRoute,
        read: &Read,
    ) -> Result<Cursor, Error> {
        let from = if read.from.is_empty() {
            Ok(Point::Start)
        } else {
            Point::parse(&read.from, self.core.clock.wall())
        };
        let from = from.map_err(|why| {
            Error::remote(
                Failure::new(Reason::InvalidArgument, format!("from: {why:.400}")).with("field", "from"),
            )
        })?;
        let partitions = match read.partition {
            Some(partition) => vec![check_partition(topic, partition)?],
            None => (0..topic.partitions.len() as u32).map(PartitionId).collect(),
        };
        let positions = match from {
            Point::Start => vec![Position::START; partitions.len()],
            Point::At(offset) => vec![Position::at(Offset(offset), None); partitions.len()],
            _ => {
                let selections =
                    partitions.iter().map(|&partition| Selection { partition, from, to: Point::End });
                let query = Query::new(topic.name.clone(), selections.collect(), 1);
                let query =
                    Query { topic_id: Some(topic.id), direction: Direction::Newer, scan_bytes: 1, ..query };
                let page = browser.browse(context, &query).await?;
                if let Some(missing) = page.unavailable.into_iter().next() {
                    let failure = feed::about(
                        &(topic.name.clone(), missing.partition),
                        without_redirect(missing.failure),
                    );
                    return Err(Error::remote(failure));
                }
                page.extents.values().map(|extent| Position::at(extent.selected.start, None)).collect()
            }
        };
        Ok(Cursor { topic_id: topic.id, partition: read.partition, positions })
    }
}
