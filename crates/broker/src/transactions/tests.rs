//! Transactions on a cluster: seen whole or not at all, whichever node dies.

mod causes;
mod eviction;
mod kafka_producers;
mod links;
mod members;
mod operator;
mod readers;
mod scale;

use super::request::State;
use super::*;
use crate::admin::CreateTopic;
use crate::fetch::{self, FetchedPartition, Isolation};
use crate::forward::RequestError;
use crate::groups::{CommitOffsets, FetchOffsets};
use crate::produce;
use crate::testing::{Cluster, batch, context, create, fetch_request, offset_commit};
use flotilla_types::error::Describe;
use flotilla_types::{
    GroupId, NodeId, PartitionId, ProducerEpoch, ProducerId, ProducerStamp, Reason, Sequence, TopicName,
    TransactionalId,
};
use std::time::Duration;

fn id(name: &str) -> TransactionalId {
    TransactionalId::new(name).unwrap()
}

fn topic() -> TopicName {
    TopicName::new("orders").unwrap()
}

fn group() -> GroupId {
    GroupId::new("g").unwrap()
}

async fn start(partition_count: u32) -> Cluster {
    let cluster = Cluster::start(3, |_| ()).await;
    let topic = CreateTopic { partition_count, replication_factor: 3, ..create("orders") };
    cluster.broker(NodeId(1)).create_topic(&context(), topic).await.unwrap();
    cluster
}

fn init(name: &str) -> InitProducer {
    InitProducer { id: id(name), timeout: None, claim: None, request: 0 }
}

async fn hold(cluster: &Cluster, by: NodeId, name: &str) -> Holder {
    let (producer, epoch) = cluster.broker(by).init_transactional(&context(), init(name)).await.unwrap();
    Holder { id: id(name), producer, epoch }
}

/// A batch of a transaction, not checked yet.
fn request(holder: &Holder, partition: u32, sequence: u64, values: &[&str]) -> produce::Request {
    let stamp = ProducerStamp { id: holder.producer, epoch: holder.epoch, base_sequence: Sequence(sequence) };
    let mut request = batch(&topic(), values, Some(stamp));
    request.partition = PartitionId(partition);
    request.transactional_id = Some(holder.id.clone());
    request.header.transactional = true;
    request.has_checksum = false;
    request
}

