//! Workers of a queue group that remember what they were given and what came of it, and what is wrong with that.
//!
//! Some work inside a test ([`Workers`]). One in a process of its own keeps what it gets until it is killed ([`Keeper`]).

use crate::child;
use crate::cluster::Cluster;
use crate::workload::{decode, encode};
use flotilla_client::queue::admin::QueuePolicy;
use flotilla_client::queue::{BreakerOptions, LeasedRecord, QueueConsumer};
use flotilla_client::{Client, Error, Options, ProducerOptions, QueueOptions, Record};
use flotilla_testkit::{PROGRESS, until};
use flotilla_types::PartitionId;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Partition and offset.
pub type Place = (u32, u64);

/// What a worker says of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// It is done.
    Ack,
    /// This attempt failed.
    Retry,
    /// No attempt will do.
    Reject,
}

impl Verdict {
    /// What is kept with a dead letter.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Ack => "",
            Self::Retry => "out of order",
            Self::Reject => "spoilt",
        }
    }
}

/// How a hand-out ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ending {
    /// The worker ended without settling it.
    Kept,
    /// The worker's word counts.
    Settled(Verdict),
    /// The worker's word came too late.
    Refused,
    /// The settlement was repeated, and the leader did not know whether it had taken effect.
    Unconfirmed(Verdict),
}

/// One hand-out of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOut {
    /// Which record.
    pub place: Place,
    /// The number that its value stands for.
    pub value: u64,
    /// Stands for the delivery id, which no other hand-out may have.
    pub name: u64,
    /// The how-manieth attempt it is said to be.
    pub attempt: u32,
    /// How it ended.
    pub ending: Ending,
}

impl HandOut {
    fn of(record: &LeasedRecord) -> Self {
        let mut name = DefaultHasher::new();
        record.delivery_id().hash(&mut name);
        Self {
            place: (record.partition.get(), record.offset.get()),
            value: decode(record.value.as_deref().unwrap_or_default()),
            name: name.finish(),
            attempt: record.attempt(),
            ending: Ending::Kept,
        }
    }
}

/// How workers take part.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Part {
    /// Where the cluster is.
    pub endpoints: Vec<String>,
    /// Which group.
    pub group: String,
    /// What they take records of.
    pub topic: String,
    /// Records that one has in work at once.
    pub records: usize,
    /// How long each takes.
    pub work: Duration,
    /// So long after a worker's death its records come to others.
    pub lease: Duration,
}

impl Part {
    /// A hundred records at a time, each done at once.
    pub fn of(cluster: &Cluster, group: &str, topic: &str) -> Self {
        Self {
            endpoints: cluster.endpoints(),
            group: group.to_owned(),
            topic: topic.to_owned(),
            records: 100,
            work: Duration::ZERO,
            lease: Duration::from_secs(30),
        }
    }

    async fn join(&self) -> QueueConsumer {
        let client = Client::connect(self.endpoints.clone(), Options::default()).await;
        let options = QueueOptions {
            concurrency: self.records,
            lease: self.lease,
            settle_timeout: PROGRESS,
            close_timeout: PROGRESS,
            // The records that always fail are the last ones, and must not be delivered one per pause.
            breaker: BreakerOptions { failures: 0, ..BreakerOptions::default() },
            ..QueueOptions::default()
        };
        let builder = client.expect("a node answers").queue(&self.group).topics([self.topic.as_str()]);
        builder.options(options).start().expect("a group and a topic that are valid")
    }
}

/// Makes a group for a topic, or changes its policy.
pub async fn set_policy(client: &Client, group: &str, topic: &str, policy: &QueuePolicy) {
    let (admin, topics) = (client.admin(), [topic.to_owned()]);
    until("a policy", async || admin.update_queue_group(group, &topics, policy).await).await;
}

/// Writes these values, to each partition in turn. Gives where they are.
pub async fn fill(client: &Client, topic: &str, partitions: u32, values: Range<u64>) -> BTreeSet<Place> {
    const IN_FLIGHT: usize = 5_000;
    const VALUE_BYTES: usize = 100;
    let producer = &client.producer(ProducerOptions::default());
    let sent = futures::stream::iter(values).map(|value| async move {
        let partition = PartitionId((value % u64::from(partitions)) as u32);
        let delivery = producer.send_to(topic, partition, Record::new(encode(value, VALUE_BYTES))).await?;
        let stored = delivery.await?;
        Ok::<Place, Error>((stored.partition.get(), stored.offset.get()))
    });
    sent.buffer_unordered(IN_FLIGHT).try_collect().await.expect("nothing fails while records are written")
}

