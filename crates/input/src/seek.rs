//! The syntax of a seek's target, in `flotilla group seek --to` and in the console.

use flotilla_types::{TimestampMs, position};

/// Where a seek moves a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeekTarget<'a> {
    /// `start`: the first retained record.
    Start,
    /// `end`: after the last record.
    End,
    /// `N`: this offset in every selected partition. At most `i64::MAX`.
    Offset(u64),
    /// `+N` or `-N`: relative to the group's position.
    Shift(i64),
    /// `@TIME`, or a date or RFC 3339 time alone: the first record at or after it.
    Time(TimestampMs),
    /// `group:NAME`: the offsets of another group.
    Group(&'a str),
    /// `file:PATH`: the offsets in a file.
    File(&'a str),
}

impl<'a> SeekTarget<'a> {
    /// Parses a target. Relative times count from `now`.
    pub fn parse(text: &'a str, now: TimestampMs) -> Result<Self, String> {
        match text.split_once(':') {
            Some(("group", name)) if !name.is_empty() => return Ok(Self::Group(name)),
            Some(("file", path)) if !path.is_empty() => return Ok(Self::File(path)),
            _ => {}
        }
        if let Some(time) = text.strip_prefix('@') {
            return position::time(time, now).map(Self::Time);
        }
        if let Ok(number) = text.parse::<i128>() {
            let count = i64::try_from(number.unsigned_abs())
                .map_err(|_| format!("offset {text} exceeds the maximum of {}", i64::MAX))?;
            return Ok(match text.chars().next() {
                Some('+') => Self::Shift(count),
                Some('-') => Self::Shift(-count),
                _ => Self::Offset(count.unsigned_abs()),
            });
        }
        match text {
            "start" => Ok(Self::Start),
            "end" => Ok(Self::End),
            _ => position::time(text, now).map(Self::Time).map_err(|_| {
                let expected = "start, end, N, +N, -N, @TIME, group:GROUP or file:FILE";
                format!("{text:?} is not a valid position, expected {expected}")
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: TimestampMs = 1_800_000_000_000;

    #[test]
    fn every_documented_target_is_parsed() {
        use SeekTarget::{End, File, Group, Offset, Shift, Start, Time};
        let ten = 1_793_527_200_000;
        for (text, target) in [
            ("start", Start),
            ("end", End),
            ("123", Offset(123)),
            ("+10", Shift(10)),
            ("-10", Shift(-10)),
            ("@-1h", Time(NOW - 3_600_000)),
            ("@2026-11-01T10:00Z", Time(ten)),
            ("2026-11-01T10:00Z", Time(ten)),
            ("2026-11-01", Time(ten - 36_000_000)),
            ("@1793527200000", Time(ten)),
            ("group:billing", Group("billing")),
            ("file:a:b", File("a:b")),
        ] {
            assert_eq!(SeekTarget::parse(text, NOW), Ok(target), "{text}");
        }
        for text in ["", "x", "+", "group:", "file:", "@", "1:2", "+-1", "--1", "18446744073709551615"] {
            assert!(SeekTarget::parse(text, NOW).is_err(), "{text:?}");
        }
    }
}
