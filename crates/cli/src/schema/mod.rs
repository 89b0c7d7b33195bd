//! `flotilla schema`, and the conversion of record values between JSON and their schemas.

pub mod any_types;
mod changes;
pub mod check;
#[cfg(test)]
mod conversion_tests;
pub(crate) mod copies;
pub(crate) mod decoder;
pub(crate) mod default_message;
pub(crate) mod encoder;
mod examples;
pub(crate) mod files;
pub mod inspect;
pub(crate) mod registry;
pub(crate) mod rows;
#[cfg(test)]
mod tests;

use crate::exit::Failed;
use crate::session::Session;
use clap::Subcommand;

/// `flotilla schema`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Register a schema as the next version of a subject
    Register(changes::RegisterArguments),
    /// List subjects, or the versions of a subject
    List(inspect::ListArguments),
    /// Print the definition of a schema, or with --output all of its fields
    Get(inspect::GetArguments),
    /// Show the changes between two versions as a unified diff
    Diff(inspect::DiffArguments),
    /// Check a schema for errors and breaking changes, and validate examples
    ///
    /// Exits with 1 if it finds a problem. It needs no cluster if the earlier versions and the references are files.
    Check(check::Arguments),
    /// Update the compatibility level, owner or description of a subject
    Update(changes::UpdateArguments),
    /// Delete a version or a subject
    ///
    /// The deletion is soft by default: producers can no longer use the version, but its records can still be decoded.
    Delete(changes::DeleteArguments),
}

impl Command {
    /// Whether the command needs no cluster.
    pub(crate) fn is_local(&self) -> bool {
        matches!(self, Self::Check(arguments) if arguments.is_local())
    }
}

pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::Register(arguments) => changes::register(session, arguments).await,
        Command::List(arguments) => inspect::list(session, arguments).await,
        Command::Get(arguments) => inspect::get(session, arguments).await,
        Command::Diff(arguments) => inspect::diff(session, arguments).await,
        Command::Check(arguments) => check::run(session, &arguments).await,
        Command::Update(arguments) => changes::update(session, arguments).await,
        Command::Delete(arguments) => changes::delete(session, arguments).await,
    }
}
