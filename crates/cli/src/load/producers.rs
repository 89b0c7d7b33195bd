//! The writing half: each record when it is due, each answer as it comes.

use super::check::Checks;
use super::mark::{Lane, Mark};
use super::measure::Measure;
use super::plan::{Plan, WINDOW_MAX, split};
use crate::exit::Failed;
use crate::send_target::SendTarget;
use crate::session::Session;
use crate::warnings::warn;
use flotilla_client::transactions::Ended;
use flotilla_client::{Client, Delivery, Producer, Record, TransactionOptions, TransactionalProducer};
use flotilla_types::PartitionId;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// Records that a run which cannot keep up sends before it looks at the time again.
const BURST: u64 = 1_000;
/// Producers that connect at the same time.
const CONNECTING_MAX: usize = 16;

/// When a record of the load has ended.
#[derive(Clone, Copy, Debug)]
pub enum Ends<'a> {
    /// When the cluster has acknowledged it to the producer.
    Stored,
    /// When a consumer has read it.
    Read,
    /// When a worker of a queue has settled it. Until then the record has its place in the producer's window.
    Worked(&'a Windows),
}

/// The windows of all producers and partitions, where workers free the places of records.
#[derive(Debug)]
pub struct Windows(BTreeMap<Lane, Arc<Semaphore>>);

impl Windows {
    /// With as many places as are planned.
    pub fn new(plan: &Plan) -> Self {
        let lanes = (0..plan.producers).flat_map(|producer| {
            (0..plan.partitions).map(move |partition| Lane { run: plan.run, producer, partition })
        });
        Self(lanes.map(|lane| (lane, window(plan))).collect())
    }

    /// A worker is done with a record.
    pub fn free(&self, lane: Lane) {
        if let Some(window) = self.0.get(&lane) {
            window.add_permits(1);
        }
    }
}

fn window(plan: &Plan) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(plan.window as usize))
}

/// One producer of a run. It outlives [`run`], so that its open transaction can be aborted.
pub struct Source {
    /// `None` with transactions, and after the run.
    plain: Option<Producer>,
    transactions: Option<Transactions>,
}

struct Transactions {
    producer: TransactionalProducer,
    commit_interval: Duration,
    /// The counted records of all committed transactions.
    committed: u64,
    /// The value of `committed` if the commit in flight succeeds.
    committing: Option<u64>,
}

/// A client for each producer, `first` among them: producers of one client would share its connections.
/// Connecting is not measured.
pub async fn connect(session: &Session, first: &Client, plan: &Plan) -> Result<Vec<Source>, Failed> {
    // The usual soft limit of 1,024 open files is too low for hundreds of clients.
    let files = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files });
    if let Some(limit) =
        getrlimit(Resource::Nofile).current.filter(|limit| *limit <= u64::from(plan.producers))
    {
        return Err(Failed::Usage(format!(
            "each of {} producers needs an open file per node, and the limit is {limit}; raise it with ulimit -n, or lower \
             --producers",
            plan.producers
        )));
    }
    let connect = |number| async move {
        let client = if number == 0 { first.clone() } else { session.client().await? };
        let Some((id, interval)) = &plan.transactions else {
            let producer = client.producer(plan.options.clone());
            producer.prepare(&plan.topic).await?;
            return Ok(Source { plain: Some(producer), transactions: None });
        };
        let options = TransactionOptions { producer: plan.options.clone(), ..TransactionOptions::default() };
        let producer =
            client.transactional_producer(format!("{id}-{number}")).options(options).start().await?;
        producer.prepare(&plan.topic).await?;
        let transactions =
            Transactions { producer, commit_interval: *interval, committed: 0, committing: None };
        Ok(Source { plain: None, transactions: Some(transactions) })
    };
    futures::stream::iter(0..plan.producers).map(connect).buffered(CONNECTING_MAX).try_collect().await
}

/// Aborts the open transactions and completes the commits in flight. Returns the number of committed records.
pub async fn end_transactions(sources: &mut [Source]) -> u64 {
    let each = sources.iter_mut().filter_map(|source| source.transactions.as_mut()).map(|state| async move {
        match state.producer.outcome().await {
            Ok(Ended::Committed) => return state.committing.unwrap_or(state.committed),
            Ok(_) => {}
            Err(error) => warn(&format!("a transaction may stay open until its timeout: {error}")),
        }
        state.committed
    });
    futures::future::join_all(each).await.into_iter().sum()
}

