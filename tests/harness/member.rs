//! One member of a consumer group that goes on whatever happens, and remembers what it had and did.
//!
//! The same loop runs inside a test and in a process of its own ([`crate::member_process`]), so that it can be
//! killed and stopped.

use crate::history::{History, Operation, Stage};
use crate::workload::decode;
use flotilla_client::groups::{CommitOffset, GroupHandle, Listener, TopicPartition};
use flotilla_client::{Class, Client, ConsumedRecord, GroupConsumer, GroupOptions};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// How a member behaves.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Manner {
    /// Where the cluster is.
    pub endpoints: Vec<String>,
    /// Which group.
    pub group: String,
    /// What it reads; a single name that is no topic's but a pattern goes into `pattern`.
    pub topics: Vec<String>,
    /// Which topics it reads, if `topics` is empty.
    pub pattern: String,
    /// Static membership.
    pub instance: Option<String>,
    /// Commit what was processed this often; none = after each piece of work, and wait for it.
    pub auto_commit: Option<Duration>,
    /// How long each piece of work takes.
    pub work: Duration,
    /// Records of one piece of work.
    pub records: usize,
}

impl Manner {
    /// Commits by itself ten times a second, and works at once.
    pub fn of(endpoints: Vec<String>, group: &str, topic: &str) -> Self {
        Self {
            endpoints,
            group: group.to_owned(),
            topics: vec![topic.to_owned()],
            pattern: String::new(),
            instance: None,
            auto_commit: Some(Duration::from_millis(100)),
            work: Duration::ZERO,
            records: 500,
        }
    }
}

/// Where a member writes what happened to it.
pub trait Notes: Send + Sync + 'static {
    /// Now.
    fn note(&self, stage: Stage, operation: Operation);
}

/// A page of a history.
#[derive(Debug)]
pub struct Page {
    /// Which history.
    pub history: Arc<History>,
    /// Whose.
    pub process: u32,
}

impl Notes for Page {
    fn note(&self, stage: Stage, operation: Operation) {
        self.history.add(self.process, stage, operation);
    }
}

/// The number that stands for a partition in a history: topics end with their number, if there are several.
pub fn place(topic: &str, partition: u32) -> u32 {
    let digits = topic.trim_start_matches(|c: char| !c.is_ascii_digit());
    digits.parse::<u32>().unwrap_or(0) * 1000 + partition
}

struct Ear {
    notes: Arc<dyn Notes>,
}

fn places(partitions: &[TopicPartition]) -> Vec<u32> {
    partitions.iter().map(|p| place(p.topic.as_str(), p.partition.get())).collect()
}

impl Listener for Ear {
    fn assigned<'a>(&'a self, partitions: &'a [TopicPartition], group: &'a GroupHandle) -> BoxFuture<'a, ()> {
        let (id, epoch) = (group.group_id().to_owned(), group.member_epoch());
        self.notes.note(Stage::Ok, Operation::Owned { group: id, epoch, partitions: places(partitions) });
        Box::pin(async {})
    }

    fn revoked<'a>(&'a self, partitions: &'a [TopicPartition], group: &'a GroupHandle) -> BoxFuture<'a, ()> {
        self.released(partitions, group, false);
        Box::pin(async {})
    }

    fn lost<'a>(&'a self, partitions: &'a [TopicPartition], group: &'a GroupHandle) -> BoxFuture<'a, ()> {
        self.released(partitions, group, true);
        Box::pin(async {})
    }
}

impl Ear {
    fn released(&self, partitions: &[TopicPartition], group: &GroupHandle, lost: bool) {
        let (group, partitions) = (group.group_id().to_owned(), places(partitions));
        self.notes.note(Stage::Ok, Operation::Released { group, partitions, lost });
    }
}

