//! Stories of news and how a client takes them: a new leader is heard of by the watch and tried at once, a
//! member that was fenced is quiet, a revocation is acknowledged in time, a pause belongs to a holding.

use crate::mock::groups::GroupFault;
use crate::mock::{Fault, Mock, PROGRESS, TOPIC};
use flotilla_client::groups::{Event, GroupHandle, Listener, TopicPartition};
use flotilla_client::types::{Failure, PartitionId, Reason};
use flotilla_client::{Client, ConsumerOptions, Options, Position, ProducerOptions, Record};
use flotilla_testkit::eventually;
use futures::StreamExt;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::{Duration, Instant};

const P0: PartitionId = PartitionId(0);
const SOON: Duration = Duration::from_millis(200);
/// Longer than any client waits that gets the news.
const LONG: Duration = Duration::from_secs(25);

async fn connect(mock: &Mock) -> Client {
    Client::connect(mock.endpoints(), Options::default()).await.unwrap()
}

async fn fill(mock: &Mock, client: &Client, records: u32) {
    let producer = client.producer(ProducerOptions { batch_records: 10, ..ProducerOptions::default() });
    let partitions = mock.cluster.partitions.lock().len() as u32;
    for n in 0..records * partitions {
        let record = Record::new(n.to_string());
        drop(producer.send_to(TOPIC, PartitionId(n % partitions), record).await.unwrap());
    }
    producer.close().await.unwrap();
}

/// A leader dies with a batch on its way, and says before that it should be asked much later. The watch tells
/// of the new leader, and the batch is there at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_for_a_dead_leader_goes_to_the_new_one_as_soon_as_it_is_heard_of() {
    let mut mock = Mock::start(2, 1);
    let client = connect(&mock).await;
    let producer = client.producer(ProducerOptions { request_timeout: LONG, ..ProducerOptions::default() });
    let later = Failure::new(Reason::LeaderNotAvailable, "by script").retry_after(LONG);
    mock.script([Fault::Refuse(later)]);
    let delivery = producer.send_to(TOPIC, P0, Record::new("one")).await.unwrap();
    eventually("it was refused", || mock.cluster.faults.lock().is_empty()).await;
    tokio::time::sleep(SOON).await;
    mock.kill(0);
    let begun = Instant::now();
    mock.lead(0, Some(1));
    delivery.await.unwrap();
    println!("refused and dead: {:?} after the news", begun.elapsed());
    // The other way to die: it took the batch and never answers.
    let mock = Mock::start(2, 1);
    let client = connect(&mock).await;
    let producer = client.producer(ProducerOptions { request_timeout: LONG, ..ProducerOptions::default() });
    mock.script([Fault::StoreAndSwallow]);
    let delivery = producer.send_to(TOPIC, P0, Record::new("two")).await.unwrap();
    eventually("it was taken", || !mock.values(0).is_empty()).await;
    let begun = Instant::now();
    mock.lead(0, Some(1));
    assert!(delivery.await.unwrap().duplicate);
    println!("silent: {:?} after the news", begun.elapsed());
    assert_eq!(mock.values(0), ["two"]);
}

/// A fetch is held by a leader that is none any more. The reader goes to the new one when it hears of it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_goes_to_the_new_leader_without_waiting_for_the_old_one() {
    let mut mock = Mock::start(2, 1);
    let client = connect(&mock).await;
    fill(&mock, &client, 5).await;
    let mut consumer = client.consumer(ConsumerOptions { max_wait: LONG, ..ConsumerOptions::default() });
    consumer.assign(TOPIC, P0, Position::Start).unwrap();
    for _ in 0..5 {
        consumer.next().await.unwrap();
    }
    tokio::time::sleep(SOON).await;
    mock.kill(0);
    tokio::time::sleep(SOON).await;
    mock.lead(0, Some(1));
    let begun = Instant::now();
    fill(&mock, &client, 1).await;
    consumer.next().await.unwrap();
    println!("read from the new leader {:?} after the news", begun.elapsed());
}

/// A node hangs and its partitions get another leader. Clients that followed the news there hear of it
/// elsewhere.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_hangs_keeps_no_news_from_producers_and_readers() {
    const NODES: usize = 3;
    let mock = Mock::start(NODES, 1);
    for round in 0..9u64 {
        let leader = round as usize % NODES;
        mock.lead(0, Some(leader));
        // Which node is followed is left to chance.
        let random = Arc::new(flotilla_types::random::Seeded::new(round));
        let client =
            Client::connect(mock.endpoints(), Options { random, ..Options::default() }).await.unwrap();
        let producer =
            client.producer(ProducerOptions { request_timeout: LONG, ..ProducerOptions::default() });
        let mut consumer = client.consumer(ConsumerOptions { max_wait: LONG, ..ConsumerOptions::default() });
        consumer.assign(TOPIC, P0, Position::End).unwrap();
        // The end is resolved in the background, and must not include the next record.
        while consumer.position(TOPIC, P0).is_none() {
            assert!(consumer.poll(Duration::from_millis(10)).await.unwrap().is_empty());
        }
        send(&producer, "before").await;
        consumer.next().await.unwrap();
        let hangs = mock.pause(leader);
        let delivery = producer.send_to(TOPIC, P0, Record::new("during")).await.unwrap();
        mock.lead(0, Some((leader + 1) % NODES));
        let begun = Instant::now();
        delivery.await.unwrap();
        let produced = begun.elapsed();
        consumer.next().await.unwrap();
        println!("round {round}: produced {produced:?} and read {:?} after the news", begun.elapsed());
        drop(hangs);
    }
}