/// Sends all that is planned and waits until every record is acknowledged, or has failed.
pub async fn run(
    sources: &mut [Source],
    plan: &Plan,
    measure: &Measure,
    checks: &Checks,
    ends: Ends<'_>,
) -> Result<(), Failed> {
    let each =
        sources.iter_mut().zip(0..).map(|(source, number)| one(source, plan, measure, checks, ends, number));
    each.collect::<FuturesUnordered<_>>().try_collect().await
}

struct Waiting {
    due: Duration,
    sequence: u64,
    delivery: Delivery,
    place: OwnedSemaphorePermit,
}

/// One producer's records of one partition.
struct Sender<'a> {
    plan: &'a Plan,
    measure: &'a Measure,
    checks: &'a Checks,
    lane: Lane,
    sequence: u64,
    /// Records that were sent after the warm-up.
    counted: u64,
    window: Arc<Semaphore>,
    outlet: mpsc::Sender<Waiting>,
}

impl Sender<'_> {
    /// Sends a record that was due then (now, if nothing says when), once the window has room.
    async fn send(&mut self, to: SendTarget<'_>, due: Option<Duration>) -> Result<(), Failed> {
        let place = Arc::clone(&self.window).acquire_owned().await;
        let place = place.expect("the window is never closed");
        let due = due.unwrap_or_else(|| self.measure.elapsed());
        let sequence = self.sequence;
        self.sequence += 1;
        let mark = Mark { lane: self.lane, sequence, due_us: due.as_micros() as u64 };
        self.checks.sending(self.lane, sequence);
        self.measure.sent(due);
        let record = Record::new(mark.value(self.plan.size));
        match to.send(&self.plan.topic, Some(PartitionId(self.lane.partition)), record).await {
            Ok(delivery) => {
                self.counted += u64::from(self.measure.is_counted(due));
                let _ = self.outlet.send(Waiting { due, sequence, delivery, place }).await;
            }
            Err(error) => {
                self.checks.failed(self.lane, sequence, error.is_outcome_unknown());
                self.measure.failed(error.is_outcome_unknown(), &error);
                if error.class() == flotilla_client::Class::Fatal {
                    return Err(Failed::from(error));
                }
            }
        }
        Ok(())
    }
}

/// One producer's lanes, and how far it is.
struct Senders<'a> {
    plan: &'a Plan,
    measure: &'a Measure,
    lanes: Vec<Sender<'a>>,
    /// When the run began.
    begun: Duration,
    /// Records of a paced run that were sent.
    sent: u64,
    /// This producer's share of `--records`.
    limit: u64,
}

async fn one(
    source: &mut Source,
    plan: &Plan,
    measure: &Measure,
    checks: &Checks,
    ends: Ends<'_>,
    number: u32,
) -> Result<(), Failed> {
    let (mut lanes, answers) = (Vec::new(), FuturesUnordered::new());
    for partition in 0..plan.partitions {
        let (outlet, inlet) = mpsc::channel(WINDOW_MAX as usize);
        let lane = Lane { run: plan.run, producer: number, partition };
        let window = match ends {
            Ends::Worked(Windows(windows)) => windows.get(&lane).cloned(),
            Ends::Stored | Ends::Read => None,
        };
        let window = window.unwrap_or_else(|| self::window(plan));
        lanes.push(Sender { plan, measure, checks, lane, sequence: 0, counted: 0, window, outlet });
        answers.push(hear(inlet, lane, plan.size, measure, checks, ends));
    }
    let limit = split(plan.records.unwrap_or(u64::MAX), plan.producers, number);
    let senders = Senders { plan, measure, lanes, begun: measure.elapsed(), sent: 0, limit };
    let sending = async {
        match (source.plain.take(), &mut source.transactions) {
            (Some(producer), _) => plainly(producer, senders).await,
            (None, Some(state)) => in_transactions(state, senders).await,
            (None, None) => unreachable!("a source runs once"),
        }
    };
    // Unlike `join_all`, this polls only the lanes that were woken.
    let (sent, ()) = tokio::join!(sending, answers.collect::<()>());
    sent
}

async fn plainly(producer: Producer, mut senders: Senders<'_>) -> Result<(), Failed> {
    let sent = senders.until(SendTarget::Producer(&producer), Duration::MAX).await;
    // The deliveries count their own failures.
    producer.flush().await.ok();
    drop(senders);
    producer.close().await.ok();
    sent.map(drop)
}

