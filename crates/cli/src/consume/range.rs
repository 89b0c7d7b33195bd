//! Checks of offset ranges that contain no records, so that a mistyped offset is not mistaken for an empty topic.

use crate::exit::Failed;
use crate::warnings::warn;
use flotilla_client::{Client, ConsumerOptions, Isolation, OffsetQuery, Position};
use flotilla_types::position::{Point, Span};
use flotilla_types::{Offset, PartitionId, Reason};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Whether a range ends before it starts, whatever the partitions contain.
pub(crate) fn is_reversed(span: Span) -> bool {
    match (span.from, span.to) {
        (Point::At(from), Some(Point::At(to))) | (Point::AfterStart(from), Some(Point::AfterStart(to))) => {
            from > to
        }
        (Point::BeforeEnd(from), Some(Point::BeforeEnd(to))) => from < to,
        (Point::Time(from), Some(Point::Time(to))) => from > to,
        _ => false,
    }
}

/// Fails if a range starts beyond the end of a partition. With `skip`, prints a warning instead.
pub(super) async fn check_start(
    client: &Client,
    topic: &str,
    partition: PartitionId,
    offset: Offset,
    skip: bool,
) -> Result<(), Failed> {
    let admin = client.admin();
    let end =
        admin.partition_offset(topic, partition, OffsetQuery::Latest, Isolation::ReadUncommitted).await?;
    if offset <= end.offset {
        return Ok(());
    }
    // A fetch returns the same error as for a consumer without an end position.
    let mut consumer = client.consumer(ConsumerOptions::default());
    consumer.assign(topic, partition, Position::Offset(offset))?;
    while consumer.end(topic, partition).is_none() {
        match consumer.poll(POLL_INTERVAL).await {
            Ok(_) => {}
            Err(error) if skip && error.reason() == Some(Reason::OffsetOutOfRange) => {
                warn(&format!("skipping {}", error.message()));
                break;
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_that_ends_before_it_starts_is_reversed() {
        let reversed = |text: &str| is_reversed(Span::parse(text, 1_800_000_000_000).unwrap());
        for text in ["200:100", "+5:+4", "-4:-5", "@-24h:-48h"] {
            assert!(reversed(text), "{text}");
        }
        for text in ["200", "100:100", "100:200", "+4:+5", "-5:-4", "@-48h:-24h", "200:end", "200:-1"] {
            assert!(!reversed(text), "{text}");
        }
    }
}
