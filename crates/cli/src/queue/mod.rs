//! `flotilla queue`: work queues from the command line.

pub(crate) mod canary;
pub(crate) mod cancel;
mod exec;
pub(crate) mod fields;
pub(crate) mod jobs;
pub(crate) mod lifecycle;
pub(crate) mod list;
pub(crate) mod name;
mod notes;
pub(crate) mod policy;
mod preview;
mod receive;
pub(crate) mod reschedule;
pub(crate) mod rollout;
mod selection;
mod send;
pub(crate) mod settings;
pub(crate) mod start;
pub(crate) mod stats;
mod wait;
mod worker;

use crate::exit::Failed;
use crate::session::Session;
use clap::Subcommand;

pub(crate) const EXAMPLES: &str =
    "A queue is a queue group with the topics that it reads, by default one of the same \
name. Its name is enough for every command. TOPIC -g QUEUE selects one of its topics.

Examples:
  flotilla queue create emails --partitions 1 --max-attempts 3
  flotilla queue send emails hello
  flotilla queue receive emails --exec ./send
  flotilla queue create orders -g billing --route order.placed --start end
  flotilla queue list
  flotilla queue retry emails emails/0@0";

/// `flotilla queue`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a queue: a topic, and a queue group of the same name
    ///
    /// An existing topic is kept. With topics and --group, only the group is created. The queue receives the records that
    /// its topics already have, unless you pass --start.
    Create(policy::CreateArguments),
    /// List queues with their state, depth, rates, workers and last error
    List(list::Arguments),
    /// Send jobs to a queue, and print their addresses
    ///
    /// The jobs are records of the queue's topic, so every group that reads this topic receives them. A job that
    /// the queue's filter would skip is refused.
    Send(send::Arguments),
    /// Wait until jobs have ended, and show their final states and errors
    Wait(wait::Arguments),
    /// Receive records as a worker: preview, acknowledge, reject or run a command for each
    Receive(receive::Arguments),
    /// Show the number of unsettled records by state, and the age of the oldest
    Stats(stats::Arguments),
    /// Compare the results of a queue group's stable and canary workers
    Canary(canary::Arguments),
    /// Show a queue group's policy for leases, retries, ordering and dead letters
    Describe(policy::DescribeArguments),
    /// Update a queue group's policy and settings, or add topics to it
    Update(policy::UpdateArguments),
    /// List jobs with their state, attempts, due time and last error
    ///
    /// Except with --offset, the leaders scan the topic for matching jobs.
    Jobs(jobs::ListArguments),
    /// Show a job with its state, error and stack
    ///
    /// If the position has no record, the state is UNKNOWN and the exit code is 3.
    Job(jobs::GetArguments),
    /// Run dead, retrying or delayed jobs now
    ///
    /// A dead job starts again at its first attempt. Other groups are not affected.
    Retry(jobs::RetryArguments),
    /// Cancel jobs, so that they are not delivered again
    ///
    /// The group settles them without a dead letter. A running job is not interrupted, but its attempt is the last one.
    /// Other groups are not affected.
    Cancel(cancel::Arguments),
    /// Change the due time of jobs that are not running
    ///
    /// The new time replaces the producer's delay and any backoff, but not the expiry time. Other groups are not affected.
    Reschedule(reschedule::Arguments),
    /// Stop delivering a queue's jobs
    ///
    /// Running jobs continue, and new jobs are accepted.
    Pause(lifecycle::PauseArguments),
    /// Resume a paused queue
    Resume(lifecycle::ResumeArguments),
    /// Remove all unsettled jobs from a queue, including delayed and retrying ones
    ///
    /// The records stay in the topic for other groups. `flotilla dead-letter purge` removes dead jobs.
    Purge(lifecycle::PurgeArguments),
    /// Delete a queue with its jobs
    ///
    /// The topic of the same name and its default dead-letter topic are deleted too, unless another group uses them.
    Delete(lifecycle::DeleteArguments),
}

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::Receive(arguments) => receive::run(session, arguments).await,
        Command::List(arguments) => list::run(session, &arguments).await,
        Command::Send(arguments) => send::run(session, arguments).await,
        Command::Wait(arguments) => wait::run(session, &arguments).await,
        Command::Retry(arguments) => jobs::retry(session, &arguments).await,
        Command::Pause(arguments) => lifecycle::pause(session, &arguments).await,
        Command::Resume(arguments) => lifecycle::resume(session, &arguments).await,
        Command::Purge(arguments) => lifecycle::purge(session, &arguments).await,
        Command::Delete(arguments) => lifecycle::delete(session, &arguments).await,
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
