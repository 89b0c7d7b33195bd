//! The options of `flotilla queue receive` that apply only to `--exec`.

use crate::exit::Failed;
use clap::Args;
use flotilla_client::QueueOptions;
use flotilla_client::queue::BreakerOptions;
use flotilla_types::duration;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The valid range of grace periods and breaker pauses.
const DELAY: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_secs(3_600);

// clap ignores `requires = "exec"` if an option that conflicts with `--exec` is present.
const OTHER_MODES: [&str; 2] = ["ack", "reject"];

#[derive(Debug, Args)]
pub(in crate::queue) struct JobOptions {
    /// Number of --exec commands to run concurrently
    #[arg(short = 'c', long, value_name = "COUNT", default_value_t = 1, requires = "exec", conflicts_with_all = OTHER_MODES, allow_negative_numbers = true, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    pub(super) concurrency: u16,
    /// Terminate a job that runs for longer than this, up to 12h. This counts as a failed attempt [default: no limit]
    #[arg(long, value_name = "TIME", requires = "exec", conflicts_with_all = OTHER_MODES, allow_hyphen_values = true, value_parser = timeout)]
    pub(super) job_timeout: Option<Duration>,
    /// Terminate a running job when it is cancelled
    #[arg(long, requires = "exec", conflicts_with_all = OTHER_MODES)]
    pub(super) terminate_cancelled: bool,
    /// Time between SIGTERM and SIGKILL when a job is terminated, up to 1h
    #[arg(long, value_name = "TIME", default_value = "10s", requires = "exec", conflicts_with_all = OTHER_MODES, allow_hyphen_values = true, value_parser = delay)]
    pub(super) grace_period: Duration,
    /// Terminate the jobs that are still running this long after a stop signal, up to 12h [default: no limit]
    #[arg(long, value_name = "TIME", requires = "exec", conflicts_with_all = OTHER_MODES, allow_hyphen_values = true, value_parser = timeout)]
    pub(super) shutdown_timeout: Option<Duration>,
    /// Number of consecutive failed jobs that opens the circuit breaker, which pauses the deliveries [default: 10]
    #[arg(long, value_name = "COUNT", requires = "exec", conflicts_with_all = OTHER_MODES, allow_negative_numbers = true, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    breaker_failures: Option<u32>,
    /// Initial pause of the circuit breaker, up to 1h. It doubles after each failed probe [default: 1s]
    #[arg(long, value_name = "TIME", requires = "exec", conflicts_with_all = OTHER_MODES, allow_hyphen_values = true, value_parser = delay)]
    breaker_pause: Option<Duration>,
    /// Maximum pause of the circuit breaker, up to 1h [default: 10s, or the initial pause if that is longer]
    #[arg(long, value_name = "TIME", requires = "exec", conflicts_with_all = OTHER_MODES, allow_hyphen_values = true, value_parser = delay)]
    breaker_pause_max: Option<Duration>,
    /// Exempt this worker from the circuit breaker
    #[arg(long, requires = "exec", conflicts_with_all = ["ack", "reject", "breaker_failures", "breaker_pause", "breaker_pause_max"])]
    no_breaker: bool,
}

impl JobOptions {
    pub(super) fn breaker(&self) -> Result<BreakerOptions, Failed> {
        let default = BreakerOptions::default();
        let failures = if self.no_breaker { 0 } else { self.breaker_failures.unwrap_or(default.failures) };
        let (pause, pause_max) = match (self.breaker_pause, self.breaker_pause_max) {
            (Some(pause), Some(max)) if pause > max => {
                let (pause, max) = (duration::format(pause), duration::format(max));
                return Err(Failed::Usage(format!(
                    "--breaker-pause {pause} exceeds --breaker-pause-max {max}"
                )));
            }
            (Some(pause), max) => (pause, max.unwrap_or(default.pause_max.max(pause))),
            (None, Some(max)) => (default.pause.min(max), max),
            (None, None) => (default.pause, default.pause_max),
        };
        Ok(BreakerOptions { failures, pause, pause_max })
    }
}

fn timeout(text: &str) -> Result<Duration, String> {
    duration_in(text, QueueOptions::HANDLER_TIMEOUT)
}

fn delay(text: &str) -> Result<Duration, String> {
    duration_in(text, DELAY)
}

/// Parses a duration. Every error contains the valid range.
pub(in crate::queue) fn duration_in(text: &str, range: RangeInclusive<Duration>) -> Result<Duration, String> {
    let expected =
        format!("expected {} to {}", duration::format(*range.start()), duration::format(*range.end()));
    match duration::parse(text) {
        Ok(time) if range.contains(&time) => Ok(time),
        Ok(_) => Err(expected),
        Err(why) => Err(format!("{why}; {expected}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{Cli, Command};
    use clap::Parser;

    fn parse(flags: &str) -> Result<JobOptions, String> {
        let line = format!("flotilla queue receive orders -g billing {flags}");
        match Cli::try_parse_from(line.split_whitespace()).map_err(|error| error.to_string())?.command {
            Command::Queue(crate::queue::Command::Receive(arguments)) => Ok(arguments.jobs),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn zero_negative_and_huge_values_are_rejected_with_the_valid_range() {
        let (times, counts) =
            (["0", "-1s", "13h", "99999999999999999999d"], ["0", "-1", "1000001", "99999999999"]);
        for (flag, valid, invalid, range) in [
            ("--lease-duration", "1s", times, "1s to 12h"),
            ("--job-timeout", "12h", times, "1ms to 12h"),
            ("--shutdown-timeout", "25s", times, "1ms to 12h"),
            ("--grace-period", "1h", times, "1ms to 1h"),
            ("--breaker-pause", "1ms", times, "1ms to 1h"),
            ("--breaker-pause-max", "5m", times, "1ms to 1h"),
            ("--breaker-failures", "1", counts, "1..=1000000"),
            ("--concurrency", "1000", counts, "1..=1000"),
        ] {
            parse(&format!("--exec true {flag} {valid}")).unwrap();
            for value in invalid {
                let error = parse(&format!("--exec true {flag} {value}")).unwrap_err();
                assert!(
                    [flag, value, range].iter().all(|part| error.contains(part)),
                    "{flag} {value}: {error}"
                );
            }
            for mode in ["", "--ack", "--reject bad"] {
                let is_accepted = parse(&format!("{mode} {flag} {valid}")).is_ok();
                assert_eq!(is_accepted, flag == "--lease-duration", "{mode} {flag}");
            }
        }
    }

    #[test]
    fn the_breaker_flags_override_the_defaults() {
        let breaker = |flags: &str| {
            let breaker = parse(&format!("--exec true {flags}")).unwrap().breaker();
            let breaker = breaker.map_err(|failed| failed.to_string())?;
            Ok::<_, String>((breaker.failures, breaker.pause.as_millis(), breaker.pause_max.as_millis()))
        };
        assert_eq!(breaker(""), Ok((10, 1_000, 10_000)));
        assert_eq!(breaker("--no-breaker"), Ok((0, 1_000, 10_000)));
        assert_eq!(breaker("--breaker-failures 3 --breaker-pause 2m"), Ok((3, 120_000, 120_000)));
        assert_eq!(breaker("--breaker-pause-max 50ms"), Ok((10, 50, 50)));
        assert_eq!(
            breaker("--breaker-pause 2s --breaker-pause-max 1s"),
            Err("--breaker-pause 2s exceeds --breaker-pause-max 1s".to_owned())
        );
    }
}
