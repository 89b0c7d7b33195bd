//! `log.proto`: how far a reader sees, and positions by offset and time.

use crate::convert::{Invalid, count};
use crate::v1;
pub use flotilla_types::api::Isolation;
use flotilla_types::{Offset, TimestampMs};

/// Reads an isolation level; unspecified is read committed.
pub fn isolation_from_wire(number: i32) -> Result<Isolation, Invalid> {
    match v1::IsolationLevel::try_from(number) {
        Ok(v1::IsolationLevel::Unspecified | v1::IsolationLevel::ReadCommitted) => {
            Ok(Isolation::ReadCommitted)
        }
        Ok(v1::IsolationLevel::ReadUncommitted) => Ok(Isolation::ReadUncommitted),
        Err(_) => Err(Invalid::unknown("isolation_level", number)),
    }
}

/// Writes an isolation level.
pub fn isolation_to_wire(isolation: Isolation) -> i32 {
    match isolation {
        Isolation::ReadCommitted => v1::IsolationLevel::ReadCommitted as i32,
        Isolation::ReadUncommitted => v1::IsolationLevel::ReadUncommitted as i32,
    }
}

/// A place that a client asks the offset of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The first offset kept.
    Earliest,
    /// The offset after the last one that the reader may see.
    Latest,
    /// The first offset appended at or after this time.
    At(TimestampMs),
}

/// Reads a query's position.
pub fn position_from_wire(
    wire: Option<v1::list_offsets_request::query::Position>,
) -> Result<Position, Invalid> {
    use v1::list_offsets_request::query::Position as Wire;
    match wire {
        Some(Wire::Earliest(true)) => Ok(Position::Earliest),
        Some(Wire::Latest(true)) => Ok(Position::Latest),
        Some(Wire::TimestampMs(time)) => Ok(Position::At(time)),
        Some(Wire::Earliest(false) | Wire::Latest(false)) => {
            Err(Invalid::new("query.position", "is false, expected true or another position"))
        }
        None => Err(Invalid::missing("query.position")),
    }
}

/// Writes a query's position.
pub fn position_to_wire(position: Position) -> v1::list_offsets_request::query::Position {
    use v1::list_offsets_request::query::Position as Wire;
    match position {
        Position::Earliest => Wire::Earliest(true),
        Position::Latest => Wire::Latest(true),
        Position::At(time) => Wire::TimestampMs(time),
    }
}

/// An offset; `field` says which.
pub fn offset_from_wire(field: &'static str, number: i64) -> Result<Offset, Invalid> {
    count(field, number).map(Offset)
}

/// Converts a filter expression.
pub fn filter_to_wire(expression: impl std::fmt::Display) -> v1::Filter {
    v1::Filter { expression: expression.to_string(), ..v1::Filter::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_see_committed_records_unless_they_say_otherwise() {
        assert_eq!(isolation_from_wire(0), Ok(Isolation::ReadCommitted));
        for isolation in [Isolation::ReadCommitted, Isolation::ReadUncommitted] {
            assert_eq!(isolation_from_wire(isolation_to_wire(isolation)), Ok(isolation));
        }
        assert!(isolation_from_wire(9).is_err());
    }

    #[test]
    fn positions_survive_the_wire() {
        for position in [Position::Earliest, Position::Latest, Position::At(-5)] {
            assert_eq!(position_from_wire(Some(position_to_wire(position))), Ok(position));
        }
        assert!(position_from_wire(None).is_err());
    }
}
