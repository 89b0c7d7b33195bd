//! Compares a group with a map from offset to state, through seeks, replays, retention, late acknowledgements and leader changes.

use super::backlogs::{HOUR_MS, first_shard, summary, timed};
use super::filters::{keyed, set};
use super::jobs::{at, get, list};
use super::*;
use crate::admin::Trim;
use crate::forward::Component;
use crate::queue::admin::seek::SeekPartition;
use crate::testing::record;
use JobState::{Dead, Delayed, Deleted, Finished, Retrying, Running, Settled, Skipped, Waiting};
use Op::{
    Abandon, Acknowledge, AcknowledgeLate, Check, NewLeader, Pass, Postpone, Receive, Reject,
    RepeatAcknowledgements, Replay, Retry, RetryLater, Rewind, RunNow, Send, SendDelayed, SkipFirst,
    TrimFirst, WaitAnHour,
};
use flotilla_types::random::Seeded;
use flotilla_types::record::field::DELIVER_AT_MS;
use flotilla_types::topic::Retention;
use flotilla_types::{Clock, FeatureLevel, Random, Selector};

const HOUR: Duration = Duration::from_secs(3_600);

#[derive(Clone, Copy, Debug)]
enum Op {
    Send,
    SendDelayed,
    /// Leases all due jobs.
    Receive,
    /// These end the first delivery that is held.
    Acknowledge,
    Retry,
    RetryLater,
    Reject,
    /// Lets the lease of a due job expire, and acknowledges that delivery.
    Abandon,
    AcknowledgeLate,
    RepeatAcknowledgements,
    RunNow,
    Postpone,
    Replay,
    Rewind,
    SkipFirst,
    TrimFirst,
    /// Finishes a megabyte of other jobs, and waits until retention has emptied the log.
    Pass,
    WaitAnHour,
    NewLeader,
    Check,
}

#[derive(Clone, Copy, Debug)]
struct Expected {
    state: JobState,
    is_due: bool,
    has_failed: bool,
    /// Its producer's delay has not ended.
    is_early: bool,
    is_filler: bool,
}

impl Expected {
    const fn is_settled(self) -> bool {
        !matches!(self.state, Waiting | Delayed | Retrying | Running)
    }

    const fn wait(&mut self, is_due: bool, is_backoff: bool) {
        self.is_due = is_due;
        self.state = match (is_due || is_backoff, self.has_failed) {
            (false, _) => Delayed,
            (true, true) => Retrying,
            (true, false) => Waiting,
        };
    }
}

struct Model {
    node: Node,
    jobs: BTreeMap<u64, Expected>,
    held: Vec<Delivery>,
    expired: Vec<Delivery>,
    acknowledged: Vec<Delivery>,
    letters: usize,
    /// The failed attempts since the last acknowledgement.
    failures: u64,
    history: String,
}

impl Model {
    async fn start(seed: u64) -> Self {
        let mut config = crate::Config { retention_interval: Duration::from_secs(1), ..config() };
        config.queues.window = Some(2 + seed as usize % 5).filter(|_| seed % 2 == 1);
        let node = Node::start(config).await;
        node.await_level(FeatureLevel::LATEST).await;
        let retention = Some(Retention::For(Duration::from_secs(40)));
        node.topic("orders", 1, TopicSettings { retention, ..TopicSettings::default() }).await;
        let policy = Policy { lease_ms: 12 * HOUR_MS as u64, max_deliveries: 1_000, ..Policy::default() };
        configure(&node.broker, Policy { order_by_key: seed % 3 == 1, ..policy }).await;
        set(&node.broker, Setting::FairBy(Some(Selector::Key).filter(|_| seed % 3 == 2))).await;
        set(&node.broker, Setting::CircuitBreaker(Some(false))).await;
        let (jobs, held, expired, acknowledged) = Default::default();
        let history = format!("seed {seed}:");
        Self { node, jobs, held, expired, acknowledged, letters: 0, failures: 0, history }
    }

    fn log_start(&self) -> u64 {
        first_shard(&self.node.broker).progress().log_start.get()
    }

    fn job(&mut self, offset: Offset) -> &mut Expected {
        self.jobs.get_mut(&offset.get()).unwrap()
    }

    fn find(&self, is_selected: impl Fn(&Expected) -> bool) -> Vec<u64> {
        self.jobs.iter().filter(|(_, job)| is_selected(job)).map(|(offset, _)| *offset).collect()
    }

