//! A consumer with a rack reads from the follower there, and from the leader once that follower is gone.

use flotilla_client::{Client, Consumer, ConsumerOptions, Options, Position, types};
use flotilla_proto::v1;
use flotilla_tests::cluster::{Cluster, Place};
use flotilla_tests::wire::{self, Wire};
use std::time::Duration;

const TOPIC: &str = "orders";
const TIMEOUT: Duration = Duration::from_secs(120);

async fn exchange(leader: &mut Wire, consumer: &mut Consumer) {
    let written = leader.produce_in_time(wire::request(TOPIC, 0, wire::batch(&[b"value"]))).await;
    let record = tokio::time::timeout(TIMEOUT, consumer.next()).await.expect("in time").expect("a record");
    assert_eq!(record.offset.get(), written.base_offset as u64);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_reads_in_its_rack_and_survives_the_follower() {
    let rack = |id: u32| format!("rack-{id}");
    let mut cluster = Cluster::with_places(3, "", |id| Place { rack: rack(id), ..Place::default() });
    cluster.start_all().await;
    Wire::to(&cluster.nodes[0].client()).create_topic(TOPIC, 1, 3, v1::TopicConfig::default()).await;
    let leader = cluster.leader(TOPIC, 0).await;
    let (mut wire, follower) = (Wire::to(&cluster.node(leader).client()), leader % 3 + 1);
    let client = Client::connect(cluster.endpoints(), Options::default()).await.expect("connects");
    let options = ConsumerOptions { rack: Some(rack(follower)), ..ConsumerOptions::default() };
    let mut consumer = client.consumer(options);
    consumer.assign(TOPIC, types::PartitionId(0), Position::Start).expect("assigned");

    let is_local = async {
        while cluster.node(follower).metric("flotilla_fetch_follower_bytes_total", "") < 1.0 {
            exchange(&mut wire, &mut consumer).await;
        }
    };
    tokio::time::timeout(TIMEOUT, is_local).await.expect("the follower serves records");
    cluster.node(follower).kill();
    exchange(&mut wire, &mut consumer).await;
}
