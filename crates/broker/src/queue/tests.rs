//! Queue groups on a whole node, and on several.

mod acls;
mod ahead;
mod attempts;
mod backlogs;
mod breakers;
mod budget;
mod bursts;
mod canaries;
mod cancel;
mod changes;
mod classes;
mod compaction;
mod control;
mod creation;
mod dead_letters;
mod deep;
mod defaults;
mod deposed;
mod depth;
mod disks;
mod filters;
mod gaps;
mod input;
mod jobs;
mod kafka;
mod late;
mod leaders;
mod leases;
mod limits;
mod model;
mod names;
mod order;
mod owners;
mod parked;
mod passed;
mod pulls;
mod rates;
mod recovery;
mod redrives;
mod registry;
mod releases;
mod repeats;
mod retention;
mod spans;
mod starts;
mod sweeps;
mod transactions;
mod unique;
mod waiting;
mod waits;
mod whole;
mod workers;

use super::*;
use crate::Broker;
use crate::groups::CommitOffsets;
use crate::testing::{Node, batch, batch_of, body, config, context, offset_commit};
use flotilla_machine::Command as Entry;
use flotilla_machine::queue::{Command, Definition};
use flotilla_testkit::until;
use flotilla_types::error::Describe;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{Compression, GroupId, MemberId, Offset, PartitionId, Reason, TopicName, record};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(120);

fn topic() -> TopicName {
    TopicName::new("orders").unwrap()
}

fn group() -> GroupId {
    GroupId::new("workers").unwrap()
}

/// A node with a topic that has these records.
async fn node_with(values: &[&str]) -> Node {
    let node = Node::start(config()).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    if !values.is_empty() {
        node.produce(batch(&topic(), values, None)).await.unwrap();
    }
    node
}

/// Appends records that have more than a value.
async fn append(node: &Node, records: &[Vec<u8>]) {
    let batch = batch_of(&topic(), &body(records), records.len() as u32, Compression::None, None);
    node.produce(batch).await.unwrap();
}

async fn configure(broker: &Broker, policy: Policy) {
    let update = UpdateQueue { group: group(), topics: vec![topic()], changes: Vec::new(), policy };
    broker.update_queue_group(&context(), update).await.unwrap();
}

fn pull(max_records: u32) -> Pull {
    Pull { group: group(), topic: topic(), max_records, max_wait: SOON, side: Side::Stable, lease: None }
}

/// A worker opens a stream, and says which records it has.
fn open(member: &str, held: Vec<bytes::Bytes>) -> Open {
    let member = MemberId::new(member).ok();
    Open {
        group: group(),
        member,
        partitions: vec![(topic(), PartitionId(0))],
        held,
        filter: None,
        options: StreamOptions::default(),
    }
}

/// Records for a worker, once there are some.
async fn take(broker: &Broker, most: u32) -> Vec<Delivery> {
    let pulled = async || broker.pull(&context(), pull(most)).await.ok().filter(|taken| !taken.is_empty());
    until("records", pulled).await
}

/// What a worker gets that does not wait.
async fn take_now(broker: &Broker) -> Vec<u64> {
    let pull = Pull { max_wait: Duration::ZERO, ..pull(100) };
    offsets(&broker.pull(&context(), pull).await.unwrap())
}

fn offsets(deliveries: &[Delivery]) -> Vec<u64> {
    deliveries.iter().map(|delivery| delivery.offset.get()).collect()
}

fn says(delivery: &Delivery, outcome: Outcome) -> Settlement {
    Settlement { id: delivery.id.clone(), outcome, delay: None, reason: String::new(), unprocessed: false }
}

/// Why a settlement was refused; `None` = it was not.
async fn settle(broker: &Broker, settlement: Settlement) -> Option<Reason> {
    let answers = broker.settle(&context(), &group(), vec![settlement]).await.unwrap();
    assert_eq!(answers.len(), 1);
    answers[0].as_ref().map(|failure| failure.reason)
}

/// Makes a consumer group of the workers' name. Why not, if it is refused.
async fn make_consumer_group(broker: &Broker) -> Option<Reason> {
    let answered = async || {
        let offset = offset_commit("orders", 0, 0);
        let (member, transaction, offsets) = (None, None, vec![offset]);
        let commit = CommitOffsets { group: group(), member, number: 0, transaction, offsets };
        match broker.commit_offsets(&context(), commit).await.map_err(|error| error.describe().reason) {
            Ok(failures) => {
                assert_eq!(failures, []);
                Some(None)
            }
            Err(Reason::CoordinatorLoading) => None,
            Err(reason) => Some(Some(reason)),
        }
    };
    until("a coordinator", answered).await
}

async fn letters(broker: &Broker, filter: &str) -> Result<LetterPage, Error> {
    let list = ListLetters { filter: filter.to_owned(), ..ListLetters::default() };
    broker.list_dead_letters(&context(), &group(), &topic(), list).await
}

/// The dead letters, once there are so many.
async fn until_letters(broker: &Broker, count: usize) -> Vec<DeadLetter> {
    let found = async || letters(broker, "").await.ok().filter(|page| page.letters.len() >= count);
    let page = until("dead letters", found).await;
    assert_eq!((page.letters.len(), page.total), (count, count as u64));
    page.letters
}
