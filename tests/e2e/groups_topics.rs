//! Topics that come, grow and begin anew while a group reads them.

use flotilla_client::admin::{Change, Confirm, NewTopic, TopicUpdate};
use flotilla_client::groups::State;
use flotilla_client::{Client, GroupConsumer, GroupOptions, ProducerOptions, Record};
use flotilla_testkit::{PROGRESS, until};
use flotilla_tests::cluster::Cluster;
use flotilla_tests::history::machine_time;
use flotilla_tests::workload::client;
use flotilla_types::{PartitionId, Reason};
use std::collections::BTreeSet;
use std::time::Duration;

const GROUP: &str = "billing";
const LIMIT: Duration = Duration::from_secs(30);

async fn create(client: &Client, topic: &str, partitions: u32) {
    client.admin().create_topic(&NewTopic::new(topic, partitions, 3), false).await.expect("a new topic");
}

/// Deletes a topic with the offsets that groups have committed in it.
async fn delete(client: &Client, topic: &str) {
    let change = Change::DeleteTopic { topic: topic.to_owned() };
    client.admin().change(&change, Confirm::Everything).await.expect("the topic exists");
}

/// Appends values to a partition; each is one record.
async fn append(client: &Client, topic: &str, partition: u32, values: std::ops::Range<u32>) {
    let producer = client.producer(ProducerOptions::default());
    for value in values {
        let record = Record::new(value.to_string());
        let delivery = producer.send_to(topic, PartitionId(partition), record).await.expect("taken");
        delivery.await.expect("stored");
    }
}

/// Reads until these have come: topic, partition, offset and value of each. Panics at anything else, or the same
/// again.
async fn expect(consumer: &mut GroupConsumer, mut wanted: BTreeSet<(String, u32, u64, String)>) {
    let begun = machine_time();
    while !wanted.is_empty() {
        assert!(machine_time() - begun < LIMIT.as_nanos() as u64, "did not come: {wanted:?}");
        match consumer.poll(Duration::from_millis(200)).await {
            Ok(records) => {
                for r in records {
                    let value = String::from_utf8_lossy(r.value.as_deref().unwrap_or_default()).into_owned();
                    let found = (r.topic.as_str().to_owned(), r.partition.get(), r.offset.get(), value);
                    assert!(wanted.remove(&found), "came and was not to: {found:?}");
                }
            }
            Err(error) => eprintln!("{error}"),
        }
    }
}

fn records(
    topic: &str,
    partition: u32,
    first: u64,
    values: std::ops::Range<u32>,
) -> BTreeSet<(String, u32, u64, String)> {
    let one = |(offset, value): (u64, u32)| (topic.to_owned(), partition, offset, value.to_string());
    (first..).zip(values).map(one).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_made_again_begins_at_its_beginning() {
    let mut cluster = Cluster::start(3, "").await;
    let client = client(&cluster).await;
    create(&client, "orders", 1).await;
    let mut consumer = client.group(GROUP).topics(["orders"]).start().expect("valid");
    append(&client, "orders", 0, 0..50).await;
    expect(&mut consumer, records("orders", 0, 0, 0..50)).await;
    consumer.commit().await.expect("stored");

    // With a member that reads.
    delete(&client, "orders").await;
    create(&client, "orders", 1).await;
    append(&client, "orders", 0, 100..110).await;
    expect(&mut consumer, records("orders", 0, 0, 100..110)).await;
    consumer.commit().await.expect("stored");
    let offsets = client.admin().group_offsets(GROUP, &[]).await.expect("offsets");
    assert_eq!(offsets.len(), 1, "offsets of one topic id: {offsets:?}");
    assert_eq!(offsets[0].committed_offset.get(), 10);
    consumer.close().await.expect("leaves");

    // While the group has no members.
    delete(&client, "orders").await;
    create(&client, "orders", 1).await;
    append(&client, "orders", 0, 200..205).await;
    let mut consumer = client.group(GROUP).topics(["orders"]).start().expect("valid");
    expect(&mut consumer, records("orders", 0, 0, 200..205)).await;
    consumer.close().await.expect("leaves");
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_commit_waits_for_a_deleted_topic() {
    const HOUR: Duration = Duration::from_secs(3600);
    let cluster = Cluster::start(3, "").await;
    let client = client(&cluster).await;
    let unknown = Some(Reason::UnknownTopicOrPartition);
    for case in ["revocation", "commit", "transaction", "close"] {
        create(&client, case, 1).await;
        append(&client, case, 0, 0..1).await;
        let options = GroupOptions {
            auto_commit: Some(HOUR),
            commit_timeout: HOUR,
            close_timeout: HOUR,
            transactional: case == "transaction",
            ..GroupOptions::default()
        };
        let mut consumer = client.group(case).topics([case]).options(options).start().unwrap();
        expect(&mut consumer, records(case, 0, 0, 0..1)).await;
        delete(&client, case).await;
        until("the revocation", async || consumer.state() == State::Reconciling).await;
        let commit = async {
            match case {
                "revocation" => {
                    consumer.mark_processed();
                    until("the release", async || consumer.state() == State::Stable).await;
                }
                "commit" => assert_eq!(consumer.commit().await.unwrap_err().reason(), unknown),
                "transaction" => {
                    let mut producer =
                        client.transactional_producer(case).call_timeout(HOUR).start().await.unwrap();
                    let transaction = producer.begin().await.unwrap();
                    assert_eq!(
                        transaction.send_offsets(&consumer).await.unwrap_err().error().reason(),
                        unknown
                    );
                }
                _ => {
                    consumer.mark_processed();
                    // The revocation may attempt the commit first.
                    if let Err(error) = consumer.close().await {
                        assert_eq!(error.reason(), unknown);
                    }
                }
            }
        };
        tokio::time::timeout(PROGRESS, Box::pin(commit)).await.expect(case);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn partitions_and_topics_that_come_later_are_read() {
    let mut cluster = Cluster::start(3, "").await;
    let client = client(&cluster).await;
    create(&client, "orders-1", 2).await;
    create(&client, "bills-1", 1).await;
    let mut consumer = client.group(GROUP).pattern("orders-.*").start().expect("valid");
    append(&client, "orders-1", 0, 0..10).await;
    append(&client, "bills-1", 0, 0..1).await;
    expect(&mut consumer, records("orders-1", 0, 0, 0..10)).await;

    let update =
        TopicUpdate { mask: vec!["partition_count".to_owned()], partition_count: 4, ..Default::default() };
    client.admin().update_topic("orders-1", &update, false).await.expect("it grows");
    let begun = machine_time();
    append(&client, "orders-1", 3, 10..20).await;
    expect(&mut consumer, records("orders-1", 3, 0, 10..20)).await;
    println!(
        "figure: a new partition was read {:?} after it came",
        Duration::from_nanos(machine_time() - begun)
    );

    create(&client, "orders-2", 1).await;
    let begun = machine_time();
    append(&client, "orders-2", 0, 20..30).await;
    expect(&mut consumer, records("orders-2", 0, 0, 20..30)).await;
    println!("figure: a new topic was read {:?} after it came", Duration::from_nanos(machine_time() - begun));

    // What goes is not asked for any more; what is left is read on.
    delete(&client, "orders-2").await;
    append(&client, "orders-1", 1, 30..40).await;
    expect(&mut consumer, records("orders-1", 1, 0, 30..40)).await;
    consumer.handle().subscribe(["bills-1"]).expect("valid");
    expect(&mut consumer, records("bills-1", 0, 0, 0..1)).await;
    consumer.close().await.expect("leaves");
    cluster.assert_healthy();
}
