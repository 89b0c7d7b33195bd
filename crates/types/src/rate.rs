//! Rates as users write them: `50/s`, `10/m`, `100/15m`.

use crate::duration;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

const RECORDS_MAX: u32 = 1_000_000_000;
const PERIOD_MAX_MS: u32 = 86_400_000;

/// A number of records per period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Rate {
    records: u32,
    period_ms: u32,
}

/// A rate is malformed or out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected 1 to 1000000000 records per period of 1ms to 1d, such as 50/s, 10/m or 100/15m")]
pub struct InvalidRate;

impl Rate {
    /// The period must be a whole number of milliseconds.
    pub fn new(records: u32, period: Duration) -> Result<Self, InvalidRate> {
        let period_ms = u32::try_from(period.as_millis()).map_err(|_| InvalidRate)?;
        let rate = Self { records, period_ms };
        let is_in_range = (1..=RECORDS_MAX).contains(&records) && (1..=PERIOD_MAX_MS).contains(&period_ms);
        if is_in_range && rate.period() == period { Ok(rate) } else { Err(InvalidRate) }
    }

    /// A rate per second, capped at the highest rate. Returns `None` for 0.
    pub fn per_second(records: u32) -> Option<Self> {
        Self::new(records.min(RECORDS_MAX), Duration::from_secs(1)).ok()
    }

    /// The number of records per period.
    pub const fn records(self) -> u32 {
        self.records
    }

    /// The period.
    pub fn period(self) -> Duration {
        Duration::from_millis(self.period_ms.into())
    }

    /// The time that this many records take.
    pub fn time_for(self, records: u32) -> Duration {
        self.period() * records / self.records
    }

    /// The number of records that fit in a time, rounded down.
    pub fn records_in(self, time: Duration) -> u32 {
        u32::try_from(time.as_millis() * u128::from(self.records) / u128::from(self.period_ms))
            .unwrap_or(u32::MAX)
    }
}

impl FromStr for Rate {
    type Err = InvalidRate;

    /// A number without a period is per second.
    fn from_str(text: &str) -> Result<Self, InvalidRate> {
        let (records, period) = split(text).ok_or(InvalidRate)?;
        Self::new(records.parse().map_err(|_| InvalidRate)?, period)
    }
}

/// Splits a rate into its amount and its period, which defaults to a second. Returns `None` unless the period is from
/// 1ms to 1d.
pub fn split(text: &str) -> Option<(&str, Duration)> {
    let (amount, period) = text.split_once('/').unwrap_or((text, "s"));
    let period = duration::parse(period).or_else(|_| duration::parse(&format!("1{period}"))).ok()?;
    (1..=u128::from(PERIOD_MAX_MS)).contains(&period.as_millis()).then_some((amount.trim(), period))
}

/// The amount per second, if it is a whole number. Saturates at `u64::MAX`.
pub fn whole_per_second(amount: u64, period: Duration) -> Option<u64> {
    let (scaled, nanos) = (u128::from(amount) * 1_000_000_000, period.as_nanos());
    (scaled.checked_rem(nanos)? == 0).then(|| u64::try_from(scaled / nanos).unwrap_or(u64::MAX))
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let period = duration::format(self.period());
        let unit = period.strip_prefix('1').filter(|unit| unit.starts_with(char::is_alphabetic));
        write!(f, "{}/{}", self.records, unit.unwrap_or(&period))
    }
}

impl TryFrom<String> for Rate {
    type Error = InvalidRate;

    fn try_from(text: String) -> Result<Self, InvalidRate> {
        text.parse()
    }
}

impl From<Rate> for String {
    fn from(rate: Rate) -> Self {
        rate.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_parsed_and_printed() {
        for (text, expected) in
            [("50", "50/s"), (" 10 / H", "10/h"), ("100/15m", "100/15m"), ("1/24h", "1/d")]
        {
            assert_eq!(text.parse::<Rate>().unwrap().to_string(), expected);
        }
        for text in
            ["", "0", "-1/s", "0.5/s", "5/", "/s", "5/0s", "5/2d", "5/w", "5/M", "5/-1s", "1000000001", "NaN"]
        {
            assert_eq!(text.parse::<Rate>(), Err(InvalidRate), "{text}");
        }
        assert_eq!(Rate::new(1, Duration::from_micros(1_500)), Err(InvalidRate));
    }
}
