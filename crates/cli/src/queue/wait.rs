//! `flotilla queue wait`: waits until jobs have ended, and reports their outcome in the exit code.

use super::jobs::{JOB, no_address, row};
use super::name::{QueueArgs, address_of};
use crate::args::{OutputArgument, duration};
use crate::exit::Failed;
use crate::session::Session;
use clap::Args;
use flotilla_client::queue::admin::{Job, JobState};
use flotilla_input::position::{Address, address};
use flotilla_types::plural::counted;
use flotilla_types::text;
use std::io::IsTerminal;
use std::time::Duration;
use tokio::io::AsyncReadExt;

const INPUT_MAX_BYTES: usize = 16 << 20;

/// `flotilla queue wait`.
#[derive(Debug, Args)]
#[command(
    after_help = "The exit code is 0 if a worker has acknowledged every job. It is 11 if all jobs have ended, but \
some in another state than FINISHED, and 6 if the timeout has passed first. The jobs are printed in each case. Their \
errors require read on the topic.

Examples:
  flotilla queue wait emails emails/0@3 emails/0@4 --timeout 1m
  # Send jobs, and wait for them
  flotilla queue send emails < emails.jsonl | flotilla queue wait emails -o json"
)]
pub struct Arguments {
    #[command(flatten)]
    queue: QueueArgs,
    /// Addresses of the jobs, such as emails/0@3. NAME can be omitted before an address [default: each line of stdin]
    #[arg(value_name = "ADDRESS", value_parser = address)]
    addresses: Vec<Address>,
    /// Stop waiting after this time, such as 30s. With 0, only the current states are checked [default: no limit]
    #[arg(long, value_parser = duration, value_name = "TIME")]
    timeout: Option<Duration>,
    #[command(flatten)]
    output: OutputArgument,
}

pub(super) async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&JOB)?;
    let mut target = arguments.queue.target(&arguments.addresses)?;
    if target.addresses.is_empty() && !std::io::stdin().is_terminal() {
        target = arguments.queue.target(&read_addresses().await?)?;
    }
    // In a pipeline, this means that the sender has failed.
    if target.addresses.is_empty() {
        return Err(no_address());
    }
    let admin = session.client().await?.admin();
    let jobs = admin.wait_for_jobs(&target.group, &target.jobs(&admin).await?, arguments.timeout).await?;
    printer.list(jobs.iter().map(row).collect())?;
    outcome(&jobs)
}

async fn read_addresses() -> Result<Vec<Address>, Failed> {
    let failed = |why: String| Failed::Input(format!("stdin: {why}"));
    let mut bytes = Vec::new();
    let read = tokio::io::stdin().take(INPUT_MAX_BYTES as u64 + 1).read_to_end(&mut bytes).await;
    if read.map_err(|error| failed(error.to_string()))? > INPUT_MAX_BYTES {
        return Err(failed("exceeds the limit of 16MiB; wait for fewer jobs at a time".to_owned()));
    }
    parse_addresses(&bytes).map_err(failed)
}

fn parse_addresses(bytes: &[u8]) -> Result<Vec<Address>, String> {
    let text = text::decode(bytes)?.replace("\r\n", "\n");
    let lines = text.split(['\n', '\r']).map(str::trim).zip(1_usize..).filter(|(line, _)| !line.is_empty());
    lines.map(|(line, number)| address(line).map_err(|why| format!("line {number}: {why}"))).collect()
}

fn outcome(jobs: &[Job]) -> Result<(), Failed> {
    let report = |is_concerned: fn(&Job) -> bool, what: &str| {
        let first = jobs.iter().find(|job| is_concerned(job))?;
        let count = jobs.iter().filter(|job| is_concerned(job)).count();
        let (all, address) =
            (counted(jobs.len(), "job"), address_of(&first.topic, first.partition, first.offset));
        Some(format!("{count} of {all} {what}; {address} is {}", first.state.name()))
    };
    if let Some(message) = report(|job| !job.is_final, "did not end before the timeout") {
        return Err(Failed::Timeout(message));
    }
    report(|job| job.state != JobState::Finished, "did not finish")
        .map_or(Ok(()), |message| Err(Failed::Unsuccessful(message)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_editors_save_them() {
        let expected = [address("a/0@3").unwrap(), address("b/1@4").unwrap()];
        for (variant, bytes) in crate::saved_files::saved_variants("a/0@3\n\n b/1@4 \n") {
            assert_eq!(parse_addresses(&bytes).unwrap(), expected, "{variant}");
        }
        assert!(parse_addresses(b"a/0@3\n\nhello\n").unwrap_err().starts_with("line 3: expected an address"));
    }
}
