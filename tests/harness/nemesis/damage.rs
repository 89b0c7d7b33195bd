//! Disks that are full, slow, fail, change a bit, or are an old copy.

use super::{Arena, Fault};
use crate::binaries;
use crate::command::flotilla;
use crate::dice::Dice;
use crate::history::History;
use flotilla_testkit::{PROGRESS, until};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// What the server's exit codes call a storage error after which nothing may be written.
const FATAL: i32 = 70;
/// A sync that is to fail comes within this time.
const SYNC_LIMIT: Duration = Duration::from_secs(30);

impl Arena {
    pub(super) async fn fills_disk(&mut self, node: u32, hold: Duration, dice: &mut Dice, history: &History) {
        let place = self.disks[node as usize - 1].path().to_owned();
        let stat = rustix::fs::statvfs(&place).expect("the disk is mounted");
        let free = stat.f_bavail * stat.f_frsize;
        // Below the hard limit, or nothing at all.
        let left = if dice.below(2) == 0 { 0 } else { dice.between(8, 28) << 20 };
        history.fault(format!("node {node}'s disk has {} MiB left", left >> 20));
        let path = place.join("filling");
        let file = File::create(&path).expect("the disk can be written");
        let allocate =
            |bytes| rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, bytes).is_ok();
        let mut bytes = free.saturating_sub(left);
        // The file system needs some for itself, and the node goes on writing meanwhile.
        while bytes > 1 << 20 && !allocate(bytes) {
            bytes -= 1 << 20;
        }
        tokio::time::sleep(hold).await;
        drop(file);
        std::fs::remove_file(&path).expect("it was made just now");
    }

    pub(super) async fn slows_disk(&mut self, node: u32, dice: &mut Dice, history: &History) {
        let ms = dice.between(30, 400);
        history.fault(format!("every sync of node {node} takes {ms} ms longer"));
        self.restart_with(node, &format!("delay-sync-ms={ms}"));
        tokio::time::sleep(Duration::from_millis(dice.between(1500, 4000))).await;
        self.cluster.node(node).kill();
        self.cluster.node(node).use_plain_build();
    }

    pub(super) async fn fails_sync(&mut self, node: u32, dice: &mut Dice, history: &History) {
        let good = dice.between(20, 300);
        history.fault(format!("the sync after {good} of node {node} fails"));
        self.restart_with(node, &format!("fail-sync-after={good}"));
        let status = self.cluster.node(node).wait_exit(SYNC_LIMIT).await;
        // A node that leads nothing and is told little may not sync so often.
        if let Some(status) = status {
            assert_eq!(status.code(), Some(FATAL), "node {node} ended with {status} after a failed sync");
        }
        self.cluster.node(node).kill();
        self.cluster.node(node).use_plain_build();
    }

    fn restart_with(&mut self, node: u32, fault: &str) {
        let node = self.cluster.node(node);
        node.kill();
        node.use_build(binaries::faulty(), &[("FLOTILLA_FAULT", fault)]);
        node.start();
    }

    /// A node that detects the damage at startup heals. A corrupt table also fails RocksDB's compactions, which a repair
    /// cannot prevent, so its bit is restored, as it is if the node exits.
    pub(super) async fn flips(
        &mut self,
        fault: Fault,
        node: u32,
        hold: Duration,
        dice: &mut Dice,
        history: &History,
    ) {
        let process = self.cluster.node(node);
        process.kill();
        let data = process.data.clone();
        let endings: &[&str] = match fault {
            Fault::FlipLog => &["log"],
            Fault::FlipTable => &["sst", "blob"],
            _ => &[],
        };
        let mut files: Vec<PathBuf> = if endings.is_empty() {
            vec![data.join("identity"), data.join("marker")]
        } else {
            let mut all = Vec::new();
            files_below(&data, &mut all);
            all.retain(|path| path.extension().is_some_and(|e| endings.iter().any(|ending| e == *ending)));
            all
        };
        files.retain(|path| path.metadata().is_ok_and(|m| m.len() > 0));
        files.sort();
        if files.is_empty() {
            history.fault(format!("node {node} killed; it has no file whose bits could flip"));
            return;
        }
        let path = files[dice.below(files.len() as u64) as usize].clone();
        let length = path.metadata().map_or(1, |m| m.len());
        let (at, bit) = (dice.below(length), dice.below(8) as u8);
        let name = path.strip_prefix(&data).unwrap_or(&path).display().to_string();
        history.fault(format!("bit {bit} of byte {at} of {length} of node {node}'s {name} flips"));
        // The handle refers to the damaged file even after a new store has reused its path.
        let file = File::options().read(true).write(true).open(&path).expect("the file exists");
        flip(&file, at, bit);
        process.allow_new_store();
        process.start();
        tokio::time::sleep(hold).await;
        if fault == Fault::FlipTable || !process.runs() {
            process.kill();
            flip(&file, at, bit);
            std::fs::remove_file(data.join("damaged")).ok();
            process.start();
        }
        self.wait_healed(node).await;
    }

    /// Starts the node on an outdated copy of its directory. Its peers detect the copy, and the node heals.
    pub(super) async fn brings_old_disk(&mut self, node: u32, hold: Duration, history: &History) {
        let process = self.cluster.node(node);
        let data = process.data.clone();
        let old = data.with_file_name("old");
        process.kill();
        copy(&data, &old);
        process.start();
        process.wait_ready(PROGRESS).await;
        // The node acknowledges records meanwhile, which makes the copy outdated.
        tokio::time::sleep(hold).await;
        let process = self.cluster.node(node);
        process.kill();
        history.fault(format!("node {node} comes back with its disk as it was {} ms ago", hold.as_millis()));
        std::fs::remove_dir_all(&data).expect("the node is stopped");
        std::fs::rename(&old, &data).expect("on one file system");
        process.allow_new_store();
        process.start();
        self.wait_healed(node).await;
    }

    /// Waits until the node is ready. After a repeated quarantine, runs the command that the node is waiting for.
    async fn wait_healed(&mut self, node: u32) {
        let command = format!("node heal {node}");
        until("healing", async || {
            let process = self.cluster.node(node);
            assert!(process.runs(), "node {node} exited\n{}", process.log_end());
            match process.get("/readyz") {
                Some((200, _)) => Ok(()),
                Some((_, why)) if why.contains("flotilla node heal") => {
                    Err(format!("{why}: {:?}", flotilla(&self.cluster, &command, "")))
                }
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    }
}

fn flip(file: &File, at: u64, bit: u8) {
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).expect("within the file");
    byte[0] ^= 1 << bit;
    file.write_all_at(&byte, at).expect("the disk can be written");
}

fn files_below(directory: &Path, into: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() { files_below(&path, into) } else { into.push(path) }
    }
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("the disk can be written");
    let mode = std::fs::metadata(from).expect("it is there").permissions();
    std::fs::set_permissions(to, mode).expect("it is ours");
    for file in std::fs::read_dir(from).expect("it is there").flatten() {
        let target = to.join(file.file_name());
        if file.path().is_dir() {
            copy(&file.path(), &target);
        } else {
            std::fs::copy(file.path(), target).expect("the disk has room");
        }
    }
}