    fn due(&self) -> Vec<u64> {
        self.find(|job| job.is_due && matches!(job.state, Waiting | Retrying))
    }

    async fn send(&mut self, count: usize, is_early: bool, is_filler: bool) {
        let mut records = Vec::new();
        for offset in (self.jobs.len() as u64..).take(count) {
            let value = record(&vec![7; if is_filler { 100_000 } else { 1 }], None);
            let delay = timed(DELIVER_AT_MS, self.node.clock.wall() + HOUR_MS);
            records.push([value, keyed(&offset.to_string()), if is_early { delay } else { vec![] }].concat());
            let state = if is_early { Delayed } else { Waiting };
            self.jobs.insert(
                offset,
                Expected { state, is_due: !is_early, has_failed: false, is_early, is_filler },
            );
        }
        append(&self.node, &records).await;
    }

    async fn lease(&mut self, request: Pull) -> Vec<Delivery> {
        let deliveries = self.node.broker.pull(&context(), request).await.unwrap();
        assert!(!deliveries.is_empty(), "{}: {:?} are due", self.history, self.due());
        for delivery in &deliveries {
            assert!(self.due().contains(&delivery.offset.get()), "{}: {}", self.history, delivery.offset);
            self.job(delivery.offset).state = Running;
            self.expired.retain(|earlier| earlier.offset != delivery.offset);
        }
        deliveries
    }

    async fn receive(&mut self) {
        while !self.due().is_empty() {
            for delivery in self.lease(pull(100)).await {
                if self.job(delivery.offset).is_filler {
                    self.end(delivery, Acknowledge).await;
                } else {
                    self.held.push(delivery);
                }
            }
        }
        assert_eq!(take_now(&self.node.broker).await, [0_u64; 0], "{}", self.history);
    }

    async fn end(&mut self, delivery: Delivery, op: Op) {
        let (outcome, delay) = match op {
            Retry => (Outcome::Retry, Some(Duration::ZERO)),
            RetryLater => (Outcome::Retry, Some(HOUR)),
            Reject => (Outcome::Reject, None),
            _ => (Outcome::Acknowledge, None),
        };
        let refusal = settle(&self.node.broker, Settlement { delay, ..says(&delivery, outcome) }).await;
        assert_eq!(refusal, None, "{}", self.history);
        self.failures = if outcome == Outcome::Acknowledge { 0 } else { self.failures + 1 };
        let job = self.job(delivery.offset);
        job.has_failed = true;
        match outcome {
            Outcome::Retry => job.wait(delay != Some(HOUR), true),
            Outcome::Reject => {
                job.state = Dead;
                self.letters += 1;
                until_letters(&self.node.broker, self.letters).await;
                until("the end of the job", async || summary(&self.node.broker).await.depth.archiving == 0)
                    .await;
            }
            _ => {
                job.state = Finished;
                self.acknowledged.push(delivery);
            }
        }
    }

    async fn end_all(&mut self) {
        while let Some(delivery) = self.held.pop() {
            self.end(delivery, Retry).await;
        }
    }

    async fn abandon(&mut self) {
        let delivery = self.lease(Pull { lease: Some(Duration::from_secs(1)), ..pull(1) }).await.remove(0);
        until("the expiry", async || get(&self.node, delivery.offset.get()).await.state != Running).await;
        let job = self.job(delivery.offset);
        job.has_failed = true;
        job.wait(true, true);
        self.failures += 1;
        self.expired.push(delivery);
    }

    async fn replay(&mut self) {
        let broker = Arc::clone(&self.node.broker);
        let letter = until_letters(&broker, self.letters).await.remove(0);
        let offsets = vec![letter.stored_offset];
        let selection = LetterSelection { group: group(), topic: topic(), filter: String::new(), offsets };
        let mut run =
            broker.replay_dead_letters(&context(), selection, ReplayTo::Group, None, false).await.unwrap();
        let mut done = 0;
        while let Some(progress) = run.next().await {
            done = progress.unwrap().done;
        }
        if done == 0 {
            return assert!(letter.offset.get() < self.log_start(), "{}", self.history);
        }
        self.letters -= 1;
        self.acknowledged.retain(|delivery| delivery.offset != letter.offset);
        let job = self.job(letter.offset);
        job.has_failed &= !job.is_settled();
        if job.state != Running {
            job.wait(true, false);
        }
    }

