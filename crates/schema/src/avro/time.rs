//! Avro's dates, times and timestamps, as integers and in the notation of RFC 3339.

use crate::error::ValueError;

const DAY_SECONDS: i64 = 86_400;
/// The Gregorian calendar repeats after 400 years, which have this many days.
const ERA_DAYS: i64 = 146_097;
/// The days from 0000-03-01 to 1970-01-01.
const EPOCH_DAYS: i64 = 719_468;

/// The number in a variant is the number of digits after the second: 3, 6 or 9.
#[derive(Clone, Copy)]
pub(super) enum Time {
    Date,
    OfDay(u32),
    Instant(u32),
    Local(u32),
}

/// A parsed text.
struct Parts<'a> {
    seconds: i64,
    fraction: &'a str,
}

impl Time {
    pub fn name(self) -> String {
        let unit = ["", "millis", "micros", "nanos"][self.digits() as usize / 3];
        match self {
            Self::Date => "date".to_owned(),
            Self::OfDay(_) => format!("time-{unit}"),
            Self::Instant(_) => format!("timestamp-{unit}"),
            Self::Local(_) => format!("local-timestamp-{unit}"),
        }
    }

    /// Returns the number if it is in the range of the type.
    pub fn check(self, number: i128) -> Result<i64, ValueError> {
        let (min, max) = match self {
            Self::Date => (i32::MIN.into(), i32::MAX.into()),
            Self::OfDay(_) => (0, DAY_SECONDS * self.per_second() - 1),
            Self::Instant(_) | Self::Local(_) => (i64::MIN, i64::MAX),
        };
        i64::try_from(number).ok().filter(|number| (min..=max).contains(number)).ok_or_else(|| {
            let name = self.name();
            ValueError::new(format!(
                "{number} is outside the range of {name}, {min} to {max}; check its unit"
            ))
        })
    }

    pub fn parse(self, text: &str) -> Result<i64, ValueError> {
        let Some(Parts { seconds, fraction }) = self.split(text) else {
            let (what, example) = match self {
                Self::Date => ("a date", "2024-02-29"),
                Self::OfDay(_) => ("a time", "13:45:00.250"),
                Self::Instant(_) => ("a time with a UTC offset", "2024-02-29T13:45:00.250Z"),
                Self::Local(_) => ("a time without a UTC offset", "2024-02-29T13:45:00.250"),
            };
            let name = self.name();
            return Err(ValueError::new(format!(
                "{text:?} is not a valid {name}; write an integer, or {what} such as {example:?}"
            )));
        };
        if matches!(self, Self::Date) {
            return Ok(seconds / DAY_SECONDS);
        }
        let (fraction, digits) = (fraction.trim_end_matches('0'), self.digits() as usize);
        if fraction.len() > digits {
            return Err(ValueError::new(format!(
                "{text:?} has {} digits after the second, but {} allows {digits}; round the time",
                fraction.len(),
                self.name()
            )));
        }
        let fraction = number(&format!("{fraction:0<digits$}"), digits).unwrap_or_default();
        let units = i128::from(seconds) * i128::from(self.per_second()) + i128::from(fraction);
        i64::try_from(units).map_err(|_| {
            let [min, max] = [i64::MIN, i64::MAX].map(|limit| self.format(limit).unwrap_or_default());
            let name = self.name();
            ValueError::new(format!(
                "{text:?} is outside the range of {name}, {min} to {max}; use a field with a larger unit"
            ))
        })
    }

    /// `None` if the number is not a time of day, or its year does not have four digits.
    pub fn format(self, number: i64) -> Option<String> {
        let (seconds, fraction) =
            (number.div_euclid(self.per_second()), number.rem_euclid(self.per_second()));
        let (days, second) = (seconds.div_euclid(DAY_SECONDS), seconds.rem_euclid(DAY_SECONDS));
        let digits = self.digits() as usize;
        let clock =
            format!("{:02}:{:02}:{:02}.{fraction:0digits$}", second / 3600, second / 60 % 60, second % 60);
        match self {
            Self::Date => format_date(number),
            Self::OfDay(_) => (days == 0).then_some(clock),
            Self::Instant(_) => Some(format!("{}T{clock}Z", format_date(days)?)),
            Self::Local(_) => Some(format!("{}T{clock}", format_date(days)?)),
        }
    }

