//! Parsers of rate options. All accept `AMOUNT`, which is per second, and `AMOUNT/PERIOD`.

use flotilla_types::Rate;
use flotilla_types::rate::{self, InvalidRate, whole_per_second};
use std::error::Error;
use std::time::Duration;

/// A limit on records. A number per second above the highest rate is capped.
pub fn records(text: &str) -> Result<Rate, InvalidRate> {
    match rate::split(text) {
        Some((amount, period)) if period == Duration::from_secs(1) => {
            amount.parse().ok().and_then(Rate::per_second).ok_or(InvalidRate)
        }
        _ => text.parse(),
    }
}

/// A benchmark's records per second; 0 is unlimited.
pub fn target(text: &str) -> Result<f64, String> {
    let (amount, period) = split(text)?;
    let amount: f64 = amount.parse().map_err(|_| format!("{text:?} is not a valid rate"))?;
    let per_second = amount / period.as_secs_f64();
    if amount == 0.0 || (0.001..=1e12).contains(&per_second) {
        Ok(per_second)
    } else {
        Err(format!("rate is {text}, expected 0.001 to 1e12 per second, or 0 for no limit"))
    }
}

/// Bytes per second, rounded down to whole bytes but never to 0.
pub fn bytes(text: &str) -> Result<u64, String> {
    let (amount, period) = split(text)?;
    let amount = crate::size(amount)?.0;
    match i64::try_from(u128::from(amount) * 1_000_000_000 / period.as_nanos()) {
        Ok(per_second) if per_second > 0 || amount == 0 => Ok(per_second.unsigned_abs()),
        _ => Err(format!("expected 1 to {} bytes per second", i64::MAX)),
    }
}

/// Requests per second, which a quota stores as a whole number.
pub fn requests(text: &str) -> Result<u32, Box<dyn Error + Send + Sync>> {
    let (amount, period) = split(text)?;
    // A `ParseIntError` is returned as it is, so that the message gets the tip on number formats.
    let per_second = whole_per_second(amount.parse()?, period);
    match per_second.map(i32::try_from) {
        Some(Ok(requests @ 1..)) => Ok(requests.unsigned_abs()),
        _ => {
            Err(format!("expected a whole number of 1 to {} per second, such as 50/s or 600/m", i32::MAX)
                .into())
        }
    }
}

fn split(text: &str) -> Result<(&str, Duration), &'static str> {
    rate::split(text).ok_or("expected a period of 1ms to 1d after the slash, such as /s, /m or /15m")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_rate_options_have_the_same_syntax() {
        fn shown<T: ToString, E>(result: Result<T, E>) -> String {
            result.map_or_else(|_| "-".to_owned(), |value| value.to_string())
        }
        let parse =
            |text| [shown(records(text)), shown(target(text)), shown(bytes(text)), shown(requests(text))];
        for (text, expected) in [
            ("7", ["7/s", "7", "7", "7"]),
            ("50/s", ["50/s", "50", "50", "50"]),
            ("600/m", ["600/m", "10", "10", "10"]),
            ("30/m", ["30/m", "0.5", "-", "-"]),
            ("3/2s", ["3/2s", "1.5", "1", "-"]),
            ("60KiB/m", ["-", "-", "1024", "-"]),
            ("0", ["-", "0", "0", "-"]),
            ("4000000000", ["1000000000/s", "4000000000", "4000000000", "-"]),
        ] {
            assert_eq!(parse(text), expected, "{text}");
        }
        for text in ["", "-1", "x", "inf", "NaN", "5/", "/s", "5/0s", "5/2d"] {
            assert_eq!(parse(text), ["-"; 4], "{text}");
        }
    }
}
