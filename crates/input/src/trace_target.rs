//! Which trace is asked for: its id, or a record whose append it was.

use flotilla_types::trace::{TraceContext, TraceId};
use flotilla_types::{Offset, PartitionId, TopicName};
use std::fmt;

/// What is asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// A trace by its id.
    Trace(TraceId),
    /// The trace of the request that appended a record.
    Record(RecordPosition),
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Trace(trace) => write!(f, "{trace}"),
            Self::Record(position) => write!(f, "{position}"),
        }
    }
}

/// Where a record is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordPosition {
    pub topic: TopicName,
    pub partition: PartitionId,
    pub offset: Offset,
}

impl fmt::Display for RecordPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}@{}", self.topic, self.partition, self.offset)
    }
}

/// Partitions travel as 32 bits with a sign, offsets as 64.
const PARTITION_MAX: u32 = i32::MAX as u32;
const OFFSET_MAX: u64 = i64::MAX as u64;
/// Characters of a wrong value that an error repeats.
const SHOWN: usize = 64;

impl Target {
    /// Reads 32 hexadecimal digits, a whole `traceparent`, or `TOPIC/PARTITION@OFFSET`.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.contains(['/', '@']) {
            return place(text).map(Self::Record);
        }
        let lower = text.to_ascii_lowercase();
        let id = TraceId::parse(&lower)
            .or_else(|| TraceContext::parse(lower.as_bytes()).map(|context| context.trace));
        id.map(Self::Trace).ok_or_else(|| {
            let why = if text.len() == 32 && text.bytes().all(|b| b == b'0') {
                "is all zeros, which is not a valid trace id".to_owned()
            } else if text.bytes().all(|b| b.is_ascii_hexdigit()) {
                format!("has {} hexadecimal digits, expected 32", text.len())
            } else {
                "is neither a trace id of 32 hexadecimal digits nor TOPIC/PARTITION@OFFSET".to_owned()
            };
            format!("{} {why}", shown(text))
        })
    }
}

pub(crate) fn place(text: &str) -> Result<RecordPosition, String> {
    const FORM: &str = "expected TOPIC/PARTITION@OFFSET, such as orders/0@42";
    let Some((partition, offset)) = text.rsplit_once('@') else {
        return Err(format!("{} has no offset: {FORM}", shown(text)));
    };
    let Some((topic, partition)) = partition.rsplit_once('/') else {
        return Err(format!("{} has no partition: {FORM}", shown(text)));
    };
    let number = |what: &str, digits: &str, most: u64| {
        let number = digits.parse::<u64>().ok().filter(|n| *n <= most && !digits.starts_with('+'));
        number.ok_or_else(|| {
            format!("{what} {} of {} is not a number from 0 to {most}: {FORM}", shown(digits), shown(text))
        })
    };
    let partition = number("partition", partition, u64::from(PARTITION_MAX))?;
    Ok(RecordPosition {
        topic: TopicName::new(topic).map_err(|why| format!("topic of {}: {why}", shown(text)))?,
        partition: PartitionId(partition as u32),
        offset: Offset(number("offset", offset, OFFSET_MAX)?),
    })
}

fn shown(text: &str) -> String {
    let mut short: String = text.chars().take(SHOWN).collect();
    if short.len() < text.len() {
        short.push('…');
    }
    format!("{short:?}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

    fn record(topic: &str, partition: u32, offset: u64) -> Target {
        let topic = TopicName::new(topic).unwrap();
        Target::Record(RecordPosition { topic, partition: PartitionId(partition), offset: Offset(offset) })
    }

    #[test]
    fn ids_and_records_read_as_the_page_says() {
        let trace = Target::Trace(TraceId::parse(ID).unwrap());
        let traceparent = format!("00-{ID}-00f067aa0ba902b7-01");
        for (text, target) in [
            (ID, &trace),
            (&ID.to_uppercase(), &trace),
            (&traceparent, &trace),
            ("orders/0@42", &record("orders", 0, 42)),
            ("a.b-c_d/7@0", &record("a.b-c_d", 7, 0)),
            ("o/2147483647@9223372036854775807", &record("o", 2_147_483_647, 9_223_372_036_854_775_807)),
        ] {
            assert_eq!(Target::parse(text).as_ref(), Ok(target), "{text}");
        }
        let Target::Record(place) = record("orders", 3, 42) else { unreachable!() };
        assert_eq!(place.to_string(), "orders/3@42");
    }

    #[test]
    fn what_is_neither_is_named_with_what_would_be_right() {
        const FORM: &str = "expected TOPIC/PARTITION@OFFSET, such as orders/0@42";
        const NEITHER: &str = "is neither a trace id of 32 hexadecimal digits nor TOPIC/PARTITION@OFFSET";
        let long = "z".repeat(100);
        for (text, told) in [
            ("", "\"\" has 0 hexadecimal digits, expected 32".to_owned()),
            ("4bf92f", "\"4bf92f\" has 6 hexadecimal digits, expected 32".to_owned()),
            (&"0".repeat(32), format!("\"{}\" is all zeros, which is not a valid trace id", "0".repeat(32))),
            ("orders", format!("\"orders\" {NEITHER}")),
            (&format!("01{ID}zz"), format!("\"01{ID}zz\" {NEITHER}")),
            (&long, format!("\"{}…\" {NEITHER}", "z".repeat(64))),
            ("or\u{1b}[2Jders", format!("\"or\\u{{1b}}[2Jders\" {NEITHER}")),
            ("orders/0", format!("\"orders/0\" has no offset: {FORM}")),
            ("orders@5", format!("\"orders@5\" has no partition: {FORM}")),
            (
                "orders/x@1",
                format!("partition \"x\" of \"orders/x@1\" is not a number from 0 to 2147483647: {FORM}"),
            ),
            (
                "orders/2147483648@1",
                format!(
                    "partition \"2147483648\" of \"orders/2147483648@1\" is not a number from 0 to \
                     2147483647: {FORM}"
                ),
            ),
            (
                "orders/0@-1",
                format!(
                    "offset \"-1\" of \"orders/0@-1\" is not a number from 0 to 9223372036854775807: {FORM}"
                ),
            ),
            (
                "orders/0@+1",
                format!(
                    "offset \"+1\" of \"orders/0@+1\" is not a number from 0 to 9223372036854775807: {FORM}"
                ),
            ),
            (
                "/0@1",
                "topic of \"/0@1\": name is empty, expected 1 to 249 characters of A-Z a-z 0-9 . _ -"
                    .to_owned(),
            ),
        ] {
            assert_eq!(Target::parse(text), Err(told), "{text:?}");
        }
    }
}
