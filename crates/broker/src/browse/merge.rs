//! Merges the batches of the partitions that this node leads, by append time.

use super::{Direction, Extent, Page, Query, Selection, Unavailable};
use crate::core::skipped_offsets;
use crate::fetch::range::{RangeReader, Slice};
use crate::fetch::{Error, Isolation, Reader};
use flotilla_raft::Shard;
use flotilla_types::error::Describe;
use flotilla_types::position::Point;
use flotilla_types::{Offset, PartitionId, TimestampMs};
use futures::future::join_all;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// The size of a read. It is too small to start the read-ahead of fetches.
const READ_MAX_BYTES: usize = 256 << 10;
/// The total size of one read from each partition, unless their batches are larger.
const BUFFER_BYTES: usize = 8 << 20;
/// Partitions whose indexes are searched concurrently.
const CONCURRENT_LOOKUPS: usize = 4;

pub(super) struct Merge<'a> {
    reader: &'a Reader,
    direction: Direction,
    /// By the time of their next batch. Until that batch is read, the time may be too early in the reading order.
    inputs: BTreeMap<(TimestampMs, PartitionId), Input>,
    /// The stored size of all batches that were read.
    pub read_bytes: usize,
}

struct Input {
    range: RangeReader,
    buffer: VecDeque<Slice>,
}

impl<'a> Merge<'a> {
    /// Resolves the query's ranges and adds them to `page`. It reads only indexes.
    pub async fn open(reader: &'a Reader, query: &Query, page: &mut Page) -> Self {
        let mut inputs = BTreeMap::new();
        for chunk in query.partitions.chunks(CONCURRENT_LOOKUPS) {
            tokio::task::coop::consume_budget().await;
            let lookups: Vec<_> =
                chunk.iter().map(|selection| open_range(reader, query, *selection)).collect();
            let results = join_all(lookups).await;
            for (&Selection { partition, .. }, result) in chunk.iter().zip(results) {
                match result {
                    Ok((extent, range, time)) => {
                        page.extents.insert(partition, extent);
                        if let Some(time) = time {
                            page.remaining += range.unread.end.get() - range.unread.start.get();
                            inputs.insert((time, partition), Input { range, buffer: VecDeque::new() });
                        }
                    }
                    Err(error) => page.unavailable.push(Unavailable { partition, failure: error.describe() }),
                }
            }
        }
        Self { reader, direction: query.direction, inputs, read_bytes: 0 }
    }

    pub fn is_finished(&self) -> bool {
        self.inputs.is_empty()
    }

    /// The next batch. A partition that fails is moved to `unavailable`.
    pub async fn next(&mut self, unavailable: &mut Vec<Unavailable>) -> Option<(PartitionId, Slice)> {
        loop {
            tokio::task::coop::consume_budget().await;
            let ((time, partition), mut input) = match self.direction {
                Direction::Older => self.inputs.pop_last(),
                Direction::Newer => self.inputs.pop_first(),
            }?;
            let slice = input.buffer.pop_front();
            if slice.is_none() {
                match input.range.read(self.reader).await {
                    Ok(slices) => input.buffer = slices.into(),
                    Err(error) => {
                        unavailable.push(Unavailable { partition, failure: error.describe() });
                        continue;
                    }
                }
                self.read_bytes += input.buffer.iter().map(|slice| slice.batch.weight()).sum::<usize>();
            }
            if !input.buffer.is_empty() || !input.range.unread.is_empty() {
                let time = input.buffer.front().map_or(time, |next| next.batch.append_time);
                self.inputs.insert((time, partition), input);
            }
            if let Some(slice) = slice {
                return Some((partition, slice));
            }
        }
    }
}

/// Also returns the time of the first batch to read, or `None` if the range is empty.
async fn open_range(
    reader: &Reader,
    query: &Query,
    Selection { partition, from, to }: Selection,
) -> Result<(Extent, RangeReader, Option<TimestampMs>), Error> {
    let shard = reader.locate(&reader.routes(), &query.topic, partition, query.topic_id)?.shard;
    let (id, progress) = (shard.id(), shard.progress());
    let isolation =
        if query.read_uncommitted { Isolation::ReadUncommitted } else { Isolation::ReadCommitted };
    let visible = progress.log_start..crate::fetch::bound(isolation, &progress).max(progress.log_start);
    let after = query.after.map_or(Point::Start, |cursor| cursor.point_in(partition));
    let before = query.before.map_or(Point::End, |cursor| cursor.point_in(partition));
    let selected = resolve_range(reader, &shard, &visible, (from, to)).await?;
    let unread = resolve_range(reader, &shard, &selected, (after, before)).await?;
    let is_backward = query.direction == Direction::Older;
    // If the index has no time, the partition is read first, which reports any error.
    let time = if unread.is_empty() {
        None
    } else if is_backward {
        Some(
            reader
                .append_time_of(id, Offset(unread.end.get() - 1), visible.end)
                .await
                .unwrap_or(TimestampMs::MAX),
        )
    } else {
        Some(reader.append_time_of(id, unread.start, visible.end).await.unwrap_or(TimestampMs::MIN))
    };
    let is_trimmed = [from, after, before]
        .iter()
        .any(|point| matches!(point, Point::At(offset) if *offset < visible.start.get()));
    let max_bytes = READ_MAX_BYTES.min(BUFFER_BYTES / query.partitions.len());
    let compacted_to =
        if progress.compacted_end > progress.log_start { progress.compacted_end } else { Offset(0) };
    let extent =
        Extent { visible, selected, high_watermark: progress.high_watermark, compacted_to, is_trimmed };
    Ok((extent, RangeReader { shard, isolation, is_backward, unread, max_bytes, window: 1 }, time))
}

async fn resolve_range(
    reader: &Reader,
    shard: &Shard,
    within: &Range<Offset>,
    (from, to): (Point, Point),
) -> Result<Range<Offset>, Error> {
    let start = resolve(reader, shard, within, from).await?;
    Ok(start..resolve(reader, shard, within, to).await?.max(start))
}

async fn resolve(
    reader: &Reader,
    shard: &Shard,
    within: &Range<Offset>,
    point: Point,
) -> Result<Offset, Error> {
    let offset = match point {
        _ if within.is_empty() => within.start,
        Point::Start => within.start,
        Point::End => within.end,
        Point::At(offset) => Offset(offset),
        Point::AfterStart(count) => {
            Offset(skipped_offsets(shard, within.start).after(within.start.get(), count))
        }
        Point::BeforeEnd(count) => {
            Offset(skipped_offsets(shard, within.start).before(within.end.get(), count))
        }
        Point::Time(time) => {
            reader.offset_at(shard.id(), time).await?.map_or(within.end, |(offset, _)| offset)
        }
    };
    Ok(offset.clamp(within.start, within.end))
}
