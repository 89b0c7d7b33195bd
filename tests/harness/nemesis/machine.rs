//! Machines that run short: of memory, of files; and clocks that jump.

use super::Arena;
use crate::binaries;
use crate::dice::Dice;
use crate::disk::run;
use crate::history::History;
use flotilla_testkit::PROGRESS;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Where the kernel takes limits on memory.
const MEMORY: &str = "/sys/fs/cgroup/memory";

impl Arena {
    pub(super) async fn caps_memory(&mut self, node: u32, hold: Duration, history: &History) {
        let Ok(cap) = MemoryCap::new(&format!("flotilla-test-{}-{node}", std::process::id())) else {
            return;
        };
        let process = self.cluster.node(node);
        let Some(pid) = process.pid() else { return };
        history.fault(format!("node {node} gets hardly any more memory"));
        // What it has stays charged where it was: this is on top.
        cap.take(pid, 4 << 20).expect("the group was made just now");
        tokio::time::sleep(hold * 2).await;
        let process = self.cluster.node(node);
        if process.runs() {
            cap.release(pid).ok();
        } else {
            history.fault(format!("node {node} was ended for want of memory"));
            process.kill();
        }
    }

    pub(super) async fn exhausts_files(&mut self, node: u32, hold: Duration, history: &History) {
        let process = self.cluster.node(node);
        let Some(pid) = process.pid() else { return };
        let open = std::fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count);
        let limits = std::fs::read_to_string(format!("/proc/{pid}/limits")).unwrap_or_default();
        let line = limits.lines().find(|line| line.starts_with("Max open files")).unwrap_or_default();
        let numbers: Vec<&str> = line.split_whitespace().skip(3).take(2).collect();
        let [soft, hard] = numbers[..] else { return };
        history.fault(format!("node {node} cannot open more than its {open} files"));
        set_files(pid, &format!("{open}:{hard}"));
        tokio::time::sleep(hold).await;
        if self.cluster.node(node).runs() {
            set_files(pid, &format!("{soft}:{hard}"));
        } else {
            history.fault(format!("node {node} ended for want of files"));
            self.cluster.node(node).kill();
        }
    }

    pub(super) async fn jumps_clock(&mut self, node: u32, dice: &mut Dice, history: &History) {
        let file = self.images.path().join(format!("time-{node}"));
        let tell = |seconds: i64| std::fs::write(&file, format!("{seconds:+}\n")).expect("a temporary file");
        tell(0);
        // A build whose wall clock can be told to be wrong: libraries that are put in front of the system's
        // clocks for this stand still with the server's allocator, before its first line.
        let process = self.cluster.node(node);
        process.kill();
        let text = file.display().to_string();
        process.use_build(binaries::faulty(), &[("FLOTILLA_FAULT_CLOCK", &text)]);
        process.start();
        process.wait_ready(PROGRESS).await;
        for _ in 0..dice.between(1, 4) {
            let magnitude = dice.one_of(&[1, 30, 3600, 86_400]);
            let seconds = if dice.below(2) == 0 { magnitude } else { -magnitude };
            history.fault(format!("node {node}'s wall clock jumps to {seconds} s off"));
            tell(seconds);
            tokio::time::sleep(Duration::from_millis(dice.between(300, 1500))).await;
        }
        let process = self.cluster.node(node);
        process.kill();
        process.use_plain_build();
    }
}

/// Whether the kernel limits memory as [`Fault::MemoryCap`](super::Fault::MemoryCap) needs it.
pub fn can_cap_memory() -> Result<(), String> {
    let cap = MemoryCap::new(&format!("flotilla-probe-{}", std::process::id()))?;
    std::fs::write(cap.0.join("memory.limit_in_bytes"), "67108864").map_err(|error| error.to_string())
}

fn set_files(pid: u32, limits: &str) {
    let command = &mut Command::new("prlimit");
    run(command.args(["--pid", &pid.to_string(), &format!("--nofile={limits}")])).expect("a child of ours");
}

/// A group of processes with little memory. Dropped, it is gone.
pub(crate) struct MemoryCap(PathBuf);

impl MemoryCap {
    pub fn new(name: &str) -> Result<Self, String> {
        let path = Path::new(MEMORY).join(name);
        std::fs::create_dir(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(Self(path))
    }

    /// A process may have so many bytes more than it has.
    pub fn take(&self, pid: u32, bytes: u64) -> std::io::Result<()> {
        std::fs::write(self.0.join("memory.limit_in_bytes"), bytes.to_string())?;
        std::fs::write(self.0.join("cgroup.procs"), pid.to_string())
    }

    pub fn release(&self, pid: u32) -> std::io::Result<()> {
        std::fs::write(self.0.join("memory.limit_in_bytes"), "-1")?;
        std::fs::write(Path::new(MEMORY).join("cgroup.procs"), pid.to_string())
    }
}

impl Drop for MemoryCap {
    fn drop(&mut self) {
        // A group that still has a dying process in it is busy for a moment.
        for _ in 0..100 {
            if std::fs::remove_dir(&self.0).is_ok() {
                return;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}
