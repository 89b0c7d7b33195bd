//! Reads a topic of 1 KiB records from three real nodes: without a filter, with filters on the server, and with the same
//! selection in the client. The variants run in turns. `FLOTILLA_BIN` selects a directory with prebuilt binaries.

#![allow(clippy::disallowed_methods, reason = "a benchmark measures real time")]

mod cluster;

use cluster::{Nodes, Result, spread};
use flotilla_client::{
    Client, ConsumedRecord, ConsumerOptions, Filter, NewTopic, Position, ProducerOptions, ROUTING_KEY, Record,
};
use flotilla_types::random::{Random, Seeded};
use flotilla_types::{Compression, Offset, PartitionId};
use std::time::{Duration, Instant};

const RECORDS: u64 = 500_000;
const ROUNDS: usize = 15;

/// The name, the routing pattern on the server, and whether the client keeps only the rare records.
const VARIANTS: [(&str, Option<&str>, bool); 4] = [
    ("no filter", None, false),
    ("100 % on the server", Some("*.order.paid"), false),
    ("1 % in the client", None, true),
    ("1 % on the server", Some("eu.#"), true),
];

#[tokio::main]
async fn main() -> Result<()> {
    let (_nodes, client) = Nodes::start().await?;
    println!("| compression | filter | scanned records/s: median (range) | median ratio to no filter |");
    println!("| --- | --- | ---: | ---: |");
    for (topic, compression) in [("none", Compression::None), ("lz4", Compression::Lz4)] {
        fill(&client, topic, compression).await?;
        let mut rounds = [[0.0; VARIANTS.len()]; ROUNDS];
        for (round, rates) in rounds.iter_mut().enumerate() {
            for index in (0..VARIANTS.len()).map(|index| (index + round) % VARIANTS.len()) {
                let (_, route, only_rare) = VARIANTS[index];
                rates[index] = read(&client, topic, route, only_rare).await?;
            }
        }
        for (index, (name, ..)) in VARIANTS.iter().enumerate() {
            let [low, median, high] = spread(rounds.map(|rates| rates[index]));
            let [_, ratio, _] = spread(rounds.map(|rates| rates[index] / rates[0]));
            println!("| {topic} | {name} | {median:.0} ({low:.0} to {high:.0}) | {ratio:.2} |");
        }
    }
    Ok(())
}

/// Every hundredth record is rare, so every batch contains some. Half of each value is compressible.
async fn fill(client: &Client, topic: &str, compression: Compression) -> Result<()> {
    client.admin().create_topic(&NewTopic::new(topic, 1, 3), false).await?;
    let producer = client.producer(ProducerOptions { compression, ..ProducerOptions::default() });
    let random = Seeded::new(1);
    let mut deliveries = Vec::new();
    for number in 0..RECORDS {
        let mut value: Vec<u8> = (0..64).flat_map(|_| random.bits().to_le_bytes()).collect();
        value.resize(1024, b' ');
        let routing_key = if number % 100 == 0 { "eu.order.paid" } else { "us.order.paid" };
        deliveries.push(producer.send(topic, Record::new(value).routing_key(routing_key)).await?);
    }
    for delivery in deliveries {
        delivery.await?;
    }
    Ok(())
}

/// Returns the rate at which the position advances.
async fn read(client: &Client, topic: &str, route: Option<&str>, only_rare: bool) -> Result<f64> {
    let is_rare = |record: &ConsumedRecord| {
        record.headers.iter().any(|header| header.key == ROUTING_KEY && header.value.starts_with(b"eu."))
    };
    let mut consumer = client.consumer(ConsumerOptions::default());
    consumer.set_filter(route.map(|route| Filter::routes([route])).transpose()?);
    let (started, mut kept) = (Instant::now(), 0);
    consumer.assign(topic, PartitionId(0), Position::Start)?;
    while consumer.position(topic, PartitionId(0)) < Some(Offset(RECORDS)) {
        let records = consumer.poll_progress(Duration::from_secs(60)).await?.ok_or("the read has stalled")?;
        kept +=
            records.iter().filter(|record| !only_rare || route.is_some() || is_rare(record)).count() as u64;
    }
    assert_eq!(kept, if only_rare { RECORDS / 100 } else { RECORDS });
    Ok(RECORDS as f64 / started.elapsed().as_secs_f64())
}
