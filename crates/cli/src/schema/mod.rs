//! `flotilla schema`: JSON Schema, Protobuf and Avro schemas.

pub mod check;
mod examples;
mod files;
#[cfg(test)]
mod tests;

use crate::exit::Failed;
use clap::Subcommand;

/// `flotilla schema`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Check a schema for errors and breaking changes, and validate examples
    ///
    /// Exits with 1 if it finds a problem. It reads only the given files and needs no cluster.
    Check(check::Arguments),
}

pub fn run(command: Command) -> Result<(), Failed> {
    match command {
        Command::Check(arguments) => check::run(&arguments),
    }
}