async fn send(producer: &flotilla_client::Producer, value: &'static str) {
    producer.send_to(TOPIC, P0, Record::new(value)).await.unwrap().await.unwrap();
}

/// Kafka 15392: members sent heartbeats while they were fenced. Here a member is silent until it has dropped
/// everything, and one that is refused again and again asks less and less often.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_fenced_again_and_again_makes_no_storm() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    mock.with_group(|g| g.interval = Duration::from_millis(50));
    let slow = Arc::new(SlowToLose::default());
    let group = client.group("billing").topics([TOPIC]).listener(slow.clone()).start().unwrap();
    let mut events = Box::pin(group.events());
    assert!(matches!(events.next().await, Some(Event::Assigned(_))));
    let id = group.member_id().to_owned();
    mock.with_group(|g| {
        g.throw_out(&id, 2);
        g.heartbeats.clear();
    });
    eventually("it heard", || group.state() == flotilla_client::groups::State::Fenced).await;
    // Fencing resets the epoch to 0. A heartbeat with another epoch was sent before, and may still be in transit.
    let sent_since_fenced =
        || mock.with_group(|g| g.heartbeats.iter().filter(|(_, epoch, ..)| *epoch == 0).count());
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_eq!(sent_since_fenced(), 0, "silent while it drops what it had");
    let refusal = GroupFault::Refuse(Failure::new(Reason::FencedMemberEpoch, "by script"));
    mock.with_group(|g| g.heartbeat_faults.extend(std::iter::repeat_n(refusal, 10_000)));
    slow.finish.notify_one();
    eventually("it joins again", || sent_since_fenced() > 0).await;
    let before = mock.with_group(|g| g.heartbeats.len());
    tokio::time::sleep(Duration::from_secs(2)).await;
    let asked = mock.with_group(|g| g.heartbeats.len()) - before;
    println!("{asked} heartbeats in two seconds of refusals");
    assert!(asked < 60, "{asked} heartbeats");
    mock.with_group(|g| g.heartbeat_faults.clear());
    eventually("it is a member again", || group.assignment().len() == 2).await;
}

/// A listener whose `lost` returns when the test lets it.
#[derive(Default)]
struct SlowToLose {
    finish: tokio::sync::Notify,
}

impl Listener for SlowToLose {
    fn lost<'a>(&'a self, _: &'a [TopicPartition], _: &'a GroupHandle) -> BoxFuture<'a, ()> {
        Box::pin(self.finish.notified())
    }
}

/// The commit before a revocation hangs: the partitions are revoked within the rebalance timeout all the
/// same, and their next owner begins where the last commit was.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_that_hangs_does_not_keep_a_revocation_beyond_its_time() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    fill(&mock, &client, 20).await;
    let timeout = Duration::from_secs(2);
    let member = || client.group("billing").topics([TOPIC]).rebalance_timeout(timeout);
    let mut first = member().start().unwrap();
    let mut seen = 0;
    while seen < 40 {
        seen += first.poll(SOON).await.unwrap().len();
    }
    mock.with_group(|g| g.commits_always = Some(GroupFault::Hang));
    let mut second = member().start().unwrap();
    let begun = Instant::now();
    while second.assignment().is_empty() {
        assert!(begun.elapsed() < PROGRESS, "nothing was handed over");
        first.poll(Duration::from_millis(20)).await.unwrap();
    }
    println!("handed over in {:?} of {timeout:?}", begun.elapsed());
    mock.with_group(|g| {
        assert!(g.thrown_out.is_empty(), "it was acknowledged in time");
        g.commits_always = None;
    });
    let mut again = 0;
    while again < 20 {
        again += second.poll(SOON).await.unwrap().len();
    }
    first.close().await.unwrap();
    second.close().await.unwrap();
    mock.with_group(|g| g.assert_forward());
}

/// A pause belongs to a holding: a partition that stays is still paused after a rebalance, and one that went
/// and came back is not.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pause_outlives_a_rebalance_but_not_a_revocation() {
    let mock = Mock::start(1, 2);
    let client = connect(&mock).await;
    fill(&mock, &client, 10).await;
    let member = || client.group("billing").topics([TOPIC]).auto_commit(None);
    let mut first = member().start().unwrap();
    eventually("it has both", || first.assignment().len() == 2).await;
    (0..2).for_each(|p| first.pause(TOPIC, PartitionId(p)).unwrap());
    assert!(first.poll(SOON).await.unwrap().is_empty());
    let second = member().start().unwrap();
    let begun = Instant::now();
    while second.assignment().is_empty() {
        assert!(begun.elapsed() < PROGRESS);
        assert!(first.poll(Duration::from_millis(20)).await.unwrap().is_empty(), "both are paused");
    }
    let kept = first.assignment()[0].partition;
    assert!(first.poll(SOON).await.unwrap().is_empty(), "what it kept is still paused");
    drop(second.leave());
    let gone = mock.with_group(|g| g.members.keys().find(|id| *id != first.member_id()).cloned());
    mock.with_group(|g| gone.into_iter().for_each(|id| g.throw_out(&id, 2)));
    let mut read = Vec::new();
    while read.len() < 10 {
        assert!(begun.elapsed() < PROGRESS, "{} of 10", read.len());
        read.extend(first.poll(SOON).await.unwrap());
    }
    assert!(read.iter().all(|record| record.partition != kept), "what came back is read");
    first.resume(TOPIC, kept).unwrap();
    let mut rest = 0;
    while rest < 10 {
        assert!(begun.elapsed() < PROGRESS, "{rest} of 10");
        rest += first.poll(SOON).await.unwrap().len();
    }
    first.close().await.unwrap();
}
