//! Sizes, durations and times for display. [`crate::bytesize`] and [`crate::duration`] have the exact forms.

use crate::TimestampMs;

/// A rounded size, such as `1.5GiB`.
pub fn size(bytes: u64) -> String {
    let units = [("TiB", 1_u64 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    match units.into_iter().find(|(_, unit)| bytes >= *unit) {
        Some((name, unit)) => format!("{:.1}{name}", bytes as f64 / unit as f64),
        None => format!("{bytes}B"),
    }
}

/// A time in three digits or so: `0`, `812ns`, `12.3µs`, `1.23s`, `2m03s`, `26h05m`.
pub fn elapsed(nanos: i128) -> String {
    let sign = if nanos < 0 { "-" } else { "" };
    let nanos = nanos.unsigned_abs();
    let short = |unit: u128, name: &str| {
        let number = nanos as f64 / unit as f64;
        match nanos / unit {
            0..10 => format!("{number:.2}{name}"),
            10..100 => format!("{number:.1}{name}"),
            whole => format!("{whole}{name}"),
        }
    };
    let seconds = nanos / 1_000_000_000;
    let text = match nanos {
        0 => "0".to_owned(),
        1..1_000 => format!("{nanos}ns"),
        1_000..1_000_000 => short(1_000, "µs"),
        1_000_000..1_000_000_000 => short(1_000_000, "ms"),
        _ if seconds < 60 => short(1_000_000_000, "s"),
        _ if seconds < 3_600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
        _ if seconds < 360_000 => format!("{}h{:02}m", seconds / 3_600, seconds / 60 % 60),
        _ => format!("{}d{:02}h", seconds / 86_400, seconds / 3_600 % 24),
    };
    format!("{sign}{text}")
}

/// A time such as `2026-11-01T10:00:00.123Z`, or the plain number if it is out of range.
pub fn rfc3339(ms: TimestampMs) -> String {
    jiff::Timestamp::from_millisecond(ms).map_or_else(|_| ms.to_string(), |at| at.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_three_digits_or_so() {
        for (nanos, text) in [
            (0, "0"),
            (812, "812ns"),
            (1_234, "1.23µs"),
            (12_345, "12.3µs"),
            (999_999, "999µs"),
            (4_310_000, "4.31ms"),
            (1_500_000_000, "1.50s"),
            (59_900_000_000, "59.9s"),
            (123_000_000_000, "2m03s"),
            (93_900_000_000_000, "26h05m"),
            (1_000_000_000_000_000, "11d13h"),
            (-4_310_000, "-4.31ms"),
        ] {
            assert_eq!(elapsed(nanos), text, "{nanos}");
        }
    }
}
