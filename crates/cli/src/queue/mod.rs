//! `flotilla queue`: work queues from the command line.

mod exec;
mod policy;
mod preview;
mod receive;
mod stats;

use crate::exit::Failed;
use crate::output::Output;
use crate::session::Session;
use clap::Subcommand;

/// `flotilla queue`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Take records as a worker: look at them, acknowledge them, or run a command for each
    Receive(receive::Arguments),
    /// How many records are not done, by state, and how old the oldest is
    Stats(stats::Arguments),
    /// What a group asks for: leases, retries, order, dead letters
    Describe(policy::DescribeArguments),
    /// Make a group that asks for more than the defaults; others are made by their first worker
    Create(policy::CreateArguments),
    /// Change what a group asks for
    Update(policy::UpdateArguments),
}

impl Command {
    /// How the answer is printed.
    pub fn output(&self) -> Output {
        match self {
            Self::Receive(arguments) => arguments.printing.output,
            Self::Stats(arguments) => arguments.output.output,
            Self::Describe(arguments) => arguments.output.output,
            Self::Create(arguments) => arguments.output.output,
            Self::Update(arguments) => arguments.output.output,
        }
    }

    /// Whether it may run for as long as there are records.
    pub(crate) fn runs_for_long(&self) -> bool {
        matches!(self, Self::Receive(_))
    }
}

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::Receive(arguments) => receive::run(session, &arguments).await,
        Command::Stats(arguments) => stats::run(session, &arguments).await,
        Command::Describe(arguments) => policy::describe(session, &arguments).await,
        Command::Create(arguments) => policy::create(session, &arguments).await,
        Command::Update(arguments) => policy::update(session, &arguments).await,
    }
}