/// Workers inside a test, each with connections of its own.
#[derive(Debug)]
pub struct Workers {
    part: Part,
    hand_outs: Arc<Mutex<Vec<HandOut>>>,
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

impl Workers {
    /// Starts so many. `judge` says what becomes of a record, by the number of its value.
    pub async fn start(part: &Part, count: usize, judge: fn(u64) -> Verdict) -> Self {
        let (stop, stopped) = watch::channel(false);
        let mut workers = Self { part: part.clone(), hand_outs: Arc::default(), stop, tasks: JoinSet::new() };
        for _ in 0..count {
            let (worker, time) = (part.join().await, part.work);
            let hand_outs = Arc::clone(&workers.hand_outs);
            workers.tasks.spawn(work(worker, time, judge, hand_outs, stopped.clone()));
        }
        workers
    }

    /// Hand-outs that are over.
    pub fn count(&self) -> usize {
        self.hand_outs.lock().len()
    }

    /// Waits until so many more hand-outs are over.
    pub async fn handle(&self, more: usize) {
        let before = self.count();
        until("work on records", async || {
            let done = self.count() - before;
            if done >= more { Ok(()) } else { Err(format!("{done} of {more} hand-outs are over")) }
        })
        .await;
    }

    /// Waits until each record is settled, for as long as the workers get on.
    pub async fn finish(&self, client: &Client) {
        const PAUSE: Duration = Duration::from_millis(200);
        let mut is_done = false;
        while !is_done {
            let before = self.count();
            tokio::time::sleep(PAUSE).await;
            is_done = until("the end of the work", async || match unsettled(client, &self.part).await {
                Ok(0) => Ok(true),
                Ok(_) if self.count() > before => Ok(false),
                Ok(left) => Err(format!("{left} records are not settled")),
                Err(error) => Err(error.to_string()),
            })
            .await;
        }
    }

    /// Ends them in order, and gives all they were given.
    pub async fn stop(mut self) -> Vec<HandOut> {
        self.stop.send_replace(true);
        while let Some(ended) = self.tasks.join_next().await {
            ended.expect("workers do not panic");
        }
        std::mem::take(&mut *self.hand_outs.lock())
    }
}

/// Records that the group has not settled. A partition whose leader cannot be asked is an error.
pub(crate) async fn unsettled(client: &Client, part: &Part) -> Result<u64, Error> {
    let stats = client.admin().queue_stats(&part.group, Some(&part.topic)).await?;
    stats.into_iter().map(|partition| partition.depth.map(|depth| depth.total())).sum()
}

async fn work(
    mut worker: QueueConsumer,
    time: Duration,
    judge: fn(u64) -> Verdict,
    hand_outs: Arc<Mutex<Vec<HandOut>>>,
    mut stopped: watch::Receiver<bool>,
) {
    const POLL: Duration = Duration::from_millis(200);
    let mut in_work = FuturesUnordered::new();
    loop {
        tokio::select! {
            _ = stopped.changed() => break,
            records = worker.receive_up_to(usize::MAX, POLL) => match records {
                Ok(records) => in_work.extend(records.into_iter().map(|record| process(record, time, judge))),
                Err(error) => eprintln!("a worker of {}: {error}", worker.group_id()),
            },
            Some(hand_out) = in_work.next(), if !in_work.is_empty() => hand_outs.lock().push(hand_out),
        }
    }
    while let Some(hand_out) = in_work.next().await {
        hand_outs.lock().push(hand_out);
    }
    worker.close().await.expect("everything was settled");
}

async fn process(record: LeasedRecord, time: Duration, judge: fn(u64) -> Verdict) -> HandOut {
    if !time.is_zero() {
        tokio::time::sleep(time).await;
    }
    let hand_out = HandOut::of(&record);
    let verdict = judge(hand_out.value);
    let settling = match verdict {
        Verdict::Ack => record.ack(),
        Verdict::Retry => record.retry(verdict.reason()),
        Verdict::Reject => record.reject(verdict.reason()),
    };
    let ending = match settling.await {
        Ok(()) => Ending::Settled(verdict),
        Err(error) if error.is_settlement_unconfirmed() => Ending::Unconfirmed(verdict),
        Err(error) => {
            eprintln!("record {:?}, attempt {}: {error}", hand_out.place, hand_out.attempt);
            Ending::Refused
        }
    };
    HandOut { ending, ..hand_out }
}

/// A worker's process, which settles nothing. Dropped, it is killed.
#[derive(Debug)]
pub struct Keeper {
    child: Child,
    kept: Arc<Mutex<Vec<HandOut>>>,
    reader: Option<JoinHandle<()>>,
}

impl Keeper {
    /// Starts `program` (`flotilla-test-worker`).
    pub fn start(program: &str, part: &Part) -> Self {
        let argument = serde_json::to_string(part).expect("a part is JSON");
        let (child, lines) = child::program(program, &argument, Stdio::inherit());
        let kept: Arc<Mutex<Vec<HandOut>>> = Arc::default();
        let into = Arc::clone(&kept);
        // The last line of a killed process may be cut.
        let hand_outs = lines.filter_map(|line| serde_json::from_str(&line).ok());
        let read = move || hand_outs.for_each(|hand_out| into.lock().push(hand_out));
        Self { child, kept, reader: Some(std::thread::spawn(read)) }
    }

