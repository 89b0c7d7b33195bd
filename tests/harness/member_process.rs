//! A member in a process of its own, which can be killed and stopped in its tracks.

use crate::child;
use crate::history::{History, Operation, Stage, machine_time};
use crate::member::{Manner, Notes};
use crate::node::LOOK;
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use std::io::Write;
use std::process::{Child, Command, ExitStatus};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

/// One line of a member's output.
#[derive(Debug, Serialize, Deserialize)]
struct Line {
    noted: u64,
    stage: Stage,
    #[serde(flatten)]
    operation: Operation,
}

/// Notes as lines on stdout.
#[derive(Debug)]
pub struct Lines;

impl Notes for Lines {
    fn note(&self, stage: Stage, operation: Operation) {
        let line = Line { noted: machine_time(), stage, operation };
        let mut text = serde_json::to_vec(&line).expect("notes are JSON");
        text.push(b'\n');
        let mut out = std::io::stdout().lock();
        // The reader may be gone; that is no reason to stop.
        out.write_all(&text).and_then(|()| out.flush()).ok();
    }
}

/// A member's process. Dropped, it is killed.
#[derive(Debug)]
pub struct MemberProcess {
    /// Its number in the history.
    pub process: u32,
    group: String,
    history: Arc<History>,
    child: Child,
    reader: Option<JoinHandle<()>>,
}

impl MemberProcess {
    /// Starts `program` (`flotilla-test-member`), whose notes go into the history.
    pub fn start(program: &str, manner: &Manner, history: &Arc<History>, process: u32) -> Self {
        let argument = serde_json::to_string(manner).expect("a manner is JSON");
        Self::spawn(Command::new(program).arg(argument), &manner.group, history, process)
    }

    /// Starts any command that prints events in the same format, such as the driver of a client package.
    pub fn spawn(command: &mut Command, group: &str, history: &Arc<History>, process: u32) -> Self {
        let (child, lines) = child::with_lines(command);
        let into = Arc::clone(history);
        let reader = std::thread::spawn(move || {
            for text in lines {
                // The last line of a killed process may be cut.
                match serde_json::from_str(&text) {
                    Ok(Line { noted, stage, operation }) => into.add_from(process, noted, stage, operation),
                    Err(error) => eprintln!("process {process} printed an invalid event ({error}): {text}"),
                }
            }
        });
        let (group, history) = (group.to_owned(), Arc::clone(history));
        Self { process, group, history, child, reader: Some(reader) }
    }

    /// Returns the exit status if the process has ended. It must not be signalled afterwards.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("a child can be waited for")
    }

    fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.child.id() as i32).expect("a process id");
        // Our own child that was not waited for: the number cannot be another process's.
        kill_process(pid, signal).expect("a child can be signalled");
    }

    /// SIGKILL, and gone when this returns; what it had noted is in the history.
    pub fn kill(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
        if let Some(reader) = self.reader.take() {
            reader.join().ok();
            self.history.add(self.process, Stage::Ok, Operation::Died { group: self.group.clone() });
        }
    }

    /// SIGSTOP.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
    }

    /// SIGCONT.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// SIGTERM, upon which it leaves in order; waits until it has ended.
    pub async fn stop(&mut self, limit: Duration) -> ExitStatus {
        self.signal(Signal::TERM);
        for _ in 0..limit.as_millis() / LOOK.as_millis() {
            if let Some(status) = self.exit_status() {
                if let Some(reader) = self.reader.take() {
                    reader.join().ok();
                }
                return status;
            }
            tokio::time::sleep(LOOK).await;
        }
        panic!("member {} did not leave within {limit:?}", self.process);
    }
}

impl Drop for MemberProcess {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}