    fn split(self, text: &str) -> Option<Parts<'_>> {
        let (days, time) = match self {
            Self::Date => return Some(Parts { seconds: parse_date(text)? * DAY_SECONDS, fraction: "" }),
            Self::OfDay(_) => (0, text),
            Self::Instant(_) | Self::Local(_) => {
                let (date, time) = text.split_once(['T', 't', ' '])?;
                (parse_date(date)?, time)
            }
        };
        let (time, offset) = if matches!(self, Self::Instant(_)) { split_offset(time)? } else { (time, 0) };
        let (clock, fraction) = time.split_once('.').unwrap_or((time, "0"));
        let (minutes, second) = clock.rsplit_once(':')?;
        let second = parse_minutes(minutes)? * 60 + number(second, 2).filter(|second| *second < 60)?;
        let is_valid = !fraction.is_empty() && fraction.bytes().all(|byte| byte.is_ascii_digit());
        is_valid.then_some(Parts { seconds: days * DAY_SECONDS + second - offset, fraction })
    }

    fn digits(self) -> u32 {
        match self {
            Self::Date => 0,
            Self::OfDay(digits) | Self::Instant(digits) | Self::Local(digits) => digits,
        }
    }

    fn per_second(self) -> i64 {
        10_i64.pow(self.digits())
    }
}

/// The time before a UTC offset, and the offset in seconds.
fn split_offset(text: &str) -> Option<(&str, i64)> {
    if let Some(time) = text.strip_suffix(['Z', 'z']) {
        return Some((time, 0));
    }
    let (time, offset) = text.split_once(['+', '-'])?;
    Some((time, parse_minutes(offset)? * if text.contains('-') { -60 } else { 60 }))
}

/// `HH:MM` in minutes.
fn parse_minutes(text: &str) -> Option<i64> {
    let (hour, minute) = text.split_once(':')?;
    let (hour, minute) = (number(hour, 2)?, number(minute, 2)?);
    (hour < 24 && minute < 60).then_some(hour * 60 + minute)
}

/// `YYYY-MM-DD` in days since 1970. Years are counted from March, so that a leap day is the last day of its year.
fn parse_date(text: &str) -> Option<i64> {
    let mut parts = text.split('-');
    let (year, month, day) =
        (number(parts.next()?, 4)?, number(parts.next()?, 2)?, number(parts.next()?, 2)?);
    let year = year - i64::from(month < 3);
    let (era, year) = (year.div_euclid(400), year.rem_euclid(400));
    let day_of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    let days = era * ERA_DAYS + year * 365 + year / 4 - year / 100 + day_of_year - EPOCH_DAYS;
    // A day that does not exist is formatted as another one.
    (format_date(days)? == text).then_some(days)
}

fn format_date(days: i64) -> Option<String> {
    let (era, day) = ((days + EPOCH_DAYS).div_euclid(ERA_DAYS), (days + EPOCH_DAYS).rem_euclid(ERA_DAYS));
    let year = (day - day / 1460 + day / 36_524 - day / (ERA_DAYS - 1)) / 365;
    let day_of_year = day - (year * 365 + year / 4 - year / 100);
    let from_march = (5 * day_of_year + 2) / 153;
    let (month, day) = ((from_march + 2) % 12 + 1, day_of_year - (153 * from_march + 2) / 5 + 1);
    let year = era * 400 + year + i64::from(month < 3);
    (0..=9999).contains(&year).then(|| format!("{year:04}-{month:02}-{day:02}"))
}

/// A number with exactly this many digits.
fn number(text: &str, digits: usize) -> Option<i64> {
    text.parse().ok().filter(|_| text.len() == digits && text.bytes().all(|byte| byte.is_ascii_digit()))
}
