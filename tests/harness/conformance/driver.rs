//! The command that starts a package's driver, and the roles that it implements.

use crate::binaries;
use serde::Serialize;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;

/// The command of a driver. It runs in the root of the repository.
#[derive(Clone, Debug)]
pub struct Driver {
    program: PathBuf,
    arguments: Vec<OsString>,
}

/// The task of one driver process.
#[derive(Debug, Serialize)]
#[serde(rename_all = "lowercase", tag = "role")]
pub(super) enum Role {
    Producer { partitions: u32, first_value: u64, interval_ms: u64 },
    Reader { partitions: u32 },
    Member { group: &'static str },
    Worker { group: &'static str, concurrency: u32, lease_ms: u64, work_ms: u64, fail_every: u64 },
    Import { file: PathBuf, compression: &'static str },
    Export { file: PathBuf, partitions: u32, count: usize },
    Ending { ending: &'static str, name: String },
}

impl Driver {
    /// Creates a driver that runs `program`.
    pub fn new(program: impl Into<PathBuf>) -> Self {
        Self { program: program.into(), arguments: Vec::new() }
    }

    /// Creates a driver from a command in shell syntax. The command replaces the shell, so that it receives signals.
    pub fn shell(command: &str) -> Self {
        Self::new("sh").arg("-c").arg(format!("exec env {command} \"$@\"")).arg("driver")
    }

    /// Appends an argument.
    pub fn arg(mut self, argument: impl Into<OsString>) -> Self {
        self.arguments.push(argument.into());
        self
    }

    pub(super) fn command(&self, endpoints: &[String], topic: &str, role: &Role) -> Command {
        let mut task = serde_json::json!(role);
        task["endpoints"] = serde_json::json!(endpoints);
        task["topic"] = serde_json::json!(topic);
        self.with_arguments(&[&task.to_string()])
    }

    pub(super) fn with_arguments(&self, arguments: &[&str]) -> Command {
        let mut command = binaries::command(&self.program);
        command.args(&self.arguments).args(arguments).current_dir(crate::root());
        command
    }
}