/// Sends to the partition's leader, until the answer is not about leadership.
async fn send(cluster: &Cluster, request: produce::Request) -> Result<produce::Answer, produce::Error> {
    let patient = async {
        loop {
            for broker in cluster.brokers() {
                let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
                match broker.produce(&context(), request.clone(), permit).await.await {
                    Err(error) if error.describe().reason == Reason::NotLeader => {}
                    Err(error) if error.describe().reason == Reason::LeaderNotAvailable => {}
                    Err(error) if error.describe().reason == Reason::CoordinatorLoading => {}
                    answer => return answer,
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), patient).await.expect("an answer")
}

async fn fetch(cluster: &Cluster, partition: u32, isolation: Isolation) -> FetchedPartition {
    let patient = async {
        loop {
            for broker in cluster.brokers() {
                let request = fetch::Request { isolation, ..fetch_request(&[(&topic(), partition, 0)]) };
                let fetched = broker.fetch(&context(), request).await.unwrap().partitions.remove(0);
                if fetched.error.is_none() {
                    return fetched;
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), patient).await.expect("an answer")
}

/// Records that readers of a partition are given: how many, and up to where.
async fn seen(cluster: &Cluster, partition: u32, isolation: Isolation) -> (u32, u64) {
    let fetched = fetch(cluster, partition, isolation).await;
    (fetched.batches.iter().map(|b| b.header.record_count).sum(), fetched.next_offset.get())
}

async fn until_seen(cluster: &Cluster, partition: u32, records: u32, end: u64) {
    let check = async || {
        let now = seen(cluster, partition, Isolation::ReadCommitted).await;
        (now == (records, end)).then_some(()).ok_or(format!("it shows {now:?}"))
    };
    flotilla_testkit::until(&format!("{records} records up to {end} in partition {partition}"), check).await;
}

fn reason<T: std::fmt::Debug, E: Describe + std::fmt::Debug>(answer: Result<T, E>) -> Reason {
    answer.unwrap_err().describe().reason
}

async fn end(cluster: &Cluster, by: NodeId, holder: &Holder, commit: bool) -> Result<Holder, Error> {
    let ended = cluster.broker(by).end_transaction(&context(), holder.clone(), commit).await;
    ended.map(|(producer, epoch)| Holder { producer, epoch, ..holder.clone() })
}

#[tokio::test(start_paused = true)]
async fn what_is_committed_is_seen_whole_and_what_is_aborted_never() {
    let cluster = start(2).await;
    let by = NodeId(2);
    let first = hold(&cluster, by, "copier").await;
    for partition in [0, 1] {
        let appended = send(&cluster, request(&first, partition, 0, &["a", "b"])).await.unwrap();
        assert_eq!(appended.base_offset.get(), 0);
        let again = send(&cluster, request(&first, partition, 0, &["a", "b"])).await.unwrap();
        assert!(again.duplicate);
        send(&cluster, request(&first, partition, 2, &["c"])).await.unwrap();
        assert_eq!(seen(&cluster, partition, Isolation::ReadCommitted).await, (0, 0));
        assert_eq!(seen(&cluster, partition, Isolation::ReadUncommitted).await, (3, 3));
    }
    let open = cluster.broker(by).get_transaction(&context(), id("copier")).await.unwrap();
    let both = vec![(topic(), PartitionId(0)), (topic(), PartitionId(1))];
    assert_eq!((open.state, open.partitions), (State::Ongoing, both));
    let second = end(&cluster, by, &first, true).await.unwrap();
    assert_eq!(second.epoch, first.epoch.next());
    until_seen(&cluster, 0, 3, 3).await;
    until_seen(&cluster, 1, 3, 3).await;

    // The next one at once, on the same id: it waits for the end of the one before where it must.
    send(&cluster, request(&second, 0, 0, &["lost", "lost"])).await.unwrap();
    let third = end(&cluster, by, &second, false).await.unwrap();
    send(&cluster, request(&third, 0, 0, &["d"])).await.unwrap();
    // An end that comes again is answered as it was; the other way, or late, it touches nothing.
    assert_eq!(reason(end(&cluster, by, &second, true).await), Reason::InvalidProducerEpoch);
    end(&cluster, by, &third, true).await.unwrap();
    let again = end(&cluster, NodeId(1), &third, true).await.unwrap();
    assert_eq!(again.epoch, third.epoch.next());
    assert_eq!(reason(end(&cluster, by, &third, false).await), Reason::InvalidTxnState);
    until_seen(&cluster, 0, 4, 6).await;
    assert_eq!(seen(&cluster, 0, Isolation::ReadUncommitted).await, (6, 6));
    // What is late of a transaction that is over belongs to none.
    let late = reason(send(&cluster, request(&first, 1, 3, &["late"])).await);
    assert_eq!(late, Reason::InvalidProducerEpoch);
}

#[tokio::test(start_paused = true)]
async fn of_two_holders_one_goes_on_and_the_other_is_told() {
    let cluster = start(1).await;
    let old = hold(&cluster, NodeId(1), "copier").await;
    send(&cluster, request(&old, 0, 0, &["old"])).await.unwrap();
    let new = hold(&cluster, NodeId(3), "copier").await;
    assert_eq!(new.producer, old.producer);
    assert!(new.epoch > old.epoch);
    assert_eq!(reason(end(&cluster, NodeId(1), &old, true).await), Reason::ProducerFenced);
    let late = reason(send(&cluster, request(&old, 0, 1, &["old"])).await);
    assert_eq!(late, Reason::ProducerFenced);
    let claim = InitProducer { claim: Some((old.producer, old.epoch)), ..init("copier") };
    let claimed = cluster.broker(NodeId(1)).init_transactional(&context(), claim).await;
    assert_eq!(reason(claimed), Reason::ProducerFenced);
    send(&cluster, request(&new, 0, 0, &["new"])).await.unwrap();
    end(&cluster, NodeId(3), &new, true).await.unwrap();
    until_seen(&cluster, 0, 1, 2).await;
    // This producer's identity under an id that it does not hold.
    let foreign = Holder { id: id("other"), ..new.clone() };
    let refused = reason(send(&cluster, request(&foreign, 0, 0, &["x"])).await);
    assert_eq!(refused, Reason::ProducerStateExpired, "nobody holds that id");
    assert_eq!(reason(end(&cluster, NodeId(2), &foreign, true).await), Reason::ProducerStateExpired);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_takes_too_long_is_aborted_and_its_producer_is_told() {
    let cluster = start(1).await;
    let by = NodeId(2);
    for timeout in [Duration::from_nanos(1), Duration::from_secs(10 * 365 * 24 * 3600)] {
        let asked = InitProducer { timeout: Some(timeout), ..init("slow") };
        let refused = cluster.broker(by).init_transactional(&context(), asked).await;
        assert_eq!(reason(refused), Reason::InvalidArgument);
    }
    let asked = InitProducer { timeout: Some(Duration::from_millis(300)), ..init("slow") };
    let (producer, epoch) = cluster.broker(by).init_transactional(&context(), asked).await.unwrap();
    let holder = Holder { id: id("slow"), producer, epoch };
    send(&cluster, request(&holder, 0, 0, &["lost"])).await.unwrap();
    until_seen(&cluster, 0, 0, 1).await;
    assert_eq!(reason(end(&cluster, by, &holder, true).await), Reason::TransactionTimedOut);
    let late = reason(send(&cluster, request(&holder, 0, 1, &["late"])).await);
    assert_eq!(late, Reason::TransactionTimedOut);
    // It gives its old identity, and goes on.
    let claim = InitProducer { claim: Some((producer, epoch)), ..init("slow") };
    let (_, epoch) = cluster.broker(by).init_transactional(&context(), claim).await.unwrap();
    let holder = Holder { epoch, ..holder };
    send(&cluster, request(&holder, 0, 0, &["kept"])).await.unwrap();
    // An operator ends it.
    let page = ListTransactions { filter: "state=ONGOING topic=orders".to_owned(), ..Default::default() };
    let listed = cluster.broker(NodeId(1)).list_transactions(&context(), page).await.unwrap();
    assert_eq!(listed.transactions.iter().map(|t| t.id.clone()).collect::<Vec<_>>(), [id("slow")]);
    cluster.broker(by).abort_transaction(&context(), id("slow"), None).await.unwrap();
    assert_eq!(reason(end(&cluster, by, &holder, true).await), Reason::TransactionAbortable);
    until_seen(&cluster, 0, 0, 2).await;
    let missing = cluster.broker(by).get_transaction(&context(), id("nobody")).await;
    assert_eq!(reason(missing), Reason::NotFound);
}

#[tokio::test(start_paused = true)]
async fn a_decision_outlives_the_node_that_made_it() {
    let mut cluster = start(6).await;
    let coordinator = cluster.transaction_coordinator(&id("copier")).await;
    let by = *[NodeId(1), NodeId(2), NodeId(3)].iter().find(|node| **node != coordinator).unwrap();
    let mut holder = hold(&cluster, by, "copier").await;
    for partition in 0..6 {
        send(&cluster, request(&holder, partition, 0, &["a"])).await.unwrap();
    }
    // The coordinator's node, which leads some of the partitions as well, is gone as soon as it has decided.
    let ended = end(&cluster, by, &holder, true).await;
    cluster.kill(coordinator);
    holder = ended.unwrap();
    for partition in 0..6 {
        until_seen(&cluster, partition, 1, 1).await;
    }
    for partition in 0..6 {
        send(&cluster, request(&holder, partition, 0, &["b"])).await.unwrap();
    }
    let patient = async {
        loop {
            match end(&cluster, by, &holder, false).await {
                Ok(holder) => return holder,
                Err(error) => assert!(error.is_redirect() || error.is_outcome_unknown(), "{error}"),
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(30), patient).await.expect("an end");
    for partition in 0..6 {
        until_seen(&cluster, partition, 1, 2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_coordinator_that_dies_between_decision_and_markers_leaves_them_to_the_next() {
    let mut cluster = start(2).await;
    for (name, commit, records) in [("first", true, 1), ("second", false, 0)] {
        let name = format!("{name}-{}", cluster.brokers().count());
        let coordinator = cluster.transaction_coordinator(&id(&name)).await;
        let by = *cluster.ids().iter().find(|node| **node != coordinator).unwrap();
        let holder = hold(&cluster, by, &name).await;
        let before = seen(&cluster, 0, Isolation::ReadCommitted).await;
        for partition in [0, 1] {
            send(&cluster, request(&holder, partition, 0, &["a"])).await.unwrap();
        }
        // It decides, and writes no markers.
        let broker = cluster.broker(coordinator).clone();
        let shard = holder.id.coordinator(broker.routes().coordinators.len() as u32).unwrap();
        broker.transactions.local.state.lock().driven.insert((shard, holder.id.clone()));
        end(&cluster, by, &holder, commit).await.unwrap();
        let decided = cluster.broker(by).get_transaction(&context(), holder.id.clone()).await.unwrap();
        let expected = if commit { State::PrepareCommit } else { State::PrepareAbort };
        assert_eq!((decided.state, decided.partitions.len()), (expected, 2));
        assert_eq!(seen(&cluster, 0, Isolation::ReadCommitted).await, before);
        if commit {
            // Another leads, and does what was left.
            let shard = broker.transactions.transaction_coordinator(&holder.id).unwrap();
            shard.transfer_leadership(by).await.unwrap();
        } else {
            drop(broker);
            cluster.kill(coordinator);
        }
        for partition in [0, 1] {
            until_seen(&cluster, partition, before.0 + records, before.1 + 1).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_loses_its_leader_before_the_marker_gets_it_from_the_next() {
    let mut cluster = start(6).await;
    let coordinator = cluster.transaction_coordinator(&id("copier")).await;
    let holder = hold(&cluster, coordinator, "copier").await;
    for partition in 0..6 {
        send(&cluster, request(&holder, partition, 0, &["a"])).await.unwrap();
    }
    let other = *cluster.ids().iter().find(|node| **node != coordinator).unwrap();
    cluster.kill(other);
    let next = end(&cluster, coordinator, &holder, true).await.unwrap();
    for partition in 0..6 {
        until_seen(&cluster, partition, 1, 1).await;
    }
    // Late batches of it are refused by the present leader.
    for partition in 0..6 {
        let late = reason(send(&cluster, request(&holder, partition, 1, &["late"])).await);
        assert_eq!(late, Reason::InvalidProducerEpoch);
        send(&cluster, request(&next, partition, 0, &["b"])).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_answer_is_the_same_answer_again() {
    let cluster = start(1).await;
    let coordinator = cluster.transaction_coordinator(&id("copier")).await;
    let by = *[NodeId(1), NodeId(2), NodeId(3)].iter().find(|node| **node != coordinator).unwrap();
    cluster.lose_next_answer();
    let asked = InitProducer { request: 7, ..init("copier") };
    let (producer, epoch) = cluster.broker(by).init_transactional(&context(), asked).await.unwrap();
    assert_eq!(epoch, ProducerEpoch(0), "the second try did not fence the first");
    let holder = Holder { id: id("copier"), producer, epoch };
    send(&cluster, request(&holder, 0, 0, &["a"])).await.unwrap();
    cluster.lose_next_answer();
    let next = end(&cluster, by, &holder, true).await.unwrap();
    assert_eq!(next.epoch, ProducerEpoch(1));
    until_seen(&cluster, 0, 1, 1).await;
}

#[tokio::test(start_paused = true)]
async fn an_operators_abort_is_not_retried_after_a_lost_response() {
    let cluster = start(1).await;
    let coordinator = cluster.transaction_coordinator(&id("copier")).await;
    let by = *cluster.ids().iter().find(|node| **node != coordinator).unwrap();
    let holder = hold(&cluster, by, "copier").await;
    send(&cluster, request(&holder, 0, 0, &["a"])).await.unwrap();
    cluster.lose_next_answer();
    let failure =
        cluster.broker(by).abort_transaction(&context(), id("copier"), None).await.unwrap_err().describe();
    assert_eq!((failure.reason, failure.outcome_unknown), (Reason::RequestTimedOut, true));
    until_seen(&cluster, 0, 0, 1).await;
}

#[tokio::test(start_paused = true)]
async fn offsets_count_with_the_commit_and_not_before() {
    let cluster = start(1).await;
    let by = NodeId(2);
    let broker = cluster.broker(by);
    let mut holder = hold(&cluster, by, "copier").await;
    let plain =
        ProducerStamp { id: ProducerId(999_999), epoch: ProducerEpoch(0), base_sequence: Sequence(0) };
    send(&cluster, batch(&topic(), &["x", "y", "z"], Some(plain))).await.unwrap();
    let add = |holder: &Holder, offset: i64| TransactionOffsets {
        holder: holder.clone(),
        offsets: CommitOffsets {
            group: group(),
            member: None,
            number: 0,
            transaction: None,
            offsets: vec![offset_commit("orders", 0, offset)],
        },
    };
    let stored = async |require_stable| {
        let partitions = vec![("orders".to_owned(), 0)];
        let fetch = FetchOffsets { group: group(), partitions, member_epoch: None, require_stable };
        let fetched = broker.fetch_offsets(&context(), fetch).await.unwrap();
        let failed = fetched.errors.first().map(|failed| failed.failure.reason);
        (fetched.offsets.first().map(|found| found.offset), failed)
    };
    // The coordinator may not have heard yet where the partition's leader is; it says that the call is to be repeated.
    let added = async |holder: &Holder, offset: i64| loop {
        let failures = broker.add_offsets(&context(), add(holder, offset)).await.unwrap();
        match failures.first().map(|failed| failed.failure.reason) {
            Some(Reason::LeaderNotAvailable) => tokio::time::sleep(Duration::from_millis(10)).await,
            other => break assert_eq!(other, None, "{failures:?}"),
        }
    };
    added(&holder, 2).await;
    assert_eq!(stored(false).await, (None, None));
    assert_eq!(stored(true).await, (None, Some(Reason::UnstableOffsetCommit)));
    let found = broker.explain_group(&context(), group()).await.unwrap();
    assert!(found.iter().any(|f| f.cause == "OPEN_TRANSACTION" && f.detail.contains("copier")), "{found:?}");
    let until_stored = async |expected: i64| {
        while stored(true).await != (Some(expected), None) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let fenced = holder.clone();
    holder = end(&cluster, by, &holder, true).await.unwrap();
    tokio::time::timeout(Duration::from_secs(20), until_stored(2)).await.expect("it is decided");
    // What is aborted was never there, nor what comes from a transaction that is over.
    added(&holder, 3).await;
    end(&cluster, by, &holder, false).await.unwrap();
    tokio::time::timeout(Duration::from_secs(20), until_stored(2)).await.expect("it is decided");
    assert_eq!(reason(broker.add_offsets(&context(), add(&fenced, 3)).await), Reason::InvalidProducerEpoch);
    assert_eq!(stored(true).await, (Some(2), None));
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_contradicts_itself_is_refused() {
    let cluster = start(1).await;
    let holder = hold(&cluster, NodeId(1), "copier").await;
    let mut without_id = request(&holder, 0, 0, &["a"]);
    without_id.transactional_id = None;
    let mut plain = request(&holder, 0, 0, &["a"]);
    plain.header.transactional = false;
    let mut nobody = request(&holder, 0, 0, &["a"]);
    nobody.header.producer = None;
    for bad in [without_id, plain, nobody] {
        assert_eq!(reason(send(&cluster, bad).await), Reason::InvalidArgument);
    }
    assert_eq!(reason(send(&cluster, request(&holder, 0, 5, &["a"])).await), Reason::ProducerStateExpired);
    send(&cluster, request(&holder, 0, 0, &["a"])).await.unwrap();
    assert_eq!(reason(send(&cluster, request(&holder, 0, 5, &["a"])).await), Reason::OutOfOrderSequence);
    let other = Holder { id: id("other"), ..holder.clone() };
    let refused = send(&cluster, request(&other, 0, 1, &["a"])).await.unwrap_err().describe();
    assert_eq!(refused.reason, Reason::InvalidTxnState);
    assert!(!format!("{refused:?}").contains("copier"), "it names nobody else: {refused:?}");
    let mut inside = batch(&topic(), &["a"], request(&holder, 0, 1, &["a"]).header.producer);
    inside.partition = PartitionId(0);
    assert_eq!(reason(send(&cluster, inside).await), Reason::InvalidTxnState);
    let future = Holder { epoch: ProducerEpoch(9), ..holder.clone() };
    assert_eq!(reason(end(&cluster, NodeId(2), &future, true).await), Reason::InvalidProducerEpoch);
}
