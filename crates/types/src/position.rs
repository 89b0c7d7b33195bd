//! Where to read: `start`, `end`, `+10`, `-10`, `123`, `@2026-11-01T10:00Z`, `@-1h`, and from one to
//! another: `123:200`, `:end`, `-100:end`, `@-48h:-24h`.
//!
//! | Written | Means |
//! | --- | --- |
//! | `start`, `end` | the first record kept; after the last one there is now |
//! | `N` | offset N |
//! | `+N`, `-N` | N records after the start; N records before the end |
//! | `@TIME` | the first record at or after a time: RFC 3339, a date, Unix milliseconds, or `-1h` from now |
//! | `A:B` | from A up to B, without B; an absent A is the start; reading stops there |

use crate::TimestampMs;

/// Offsets are signed in the API.
const OFFSET_MAX: u64 = i64::MAX as u64;

/// A place in every partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    /// The first record kept.
    Start,
    /// After the last record there is now.
    End,
    /// This offset.
    At(u64),
    /// So many records after the start.
    AfterStart(u64),
    /// So many records before the end.
    BeforeEnd(u64),
    /// The first record at or after this time.
    Time(TimestampMs),
}

/// From a place on, and perhaps up to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The first record.
    pub from: Point,
    /// The first record that is not read any more.
    pub to: Option<Point>,
}

impl Point {
    /// Reads a place; `now` is what relative times count from.
    pub fn parse(text: &str, now: TimestampMs) -> Result<Self, String> {
        let number = |digits: &str| digits.parse::<u64>().ok().filter(|_| !digits.starts_with('+'));
        let point = match text {
            "start" => Some(Self::Start),
            "end" => Some(Self::End),
            _ => match text.split_at_checked(1) {
                Some(("@", moment)) => return time(moment, now).map(Self::Time),
                Some(("+", count)) => number(count).map(Self::AfterStart),
                Some(("-", count)) => number(count).map(Self::BeforeEnd),
                _ => number(text).map(Self::At),
            },
        };
        if matches!(point, Some(Self::At(offset)) if offset > OFFSET_MAX) {
            return Err(format!("{text} exceeds the largest offset, {OFFSET_MAX}"));
        }
        point
            .ok_or_else(|| format!("{text:?} is not a valid offset, expected start, end, N, +N, -N or @TIME"))
    }
}

impl Span {
    /// Reads a place or two.
    pub fn parse(text: &str, now: TimestampMs) -> Result<Self, String> {
        match Point::parse(text, now) {
            Ok(from) => return Ok(Self { from, to: None }),
            Err(why) if (text.starts_with('@') && !text.contains(':')) || text.parse::<u64>().is_ok() => {
                return Err(why);
            }
            Err(_) => {}
        }
        // A time holds colons of its own, so every one is tried.
        for (at, _) in text.match_indices(':') {
            let (from, to) = (&text[..at], &text[at + 1..]);
            let after_time = from.starts_with('@');
            let from = if from.is_empty() { Ok(Point::Start) } else { Point::parse(from, now) };
            let to = match Point::parse(to, now) {
                // `@-48h:-24h` means two times.
                Err(_) if after_time => time(to, now).map(Point::Time),
                parsed => parsed,
            };
            if let (Ok(from), Ok(to)) = (from, to) {
                return Ok(Self { from, to: Some(to) });
            }
        }
        Err(format!(
            "{text:?} is not a valid offset, expected start, end, N, +N, -N, @TIME or a range FROM:TO"
        ))
    }
}

/// Reads a time: `-1h` from `now`, Unix milliseconds, a date, or RFC 3339.
pub fn time(text: &str, now: TimestampMs) -> Result<TimestampMs, String> {
    if let Some(ago) = text.strip_prefix('-')
        && crate::duration::parse(&ago.to_ascii_lowercase()).is_ok()
    {
        // The error for an ambiguous unit names the remedy.
        let ago = crate::duration::parse(ago)?;
        return Ok(now.saturating_sub_unsigned(ago.as_millis() as u64).max(0));
    }
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if is_number && text.len() == 8 {
        let (year, month, day) = (&text[..4], &text[4..6], &text[6..]);
        return Err(format!("{text:?} is not a valid time; write a date as {year}-{month}-{day}"));
    }
    if is_number {
        return unix_ms(text);
    }
    let parsed = match text.parse::<jiff::Timestamp>() {
        Ok(time) => Ok(time),
        Err(_) if text.len() == 10 => format!("{text}T00:00:00Z").parse(),
        Err(_) if text.ends_with('Z') => format!("{}:00Z", text.trim_end_matches('Z')).parse(),
        Err(error) => Err(error),
    };
    parsed.map(jiff::Timestamp::as_millisecond).map_err(|_| {
        format!("{text:?} is not a valid time, expected a value such as 2026-11-01T10:00Z, 2026-11-01, 1762000000000 or -1h")
    })
}

