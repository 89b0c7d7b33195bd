//! `flotilla bench failover`: load on time, nodes killed by the caller's own command, and for each kill how long
//! nothing was acknowledged. Everything is read back, so that a fast failover that loses a record fails.

use super::measure::Measure;
use super::plan::FailoverArguments;
use crate::exit::Failed;
use std::cell::Cell;
use std::time::Duration;
use tokio::process::Command;

/// Longest run of a `--kill` or `--restore` command.
const COMMAND_MAX: Duration = Duration::from_secs(60);

/// Whether the load lasts until after the last kill.
pub fn check(arguments: &FailoverArguments) -> Result<(), Failed> {
    let last = arguments.kill_at + arguments.kill_every * (arguments.kills - 1);
    if last >= arguments.load.duration {
        return Err(Failed::Usage(format!(
            "--duration is {:?}, but kill {} is at {last:?}: increase it so that the last failover can complete",
            arguments.load.duration, arguments.kills
        )));
    }
    if arguments.load.rate <= 0.0 {
        return Err(Failed::Usage(
            "--rate is 0, expected a positive rate: gaps are measured between scheduled records".to_owned(),
        ));
    }
    let needed = (arguments.load.warm_up + last).as_secs_f64() * arguments.load.rate;
    if let Some(records) = arguments.load.records.filter(|records| *records as f64 <= needed) {
        return Err(Failed::Usage(format!(
            "--records {records} ends the run before the last kill, expected more than {needed:.0}"
        )));
    }
    Ok(())
}

/// Runs all kills, then waits for ever. `is_down` is set between a kill and its restore.
pub async fn kill(
    arguments: &FailoverArguments,
    measure: &Measure,
    is_down: &Cell<bool>,
    shown: bool,
) -> Result<(), Failed> {
    for number in 0..arguments.kills {
        let at = arguments.load.warm_up + arguments.kill_at + arguments.kill_every * number;
        tokio::time::sleep(at.saturating_sub(measure.elapsed())).await;
        measure.kill();
        if shown {
            eprintln!("{:3.0}s kill {}: {}", measure.elapsed().as_secs_f64(), number + 1, arguments.kill);
        }
        shell("--kill", &arguments.kill).await?;
        measure.killed();
        is_down.set(true);
        if arguments.restore.is_some() {
            let repair = at + arguments.kill_every / 2;
            tokio::time::sleep(repair.saturating_sub(measure.elapsed())).await;
            restore(arguments, is_down).await?;
        }
    }
    std::future::pending().await
}

/// Runs `--restore` if it has not run since the last kill.
pub async fn restore(arguments: &FailoverArguments, is_down: &Cell<bool>) -> Result<(), Failed> {
    match &arguments.restore {
        Some(command) if is_down.take() => shell("--restore", command).await,
        _ => Ok(()),
    }
}

async fn shell(flag: &str, command: &str) -> Result<(), Failed> {
    let mut shell = Command::new("sh");
    // What it prints must not get between the lines of the report.
    let ran = shell.args(["-c", command]).stdin(std::process::Stdio::null()).kill_on_drop(true).output();
    let ran = tokio::time::timeout(COMMAND_MAX, ran).await;
    let ran =
        ran.map_err(|_| Failed::Timeout(format!("{flag} {command:?} took longer than {COMMAND_MAX:?}")))??;
    if ran.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&ran.stderr);
    Err(Failed::Other(format!("{flag} {command:?}: {}, {}", ran.status, said.trim().escape_default())))
}
