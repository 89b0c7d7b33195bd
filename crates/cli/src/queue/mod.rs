//! `flotilla queue`: work queues from the command line.

pub(crate) mod canary;
pub(crate) mod cancel;
mod exec;
pub(crate) mod jobs;
mod notes;
pub(crate) mod policy;
mod preview;
mod receive;
pub(crate) mod reschedule;
pub(crate) mod rollout;
mod selection;
mod settings;
pub(crate) mod stats;
mod worker;

use crate::exit::Failed;
use crate::session::Session;
use clap::Subcommand;

/// `flotilla queue`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Receive records as a worker: preview, acknowledge, reject or run a command for each
    Receive(receive::Arguments),
    /// Show the number of unsettled records by state, and the age of the oldest
    Stats(stats::Arguments),
    /// Compare the results of a queue group's stable and canary workers
    Canary(canary::Arguments),
    /// Show a queue group's policy for leases, retries, ordering and dead letters
    Describe(policy::DescribeArguments),
    /// Create a queue group with a custom policy
    ///
    /// This step is optional: the first worker creates its group with the default policy.
    Create(policy::CreateArguments),
    /// Update a queue group's policy and settings, or add topics to it
    Update(policy::UpdateArguments),
    /// List jobs with their state, attempts, due time and last error
    ///
    /// Except with --offset, the leaders scan the topic for matching jobs.
    Jobs(jobs::ListArguments),
    /// Show the job at a position
    ///
    /// If the position has no record, the state is UNKNOWN and the exit code is 3.
    Job(jobs::GetArguments),
    /// Cancel jobs, so that they are not delivered again
    ///
    /// The group settles them without a dead letter. A running job is not interrupted, but its attempt is the last one.
    /// Other groups are not affected.
    Cancel(cancel::Arguments),
    /// Change the due time of jobs that are not running
    ///
    /// The new time replaces the producer's delay and any backoff, but not the expiry time. Other groups are not affected.
    Reschedule(reschedule::Arguments),
}

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::Receive(arguments) => receive::run(session, &arguments).await,
        Command::Stats(arguments) => stats::run(session, &arguments).await,
        Command::Canary(arguments) => canary::run(session, &arguments).await,
        Command::Describe(arguments) => policy::describe(session, &arguments).await,
        Command::Create(arguments) => policy::create(session, &arguments).await,
        Command::Update(arguments) => policy::update(session, &arguments).await,
        Command::Jobs(arguments) => jobs::list(session, &arguments).await,
        Command::Job(arguments) => jobs::get(session, &arguments).await,
        Command::Cancel(arguments) => cancel::run(session, &arguments).await,
        Command::Reschedule(arguments) => reschedule::run(session, &arguments).await,
    }
}
