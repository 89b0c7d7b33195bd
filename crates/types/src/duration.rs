//! Durations as users write them: `500ms`, `30s`, `10m`, `12h`, `7d`, also as `30 S`. For
//! `#[serde(with = "…")]`.

use serde::{Deserialize, Deserializer, Serializer};
use std::time::Duration;

const UNITS: [(&str, u64); 5] = [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];

/// Parses a whole number with a case-insensitive unit, except that `M` is refused because it may mean months. Spaces
/// and underscores (`1_500ms`) are allowed. A bare `0` needs no unit.
pub fn parse(text: &str) -> Result<Duration, String> {
    let refused = || format!("duration {text:?} is not a whole number with ms, s, m, h or d");
    let plain = text.trim().to_ascii_lowercase().replace('_', "");
    if plain == "0" {
        return Ok(Duration::ZERO);
    }
    let (digits, unit) = UNITS
        .into_iter()
        .find_map(|(name, unit)| plain.strip_suffix(name).map(|digits| (digits, unit)))
        .ok_or_else(refused)?;
    let number: u64 = digits.trim().parse().map_err(|_| refused())?;
    if text.contains('M') && plain.ends_with('m') {
        let days = number.saturating_mul(30);
        return Err(format!(
            "duration {text:?} is ambiguous; write {number}m for minutes, or {days}d for months of 30 days"
        ));
    }
    number.checked_mul(unit).map(Duration::from_millis).ok_or_else(refused)
}

/// Formats with the largest unit that represents the duration exactly. Fractions of a millisecond are
/// truncated.
pub fn format(duration: Duration) -> String {
    let ms = duration.as_millis() as u64;
    let (name, unit) = UNITS
        .into_iter()
        .rev()
        .find(|(_, unit)| ms >= *unit && ms.is_multiple_of(*unit))
        .unwrap_or(("ms", 1));
    format!("{}{name}", ms / unit)
}

/// Formats a measured time. It is truncated to seconds from 10 seconds on, and to minutes from one hour on.
pub fn format_age(age: Duration) -> String {
    format(match age.as_secs() {
        0..10 => age,
        seconds @ 10..3600 => Duration::from_secs(seconds),
        seconds => Duration::from_secs(seconds / 60 * 60),
    })
}

/// For `#[serde(with = "flotilla_types::duration")]`.
pub fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&format(*duration))
}

/// For `#[serde(with = "flotilla_types::duration")]`.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    parse(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_lose_the_digits_that_do_not_matter() {
        for (ms, text) in [(1500, "1500ms"), (30_430, "30s"), (842_730, "842s"), (7_261_000, "121m")] {
            assert_eq!(format_age(Duration::from_millis(ms)), text);
        }
    }

    #[test]
    fn a_capital_m_is_neither_minutes_nor_months() {
        for text in ["6M", " 6 M ", "6M_"] {
            let error = parse(text).unwrap_err();
            assert!(error.ends_with("write 6m for minutes, or 180d for months of 30 days"), "{error}");
        }
    }

    #[test]
    fn durations_read_as_they_print() {
        for text in ["0ms", "1ms", "1500ms", "30s", "90s", "10m", "7d"] {
            assert_eq!(format(parse(text).unwrap()), text);
        }
        assert_eq!(parse("0"), Ok(Duration::ZERO));
        for (typed, meant) in
            [("30 S", "30s"), (" 5H ", "5h"), ("250 Ms", "250ms"), ("1_500ms", "1500ms"), ("7D", "7d")]
        {
            assert_eq!(parse(typed), parse(meant), "{typed}");
        }
        for bad in [
            "",
            "5",
            "s",
            "-1s",
            "1.5s",
            "1w",
            "1 h 5 m",
            "_s",
            "99999999999999999999s",
            "99999999999999999d",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
