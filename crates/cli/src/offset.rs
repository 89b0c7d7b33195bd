//! Resolves a position, such as `-10` or `@-1h`, to an offset in each partition.

use crate::exit::Failed;
use flotilla_client::{Admin, Isolation, ListedOffset, OffsetQuery, SkippedOffsets};
use flotilla_types::position::Point;
use flotilla_types::{Offset, PartitionId};

/// Where a place is in each partition, inside what the partition holds.
pub async fn resolve(
    admin: &Admin,
    topic: &str,
    point: Point,
    isolation: Isolation,
) -> Result<Vec<(PartitionId, Offset)>, Failed> {
    let query = match point {
        Point::Start | Point::AfterStart(_) => OffsetQuery::Earliest,
        Point::End | Point::BeforeEnd(_) | Point::At(_) => OffsetQuery::Latest,
        Point::Time(time) => OffsetQuery::At(time),
    };
    let found = admin.offsets_with_gaps(topic, query, isolation).await?;
    // The other end of each partition limits a relative position.
    let limits = match point {
        Point::BeforeEnd(_) => admin.offsets(topic, OffsetQuery::Earliest, isolation).await?,
        Point::AfterStart(_) => admin.offsets(topic, OffsetQuery::Latest, Isolation::ReadUncommitted).await?,
        _ => Vec::new(),
    };
    let place = |(index, (found, skipped)): (usize, &(ListedOffset, SkippedOffsets))| {
        let limit = limits.get(index).unwrap_or(found).offset.get();
        let offset = match point {
            Point::At(offset) => Offset(offset),
            Point::AfterStart(count) => Offset(skipped.after(found.offset.get(), count).min(limit)),
            Point::BeforeEnd(count) => Offset(skipped.before(found.offset.get(), count).max(limit)),
            Point::Start | Point::End | Point::Time(_) => found.offset,
        };
        (found.partition, offset)
    };
    Ok(found.iter().enumerate().map(place).collect())
}
