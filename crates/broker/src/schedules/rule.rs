//! Validates the rule of a schedule, and computes the times at which it is due.

use crate::core::control::Error;
use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule};
use flotilla_machine::controller::Schedule;
use flotilla_types::schedule::{Recurrence, ScheduleOptions};
use flotilla_types::text::abbreviate;
use flotilla_types::{TimestampMs, duration};
use jiff::Timestamp;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use std::sync::LazyLock;
use std::time::Duration;

const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(366 * 24 * 3600);
const EXPRESSION_MAX_BYTES: usize = 512;
/// The name and the values of each field of a cron expression.
const FIELDS: [(&str, &str); 5] = [
    ("minute", "0-59"),
    ("hour", "0-23"),
    ("day of month", "1-31"),
    ("month", "1-12 or JAN-DEC"),
    ("day of week", "0-7 or SUN-SAT"),
];

static ZONES: LazyLock<TimeZoneDatabase> = LazyLock::new(TimeZoneDatabase::bundled);

pub(super) enum Rule {
    Every { interval_ms: i64 },
    Cron(Box<Cron>, TimeZone),
}

impl Rule {
    pub fn of(schedule: &Schedule) -> Result<Self, Error> {
        Self::parse(&schedule.definition.recurrence, schedule.options.unwrap_or_default())
    }

    pub fn parse(recurrence: &Recurrence, options: ScheduleOptions) -> Result<Self, Error> {
        match recurrence {
            Recurrence::Every(interval) => {
                check_duration("every", *interval)?;
                Ok(Self::Every { interval_ms: interval.as_millis() as i64 })
            }
            Recurrence::Cron { expression, zone } => {
                let invalid = |field, text: &str, why| Error::invalid(field, abbreviate(text, 80), why);
                let cron = parse_cron(expression, options.is_debian_cron)
                    .map_err(|why| invalid("cron", expression, why))?;
                let zone = parse_zone(zone).map_err(|why| invalid("zone", zone, why))?;
                Ok(Self::Cron(Box::new(cron), zone))
            }
        }
    }

    /// The first time after `now` of a new or resumed schedule. `None` if it is never due.
    pub fn first(&self, now: TimestampMs) -> Option<TimestampMs> {
        self.after(now - now.rem_euclid(1_000), now)
    }

    /// The first time after `now`, given an earlier `due` time. `None` if there is none.
    pub fn after(&self, due: TimestampMs, now: TimestampMs) -> Option<TimestampMs> {
        match self {
            Self::Every { interval_ms } => Some(due + ((now - due).max(0) / interval_ms + 1) * interval_ms),
            Self::Cron(cron, zone) => {
                let second = now.max(due) - now.max(due).rem_euclid(1_000);
                let local = Timestamp::from_millisecond(second).ok()?.to_zoned_datetime(zone.clone());
                Some(cron.find_next_occurrence(&local, false).ok()?.timestamp().as_millisecond())
            }
        }
    }
}

pub(super) fn check_duration(field: &'static str, value: Duration) -> Result<(), Error> {
    if (INTERVAL_MIN..=INTERVAL_MAX).contains(&value) {
        Ok(())
    } else {
        Err(Error::invalid(field, format_args!("{}", duration::format(value)), "expected 1s to 366d"))
    }
}

