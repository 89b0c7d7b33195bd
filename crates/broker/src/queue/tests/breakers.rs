//! While attempts keep failing, a node delivers only probes, to every kind of worker.

use super::backlogs::{Step, append_all, node_after};
use super::classes::{acknowledge, header, job};
use super::filters::set;
use super::leaders::{leader_and_others, start};
use super::*;
use crate::admin::CreateTopic;
use crate::groups::cause;
use crate::queue::share::{AckBatch, SharePartition};
use crate::telemetry::metrics::BreakerLabels;
use crate::testing::{Cluster, administrator, create};
use flotilla_types::NodeId;
use futures::future::join_all;
use std::cell::Cell;
use tokio::time::{sleep, timeout};

const JOBS: u32 = 1_000;
const SECOND: Duration = Duration::from_secs(1);
const NONE: [u64; 0] = [];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Stream,
    Pull,
    /// It pulls, and fails a job by letting its lease expire.
    Expiry,
    Share,
}

/// Workers on all nodes of a cluster. Partition `n` is on node `n % nodes + 1`.
struct Workers {
    cluster: Cluster,
    partitions: u32,
    /// The number of jobs that a worker receives at a time during the outage.
    batch: u32,
    is_down: Cell<bool>,
    acknowledged: Cell<u32>,
}

impl Workers {
    async fn start(nodes: u32, partitions: u32, batch: u32) -> Self {
        let cluster = Cluster::start(nodes, |_| ()).await;
        let replicas: Vec<_> = (0..partitions).map(|number| vec![NodeId(number % nodes + 1)]).collect();
        let create = CreateTopic { partition_count: partitions, ..create("orders") };
        cluster
            .broker(NodeId(1))
            .admin
            .create_topic(&administrator(), create, Some(&replicas))
            .await
            .unwrap();
        let workers =
            Self { cluster, partitions, batch, is_down: Cell::new(true), acknowledged: Cell::new(0) };
        for number in 0..partitions {
            let (broker, values) = (workers.leader(number), vec!["job"; (JOBS / partitions) as usize]);
            let appended = async || {
                let mut request = super::batch(&topic(), &values, None);
                request.partition = PartitionId(number);
                let permit = broker.admit(request.body.len(), request.timeout).await.ok()?;
                broker.produce(&context(), request, permit).await.await.ok()
            };
            until("the backlog", appended).await;
        }
        configure(workers.leader(0), Policy::default()).await;
        workers
    }

    fn leader(&self, partition: u32) -> &Broker {
        self.cluster.broker(NodeId(partition % self.cluster.ids().len() as u32 + 1))
    }

    fn room(&self) -> Room {
        Room { records: if self.is_down.get() { self.batch as usize } else { 500 }, bytes: 1 << 20 }
    }

    /// The handler. It is slower than the first backoff if it has a single job, so that retries overtake fresh jobs.
    async fn handle(&self, jobs: usize) -> Outcome {
        if self.is_down.get() {
            sleep(if self.batch == 1 { 2 * SECOND } else { SECOND / 100 }).await;
            return Outcome::Retry;
        }
        self.acknowledged.set(self.acknowledged.get() + jobs as u32);
        Outcome::Acknowledge
    }

    async fn process(&self, broker: &Broker, kind: Kind, jobs: Vec<Delivery>) {
        let outcome = self.handle(jobs.len()).await;
        if kind != Kind::Expiry || outcome == Outcome::Acknowledge {
            let settlements = jobs.iter().map(|job| says(job, outcome)).collect();
            broker.settle(&context(), &group(), settlements).await.unwrap();
        }
    }

    /// The worker of the node that leads this partition. It never returns.
    async fn work(&self, kind: Kind, first: u32) {
        let (broker, nodes) = (self.leader(first), self.cluster.ids().len());
        let led = (first..self.partitions).step_by(nodes).map(PartitionId);
        match kind {
            Kind::Pull | Kind::Expiry => loop {
                let jobs = broker.pull(&context(), pull(self.room().records as u32)).await.unwrap();
                self.process(broker, kind, jobs).await;
            },
            Kind::Stream => {
                let partitions = led.map(|partition| (topic(), partition)).collect();
                let stream =
                    broker.receive(&context(), Open { partitions, ..open("a", Vec::new()) }).await.unwrap();
                loop {
                    if let Event::Records(jobs) = stream.next(self.room()).await.unwrap() {
                        self.process(broker, kind, jobs).await;
                    }
                }
            }
            Kind::Share => {
                let mut session =
                    broker.open_share_session(&context(), group(), &MemberId::new("a").unwrap());
                let topic_id = broker.routes().topics[&topic()].id;
                let partitions = led.map(|partition| SharePartition { topic: topic(), topic_id, partition });
                session.add(partitions.collect()).unwrap();
                loop {
                    for (partition, acquired) in session.fetch(&context(), self.room(), 5 * SECOND).await.0 {
                        let mut batches = Vec::new();
                        for (first, last, _) in acquired.unwrap().ranges {
                            let outcome = self.handle((last.get() - first.get()) as usize + 1).await;
                            batches.push(AckBatch { first, last, outcomes: vec![Some(outcome)] });
                        }
                        session.acknowledge(&context(), BTreeMap::from([(partition, batches)])).await;
                    }
                }
            }
        }
    }