    async fn seek(&self, to: u64, redeliver: bool) {
        let shard = first_shard(&self.node.broker).id();
        let request = SeekPartition { group: group(), shard, to: Offset(to), redeliver };
        self.node.broker.queues.call(request).await.unwrap();
    }

    async fn apply(&mut self, op: Op) {
        self.history += &format!(" {op:?}");
        let broker = Arc::clone(&self.node.broker);
        let first = self.find(|job| !job.is_settled()).first().copied();
        match op {
            Send | SendDelayed => self.send(1, matches!(op, SendDelayed), false).await,
            Receive => self.receive().await,
            Acknowledge | Retry | RetryLater | Reject if !self.held.is_empty() => {
                let delivery = self.held.remove(0);
                self.end(delivery, op).await;
            }
            Abandon if !self.due().is_empty() => self.abandon().await,
            AcknowledgeLate if !self.expired.is_empty() => {
                let delivery = self.expired.remove(0);
                self.end(delivery, Acknowledge).await;
            }
            RepeatAcknowledgements => {
                for delivery in &self.acknowledged {
                    let refusal = settle(&broker, says(delivery, Outcome::Acknowledge)).await;
                    assert_eq!(refusal, None, "{}: {}", self.history, delivery.offset);
                }
            }
            RunNow | Postpone => {
                let is_due = matches!(op, RunNow);
                let jobs = self.find(|job| !job.is_settled() && job.state != Running && job.is_due != is_due);
                let Some(&offset) = jobs.first() else { return };
                let due = Due::After(if is_due { Duration::ZERO } else { HOUR });
                let page = broker.reschedule_jobs(&context(), &at(offset), due).await.unwrap();
                assert_eq!(page.rescheduled, 1, "{}", self.history);
                self.job(Offset(offset)).wait(is_due, false);
            }
            Replay if self.letters > 0 => self.replay().await,
            Rewind if self.jobs.range(self.log_start()..).any(|(_, job)| job.is_settled()) => {
                self.end_all().await;
                self.seek(0, true).await;
                (self.acknowledged, self.expired) = Default::default();
                let log_start = self.log_start();
                for (_, job) in self.jobs.range_mut(log_start..) {
                    job.has_failed = false;
                    job.wait(!job.is_early, false);
                }
            }
            SkipFirst | TrimFirst => {
                // A replayed job that is trimmed becomes a dead letter again.
                let is_replayed = |offset| {
                    let is_replayed =
                        |queue: &flotilla_machine::queue::Queue| queue.replayed(offset).count() > 0;
                    read_queue(&first_shard(&broker), &group(), is_replayed).unwrap()
                };
                let Some(first) = first.map(Offset).filter(|first| !is_replayed(first.next())) else {
                    return;
                };
                if matches!(op, SkipFirst) {
                    self.seek(first.next().get(), false).await;
                } else {
                    let trim = Trim { topic: topic(), partition: PartitionId(0), before: Some(first.next()) };
                    assert!(broker.trim(&context(), vec![trim]).await.unwrap().is_empty());
                    self.acknowledged.retain(|delivery| delivery.offset > first);
                }
                self.job(first).state = if matches!(op, SkipFirst) { Skipped } else { Deleted };
                self.expired.retain(|delivery| delivery.offset != first);
                for delivery in self.held.extract_if(.., |delivery| delivery.offset == first) {
                    let refusal = settle(&broker, says(&delivery, Outcome::Acknowledge)).await;
                    assert_eq!(refusal, Some(Reason::InvalidRecordState), "{}", self.history);
                }
            }
            Pass => {
                for _ in 0..12 {
                    self.send(1, false, true).await;
                    self.receive().await;
                }
                until(&self.history, async || self.log_start() == self.jobs.len() as u64).await;
            }
            WaitAnHour => {
                self.end_all().await;
                self.node.skip(HOUR);
                for job in self.jobs.values_mut() {
                    job.is_early = false;
                    if !job.is_settled() {
                        job.wait(true, true);
                    }
                }
            }
            NewLeader => {
                for queue in broker.queues.local.all() {
                    broker.queues.forget_queue(&queue).await;
                }
            }
            Check => self.check().await,
            _ => {}
        }
    }

