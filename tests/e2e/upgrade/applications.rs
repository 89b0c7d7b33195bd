//! Applications that use the clients of the old release: a producer, a group consumer and a queue worker for each.

use super::resources::Resources;
use flotilla_testkit::until;
use flotilla_tests::binaries::{self, Binaries};
use flotilla_tests::cluster::Cluster;
use flotilla_tests::command::{Going, flotilla};
use flotilla_tests::{provided, root};
use std::collections::BTreeSet;
use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// The time between two records of a producer.
const RECORD_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug)]
pub enum Client {
    /// The command line, and thereby the Rust library.
    Cli,
    Python,
    TypeScript,
}

impl Client {
    fn topic(self) -> String {
        format!("app-{self:?}").to_lowercase()
    }

    /// `role` is `produce`, `consume` or `work`.
    fn command(self, old: &Binaries, role: &str) -> Command {
        let (topic, group) = (self.topic(), format!("{}-{role}", self.topic()));
        let mut command;
        match self {
            Self::Cli => {
                command = binaries::command(&old.cli);
                match role {
                    "produce" => command.args([role, &topic]),
                    "consume" => command.args([role, &topic, "--group", &group]),
                    _ => command.args(["queue", "receive", &topic, "--group", &group, "--ack"]),
                };
            }
            Self::Python => {
                command = python(old);
                command.arg(root().join("tests/interop/released.py")).args([role, &topic, &group]);
            }
            Self::TypeScript => {
                command = binaries::command("node".as_ref());
                command.env("NODE_PATH", provided::released_packages(old));
                command.arg(root().join("tests/interop/released.cjs")).args([role, &topic, &group]);
            }
        }
        command
    }
}

/// Python with the package of the old release.
pub fn python(old: &Binaries) -> Command {
    let release = provided::released_packages(old);
    let mut command = binaries::command(&release.join("python/bin/python"));
    command.env("PYTHONPATH", release.join("proto/clients/python/src")).arg("-B");
    command
}

/// A process that produces the lines of its input, which are the numbers from 0.
pub struct Producer {
    process: Going,
    /// Dropping it ends the input.
    stop: SyncSender<()>,
    /// Returns the number of records.
    input: JoinHandle<u64>,
}

impl Producer {
    pub fn start(cluster: &Cluster, command: &mut Command, topic: &str, interval: Duration) -> Self {
        let (reader, mut writer) = std::io::pipe().expect("a pipe");
        let process = Going::spawn(command.stdin(reader), cluster.path(), &format!("{topic}-produce"));
        // Closes this process's end of the pipe, so that a write fails if the producer has exited.
        command.stdin(Stdio::null());
        let (stop, stopped) = sync_channel(0);
        let input = std::thread::spawn(move || {
            let mut count = 0;
            while stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                writeln!(writer, "{count}").expect("the producer is running");
                count += 1;
            }
            count
        });
        Self { process, stop, input }
    }

    /// Verifies that the process succeeds, and returns the number of records.
    pub fn finish(self) -> u64 {
        let Self { mut process, stop, input } = self;
        drop(stop);
        let count = input.join().unwrap_or_else(|_| panic!("{process:?}: {}", process.errors()));
        assert_eq!(process.wait(), Some(0), "{process:?}: {}", process.errors());
        count
    }
}

pub struct Application {
    client: Client,
    producer: Producer,
    receivers: [Going; 2],
}

impl Application {
    /// Returns when the consumer and the worker receive records. The topic is tiered, and the clients are subject to ACLs.
    pub async fn start(cluster: &Cluster, old: &Binaries, client: Client, resources: &Resources) -> Self {
        let topic = client.topic();
        flotilla(cluster, &format!("topic create {topic} --partitions 3 --local-retention 1s"), "")
            .succeeded();
        let command = |role: &str| {
            let mut command = client.command(old, role);
            command.env("FLOTILLA_ENDPOINTS", cluster.endpoints().join(",")).stdin(Stdio::null());
            command.env("FLOTILLA_TOKEN", &resources.app.token);
            command
        };
        let producer = Producer::start(cluster, &mut command("produce"), &topic, RECORD_INTERVAL);
        let receivers = ["consume", "work"]
            .map(|role| Going::spawn(&mut command(role), cluster.path(), &format!("{topic}-{role}")));
        await_numbers(client, &receivers, 1).await;
        Self { client, producer, receivers }
    }

    /// Verifies that no client has failed, that each record is stored once, and that both receivers have all of them.
    pub async fn finish(self, cluster: &Cluster) {
        let Self { client, producer, receivers } = self;
        let count = producer.finish();
        await_numbers(client, &receivers, count).await;
        let read = flotilla(cluster, &format!("consume {} --until-end", client.topic()), "").succeeded();
        let mut stored: Vec<u64> = read.out.lines().map(|line| line.parse().expect("a number")).collect();
        stored.sort_unstable();
        assert!(stored.iter().copied().eq(0..count), "{client:?}: {} of {count} records", stored.len());
        println!("figure: {count} records from the old {client:?} client");
    }
}

async fn await_numbers(client: Client, receivers: &[Going], count: u64) {
    for receiver in receivers {
        until(&format!("the records of {client:?}"), async || {
            let received: BTreeSet<u64> =
                receiver.lines().iter().map(|line| line.parse().expect("a number")).collect();
            match (0..count).find(|number| !received.contains(number)) {
                Some(number) => Err(format!("record {number} is missing: {}", receiver.errors())),
                None => Ok(()),
            }
        })
        .await;
    }
}