    /// The number of unsettled jobs, and of dead letters.
    async fn counts(&self) -> (u64, u64) {
        let stats = self.leader(0).queue_stats(&context(), &group(), Some(&topic())).await.unwrap();
        let summaries = stats.into_iter().map(|stats| stats.summary.unwrap());
        summaries.fold((0, 0), |(left, dead), of| (left + of.depth.total(), dead + of.dead_letters))
    }
}

/// The handlers fail for a minute.
async fn survives_an_outage(kind: Kind) {
    for (nodes, partitions, batch) in [(1, 1, 500), (3, 20, 10), (3, 4, 1)] {
        let case = format!("{kind:?}, {partitions} partitions on {nodes} nodes, batches of {batch}");
        let workers = Workers::start(nodes, partitions, batch).await;
        let outage = async {
            sleep(60 * SECOND).await;
            workers.is_down.set(false);
            sleep(30 * SECOND).await;
            workers.counts().await
        };
        let (left, dead) = tokio::select! {
            counts = outage => counts,
            _ = join_all((0..nodes).map(|first| workers.work(kind, first))) => unreachable!(),
        };
        assert!(left == 0 && dead <= 10, "{case}: {left} jobs are left, and {dead} are dead");
        assert_eq!(u64::from(workers.acknowledged.get()) + dead, u64::from(JOBS), "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_does_not_use_up_the_attempts_of_a_backlog() {
    for kind in [Kind::Stream, Kind::Pull, Kind::Expiry, Kind::Share] {
        survives_an_outage(kind).await;
    }
}

/// Fails these jobs without a backoff.
async fn fail(broker: &Broker, jobs: &[Delivery]) {
    let failure = |job| Settlement { delay: Some(Duration::ZERO), ..says(job, Outcome::Retry) };
    let failures = broker.settle(&context(), &group(), jobs.iter().map(failure).collect()).await.unwrap();
    assert!(failures.iter().all(Option::is_none));
}

async fn next_jobs(stream: &Receiver, records: usize) -> Vec<Delivery> {
    match stream.next(Room { records, bytes: 1 << 20 }).await.unwrap() {
        Event::Records(jobs) => jobs,
        other => panic!("{other:?}"),
    }
}

async fn stream_with(broker: &Broker, member: &str, options: StreamOptions) -> Receiver {
    broker.receive(&context(), Open { options, ..open(member, Vec::new()) }).await.unwrap()
}

async fn has_cause(broker: &Broker, cause: &str) -> bool {
    broker.explain_group(&context(), group()).await.unwrap().iter().any(|finding| finding.cause == cause)
}

/// A node with a backlog, of which the first ten jobs have just failed.
async fn node_with_open_breaker() -> Node {
    let node = node_after(Policy::default(), &[Step::Plain(100)]).await;
    fail(&node.broker, &take(&node.broker, 10).await).await;
    node
}

#[tokio::test(start_paused = true)]
async fn the_pause_doubles_and_a_waiting_worker_receives_each_probe_when_it_is_due() {
    for has_stream in [false, true] {
        let node = node_with_open_breaker().await;
        let stream = stream_with(&node.broker, "a", StreamOptions::default()).await;
        let next =
            async || if has_stream { next_jobs(&stream, 50).await } else { take(&node.broker, 50).await };
        for pause in [1, 2, 4, 8, 10, 10].map(Duration::from_secs) {
            let failed_at = node.broker.core.clock.monotonic();
            let probe = next().await;
            let waited = node.broker.core.clock.monotonic().since(failed_at) + SECOND / 100;
            assert!((pause..pause * 8 / 7).contains(&waited), "{waited:?} instead of {pause:?}");
            assert_eq!((probe.len(), probe[0].delivery_count), (1, 1));
            fail(&node.broker, &probe).await;
        }
        let labels = BreakerLabels { group: group().to_string(), scope: "queue" };
        let gauge = || node.broker.metrics().queue_breakers_open.get(&labels).map(|gauge| gauge.get());
        assert!(has_cause(&node.broker, cause::BREAKER_OPEN).await && gauge() == Some(1));
        acknowledge(&node.broker, &next().await).await;
        assert_eq!(next().await.len(), 50);
        assert!(!has_cause(&node.broker, cause::BREAKER_OPEN).await);
        until("the end of the series", async || gauge().is_none()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_probe_without_a_result_does_not_stall_the_queue() {
    let node = node_with_open_breaker().await;
    let released = take(&node.broker, 50).await;
    assert_eq!(take_now(&node.broker).await, NONE, "one probe at a time");
    assert_eq!(settle(&node.broker, says(&released[0], Outcome::Release)).await, None);
    assert_eq!(take_now(&node.broker).await.len(), 1);
    sleep(9 * SECOND).await;
    assert_eq!(take_now(&node.broker).await, NONE);
    sleep(3 * SECOND).await;
    assert_eq!(take_now(&node.broker).await.len(), 1, "the other one is still running");

    let node = node_with_open_breaker().await;
    sleep(620 * SECOND).await;
    assert_eq!(take_now(&node.broker).await.len(), 100, "old failures are forgotten");
}

#[tokio::test(start_paused = true)]
async fn a_crash_that_fails_many_jobs_costs_a_probe_but_no_pause() {
    let node = node_after(Policy::default(), &[Step::Plain(100)]).await;
    take(&node.broker, 50).await;
    sleep(Duration::from_millis(Policy::default().lease_ms + 200)).await;
    let probe = node.broker.pull(&context(), Pull { max_wait: Duration::ZERO, ..pull(100) }).await.unwrap();
    assert_eq!(probe.len(), 1);
    acknowledge(&node.broker, &probe).await;
    assert_eq!(take_now(&node.broker).await.len(), 99);
}

#[tokio::test(start_paused = true)]
async fn only_failed_attempts_in_a_row_open_the_breaker() {
    let snooze = Some(60 * SECOND);
    for (outcome, delay, opens) in [
        (Outcome::Retry, snooze, true),
        (Outcome::Reject, None, false),
        (Outcome::Release, snooze, false),
        (Outcome::Acknowledge, None, false),
    ] {
        let node = node_after(Policy::default(), &[Step::Plain(100)]).await;
        let jobs = take(&node.broker, 11).await;
        fail(&node.broker, &jobs[..9]).await;
        assert_eq!(settle(&node.broker, Settlement { delay, ..says(&jobs[9], outcome) }).await, None);
        assert_eq!(take_now(&node.broker).await.is_empty(), opens, "{outcome:?}");
        fail(&node.broker, &jobs[10..]).await;
        assert_eq!(take_now(&node.broker).await.is_empty(), outcome != Outcome::Acknowledge, "{outcome:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn jobs_that_always_fail_become_dead_letters_and_do_not_delay_a_new_job() {
    let node = node_after(Policy::default(), &[Step::Plain(12)]).await;
    let mut attempts = 0;
    while attempts < 12 * 5 {
        let jobs = take(&node.broker, 100).await;
        fail(&node.broker, &jobs).await;
        attempts += jobs.len();
        if attempts == 20 {
            append(&node, &[Vec::new()]).await;
            let new = timeout(2 * SECOND, take(&node.broker, 100)).await.unwrap();
            assert_eq!(offsets(&new), [12]);
            acknowledge(&node.broker, &new).await;
        }
    }
    until_letters(&node.broker, 12).await;
}

#[tokio::test(start_paused = true)]
async fn a_failing_tenant_does_not_pause_the_others_but_ten_do() {
    let node = node_after(Policy::default(), &[]).await;
    set(&node.broker, Setting::FairBy(header("tenant"))).await;
    append_all(&node, &vec![job("", "failing"); 100]).await;
    fail(&node.broker, &take(&node.broker, 50).await).await;
    assert!(has_cause(&node.broker, cause::TENANT_FAILING).await);
    append_all(&node, &vec![job("", "healthy"); 20]).await;
    let healthy = take(&node.broker, 100).await;
    assert_eq!(offsets(&healthy), (100..120).collect::<Vec<_>>());
    acknowledge(&node.broker, &healthy).await;
    assert_eq!(take_now(&node.broker).await, NONE, "only its own success resumes a tenant");
    acknowledge(&node.broker, &take(&node.broker, 100).await).await;
    let rest = take(&node.broker, 100).await;
    assert_eq!(rest.len(), 99);
    acknowledge(&node.broker, &rest).await;

    append_all(&node, &(0..20).map(|tenant| job("", &tenant.to_string())).collect::<Vec<_>>()).await;
    fail(&node.broker, &take(&node.broker, 10).await).await;
    assert_eq!(take_now(&node.broker).await, NONE);
}

#[tokio::test(start_paused = true)]
async fn a_failing_canary_does_not_pause_the_stable_workers() {
    let node = node_after(Policy::default(), &[Step::Plain(100)]).await;
    set(&node.broker, Setting::Canary("50%".parse().ok())).await;
    let canary = async |most| {
        let pull = Pull { side: Side::Canary, max_wait: Duration::ZERO, ..pull(most) };
        node.broker.pull(&context(), pull).await.unwrap()
    };
    fail(&node.broker, &canary(10).await).await;
    let stable = take(&node.broker, 100).await;
    assert!(stable.len() > 10);
    acknowledge(&node.broker, &stable).await;
    assert!(canary(10).await.is_empty() && has_cause(&node.broker, cause::BREAKER_OPEN).await);
}

#[tokio::test(start_paused = true)]
async fn a_broken_worker_is_paused_among_healthy_ones_and_its_stream_reports_that() {
    let node = node_after(Policy::default(), &[Step::Plain(100)]).await;
    let options = StreamOptions { report_breaker: true, ..StreamOptions::default() };
    let (broken, healthy) = (
        stream_with(&node.broker, "broken", options).await,
        stream_with(&node.broker, "healthy", options).await,
    );
    for _ in 0..2 {
        acknowledge(&node.broker, &next_jobs(&healthy, 5).await).await;
        fail(&node.broker, &next_jobs(&broken, 5).await).await;
    }
    let room = Room { records: 5, bytes: 1 << 20 };
    assert_eq!(
        broken.next(room).await,
        Ok(Event::Breaker(Some(BreakerPause { failures: 10, pause: SECOND })))
    );
    assert_eq!(next_jobs(&healthy, 5).await.len(), 5);
    let probe = next_jobs(&broken, 5).await;
    assert_eq!(probe.len(), 1);
    acknowledge(&node.broker, &probe).await;
    assert_eq!(broken.next(room).await, Ok(Event::Breaker(None)));
    assert_eq!(next_jobs(&broken, 5).await.len(), 5);
}

#[tokio::test(start_paused = true)]
async fn the_setting_and_the_options_of_a_worker_decide_whether_it_is_paused() {
    let library = StreamOptions { credit_limits: true, report_breaker: true, ..StreamOptions::default() };
    let own = |failures| {
        let breaker = TenantBreaker { failures, pause: SECOND, pause_max: SECOND };
        StreamOptions { tenant_breaker: Some(breaker), ..library }
    };
    let switch = |is_on| Setting::CircuitBreaker(Some(is_on));
    let sqs = || vec![Setting::OwnsDeadLetters(Some(true)), Setting::IsolateAfter(Some(0))];
    // Whether ten failures pause the worker, and whether they pause a pull.
    for (settings, options, expected) in [
        (vec![], library, (true, true)),
        (vec![switch(false)], library, (false, false)),
        (sqs(), library, (false, false)),
        ([sqs(), vec![switch(true)]].concat(), library, (true, true)),
        (vec![], StreamOptions { report_breaker: false, ..library }, (false, false)),
        (vec![], own(11), (false, false)),
        (vec![switch(false)], own(3), (true, false)),
    ] {
        let node = node_after(Policy::default(), &[Step::Plain(100)]).await;
        for setting in settings.clone() {
            set(&node.broker, setting).await;
        }
        let stream = stream_with(&node.broker, "a", options).await;
        fail(&node.broker, &next_jobs(&stream, 10).await).await;
        let is_paused = !matches!(stream.next(Room { records: 1, bytes: 1 }).await, Ok(Event::Records(_)));
        assert_eq!(
            (is_paused, take_now(&node.broker).await.is_empty()),
            expected,
            "{settings:?} {options:?}"
        );
    }
    let node = node_with_open_breaker().await;
    set(&node.broker, switch(false)).await;
    assert_eq!(take_now(&node.broker).await.len(), 100);
    assert!(!has_cause(&node.broker, cause::BREAKER_OPEN).await);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_finds_the_outage_and_its_end_by_itself() {
    let mut cluster = start(&["job"; 100]).await;
    let (leader, others) = leader_and_others(&cluster);
    fail(&others[0], &take(&others[0], 10).await).await;
    cluster.kill(leader);
    let jobs = take(&others[0], 10).await;
    assert_eq!(jobs.len(), 10);
    fail(&others[0], &jobs).await;
    let probe = take(&others[0], 100).await;
    assert_eq!((probe.len(), probe[0].delivery_count), (1, 1));
    acknowledge(&others[0], &probe).await;
    assert_eq!(take(&others[0], 100).await.len(), 99);
}
