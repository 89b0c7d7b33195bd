//! One server process: started, stopped in every way there is, and asked how it is.

use crate::binaries::{self, Binaries};
use crate::child;
use flotilla_types::mutant::VARIABLE;
use rustix::process::{Pid, Signal, kill_process};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus, Stdio};
use std::time::Duration;
use uuid::Uuid;

/// Where a node of a test listens and keeps its things.
#[derive(Debug)]
pub struct Node {
    /// Its id, from 1.
    pub id: u32,
    /// Its loopback address; every cluster has addresses of its own, so ports are fixed.
    pub ip: String,
    /// Configuration and log; `data` is within unless a test put it elsewhere.
    pub directory: PathBuf,
    /// The server's data directory.
    pub data: PathBuf,
    /// The argument for a start without a store, or empty for none. The previous release knows only `--init`.
    pub init: &'static str,
    /// Whether the test has removed it from the cluster. Such a node is not an endpoint, and need not run.
    pub is_removed: bool,
    binaries: Binaries,
    environment: Vec<(String, String)>,
    within: Vec<String>,
    /// The store with which the node was last ready.
    known_store: Option<Uuid>,
    child: Option<Child>,
}

/// Ports are the same for every node.
pub const CLIENT_PORT: u16 = 7401;
/// Node to node.
pub const PEER_PORT: u16 = 7501;
/// Health and metrics.
pub const HTTP_PORT: u16 = 7601;

/// How often a condition is looked at while waiting for it.
pub const LOOK: Duration = Duration::from_millis(10);

impl Node {
    /// A node that does not run yet.
    pub fn new(id: u32, ip: String, directory: PathBuf) -> Self {
        let data = directory.join("data");
        // A whole test may run against a planted bug.
        let mutant = std::env::var(VARIABLE).ok().filter(|name| !name.is_empty());
        let binaries = if mutant.is_some() { binaries::faulty() } else { binaries::plain() }.clone();
        let environment = mutant.into_iter().map(|name| (VARIABLE.to_owned(), name)).collect();
        Self {
            id,
            ip,
            directory,
            data,
            init: "--init=all",
            is_removed: false,
            binaries,
            environment,
            within: Vec::new(),
            known_store: None,
            child: None,
        }
    }

    /// From the next start on, runs another build, with these in its environment.
    pub fn use_build(&mut self, binaries: &Binaries, environment: &[(&str, &str)]) {
        self.binaries = binaries.clone();
        self.environment = environment.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    }

