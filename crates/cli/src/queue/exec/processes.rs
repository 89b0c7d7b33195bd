//! Starts shells in their own sessions, and finds the processes of a job in `/proc`.
//!
//! A process group is not enough to identify a job, because programs such as `timeout` create their own. A job is
//! therefore a set of sessions: that of its shell, and those that its descendants create. A descendant in a new session
//! is identified by its parent or, once the worker has adopted it as a subreaper, by [`JOB_VARIABLE`].

use rustix::io::Errno;
use rustix::process::{Pid, RawPid, Signal, kill_process_group, setsid};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::DirEntryExt;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

/// The environment variable with a job's unique id.
pub(super) const JOB_VARIABLE: &str = "RECORD_JOB_ID";
/// The environment of a process is empty during `execve`, so it is read up to this many times, 1 ms apart.
const ENVIRONMENT_READS: usize = 50;

/// Ids of processes, process groups or sessions.
pub(super) type Ids = BTreeSet<RawPid>;

/// Returns a command that runs `script` in a new session and process group. It has no controlling terminal, so it receives
/// no signals from the worker's terminal, and opening `/dev/tty` fails instead of stopping it with SIGTTIN.
#[expect(unsafe_code, reason = "the standard library has no stable way to spawn a session leader")]
pub(super) fn shell(script: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", script]);
    // SAFETY: between fork and exec, the closure makes one async-signal-safe system call and does not allocate.
    unsafe {
        command.pre_exec(|| setsid().map(drop).map_err(io::Error::from));
    }
    command
}

/// Sends a signal to process groups. Groups that no longer exist are skipped.
pub(super) fn signal_groups(groups: &Ids, signal: Signal) {
    for group in groups.iter().copied().filter_map(Pid::from_raw) {
        let _ = kill_process_group(group, signal);
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Process {
    parent: RawPid,
    group: RawPid,
    session: RawPid,
    is_zombie: bool,
    is_sleeping: bool,
    /// The value of [`JOB_VARIABLE`]. Read only for adopted processes.
    job: Option<String>,
}

impl Process {
    /// Parses `/proc/PID/stat`. The name, in parentheses, can contain any bytes.
    fn parse(stat: &[u8]) -> Option<Self> {
        let stat = String::from_utf8_lossy(stat);
        let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
        let number = |index: usize| fields.get(index)?.parse::<RawPid>().ok().filter(|number| *number >= 0);
        let (state, threads) = (*fields.first()?, number(17)?);
        Some(Self {
            parent: number(1)?,
            group: number(2)?,
            session: number(3)?,
            // The state is that of the main thread, which can exit before the others.
            is_zombie: matches!(state, "Z" | "X") && threads <= 1,
            is_sleeping: !matches!(state, "R" | "D"),
            job: None,
        })
    }

    /// Returns `None` if the process is gone or hidden.
    fn read(id: RawPid) -> io::Result<Option<Self>> {
        match fs::read(format!("/proc/{id}/stat")) {
            Ok(stat) => Ok(Self::parse(&stat)),
            Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE)) => {
                Err(error)
            }
            Err(_) => Ok(None),
        }
    }
}