fn parse_cron(expression: &str, is_debian: bool) -> Result<Cron, String> {
    if expression.len() > EXPRESSION_MAX_BYTES {
        return Err(format!("expected at most {EXPRESSION_MAX_BYTES} bytes"));
    }
    // As in Vixie cron, a rule without a wildcard in its time runs once a day, also when the clocks change.
    let strict = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard).build();
    let fields: Vec<&str> = expression.split_whitespace().collect();
    let position =
        |field: &str| expression[..field.as_ptr().addr() - expression.as_ptr().addr()].chars().count() + 1;
    if let [name] = fields[..]
        && name.starts_with('@')
    {
        return strict
            .parse(name)
            .map_err(|_| "expected @hourly, @daily, @weekly, @monthly or @yearly at position 1".to_owned());
    }
    if fields.len() != FIELDS.len() {
        let at = fields.get(FIELDS.len()).map_or(expression.chars().count() + 1, |extra| position(extra));
        let problem =
            if fields.len() < FIELDS.len() { "a field is missing" } else { "there is an extra field" };
        return Err(format!(
            "but {problem} at position {at}; expected minute, hour, day of month, month and day of week"
        ));
    }
    let parser = if is_debian { debian_parser(&fields) } else { strict };
    for (index, (field, (name, values))) in fields.iter().zip(FIELDS).enumerate() {
        let mut alone = ["*"; FIELDS.len()];
        alone[index] = field;
        // Implementations disagree on `/2`, and on whether the days of the week `1/2` include Sunday.
        let is_disputed = index == FIELDS.len() - 1 || field.split(',').any(|term| term.starts_with('/'));
        let field_parser = if is_disputed { strict } else { parser };
        if field_parser.parse(&alone.join(" ")).is_err() {
            return Err(format!(
                "but the {name} {:?} at position {} is invalid; expected {values}, *, a list, a range, or a step such as */2",
                abbreviate(field, 40),
                position(field)
            ));
        }
    }
    parser.parse(expression).map_err(|error| format!("but it is invalid: {error}"))
}

/// In Debian's cron, a field is a wildcard if it starts with `*`, with or without a step.
fn debian_parser(fields: &[&str]) -> CronParser {
    let has_wildcard = |indexes: [usize; 2]| indexes.iter().any(|index| fields[*index].starts_with('*'));
    CronParser::builder()
        .fixed_time_rule(if has_wildcard([0, 1]) { FixedTimeRule::SingleValue } else { FixedTimeRule::All })
        .dom_and_dow(has_wildcard([2, 4]))
        .sloppy_ranges(true)
        .build()
}

