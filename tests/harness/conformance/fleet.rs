//! The driver processes of a run, and the steps in which they join and leave.

use super::driver::{Driver, Role};
use super::progress::{self, Kind, PARTITIONS};
use crate::cluster::Cluster;
use crate::group::Watcher;
use crate::history::{Event, History};
use crate::member_process::MemberProcess;
use crate::queue::{Part, set_policy, unsettled};
use crate::wire::Wire;
use crate::workload::client;
use flotilla_client::Client;
use flotilla_client::queue::admin::QueuePolicy;
use flotilla_proto::v1;
use flotilla_testkit::{PROGRESS, until};
use std::sync::Arc;
use std::time::Duration;

pub(super) const TOPIC: &str = "orders";
const GROUP: &str = "members";
const QUEUE: &str = "workers";
const LEASE_MS: u64 = 3_000;
const WORK_MS: u64 = 2;

/// Dropping it kills the processes.
pub(super) struct Fleet {
    pub(super) history: Arc<History>,
    driver: Driver,
    client: Client,
    queue: Part,
    watcher: Watcher,
    /// Oldest first.
    running: Vec<(Kind, MemberProcess)>,
    started: u32,
}

impl Fleet {
    /// Creates the topic and the queue group.
    pub(super) async fn new(driver: &Driver, cluster: &Cluster) -> Self {
        let mut wire = Wire::to(&cluster.nodes[0].client());
        wire.create_topic(TOPIC, PARTITIONS as i32, 3, v1::TopicConfig::default()).await;
        let client = client(cluster).await;
        let policy = QueuePolicy {
            lease_duration: Some(Duration::from_millis(LEASE_MS)),
            max_deliveries: Some(1_000),
            backoff_initial: Some(Duration::from_millis(100)),
            backoff_max: Some(Duration::from_millis(100)),
            ..QueuePolicy::default()
        };
        set_policy(&client, QUEUE, TOPIC, &policy).await;
        let history = Arc::new(History::default());
        let watcher = Watcher::start(cluster, &history, GROUP, TOPIC, PARTITIONS);
        let queue = Part::of(cluster, QUEUE, TOPIC);
        Self { history, driver: driver.clone(), client, queue, watcher, running: Vec::new(), started: 0 }
    }

    /// Members and workers join and leave under load. Afterwards, all records are committed and settled, and only the
    /// reader and two members are running.
    pub(super) async fn change_gracefully(&mut self) {
        self.join(&[Kind::Producer, Kind::Reader, Kind::Member]).await;
        // Unless this worker extends its leases, also during shutdown, the next one repeats its records.
        self.join_slow_worker(LEASE_MS + 1_000).await;
        self.join(&[Kind::Member, Kind::Worker]).await;
        self.stop(Kind::Worker).await;
        self.progress("after joining").await;
        self.join(&[Kind::Member, Kind::Worker]).await;
        self.stop(Kind::Member).await;
        self.stop(Kind::Worker).await;
        self.progress("after leaving").await;
        self.drain().await;
        self.stop(Kind::Worker).await;
    }

    /// Resumes the load and kills a worker whose handlers are running. Two others must take over its records.
    pub(super) async fn kill_busy_worker(&mut self) {
        self.history.fault("a busy worker is killed");
        self.start(Kind::Producer, WORK_MS);
        self.join_slow_worker(3_600_000).await;
        self.join(&[Kind::Worker, Kind::Worker]).await;
        self.take(Kind::Worker).kill();
        self.progress("after killing a busy worker").await;
    }

    /// Waits for the remaining records and stops all processes.
    pub(super) async fn finish(mut self) -> Arc<History> {
        self.drain().await;
        while let Some(kind) = self.running.first().map(|(kind, _)| *kind) {
            self.stop(kind).await;
        }
        self.watcher.stop().await;
        self.history
    }

