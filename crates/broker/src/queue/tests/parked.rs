//! Random histories with a tiny window, so that most jobs are parked. A model checks each delivery and each count.

use super::backlogs::{first_shard, summary, timed};
use super::classes::{header, job};
use super::filters::{keyed, set};
use super::*;
use crate::admin::Trim;
use crate::forward::Component;
use crate::queue::admin::seek::SeekPartition;
use flotilla_machine::queue::parked::{Key, Verifier};
use flotilla_types::random::Seeded;
use flotilla_types::record::field::DELIVER_AT_MS;
use flotilla_types::{Clock, Random, TimestampMs};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Order {
    Log,
    Key,
    Ranked,
}

#[derive(Clone, Copy, Debug)]
struct Model {
    key: u64,
    priority: u64,
    tenant: u64,
    /// The producer's delivery time, and the end of the present delay.
    deliver_at: TimestampMs,
    due: TimestampMs,
    is_settled: bool,
}

struct History {
    node: Node,
    random: Seeded,
    order: Order,
    jobs: Vec<Model>,
    held: Vec<Delivery>,
    log_start: usize,
    case: String,
}

impl History {
    async fn start(seed: u64) -> Self {
        let mut config = config();
        config.queues.window = Some(2 + seed as usize % 5);
        let node = Node::start(config).await;
        node.topic("orders", 1, TopicSettings::default()).await;
        let (random, case) = (Seeded::new(seed), format!("seed {seed}"));
        let mut history =
            Self { node, random, order: Order::Log, jobs: Vec::new(), held: Vec::new(), log_start: 0, case };
        history.reorder([Order::Log, Order::Key, Order::Ranked][seed as usize % 3]).await;
        history
    }

    fn broker(&self) -> &Arc<Broker> {
        &self.node.broker
    }

    async fn reorder(&mut self, order: Order) {
        let policy =
            Policy { lease_ms: 12 * 3_600_000, max_deliveries: 1_000, max_in_flight: 6, ..Policy::default() };
        configure(self.broker(), policy.clone()).await;
        let selector = |name| header(name).filter(|_| order == Order::Ranked);
        set(self.broker(), Setting::PriorityBy(selector("priority"))).await;
        set(self.broker(), Setting::FairBy(selector("tenant"))).await;
        configure(self.broker(), Policy { order_by_key: order == Order::Key, ..policy }).await;
        self.order = order;
    }

    async fn produce(&mut self) {
        let mut records = Vec::new();
        for _ in 0..=self.random.below(12) {
            let (key, priority) = (self.random.below(5), 3 + self.random.below(2));
            let delay = self.random.below(4).saturating_sub(2) as i64 * 60_000;
            let deliver_at = if delay > 0 { self.node.clock.wall() + delay } else { 0 };
            let delayed = if delay > 0 { timed(DELIVER_AT_MS, deliver_at) } else { Vec::new() };
            let tenant = self.random.below(20);
            records.push(
                [keyed(&key.to_string()), job(&priority.to_string(), &tenant.to_string()), delayed].concat(),
            );
            self.jobs.push(Model { key, priority, tenant, deliver_at, due: deliver_at, is_settled: false });
        }
        append(&self.node, &records).await;
    }

    fn is_held(&self, offset: usize) -> bool {
        self.held.iter().any(|held| held.offset.get() == offset as u64)
    }

    fn is_blocked(&self, offset: usize) -> bool {
        let blocks = |(other, job): (usize, &Model)| {
            job.key == self.jobs[offset].key
                && !job.is_settled
                && (other < offset || (other > offset && self.is_held(other)))
        };
        self.order == Order::Key && self.jobs.iter().enumerate().any(blocks)
    }

    /// The jobs that a worker may receive.
    fn available(&self) -> Vec<usize> {
        let now = self.node.clock.wall();
        let is_due = |offset: &usize| !self.jobs[*offset].is_settled && self.jobs[*offset].due <= now;
        (0..self.jobs.len())
            .filter(is_due)
            .filter(|offset| !self.is_held(*offset) && !self.is_blocked(*offset))
            .collect()
    }

    async fn receive(&mut self) {
        let available = self.available();
        if available.is_empty() || self.held.len() >= 6 {
            return assert_eq!(take_now(self.broker()).await, [0_u64; 0], "{}", self.case);
        }
        for delivery in take(self.broker(), 1 + self.random.below(3) as u32).await {
            let (offset, available) = (delivery.offset.get() as usize, self.available());
            assert!(available.contains(&offset), "{}: {offset} is not in {available:?}", self.case);
            let best = available.iter().map(|offset| self.jobs[*offset].priority).max();
            match self.order {
                Order::Log => assert_eq!(offset, available[0], "{}", self.case),
                Order::Ranked => {
                    let job = self.jobs[offset];
                    assert_eq!(Some(job.priority), best, "{}", self.case);
                    let class = |of: &Model| (of.tenant, of.priority, of.due);
                    let first = available.iter().find(|other| class(&self.jobs[**other]) == class(&job));
                    assert!(
                        job.due != 0 || first == Some(&offset),
                        "{}: {offset} before {first:?}",
                        self.case
                    );
                }
                Order::Key => {}
            }
            self.held.push(delivery);
        }
    }