/// Makes a member that does not read yet.
pub fn join(client: &Client, manner: &Manner, notes: Arc<dyn Notes>) -> GroupConsumer {
    let options = GroupOptions {
        instance_id: manner.instance.clone(),
        auto_commit: manner.auto_commit,
        poll_records: manner.records,
        commit_timeout: Duration::from_secs(10),
        ..GroupOptions::default()
    };
    let builder = client.group(&manner.group).options(options).listener(Arc::new(Ear { notes }));
    let builder = if manner.topics.is_empty() {
        builder.pattern(&manner.pattern)
    } else {
        builder.topics(&manner.topics)
    };
    builder.start().expect("a group, topics and options that are valid")
}

/// Reads until it is told to stop, or cannot go on.
pub async fn read(
    consumer: &mut GroupConsumer,
    manner: &Manner,
    notes: &dyn Notes,
    mut stopped: watch::Receiver<bool>,
) {
    let mut told = String::new();
    loop {
        let polled = tokio::select! {
            biased;
            _ = stopped.wait_for(|stopped| *stopped) => return,
            polled = consumer.poll(Duration::from_millis(500)) => polled,
        };
        match polled {
            Ok(records) if records.is_empty() => {
                // Shows why no records arrive.
                let state = format!("{:?}, trouble {:?}", consumer.state(), consumer.trouble());
                if state != told {
                    eprintln!("member {} of {}: {state}", consumer.member_id(), manner.group);
                    told = state;
                }
            }
            Ok(records) => work(consumer, manner, notes, &records).await,
            Err(error) => {
                eprintln!("member of {}: {error}", manner.group);
                if error.class() == Class::Fatal {
                    return;
                }
            }
        }
    }
}

async fn work(consumer: &GroupConsumer, manner: &Manner, notes: &dyn Notes, records: &[ConsumedRecord]) {
    let Some(last) = records.last() else { return };
    if !manner.work.is_zero() {
        tokio::time::sleep(manner.work).await;
    }
    let (partition, group) = (place(last.topic.as_str(), last.partition.get()), manner.group.clone());
    // A claim only if it had the partition in one and the same epoch before and after.
    let before = consumer.member_epoch();
    let owned = consumer.assignment().iter().any(|p| p.topic == last.topic && p.partition == last.partition);
    let epoch = if owned && consumer.member_epoch() == before { before } else { 0 };
    let done = records.iter().map(|r| (r.offset.get(), r.value.as_deref().map_or(0, decode))).collect();
    notes.note(Stage::Ok, Operation::Processed { group: group.clone(), epoch, partition, records: done });
    if manner.auto_commit.is_none() {
        let next = last.offset.next();
        let operation = Operation::Committed { group, partition, offset: Some(next.get()) };
        notes.note(Stage::Invoke, operation.clone());
        let offset = CommitOffset::new(last.topic.as_str(), last.partition, next);
        let stage = match consumer.commit_offsets(&[offset]).await {
            Ok(()) => Stage::Ok,
            Err(error) => {
                eprintln!("offset {next} of {}/{}: {error}", last.topic, last.partition);
                if error.is_outcome_unknown() { Stage::Unknown } else { Stage::Fail }
            }
        };
        notes.note(stage, operation);
    }
}

/// A member inside the test.
#[derive(Debug)]
pub struct Member {
    /// Its number in the history.
    pub process: u32,
    /// What it has.
    pub handle: GroupHandle,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Member {
    /// Joins and reads.
    #[expect(clippy::disallowed_methods, reason = "a member lives beside the test")]
    pub fn start(client: &Client, manner: &Manner, history: &Arc<History>, process: u32) -> Self {
        let notes = Arc::new(Page { history: Arc::clone(history), process });
        let mut consumer = join(client, manner, Arc::clone(&notes) as Arc<dyn Notes>);
        let handle = consumer.handle();
        let (stop, stopped) = watch::channel(false);
        let manner = manner.clone();
        let task = tokio::spawn(async move {
            read(&mut consumer, &manner, &*notes, stopped).await;
            consumer.mark_processed();
            if let Err(error) = consumer.close().await {
                eprintln!("member {process} did not leave in order: {error}");
            }
        });
        Self { process, handle, stop, task }
    }

    /// Leaves in order.
    pub async fn stop(self) {
        self.stop.send_replace(true);
        self.task.await.expect("members do not panic");
    }
}