/// The error names the first character at which the name differs from all known ones.
fn parse_zone(name: &str) -> Result<TimeZone, String> {
    if let Some(zone) = ZONES.get(name).ok().filter(|zone| !zone.is_unknown()) {
        return Ok(zone);
    }
    let common =
        |known: &str| known.chars().zip(name.chars()).take_while(|(a, b)| a.eq_ignore_ascii_case(b)).count();
    let closest = ZONES.available().map(|known| known.to_string()).max_by_key(|known| common(known));
    let length = closest.as_deref().map_or(0, common);
    let example = closest.filter(|_| length > 2).unwrap_or_else(|| "Europe/Berlin".to_owned());
    Err(format!(
        "but no time zone matches at position {}; expected an IANA name such as {example}",
        length + 1
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_types::format::rfc3339;

    fn cron(expression: &str, zone: &str) -> Result<Rule, Error> {
        let options = ScheduleOptions { is_debian_cron: true, ..ScheduleOptions::default() };
        Rule::parse(&Recurrence::Cron { expression: expression.to_owned(), zone: zone.to_owned() }, options)
    }

    #[test]
    fn times_are_those_of_debian_cron() {
        let cases = std::fs::read_to_string("testdata/cron_times.txt").unwrap();
        let differs = |line: &&str| {
            let columns: Vec<&str> = line.split('\t').collect();
            let Ok(rule) = cron(columns[0], columns[1]) else { return true };
            let first = rule.first(columns[2].parse::<Timestamp>().unwrap().as_millisecond());
            crate::schedules::upcoming(&rule, first).into_iter().map(rfc3339).collect::<Vec<_>>()
                != columns[3..]
        };
        let different: Vec<&str> =
            cases.lines().filter(|line| !line.starts_with('#')).filter(differs).collect();
        assert!(different.is_empty(), "{}", different.join("\n"));
    }

    #[test]
    fn times_follow_the_rule_and_daylight_saving() {
        // In Berlin, 02:00 to 03:00 is skipped on 2025-03-30 and repeated on 2025-10-26.
        let cases: [(&str, &str, &str, [&str; 3]); 8] = [
            ("0 3 * * *", "UTC", "2025-01-01T03:00:00Z", ["01-02T03:00", "01-03T03:00", "01-04T03:00"]),
            ("@weekly", "UTC", "2025-01-01T00:00:00Z", ["01-05T00:00", "01-12T00:00", "01-19T00:00"]),
            (
                " 0 9\t* *  mon-fri ",
                "asia/tokyo",
                "2025-01-02T12:00:00.5Z",
                ["01-03T00:00", "01-06T00:00", "01-07T00:00"],
            ),
            // A day of month and a day of week are alternatives.
            ("0 0 13 * 5", "UTC", "2025-01-04T00:00:00Z", ["01-10T00:00", "01-13T00:00", "01-17T00:00"]),
            (
                "30 2 * * *",
                "Europe/Berlin",
                "2025-03-29T00:00:00Z",
                ["03-29T01:30", "03-30T01:00", "03-31T00:30"],
            ),
            (
                "30 2 * * *",
                "Europe/Berlin",
                "2025-10-25T12:00:00Z",
                ["10-26T00:30", "10-27T01:30", "10-28T01:30"],
            ),
            (
                "30 2,14 * * *",
                "Europe/Berlin",
                "2025-10-25T20:00:00Z",
                ["10-26T00:30", "10-26T13:30", "10-27T01:30"],
            ),
            (
                "30 * * * *",
                "Europe/Berlin",
                "2025-10-26T00:00:00Z",
                ["10-26T00:30", "10-26T01:30", "10-26T02:30"],
            ),
        ];
        for (expression, zone, from, expected) in cases {
            let rule = cron(expression, zone).unwrap();
            let first = rule.first(from.parse::<Timestamp>().unwrap().as_millisecond());
            let times: Vec<String> =
                std::iter::successors(first, |due| rule.after(*due, *due)).take(3).map(rfc3339).collect();
            assert_eq!(times, expected.map(|time| format!("2025-{time}:00Z")), "{expression} in {zone}");
        }
        assert_eq!(cron("0 0 30 2 *", "UTC").unwrap().first(0), None);
    }

    #[test]
    fn an_interval_keeps_its_phase_and_skips_missed_times() {
        let rule =
            Rule::parse(&Recurrence::Every(Duration::from_secs(5)), ScheduleOptions::default()).unwrap();
        assert_eq!((rule.first(10_400), rule.after(15_000, 15_020)), (Some(15_000), Some(20_000)));
        assert_eq!(rule.after(15_000, 60_000), Some(65_000));
    }

    #[test]
    fn errors_name_the_position() {
        for (expression, zone, expected) in [
            ("61 * * * *", "UTC", "the minute \"61\" at position 1 is invalid; expected 0-59"),
            ("0  25 * * *", "UTC", "the hour \"25\" at position 4"),
            ("0 0 0 * *", "UTC", "the day of month \"0\" at position 5"),
            ("0 0 * MON *", "UTC", "the month \"MON\" at position 7"),
            ("0 0 * * 8", "UTC", "the day of week \"8\" at position 9"),
            ("*/0 * * * *", "UTC", "the minute \"*/0\" at position 1"),
            ("/5 * * * *", "UTC", "the minute \"/5\" at position 1"),
            ("0 0 * * 1/2", "UTC", "the day of week \"1/2\" at position 9"),
            ("0 é * * *", "UTC", "the hour \"é\" at position 3"),
            ("0 3 * *", "UTC", "a field is missing at position 8"),
            ("", "UTC", "a field is missing at position 1"),
            ("0 0 3 * * *", "UTC", "there is an extra field at position 11"),
            ("@reboot", "UTC", "expected @hourly"),
            ("0 3 * * *", "Europe/Berlim", "at position 13; expected an IANA name such as Europe/Berlin"),
            ("0 3 * * *", "+02:00", "at position 1; expected an IANA name such as Europe/Berlin"),
        ] {
            let message = cron(expression, zone).err().unwrap().to_string();
            assert!(message.contains(expected), "{message}");
        }
        let short = Rule::parse(&Recurrence::Every(Duration::from_millis(500)), ScheduleOptions::default())
            .err()
            .unwrap();
        assert_eq!(short.to_string(), "every is 500ms, expected 1s to 366d");
    }
}