    /// Starts one process for each entry, and waits until all of them are active.
    pub(super) async fn join(&mut self, kinds: &[Kind]) {
        let since = self.history.now();
        let processes: Vec<u32> = kinds.iter().map(|kind| self.start(*kind, WORK_MS)).collect();
        self.wait_active(since, &processes).await;
    }

    /// Stops the oldest process of a kind with SIGTERM.
    pub(super) async fn stop(&mut self, kind: Kind) {
        let mut process = self.take(kind);
        let status = process.stop(PROGRESS).await;
        assert!(status.success(), "{kind:?} {} ended with {status} after SIGTERM", process.process);
    }

    /// Removes the oldest process of a kind.
    pub(super) fn take(&mut self, kind: Kind) -> MemberProcess {
        let index = self.running.iter().position(|(other, _)| *other == kind);
        self.running.remove(index.expect("a process of this kind is running")).1
    }

    pub(super) fn oldest(&self, kind: Kind) -> &MemberProcess {
        &self.running.iter().find(|(other, _)| *other == kind).expect("a process of this kind is running").1
    }

    /// Waits until records that are sent from now on have reached every role.
    pub(super) async fn progress(&mut self, when: &str) {
        let since = self.history.now();
        self.wait(&format!("progress {when}"), since, progress::flowing).await;
    }

    /// Waits until every process is active, so that one that hangs is not hidden by the others of its group.
    pub(super) async fn all_active(&mut self) {
        let since = self.history.now();
        let processes: Vec<u32> = self.running.iter().map(|(_, running)| running.process).collect();
        self.wait_active(since, &processes).await;
    }

    async fn join_slow_worker(&mut self, work_ms: u64) {
        let since = self.history.now();
        let process = self.start(Kind::Worker, work_ms);
        self.wait_active(since, &[process]).await;
    }

    fn start(&mut self, kind: Kind, work_ms: u64) -> u32 {
        self.started += 1;
        let process = self.started;
        let role = match kind {
            Kind::Producer => Role::Producer {
                partitions: PARTITIONS,
                first_value: u64::from(process) << 32,
                interval_ms: 10,
            },
            Kind::Reader => Role::Reader { partitions: PARTITIONS },
            Kind::Member => Role::Member { group: GROUP },
            Kind::Worker => {
                Role::Worker { group: QUEUE, concurrency: 16, lease_ms: LEASE_MS, work_ms, fail_every: 25 }
            }
        };
        let mut command = self.driver.command(&self.queue.endpoints, TOPIC, &role);
        let group = if kind == Kind::Worker { QUEUE } else { GROUP };
        self.running.push((kind, MemberProcess::spawn(&mut command, group, &self.history, process)));
        println!("process {process}: {role:?}");
        process
    }

    /// Stops the producer, and waits until its records are read, committed and settled.
    async fn drain(&mut self) {
        self.stop(Kind::Producer).await;
        self.wait("reading and committing all records", 0, progress::caught_up).await;
        until("settling all records", async || match unsettled(&self.client, &self.queue).await {
            Ok(0) => Ok(()),
            other => Err(format!("unsettled records: {other:?}")),
        })
        .await;
    }

    async fn wait_active(&mut self, since: u64, processes: &[u32]) {
        let condition =
            |events: &[Event]| processes.iter().try_for_each(|process| progress::active(events, *process));
        self.wait(&format!("activity of processes {processes:?}"), since, condition).await;
    }

    /// Waits until the events after `since` meet a condition. Panics as soon as a process exits.
    async fn wait(&mut self, what: &str, since: u64, condition: impl Fn(&[Event]) -> Result<(), String>) {
        until(what, async || {
            for (kind, running) in &mut self.running {
                let status = running.exit_status();
                assert!(status.is_none(), "{kind:?} {} exited before {what}: {status:?}", running.process);
            }
            condition(&self.history.events_after(since))
        })
        .await;
        println!("{:.1?}: {what}", Duration::from_nanos(self.history.now()));
    }
}