/// Reads [`JOB_VARIABLE`] from the environment of a process.
fn job_of(id: RawPid, is_sleeping: bool) -> Option<String> {
    for _ in 0..ENVIRONMENT_READS {
        let environment = fs::read(format!("/proc/{id}/environ")).ok()?;
        if is_sleeping || !environment.is_empty() {
            let environment = String::from_utf8_lossy(&environment);
            let job =
                environment.split('\0').find_map(|entry| entry.strip_prefix(JOB_VARIABLE)?.strip_prefix('='));
            return job.map(str::to_owned);
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    None
}

/// Lists the processes by id and inode number. The inode number differs if an id is reused.
fn list() -> io::Result<impl Iterator<Item = (RawPid, u64)>> {
    if fs::read_link("/proc/self")?.to_str() != Some(std::process::id().to_string().as_str()) {
        return Err(io::Error::other("/proc belongs to another PID namespace"));
    }
    Ok(fs::read_dir("/proc")?.flatten().filter_map(|entry| {
        let id = entry.file_name().to_str()?.parse::<RawPid>().ok()?;
        Some((id, entry.ino()))
    }))
}

/// Takes snapshots of the processes that may belong to jobs.
#[derive(Debug)]
pub(super) struct Scanner {
    /// The processes that are older than the first job. Skipping them makes a scan cheap enough to run after every job.
    preexisting: BTreeSet<(RawPid, u64)>,
}

impl Scanner {
    pub(super) fn new() -> Self {
        Self { preexisting: list().map(Iterator::collect).unwrap_or_default() }
    }

    /// `spawned` are the children that the worker started itself. Its other children are adopted.
    pub(super) fn scan(&self, spawned: &Ids) -> io::Result<Snapshot> {
        let worker = std::process::id() as RawPid;
        let mut snapshot = Snapshot::default();
        for (id, _) in list()?.filter(|entry| !self.preexisting.contains(entry)) {
            let Some(mut process) = Process::read(id)? else { continue };
            let is_adopted = process.parent == worker && !spawned.contains(&id);
            if !process.is_zombie {
                process.job = if is_adopted { job_of(id, process.is_sleeping) } else { None };
                snapshot.processes.insert(id, process);
            } else if is_adopted {
                snapshot.zombies.insert(id);
            }
        }
        Ok(snapshot)
    }
}

#[derive(Debug, Default)]
pub(super) struct Snapshot {
    processes: BTreeMap<RawPid, Process>,
    /// Adopted processes that have exited.
    pub(super) zombies: Ids,
}

impl Snapshot {
    /// Returns the process groups of a job, and adds the sessions that its descendants have created to `sessions`.
    pub(super) fn groups(&self, job: &str, sessions: &mut Ids) -> Ids {
        loop {
            let known = sessions.len();
            for process in self.processes.values() {
                let parent = self.processes.get(&process.parent);
                if process.job.as_deref() == Some(job)
                    || parent.is_some_and(|parent| sessions.contains(&parent.session))
                {
                    sessions.insert(process.session);
                }
            }
            if sessions.len() == known {
                break;
            }
        }
        let members = self.processes.values().filter(|process| sessions.contains(&process.session));
        members.map(|process| process.group).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(parent: RawPid, group: RawPid, session: RawPid, job: Option<&str>) -> Process {
        Process { parent, group, session, is_zombie: false, is_sleeping: true, job: job.map(str::to_owned) }
    }

    #[test]
    fn a_process_name_cannot_forge_the_fields_after_it() {
        let stat = |state: &str, threads: u32| {
            let stat = format!("9 (a) Z 1 1 1) {state} 6 7 8 0 -1 0 0 0 0 0 0 0 0 0 20 0 {threads} 0 55\n");
            Process::parse(stat.as_bytes()).unwrap()
        };
        assert_eq!(stat("S", 1), process(6, 7, 8, None));
        assert_eq!((stat("Z", 1).is_zombie, stat("Z", 2).is_zombie), (true, false));
        assert_eq!(Process::parse(b""), None);
    }

    #[test]
    fn a_job_has_the_groups_of_all_its_descendants_and_no_others() {
        let processes = BTreeMap::from([
            (5, process(12, 5, 5, None)),         // a new session below a new session
            (10, process(2, 10, 10, None)),       // the shell
            (11, process(10, 11, 10, None)),      // a new process group
            (12, process(11, 12, 12, None)),      // a new session
            (13, process(2, 13, 13, Some("a"))),  // an adopted daemon
            (20, process(2, 20, 20, None)),       // the shell of another job
            (21, process(2, 21, 21, Some("ab"))), // its daemon
        ]);
        let snapshot = Snapshot { processes, zombies: Ids::new() };
        let mut sessions = Ids::from([10]);
        assert_eq!(snapshot.groups("a", &mut sessions), Ids::from([5, 10, 11, 12, 13]));
        assert_eq!(sessions, Ids::from([5, 10, 12, 13]));
    }
}
