//! A helper process that kills the jobs if the worker dies without cleaning up, for example by SIGKILL or a panic.
//!
//! It is a shell script, so that it survives a `killall -9 flotilla`. `PR_SET_PDEATHSIG` would kill only a job's shell.

use super::processes::{JOB_VARIABLE, shell};
use rustix::process::{Pid, RawPid};
use std::io::{self, Write};
use std::process::{Child, Stdio};

#[derive(Debug)]
pub(super) struct Watchdog {
    process: Child,
    /// The number of watched jobs.
    jobs: usize,
}

impl Watchdog {
    /// Starts a watchdog for the jobs whose ids start with `prefix`.
    pub(super) fn start(prefix: &str) -> io::Result<Self> {
        let mut command = shell(include_str!("watchdog.sh"));
        command.arg("watchdog").arg(format!("{JOB_VARIABLE}={prefix}"));
        let process = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(Self { process, jobs: 0 })
    }

    pub(super) fn id(&self) -> RawPid {
        Pid::from_child(&self.process).as_raw_pid()
    }

    pub(super) fn watch(&mut self, session: RawPid) {
        self.jobs += 1;
        self.send(&format!("+ {session}\n"));
    }

    pub(super) fn unwatch(&mut self, session: RawPid) {
        self.jobs -= 1;
        self.send(&format!("- {session}\n"));
    }

    fn send(&mut self, line: &str) {
        if let Some(stdin) = &mut self.process.stdin {
            let _ = stdin.write_all(line.as_bytes()); // the worker continues if its watchdog was killed
        }
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        // With jobs left, closing its stdin triggers the cleanup.
        if self.jobs == 0 && self.process.kill().is_ok() {
            let _ = self.process.wait();
        }
    }
}
