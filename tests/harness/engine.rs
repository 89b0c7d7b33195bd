//! A container engine of the test's own, with network, mounts and processes of its own: what it publishes, mounts and
//! filters is not visible outside, and all of it is gone when its first process is.

use crate::child;
use crate::command::{Ended, ended};
use crate::provided;
use flotilla_testkit::PROGRESS;
use rustix::process::{Pid, Signal, kill_process};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// What the image begins with, as its Dockerfile calls it.
const BASE: &str = "debian:bookworm-slim";

/// Docker, and Compose as its plugin. Dropped, everything that it runs is killed and what it keeps is removed.
#[derive(Debug)]
pub struct Engine {
    daemon: Child,
    directory: TempDir,
}

impl Engine {
    /// Starts one that has the base image.
    pub fn start() -> Self {
        assert!(rustix::process::geteuid().is_root(), "the test's own Docker daemon needs root");
        let (compose, base) = (provided::compose_plugin(), provided::base_image());
        for (program, flag) in [("dockerd", "--version"), ("docker", "--version"), ("unshare", "--version")] {
            if let Err(error) = crate::disk::run(Command::new(program).arg(flag)) {
                provided::missing(program, &error);
            }
        }
        let directory =
            tempfile::Builder::new().prefix("flotilla-engine-").tempdir().expect("temporary directory");
        let plugins = directory.path().join("config/cli-plugins");
        std::fs::create_dir_all(&plugins).expect("within a new directory");
        std::fs::create_dir(directory.path().join("data")).expect("within a new directory");
        std::os::unix::fs::symlink(compose, plugins.join("docker-compose")).expect("within a new directory");
        let daemon = child::start(&mut daemon(directory.path()));
        let mut engine = Self { daemon, directory };
        engine.wait_ready();
        let base = base.to_str().expect("a path of the test's own is text").to_owned();
        engine.docker(&["import", &base, BASE]).succeeded();
        engine
    }

    fn wait_ready(&mut self) {
        const LOOK: Duration = Duration::from_millis(50);
        for _ in 0..PROGRESS.as_millis() / LOOK.as_millis() {
            if self.docker(&["version"]).code == Some(0) {
                return;
            }
            let ended = self.daemon.try_wait().expect("a child can be waited for");
            assert!(ended.is_none(), "the engine ended at start: {ended:?}\n{}", self.log());
            std::thread::sleep(LOOK);
        }
        panic!("the engine does not answer after {PROGRESS:?}\n{}", self.log());
    }

    /// A directory of the test's own, which goes with the engine.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// What it printed.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }

    /// Runs `docker` with these arguments.
    pub fn docker(&self, arguments: &[&str]) -> Ended {
        self.docker_with(&[], arguments)
    }

    /// The same with variables set.
    pub fn docker_with(&self, environment: &[(&str, &str)], arguments: &[&str]) -> Ended {
        let mut docker = Command::new("docker");
        // Nothing of the user's own configuration, and no Compose project.
        for (name, _) in std::env::vars_os() {
            let name = name.to_string_lossy().into_owned();
            if ["DOCKER_", "COMPOSE_", "FLOTILLA_"].iter().any(|prefix| name.starts_with(prefix)) {
                docker.env_remove(name);
            }
        }
        docker
            .args(arguments)
            .env("DOCKER_HOST", format!("unix://{}", socket(self.path()).display()))
            .env("DOCKER_CONFIG", self.path().join("config"))
            .env("COMPOSE_ANSI", "never")
            .envs(environment.iter().copied());
        ended(&mut docker, arguments, "")
    }

    /// Does this where the engine publishes its ports: on a thread in its network, whose children are there too.
    pub fn inside<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let network = std::fs::File::open(format!("/proc/{}/ns/net", self.daemon.id())).expect("it runs");
        std::thread::scope(|scope| {
            let there = scope.spawn(|| {
                let network = network.as_fd();
                move_into_link_name_space(network, Some(LinkNameSpaceType::Network)).expect("root may");
                work()
            });
            there.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            let lines: Vec<&str> = log.lines().collect();
            eprintln!("the engine's log ends:\n{}", lines[lines.len().saturating_sub(20)..].join("\n"));
        }
        // With the first process of its own all others of the engine go, and then who started that; so nothing
        // writes any more when the directory is removed.
        match first_process(self.daemon.id()) {
            Some(first) => kill_process(first, Signal::KILL).ok(),
            None => self.daemon.kill().ok(),
        };
        self.daemon.wait().ok();
        for controller in std::fs::read_dir("/sys/fs/cgroup").into_iter().flatten().flatten() {
            remove_cgroup(&controller.path().join(cgroup()));
        }
        remove_cgroup(&Path::new("/sys/fs/cgroup").join(cgroup()));
    }
}

fn daemon(directory: &Path) -> Command {
    let mut command = Command::new("unshare");
    let log = std::fs::File::create(directory.join("log")).expect("within a new directory");
    let path = |name: &str| directory.join(name).display().to_string();
    command
        .args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c"])
        // What it keeps is in memory: layers are unpacked and volumes written without waiting for a disk that is not
        // what is tested here, and nothing is left of them. The first process stays, to take in what has no parent.
        .arg("ip link set lo up && mount -t tmpfs tmpfs /run && mount -t tmpfs -o size=8g tmpfs \"$0\" && { \"$@\" & wait $!; }")
        .args([&path("data"), "dockerd", "--data-root", &path("data"), "--exec-root", &path("run")])
        .args(["--pidfile", &path("pid"), "--host", &format!("unix://{}", path("socket"))])
        .args(["--cgroup-parent", &format!("/{}", cgroup()), "--exec-opt", "native.cgroupdriver=cgroupfs"])
        .env("PATH", format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_default()))
        .stdin(Stdio::null())
        .stdout(log.try_clone().expect("a file handle can be doubled"))
        .stderr(log);
    command
}

fn socket(directory: &Path) -> PathBuf {
    directory.join("socket")
}

/// Where the containers of this process are accounted for.
fn cgroup() -> String {
    format!("flotilla-test-{}", std::process::id())
}

/// What `unshare` has started: the first process of the namespace.
fn first_process(unshare: u32) -> Option<Pid> {
    let children = std::fs::read_to_string(format!("/proc/{unshare}/task/{unshare}/children")).ok()?;
    children.split_whitespace().next()?.parse().ok().and_then(Pid::from_raw)
}

/// Those within first: one that has others is not removed.
fn remove_cgroup(path: &Path) {
    for entry in std::fs::read_dir(path).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_cgroup(&entry.path());
        }
    }
    std::fs::remove_dir(path).ok();
}