    /// Each job has its state, and each count equals its list.
    async fn check(&self) {
        let exact =
            async || Some(summary(&self.node.broker).await).filter(|found| found.depth.unscanned == 0);
        let found = until(&self.history, exact).await;
        let counts = found.jobs();
        for (state, count) in [
            (Waiting, counts.waiting),
            (Delayed, counts.delayed),
            (Retrying, counts.retrying),
            (Running, counts.running),
        ] {
            let listed = list(&self.node, ListJobs { states: vec![state], ..ListJobs::default() }).await;
            assert_eq!(listed, self.find(|job| job.state == state), "{}: {state:?}", self.history);
            assert_eq!(count, listed.len() as u64, "{}: {state:?} in {found:?}", self.history);
        }
        assert_eq!(counts.total(), self.find(|job| !job.is_settled()).len() as u64, "{}", self.history);
        assert_eq!(found.streak.failures, self.failures, "{}", self.history);
        for (offset, job) in &self.jobs {
            let state = get(&self.node, *offset).await.state;
            let is_gone =
                job.is_settled() && *offset < self.log_start() && matches!(state, Deleted | Settled);
            assert!(state == job.state || is_gone, "{}: {offset} is {state:?}, not {job:?}", self.history);
        }
    }
}

async fn run(seed: u64, ops: impl IntoIterator<Item = Op>) {
    let mut model = Model::start(seed).await;
    for op in ops.into_iter().chain([Check, WaitAnHour, Receive, Check]) {
        model.apply(op).await;
    }
}

/// In each order, with the usual window and with a tiny one.
async fn run_in_all_groups(ops: &[Op]) {
    for seed in 0..6 {
        run(seed, ops.iter().copied()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replay_takes_a_parked_job_instead_of_adding_a_second_one() {
    let ops = [Send, Receive, Reject, Rewind, Receive, RetryLater, Check, Replay, Receive, Acknowledge];
    run_in_all_groups(&ops).await;
}

#[tokio::test(start_paused = true)]
async fn a_replayed_job_that_is_rescheduled_counts_as_delayed() {
    run_in_all_groups(&[Send, Send, Receive, Reject, Replay, Check, Postpone]).await;
}

#[tokio::test(start_paused = true)]
async fn a_rewind_resets_the_due_time_of_a_parked_job() {
    run_in_all_groups(&[Send, Receive, Acknowledge, Send, Postpone, Check, Rewind, Check, Receive]).await;
}

#[tokio::test(start_paused = true)]
async fn retention_passes_a_leased_job() {
    run_in_all_groups(&[Send, Receive, Pass, NewLeader, Check, Retry]).await;
}

#[tokio::test(start_paused = true)]
async fn retention_passes_a_waiting_job_that_no_worker_has_read() {
    let mut model = Model::start(0).await;
    model.apply(Send).await;
    for _ in 0..12 {
        model.send(1, false, true).await;
    }
    for offset in 1..=12 {
        model.node.broker.cancel_records(&context(), &at(offset)).await.unwrap();
        model.job(Offset(offset)).state = JobState::Cancelled;
    }
    until("an empty log", async || model.log_start() == 13).await;
    for op in [Check, NewLeader, Receive, Acknowledge, Check] {
        model.apply(op).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_reports_the_failures_of_the_old_one() {
    let rejected = [[SendDelayed; 5], [Send; 5], [Receive, Reject, Reject, Reject, Check]].concat();
    run_in_all_groups(&[&rejected[..], &[NewLeader, Check, Acknowledge, Acknowledge, NewLeader]].concat())
        .await;
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgement_can_be_repeated_after_retention_has_passed_its_job() {
    let acknowledged = [SendDelayed, Pass, RunNow, Receive, Acknowledge, NewLeader, RepeatAcknowledgements];
    run_in_all_groups(&[&acknowledged[..], &[Pass, NewLeader, RepeatAcknowledgements]].concat()).await;
}

#[tokio::test(start_paused = true)]
async fn random_histories_match_the_model() {
    let frequent =
        [Send, SendDelayed, Receive, Acknowledge, Retry, RetryLater, Reject, Replay, NewLeader, Check];
    let rare = [Abandon, AcknowledgeLate, RunNow, Postpone, Rewind, SkipFirst, TrimFirst, Pass, WaitAnHour];
    let ops = [&frequent[..], &frequent, &rare, &[Send, Send, Receive, RepeatAcknowledgements]].concat();
    for seed in 0..12 {
        let random = Seeded::new(seed);
        run(seed, (0..80).map(|_| ops[random.below(ops.len() as u64) as usize])).await;
    }
}
