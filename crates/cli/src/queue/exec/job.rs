//! Starts jobs, waits for them and terminates them. A job is a shell command with all its descendants.

use super::processes::{Ids, JOB_VARIABLE, Scanner, Snapshot, shell, signal_groups};
use super::watchdog::Watchdog;
use flotilla_types::{Clock, Monotonic};
use rustix::process::{
    Pid, RawPid, Signal, WaitOptions, getpid, kill_process, test_kill_process_group, waitpid,
};
use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::{sleep, timeout};

/// The backoff between checks for a job's remaining processes.
const BACKOFF_MIN: Duration = Duration::from_millis(2);
const BACKOFF_MAX: Duration = Duration::from_millis(100);
/// A job that survives SIGKILL for this long is reported.
const KILL_WARNING_AFTER: Duration = Duration::from_secs(5);

/// Tracks the processes of all jobs.
pub(super) struct Supervisor {
    /// The start of each job id, which is unique to this worker.
    prefix: String,
    clock: Arc<dyn Clock>,
    scanner: Scanner,
    /// Held while a job is spawned, so that its shell is never reaped as an adopted process.
    children: Mutex<Children>,
    /// The latest snapshot, and when its scan started.
    latest: tokio::sync::Mutex<(Monotonic, Option<Arc<Snapshot>>)>,
}

struct Children {
    watchdog: Watchdog,
    /// The id of each running job, by the process id of its shell.
    jobs: BTreeMap<RawPid, String>,
    started: u64,
}

impl Children {
    fn spawned(&self) -> Ids {
        self.jobs.keys().copied().chain([self.watchdog.id()]).collect()
    }
}

impl Supervisor {
    pub(super) fn start(clock: Arc<dyn Clock>) -> io::Result<Self> {
        // Orphaned descendants become children of the worker. If this fails, a job's daemons are not found.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(Some(getpid()));
        let prefix = format!("{}-{}-", std::process::id(), clock.wall());
        let children = Children { watchdog: Watchdog::start(&prefix)?, jobs: BTreeMap::new(), started: 0 };
        Ok(Self {
            prefix,
            clock,
            scanner: Scanner::new(),
            children: Mutex::new(children),
            latest: tokio::sync::Mutex::default(),
        })
    }

    fn children(&self) -> MutexGuard<'_, Children> {
        self.children.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a job, which inherits the worker's stdout. Returns it with its stdin.
    pub(super) fn spawn(
        &self,
        script: &str,
        environment: Vec<(&str, String)>,
        stderr: io::PipeWriter,
    ) -> io::Result<(Job<'_>, Option<ChildStdin>)> {
        let mut children = self.children();
        children.started += 1;
        let id = format!("{}{}", self.prefix, children.started);
        let mut command = Command::from(shell(script));
        let mut child =
            command.envs(environment).env(JOB_VARIABLE, &id).stdin(Stdio::piped()).stderr(stderr).spawn()?;
        let leader = child.id().expect("the child has not been waited for") as RawPid;
        children.watchdog.watch(leader);
        children.jobs.insert(leader, id.clone());
        let (stdin, sessions) = (child.stdin.take(), Ids::from([leader]));
        Ok((Job { supervisor: self, id, leader, shell: child, sessions, has_ended: false }, stdin))
    }

    /// Stops all jobs and then the worker. Returns the jobs' process groups when the worker is continued.
    pub(super) fn suspend(&self) -> Ids {
        let children = self.children();
        let snapshot = self.scanner.scan(&children.spawned()).unwrap_or_default();
        let mut groups = Ids::new();
        for (leader, id) in &children.jobs {
            groups.insert(*leader);
            groups.extend(snapshot.groups(id, &mut Ids::from([*leader])));
        }
        signal_groups(&groups, Signal::STOP);
        let _ = kill_process(getpid(), Signal::STOP);
        groups
    }