    /// Waits until it has so many records.
    pub async fn has(&self, records: usize) {
        until("hand-outs to one worker", async || {
            let kept = self.kept.lock().len();
            if kept >= records { Ok(()) } else { Err(format!("it has {kept} of {records} records")) }
        })
        .await;
    }

    /// SIGKILL. Gone when this returns; gives what it had.
    pub fn kill(mut self) -> Vec<HandOut> {
        self.child.kill().ok();
        self.child.wait().ok();
        if let Some(reader) = self.reader.take() {
            reader.join().expect("readers do not panic");
        }
        std::mem::take(&mut *self.kept.lock())
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// The whole program of a [`Keeper`].
pub async fn keep(part: &Part) -> std::io::Result<()> {
    let mut worker = part.join().await;
    let mut kept = Vec::new();
    loop {
        let record = worker.receive().await.map_err(std::io::Error::other)?;
        println!("{}", serde_json::to_string(&HandOut::of(&record))?);
        kept.push(record);
    }
}

/// What is known after a run.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// Every record that there is.
    pub records: BTreeSet<Place>,
    /// Every hand-out.
    pub hand_outs: Vec<HandOut>,
    /// A leader died. The next one cannot confirm an acknowledgement that a worker repeats.
    pub leader_died: bool,
}

/// What is wrong, in words: each record is to be acknowledged once, and each hand-out told from all others.
pub fn check(facts: &Facts) -> Vec<String> {
    let mut found = Vec::new();
    let mut names = HashSet::new();
    let mut acknowledged: BTreeMap<Place, u32> = facts.records.iter().map(|place| (*place, 0)).collect();
    let mut unconfirmed = BTreeSet::new();
    for HandOut { place, name, ending, .. } in &facts.hand_outs {
        if *ending == Ending::Unconfirmed(Verdict::Ack) {
            unconfirmed.insert(*place);
        }
        if !names.insert(name) {
            found.push(format!("record {place:?} was handed out twice under one delivery id"));
        }
        match acknowledged.get_mut(place) {
            Some(times) => *times += u32::from(*ending == Ending::Settled(Verdict::Ack)),
            None => found.push(format!("record {place:?} was handed out, and there is none")),
        }
    }
    let wrong = acknowledged.into_iter().filter(|(place, times)| match times {
        0 => !(facts.leader_died && unconfirmed.contains(place)),
        1 => false,
        _ => true,
    });
    found.extend(wrong.map(|(place, times)| format!("record {place:?} was acknowledged {times} times")));
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hand_out(offset: u64, name: u64, ending: Ending) -> HandOut {
        HandOut { place: (0, offset), value: offset, name, attempt: 1, ending }
    }

    /// Record 1 comes to a second worker.
    fn good() -> Facts {
        let done = Ending::Settled(Verdict::Ack);
        let hand_outs = vec![hand_out(0, 10, done), hand_out(1, 11, Ending::Kept), hand_out(1, 12, done)];
        Facts { records: [(0, 0), (0, 1)].into(), hand_outs, leader_died: false }
    }

    fn finding(change: impl FnOnce(&mut Facts)) -> String {
        crate::finding(good(), check, change)
    }

    #[test]
    fn a_record_that_nobody_has_done_is_found() {
        for ending in [Ending::Kept, Ending::Refused, Ending::Settled(Verdict::Retry)] {
            let told = finding(|facts| facts.hand_outs[2].ending = ending);
            assert_eq!(told, "record (0, 1) was acknowledged 0 times");
        }
        let never_handed_out = finding(|facts| _ = facts.records.insert((1, 0)));
        assert_eq!(never_handed_out, "record (1, 0) was acknowledged 0 times");
    }

    #[test]
    fn an_acknowledgement_is_never_confirmed_twice_and_is_unconfirmed_only_after_a_leader_died() {
        let twice = |facts: &mut Facts| facts.hand_outs[1].ending = Ending::Settled(Verdict::Ack);
        assert_eq!(finding(twice), "record (0, 1) was acknowledged 2 times");
        let after_a_death = finding(|facts| {
            twice(facts);
            facts.leader_died = true;
        });
        assert_eq!(after_a_death, "record (0, 1) was acknowledged 2 times");
        for (leader_died, expected) in [(true, ""), (false, "record (0, 1) was acknowledged 0 times")] {
            let found = finding(|facts| {
                facts.hand_outs[2].ending = Ending::Unconfirmed(Verdict::Ack);
                facts.leader_died = leader_died;
            });
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn hand_outs_that_cannot_be_told_apart_and_records_from_nowhere_are_found() {
        let told = finding(|facts| facts.hand_outs[2].name = 11);
        assert_eq!(told, "record (0, 1) was handed out twice under one delivery id");
        let told = finding(|facts| facts.hand_outs.push(hand_out(7, 13, Ending::Refused)));
        assert_eq!(told, "record (0, 7) was handed out, and there is none");
    }
}