    /// Sets an environment variable, effective from the next start.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.environment.push((name.to_owned(), value.to_owned()));
    }

    /// From the next start on, runs as users run it again, or with the planted bug of this whole test.
    pub fn use_plain_build(&mut self) {
        let fresh = Self::new(self.id, String::new(), PathBuf::new());
        (self.binaries, self.environment) = (fresh.binaries.clone(), fresh.environment.clone());
    }

    /// What stands before the server's command, such as that it is to run in a namespace; it must become the
    /// server, not start it.
    pub fn run_within(&mut self, within: Vec<String>) {
        self.within = within;
    }

    /// `host:port` for clients.
    pub fn client(&self) -> String {
        format!("{}:{CLIENT_PORT}", self.ip)
    }

    /// `host:port` for other nodes.
    pub fn peer(&self) -> String {
        format!("{}:{PEER_PORT}", self.ip)
    }

    /// `host:port` for probes and metrics.
    pub fn http(&self) -> String {
        format!("{}:{HTTP_PORT}", self.ip)
    }

    /// What it prints.
    pub fn log(&self) -> PathBuf {
        self.directory.join("log")
    }

    /// Its configuration file.
    pub fn config(&self) -> PathBuf {
        self.directory.join("node.toml")
    }

    /// The store id in the file `identity`.
    pub fn store_id(&self) -> Option<Uuid> {
        let identity = std::fs::read(self.data.join("identity")).ok()?;
        Uuid::from_slice(identity.get(32..48)?).ok()
    }

    /// Allows the node to become ready with another store than before. See [`Node::wait_ready`].
    pub fn allow_new_store(&mut self) {
        self.known_store = None;
    }

    /// Starts the process; with [`Node::init`] where there is no store yet.
    pub fn start(&mut self) {
        assert!(self.child.is_none(), "node {} runs already", self.id);
        let log = std::fs::OpenOptions::new().create(true).append(true).open(self.log()).expect("log file");
        let fresh = !["identity", "db"].iter().any(|name| self.data.join(name).exists());
        if fresh {
            self.allow_new_store();
        }
        let mut command = match self.within.split_first() {
            Some((program, arguments)) => {
                let mut command = binaries::command(Path::new(program));
                command.args(arguments).arg(&self.binaries.server);
                command
            }
            None => binaries::command(&self.binaries.server),
        };
        command
            .arg("--config")
            .arg(self.config())
            .args((fresh && !self.init.is_empty()).then_some(self.init))
            .envs(self.environment.iter().map(|(k, v)| (k, v)))
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a file handle can be doubled"))
            .stderr(log);
        self.child = Some(child::start(&mut command));
    }

    /// The CPU time of the running process, with a resolution of 10 ms.
    pub fn cpu_time(&self) -> Duration {
        let pid = self.pid().expect("it runs");
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("it runs");
        let times = stat.rsplit(')').next().expect("fields").split_whitespace().skip(11).take(2);
        Duration::from_millis(times.map(|time| time.parse::<u64>().expect("a number")).sum::<u64>() * 10)
    }

    /// The process id of what runs.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Whether a process was started and has not ended by itself.
    pub fn runs(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    fn signal(&self, signal: Signal) {
        let pid = self.pid().and_then(|pid| Pid::from_raw(pid as i32)).expect("the node runs");
        // Our own child that was not waited for: the number cannot be another process's.
        kill_process(pid, signal).expect("a child can be signalled");
    }

    /// SIGKILL, and gone when this returns.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().ok();
            child.wait().ok();
        }
    }

    /// SIGTERM, without waiting: [`Node::wait_exit`] does.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// SIGHUP: the configuration is to be read again.
    pub fn hang_up(&self) {
        self.signal(Signal::HUP);
    }

    /// SIGINT, as a person at a terminal sends it.
    pub fn interrupt(&self) {
        self.signal(Signal::INT);
    }

    /// Waits until the process has ended; `None` if it does not within `limit`.
    pub async fn wait_exit(&mut self, limit: Duration) -> Option<ExitStatus> {
        for _ in 0..limit.as_millis() / LOOK.as_millis() {
            if let Some(status) = self.child.as_mut()?.try_wait().expect("a child can be waited for") {
                self.child = None;
                return Some(status);
            }
            tokio::time::sleep(LOOK).await;
        }
        None
    }

    /// SIGSTOP; returns once every thread stands still.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        let tasks = format!("/proc/{}/task", self.pid().expect("the node runs"));
        let stopped = |task: &Path| {
            let stat = std::fs::read_to_string(task.join("stat")).unwrap_or_default();
            // The state follows the name, which is in parentheses and may hold anything. A thread that
            // has just ended has no file any more.
            stat.rsplit(')')
                .next()
                .is_none_or(|rest| matches!(rest.trim_start().chars().next(), Some('T' | 't' | 'Z') | None))
        };
        loop {
            let threads = std::fs::read_dir(&tasks).expect("a child has threads");
            if threads.flatten().all(|task| stopped(&task.path())) {
                return;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// SIGCONT.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// What a metric comes to here: the sum of its lines that have `with` in them, 0 where there are none.
    pub fn metric(&self, name: &str, with: &str) -> f64 {
        let (_, page) = self.get("/metrics").unwrap_or_default();
        let is_it = |line: &&str| line.starts_with(name) && line.contains(with);
        page.lines().filter(is_it).filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
    }

    /// One HTTP answer's status and body; `None` without an answer.
    pub fn get(&self, path: &str) -> Option<(u16, String)> {
        http_get(&self.http(), path)
    }

    /// Whether it says that it can serve.
    pub fn ready(&self) -> bool {
        self.get("/readyz").is_some_and(|(status, _)| status == 200)
    }

    /// Waits until the node is ready; panics with the end of its log if it ends or does not get there.
    ///
    /// Also panics if the node has replaced its store unexpectedly: healing must not hide that a crash or a power cut
    /// caused a quarantine.
    pub async fn wait_ready(&mut self, limit: Duration) {
        for _ in 0..limit.as_millis() / LOOK.as_millis() {
            if self.ready() {
                let store = self.store_id();
                let is_expected = self.known_store.is_none() || self.known_store == store;
                assert!(is_expected, "node {} has replaced its store\n{}", self.id, self.log_end());
                self.known_store = store;
                return;
            }
            assert!(self.runs(), "node {} ended at start\n{}", self.id, self.log_end());
            tokio::time::sleep(LOOK).await;
        }
        panic!(
            "node {} is not ready after {limit:?}: {:?}\n{}",
            self.id,
            self.get("/readyz"),
            self.log_end()
        );
    }

    /// Physical memory of the process, in bytes.
    pub fn resident_bytes(&self) -> u64 {
        let path = format!("/proc/{}/status", self.pid().expect("the node runs"));
        let status = std::fs::read_to_string(path).expect("a child has a status");
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("memory is reported");
        line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number of kB") * 1024
    }

    /// The last lines it printed.
    pub fn log_end(&self) -> String {
        const SHOWN: usize = 20;
        let log = std::fs::read(self.log()).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(SHOWN)..].join("\n")
    }
}

/// What `host:port` answers to a GET: status and body; `None` without an answer.
pub fn http_get(address: &str, path: &str) -> Option<(u16, String)> {
    let wait = Duration::from_secs(2);
    let mut stream =
        TcpStream::connect_timeout(&address.parse().expect("an address and a port"), wait).ok()?;
    stream.set_read_timeout(Some(wait)).ok()?;
    // Of this version of the protocol an answer comes in one piece.
    write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").ok()?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).ok()?;
    let answer = String::from_utf8_lossy(&answer);
    let (head, body) = answer.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}