    /// Reaps adopted processes, and returns a snapshot that is newer than this call, unless `/proc` is unavailable.
    pub(super) async fn scan(&self) -> Option<Arc<Snapshot>> {
        let requested = self.clock.monotonic();
        let mut latest = self.latest.lock().await;
        if latest.0 <= requested {
            // Lets other jobs queue for the lock, so that they share this scan.
            tokio::task::yield_now().await;
            let (started, spawned) = (self.clock.monotonic(), self.children().spawned());
            let snapshot = self.scanner.scan(&spawned).ok();
            if let Some(snapshot) = &snapshot {
                self.reap(&snapshot.zombies);
            }
            *latest = (started, snapshot.map(Arc::new));
        }
        latest.1.clone()
    }

    fn reap(&self, zombies: &Ids) {
        let children = self.children();
        for zombie in zombies.difference(&children.spawned()).copied().filter_map(Pid::from_raw) {
            let _ = waitpid(Some(zombie), WaitOptions::NOHANG);
        }
    }
}

/// A running job. Dropping it before it has ended kills its shell's process group, and leaves the rest to the watchdog.
pub(super) struct Job<'a> {
    supervisor: &'a Supervisor,
    id: String,
    /// The id of the shell, and of its process group and session.
    leader: RawPid,
    shell: Child,
    sessions: Ids,
    has_ended: bool,
}

impl Job<'_> {
    /// Writes `input` to the job's stdin, which it need not read, and waits until no process of the job is left. Returns
    /// the status of the shell.
    ///
    /// `stdin` stays open until all input is written, so that a terminated job does not mistake a part for the whole record.
    pub(super) async fn wait(
        &mut self,
        stdin: &mut Option<ChildStdin>,
        input: &[u8],
    ) -> io::Result<ExitStatus> {
        let mut ended = pin!(self.wait_for_all());
        if let Some(pipe) = stdin.as_mut() {
            tokio::select! {
                status = &mut ended => return status,
                _ = pipe.write_all(input) => {}
            }
        }
        *stdin = None;
        ended.await
    }

    async fn wait_for_all(&mut self) -> io::Result<ExitStatus> {
        let status = self.shell.wait().await?;
        self.poll_until_ended(None).await;
        Ok(status)
    }

    /// Sends SIGTERM to the remaining processes, and SIGKILL once `grace` completes. Returns after all have exited, with
    /// the name of the last signal that was needed.
    pub(super) async fn terminate(mut self, grace: impl Future<Output = ()>) -> Option<&'static str> {
        let groups = self.groups().await;
        if groups.is_empty() {
            return None;
        }
        signal_groups(&groups, Signal::TERM);
        // A stopped process handles SIGTERM only after it is continued.
        signal_groups(&groups, Signal::CONT);
        tokio::select! {
            () = self.poll_until_ended(None) => return Some("SIGTERM"),
            () = grace => {}
        }
        if timeout(KILL_WARNING_AFTER, self.poll_until_ended(Some(Signal::KILL))).await.is_err() {
            eprintln!(
                "warning: processes of the job in session {} survive SIGKILL; waiting for them",
                self.leader
            );
            self.poll_until_ended(Some(Signal::KILL)).await;
        }
        Some("SIGKILL")
    }

    async fn poll_until_ended(&mut self, signal: Option<Signal>) {
        let mut backoff = BACKOFF_MIN;
        loop {
            let groups = self.groups().await;
            if groups.is_empty() {
                return;
            }
            if let Some(signal) = signal {
                signal_groups(&groups, signal);
            }
            sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// The process groups that still have a process of this job.
    async fn groups(&mut self) -> Ids {
        if self.has_ended {
            return Ids::new();
        }
        let is_shell_running = matches!(self.shell.try_wait(), Ok(None));
        let mut groups = Ids::new();
        match self.supervisor.scan().await {
            Some(snapshot) => groups = snapshot.groups(&self.id, &mut self.sessions),
            None if Pid::from_raw(self.leader)
                .is_some_and(|group| test_kill_process_group(group).is_ok()) =>
            {
                groups.insert(self.leader);
            }
            None => {}
        }
        if is_shell_running {
            groups.insert(self.leader);
        }
        self.has_ended = groups.is_empty();
        groups
    }
}

impl Drop for Job<'_> {
    fn drop(&mut self) {
        if self.has_ended {
            let mut children = self.supervisor.children();
            children.jobs.remove(&self.leader);
            children.watchdog.unwatch(self.leader);
        } else {
            signal_groups(&Ids::from([self.leader]), Signal::KILL);
        }
    }
}