/// Runs consecutive transactions. A record's latency ends at its acknowledgement, but only committed records are counted.
async fn in_transactions(state: &mut Transactions, mut senders: Senders<'_>) -> Result<(), Failed> {
    let measure = senders.measure;
    loop {
        let transaction = state.producer.begin().await?;
        let ended = senders
            .until(SendTarget::Transaction(&transaction), measure.elapsed() + state.commit_interval)
            .await?;
        let asked = measure.elapsed();
        let total = senders.lanes.iter().map(|lane| lane.counted).sum();
        state.committing = Some(total);
        transaction.commit().await?;
        (state.committed, state.committing) = (total, None);
        measure.committed(asked);
        if ended {
            return Ok(());
        }
    }
}

impl Senders<'_> {
    /// Sends until then; says whether that was all that is planned.
    async fn until(&mut self, to: SendTarget<'_>, then: Duration) -> Result<bool, Failed> {
        if self.plan.is_paced() {
            return self.paced(to, then).await;
        }
        let (plan, measure) = (self.plan, self.measure);
        let limit = self.limit;
        let share = |lane: Lane| split(limit, plan.partitions, lane.partition);
        let end = self.begun.saturating_add(plan.duration);
        let all = self.lanes.iter_mut().map(|sender| {
            let records = share(sender.lane);
            flat_out(sender, to, records, then.min(end))
        });
        all.collect::<FuturesUnordered<_>>().try_collect::<()>().await?;
        Ok(measure.elapsed() >= end || self.lanes.iter().all(|sender| sender.sequence >= share(sender.lane)))
    }

    /// Each record when it is due, whatever became of those before; partitions in turn.
    async fn paced(&mut self, to: SendTarget<'_>, then: Duration) -> Result<bool, Failed> {
        let (plan, measure, begun) = (self.plan, self.measure, self.begun);
        loop {
            let elapsed = measure.elapsed().saturating_sub(begun);
            if self.sent >= self.limit || elapsed >= plan.duration {
                return Ok(true);
            }
            if measure.elapsed() >= then {
                return Ok(false);
            }
            // An open loop that cannot keep up still ends when its time is up.
            let burst = plan.due(elapsed).min(self.sent + BURST).min(self.limit);
            while self.sent < burst {
                let turn = (self.sent + u64::from(self.lanes[0].lane.producer)) % self.lanes.len() as u64;
                self.lanes[turn as usize].send(to, Some(begun + plan.due_at(self.sent))).await?;
                self.sent += 1;
            }
            let next = (begun + plan.due_at(self.sent)).min(then).saturating_sub(measure.elapsed());
            if next.is_zero() {
                tokio::task::yield_now().await;
            } else {
                pause(next.min(Duration::from_millis(50))).await;
            }
        }
    }
}

/// One record after the other, as fast as the window lets them.
async fn flat_out(
    sender: &mut Sender<'_>,
    to: SendTarget<'_>,
    records: u64,
    until: Duration,
) -> Result<(), Failed> {
    while sender.sequence < records && sender.measure.elapsed() < until {
        sender.send(to, None).await?;
        // Nothing above waits while there is room, and answers have to be heard too.
        if sender.sequence.is_multiple_of(64) {
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

/// Waits more exactly than the runtime's timers, which tick each millisecond: their rounding would be a part
/// of every latency.
async fn pause(time: Duration) {
    #[expect(
        clippy::disallowed_methods,
        reason = "the load generator's pacing: a sleep, bounded, nothing else"
    )]
    let slept = tokio::task::spawn_blocking(move || std::thread::sleep(time));
    let _ = slept.await;
}

/// Hears how the records of a lane end, in the order they were sent.
async fn hear(
    mut inlet: mpsc::Receiver<Waiting>,
    lane: Lane,
    size: usize,
    measure: &Measure,
    checks: &Checks,
    ends: Ends<'_>,
) {
    while let Some(Waiting { due, sequence, delivery, place }) = inlet.recv().await {
        match delivery.await {
            Ok(stored) => {
                checks.acknowledged(lane, stored.offset);
                match ends {
                    Ends::Stored => measure.ended(due, size, lane.partition),
                    Ends::Read => {}
                    Ends::Worked(_) => place.forget(),
                }
            }
            Err(error) => {
                checks.failed(lane, sequence, error.is_outcome_unknown());
                measure.failed(error.is_outcome_unknown(), &error);
            }
        }
    }
}