/// Whether a time that should be in Unix milliseconds is a date from 2001 on in seconds.
pub fn is_in_seconds(time: TimestampMs) -> bool {
    (1_000_000_000..10_000_000_000).contains(&time)
}

/// Reads Unix milliseconds. A number that only makes sense in another unit is refused: taken for milliseconds, today's
/// seconds are in January 1970.
pub fn unix_ms(text: &str) -> Result<TimestampMs, String> {
    let ms: TimestampMs = text.parse().map_err(|_| format!("{text:?} is not Unix milliseconds"))?;
    match ms {
        _ if is_in_seconds(ms) => Err(format!("{text} is in seconds, expected Unix milliseconds: {text}000")),
        1_000_000_000_000_000.. => {
            Err(format!("{text} is in micro- or nanoseconds, expected Unix milliseconds: {}", &text[..13]))
        }
        _ => Ok(ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: TimestampMs = 1_800_000_000_000;
    const HOUR: TimestampMs = 3_600_000;
    const TEN: TimestampMs = 1_793_527_200_000; // 2026-11-01T10:00Z

    fn span(text: &str) -> Option<(Point, Option<Point>)> {
        Span::parse(text, NOW).ok().map(|span| (span.from, span.to))
    }

    #[test]
    fn places_read_as_the_page_says() {
        use Point::{AfterStart, At, BeforeEnd, End, Start, Time};
        for (text, from, to) in [
            ("start", Start, None),
            ("end", End, None),
            ("0", At(0), None),
            ("123", At(123), None),
            ("+10", AfterStart(10), None),
            ("-10", BeforeEnd(10), None),
            ("@-1h", Time(NOW - HOUR), None),
            ("@2026-11-01T10:00Z", Time(TEN), None),
            ("@2026-11-01T10:00:00Z", Time(TEN), None),
            ("@2026-11-01T11:00:00+01:00", Time(TEN), None),
            ("@2026-11-01", Time(TEN - 10 * HOUR), None),
            ("@1793527200000", Time(TEN), None),
            (":end", Start, Some(End)),
            ("123:200", At(123), Some(At(200))),
            ("-100:end", BeforeEnd(100), Some(End)),
            ("+5:-5", AfterStart(5), Some(BeforeEnd(5))),
            ("@-48h:-24h", Time(NOW - 48 * HOUR), Some(Time(NOW - 24 * HOUR))),
            ("@-48h:@-24h", Time(NOW - 48 * HOUR), Some(Time(NOW - 24 * HOUR))),
            ("@-48h:end", Time(NOW - 48 * HOUR), Some(End)),
            ("@2026-11-01T10:00Z:end", Time(TEN), Some(End)),
            ("@2026-11-01T10:00Z:2026-11-01T10:00Z", Time(TEN), Some(Time(TEN))),
        ] {
            assert_eq!(span(text), Some((from, to)), "{text}");
        }
    }

    #[test]
    fn a_number_in_another_unit_is_no_time() {
        for (text, right) in [
            ("@1793527200", "1793527200000"),
            ("@1793527200000000", "1793527200000"),
            ("@1793527200000000000", "1793527200000"),
        ] {
            let why = Span::parse(text, NOW).unwrap_err();
            assert!(why.ends_with(&format!("expected Unix milliseconds: {right}")), "{why}");
        }
        assert!(Span::parse("@20261101", NOW).unwrap_err().ends_with("write a date as 2026-11-01"));
        assert_eq!(unix_ms("0"), Ok(0));
        assert!(unix_ms("x").is_err() && unix_ms("").is_err());
    }

    #[test]
    fn what_is_no_place_is_refused() {
        for text in ["", "x", "-", "+", "@", "@x", "1:2:3", "12a", "--1", "+-1", "1:", "-1h", "@-1", ":"] {
            assert_eq!(span(text), None, "{text:?}");
        }
    }
}
