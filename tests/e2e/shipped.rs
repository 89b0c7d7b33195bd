//! What is shipped starts in the environment that it is given, and leaves no unexpected files behind.

use flotilla_testkit::until;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::flotilla;
use flotilla_tests::{binaries, child};
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Kubernetes sets these in every pod where a service is called `flotilla`.
const KUBERNETES: [(&str, &str); 3] = [
    ("FLOTILLA_SERVICE_HOST", "10.0.0.1"),
    ("FLOTILLA_SERVICE_PORT", "7401"),
    ("FLOTILLA_PORT", "tcp://10.0.0.1:7401"),
];

/// Asks a process to stop; it must end well.
fn stop(mut child: Child) {
    kill_process(Pid::from_child(&child), Signal::TERM).expect("a child can be signalled");
    let ended = child.wait().expect("a child can be waited for");
    assert!(ended.success(), "{ended}");
}

/// The service unit's command, with its configuration at `config`, in the unit's environment. `arguments` is what an
/// operator sets `FLOTILLA_ARGS` to.
fn of_unit(config: &Path, arguments: Option<&str>) -> Command {
    let unit = flotilla_tests::root().join("deploy/systemd/flotilla.service");
    let unit = std::fs::read_to_string(unit).expect("the shipped unit");
    let of = |key: &'static str| unit.lines().filter_map(move |line| line.strip_prefix(key));
    let variables: Vec<(&str, &str)> = of("Environment=").filter_map(|set| set.split_once('=')).collect();
    let mut command = binaries::command(&binaries::plain().server);
    command.envs(variables.iter().copied()).envs(arguments.map(|text| ("FLOTILLA_ARGS", text)));
    let line = of("ExecStart=").next().expect("it starts something");
    for word in line.split_whitespace().skip(1) {
        match word.strip_prefix('$') {
            Some(name) => {
                let set = variables.iter().find(|(known, _)| *known == name).map_or("", |(_, value)| value);
                command.args(arguments.unwrap_or(set).split_whitespace());
            }
            None if word.starts_with("/etc/flotilla/") => drop(command.arg(config)),
            None => drop(command.arg(word)),
        }
    }
    command
}

#[tokio::test(flavor = "multi_thread")]
async fn the_service_unit_starts_a_node() {
    let cluster = Cluster::new(1, "");
    let node = &cluster.nodes[0];
    for arguments in [Some("--init=all"), None] {
        let mut command = of_unit(&node.config(), arguments);
        let running = child::start(command.envs(KUBERNETES).stdin(Stdio::null()));
        until("a node that is ready", async || node.ready().then_some(()).ok_or("it is not")).await;
        stop(running);
    }
}

/// Starts a node for development and says where it keeps its data.
fn dev(temporary: &Path, arguments: &[String], variables: &[(&str, &Path)]) -> (Child, String) {
    let mut command = binaries::command(&binaries::plain().server);
    command.arg("--dev").args(arguments).envs(variables.iter().copied()).env("TMPDIR", temporary);
    for listen in ["client", "peer", "http"] {
        command.arg("--set").arg(format!("listen.{listen}=127.0.0.1:0"));
    }
    let mut child = child::start(command.stdin(Stdio::null()).stdout(Stdio::piped()));
    let mut told = BufReader::new(child.stdout.take().expect("it was piped")).lines().map_while(Result::ok);
    let data = told.find_map(|line| line.trim().strip_prefix("data ").map(|path| path.trim().to_owned()));
    (child, data.expect("it says where its data are"))
}

#[test]
fn a_node_for_development_keeps_its_data_where_it_is_told_and_else_nowhere() {
    let entries = |directory: &Path| std::fs::read_dir(directory).expect("a directory").count();
    let home = tempfile::tempdir().expect("temporary directory");
    let temporary = tempfile::tempdir().expect("temporary directory");
    let kept = |name: &str| home.path().join(name);
    let by_set = ["--set".to_owned(), format!("data_dir={}", kept("set").display())];
    let by_flag = ["--data-dir".to_owned(), kept("flag").display().to_string()];
    let variable = kept("variable");
    let ballast = ["--set".to_owned(), "store.ballast_max_bytes=0".to_owned()];
    for (name, arguments, variables) in [
        ("set", &by_set, &[][..]),
        ("flag", &by_flag, &[]),
        ("variable", &ballast, &[("FLOTILLA_DATA_DIR", variable.as_path())]),
    ] {
        let (child, data) = dev(temporary.path(), &[&arguments[..], &ballast].concat(), variables);
        assert_eq!(Path::new(&data), kept(name));
        stop(child);
        assert!(entries(&kept(name)) > 0, "{name}: the data are kept");
    }
    let (child, data) = dev(temporary.path(), &[], &[]);
    assert!(Path::new(&data).starts_with(temporary.path()) && entries(temporary.path()) == 1, "{data}");
    stop(child);
    assert_eq!(entries(temporary.path()), 0, "nothing stays behind");
}

#[test]
fn the_version_names_the_commit_and_the_profile() {
    let stdout = |command: &mut Command| String::from_utf8(command.output().unwrap().stdout).unwrap();
    let head = stdout(Command::new("git").args(["rev-parse", "HEAD"]).current_dir(flotilla_tests::root()));
    let overridden = std::env::var("FLOTILLA_BUILD_COMMIT").ok();
    let commit = overridden.as_deref().or(head.get(..10)).unwrap_or("unknown");
    let version = env!("CARGO_PKG_VERSION");
    let programs = binaries::plain();
    let profile = if is_unoptimized() { "unoptimized" } else { "optimized" };
    let levels = flotilla_types::LevelRange::SUPPORTED;
    for (program, expected) in [
        (&programs.cli, format!("flotilla {version} (commit {commit}, {profile})\n")),
        (
            &programs.server,
            format!("flotilla-server {version} (commit {commit}, feature {levels}, {profile})\n"),
        ),
    ] {
        for flag in ["--version", "-V"] {
            assert_eq!(stdout(binaries::command(program).arg(flag)), expected);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_unoptimized_build_warns_at_start_and_in_benchmarks() {
    let mut cluster = Cluster::start(2, "").await;
    let log = std::fs::read_to_string(cluster.node(1).log()).unwrap();
    assert_eq!(log.contains("this build is not optimized"), is_unoptimized(), "{log}");
    flotilla(&cluster, "topic create load -p 1 --replication-factor 1", "").succeeded();
    let warning = "warning: the build is not optimized (this command, node 1, node 2); \
                   for benchmarks, use cargo build --release";
    for mode in ["queue", "produce", "consume", "e2e", "failover --kill true --kill-at 0"] {
        let ended = flotilla(&cluster, &format!("bench {mode} load -n 1"), "").succeeded();
        let found: Vec<&str> = ended.errors.lines().filter(|line| line.contains("not optimized")).collect();
        assert_eq!(found, is_unoptimized().then_some(warning).as_slice(), "{mode}");
    }
}

fn is_unoptimized() -> bool {
    binaries::plain().server.ancestors().nth(3).is_some_and(|profile| profile.ends_with("debug"))
}