    async fn finish(&mut self, may_fail: bool) {
        if self.held.is_empty() {
            return;
        }
        let delivery = self.held.swap_remove(self.random.below(self.held.len() as u64) as usize);
        let (job, delay) = (&mut self.jobs[delivery.offset.get() as usize], self.random.below(2) * 60);
        let settlement = if may_fail && self.random.below(3) == 0 {
            job.due = self.node.clock.wall() + delay as i64 * 1_000 - 1_000 * i64::from(delay == 0);
            Settlement { delay: Some(Duration::from_secs(delay)), ..says(&delivery, Outcome::Retry) }
        } else {
            job.is_settled = true;
            says(&delivery, Outcome::Acknowledge)
        };
        assert_eq!(settle(&self.node.broker, settlement).await, None, "{}", self.case);
    }

    async fn finish_all(&mut self) {
        while !self.held.is_empty() {
            self.finish(false).await;
        }
    }

    async fn change_key(&mut self) {
        self.finish_all().await;
        let (key, cancels) = (self.random.below(5), self.random.below(3) == 0);
        let target = JobSelector::Key(key.to_string().into_bytes());
        let mut request = JobSelection {
            group: group(),
            topic: topic(),
            target,
            validate_only: false,
            revoke_leases: false,
            page_token: String::new(),
        };
        let (mut changed, due) = (0, self.node.clock.wall() + self.random.below(2) as i64 * 60_000);
        loop {
            let (jobs, token) = if cancels {
                let page = self.broker().cancel_records(&context(), &request).await.unwrap();
                (page.counts.cancelled, page.next_page_token)
            } else {
                let page = self.broker().reschedule_jobs(&context(), &request, Due::At(due)).await.unwrap();
                (page.rescheduled, page.next_page_token)
            };
            (changed, request.page_token) = (changed + jobs, token);
            if request.page_token.is_empty() {
                break;
            }
        }
        let jobs = self.jobs.iter_mut().filter(|job| job.key == key && !job.is_settled);
        assert_eq!(
            jobs.map(|job| (job.is_settled, job.due) = (cancels, due)).count() as u64,
            changed,
            "{}",
            self.case
        );
    }

    async fn skip(&mut self) {
        self.finish_all().await;
        let to = self.log_start + self.random.below((self.jobs.len() - self.log_start) as u64 + 1) as usize;
        let (shard, redeliver) = (first_shard(self.broker()).id(), self.random.below(2) == 0);
        if self.random.below(3) == 0 {
            let trim = Trim { topic: topic(), partition: PartitionId(0), before: Some(Offset(to as u64)) };
            assert!(self.broker().trim(&context(), vec![trim]).await.unwrap().is_empty());
            self.log_start = to;
        } else if !redeliver || self.jobs[to..].iter().any(|job| job.is_settled) {
            self.broker()
                .queues
                .call(SeekPartition { group: group(), shard, to: Offset(to as u64), redeliver })
                .await
                .unwrap();
            for job in self.jobs[to..].iter_mut().filter(|_| redeliver) {
                (job.is_settled, job.due) = (false, job.deliver_at);
            }
        } else {
            return;
        }
        self.jobs[..to].iter_mut().for_each(|job| job.is_settled = true);
    }

    async fn check(&self) {
        let (available, acquired) = (self.available().len() as u64, self.held.len() as u64);
        let unsettled = self.jobs.iter().filter(|job| !job.is_settled).count() as u64;
        let found = summary(self.broker()).await;
        assert_eq!(
            (found.depth.total(), found.depth.acquired),
            (unsettled, acquired),
            "{}: {found:?}",
            self.case
        );
        assert!(
            found.depth.available.abs_diff(available) <= found.depth.unscanned,
            "{}: {available}, {found:?}",
            self.case
        );
        let first = self.jobs.iter().position(|job| !job.is_settled).unwrap_or(self.jobs.len());
        assert_eq!(found.start, Offset(first as u64), "{}", self.case);

        let shard = first_shard(self.broker());
        let parking =
            crate::queue::partition::read_queue(&shard, &group(), |queue| queue.parking().clone()).unwrap();
        shard.wait_until_stored(shard.progress().applied.unwrap().index).await;
        let ((from, to), mut verifier) = (Key::all(parking.id(), parking.id()), Verifier::default());
        let mut add = |key: &[u8], value: &[u8]| {
            verifier.add(key, value);
            true
        };
        self.broker()
            .core
            .serving()
            .unwrap()
            .store
            .scan_job_rows(shard.id(), &from[..]..&to[..], &mut add)
            .unwrap();
        assert_eq!(verifier.finish().as_ref(), Ok(parking.totals()), "{}", self.case);
    }

    async fn step(&mut self) {
        match self.random.below(40) {
            0..=5 => self.produce().await,
            6..=19 => self.receive().await,
            20..=31 => self.finish(true).await,
            32 | 33 => self.node.skip(Duration::from_secs(35)),
            34 => self.change_key().await,
            35 => self.skip().await,
            36 => {
                self.finish_all().await;
                self.reorder([Order::Log, Order::Key, Order::Ranked][self.random.below(3) as usize]).await;
            }
            // The partition's next user starts as a new leader does.
            37 => {
                for queue in self.broker().queues.local.all() {
                    self.broker().queues.forget_queue(&queue).await;
                }
            }
            _ => self.check().await,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn parked_jobs_keep_their_order_their_times_and_their_counts() {
    let mut parked = 0;
    for seed in 0..24 {
        let mut history = History::start(seed).await;
        for _ in 0..200 {
            history.step().await;
            parked += super::deep::parked(history.broker());
        }
        history.node.skip(Duration::from_secs(120));
        while history.jobs.iter().any(|job| !job.is_settled) {
            history.receive().await;
            history.finish_all().await;
        }
        history.check().await;
    }
    assert!(parked > 20_000, "few jobs were parked: {parked}");
}
