//! `flotilla queue`: work queues from the command line.

pub(crate) mod canary;
pub(crate) mod cancel;
mod classes;
mod exec;
pub(crate) mod policy;
mod preview;
mod receive;
pub(crate) mod rollout;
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
    /// Update a queue group's policy or add topics to it
    Update(policy::UpdateArguments),
    /// Cancel records that no worker has received yet, or that wait for a retry
    ///
    /// The group settles them without a delivery and without a dead letter. Other groups are not affected.
    Cancel(cancel::Arguments),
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
        Command::Cancel(arguments) => cancel::run(session, &arguments).await,
    }
}
