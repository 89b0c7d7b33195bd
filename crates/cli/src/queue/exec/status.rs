//! Maps the exit status of a job's shell to a settlement.
//!
//! | Exit code | The record |
//! | --- | --- |
//! | 0 | is acknowledged |
//! | 65 | is dead-lettered |
//! | 126, 127 | is released, and the worker stops: the shell cannot run the command for any record |
//! | 130, 143, SIGINT, SIGTERM | is released if the worker was interrupted too, and retried otherwise |
//! | any other | is retried |

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

/// How a job's record is settled.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    Done,
    Again(String),
    Dead(String),
    Stopped,
    Unusable(String),
}

/// Whether SIGINT or SIGTERM ended the command.
pub(super) fn is_signalled(status: ExitStatus) -> bool {
    const SIGINT: i32 = 2;
    const SIGTERM: i32 = 15;
    matches!((status.code(), status.signal()), (Some(130 | 143), _) | (None, Some(SIGINT | SIGTERM)))
}

/// `is_stopping`: the worker itself was interrupted.
pub(super) fn meaning(status: ExitStatus, is_stopping: bool) -> Meaning {
    match (status.code(), status.signal()) {
        (Some(0), _) => Meaning::Done,
        (Some(65), _) => Meaning::Dead("exit code 65".to_owned()),
        (Some(code @ (126 | 127)), _) => {
            Meaning::Unusable(format!("the shell cannot run the command (exit code {code})"))
        }
        _ if is_stopping && is_signalled(status) => Meaning::Stopped,
        (Some(code), _) => Meaning::Again(format!("exit code {code}")),
        (None, signal) => Meaning::Again(format!("ended by signal {}", signal.unwrap_or_default())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_codes_mean_what_the_page_says() {
        let exited = |code: i32| meaning(ExitStatus::from_raw(code << 8), false);
        assert_eq!(exited(0), Meaning::Done);
        assert_eq!(exited(65), Meaning::Dead("exit code 65".to_owned()));
        for code in [1, 2, 75, 130, 143, 255] {
            assert_eq!(exited(code), Meaning::Again(format!("exit code {code}")));
        }
        assert!(matches!(exited(127), Meaning::Unusable(why) if why.contains("127")));
    }

    #[test]
    fn a_signal_counts_no_attempt_only_while_the_worker_stops() {
        for (raw, reason, is_stop_signal) in [
            (130 << 8, "exit code 130", true),
            (143 << 8, "exit code 143", true),
            (2, "ended by signal 2", true),
            (15, "ended by signal 15", true),
            (9, "ended by signal 9", false),
            (1 << 8, "exit code 1", false),
        ] {
            let (status, again) = (ExitStatus::from_raw(raw), || Meaning::Again(reason.to_owned()));
            assert_eq!(meaning(status, false), again());
            assert_eq!(meaning(status, true), if is_stop_signal { Meaning::Stopped } else { again() });
        }
    }
}
