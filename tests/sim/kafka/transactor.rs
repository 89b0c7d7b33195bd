//! Kafka producers that share a topic and a checker with [`crate::transactors`].

use super::client::{BACKOFF, Client};
use super::producer::Producer;
use crate::cluster::Cluster;
use crate::transactors::Transaction;
use flotilla_types::TopicName;
use std::sync::Arc;
use tokio::sync::watch;

/// The transactional id of each producer. Two take theirs from each other, and from the first gRPC transactor.
pub const IDS: [&str; 3] = ["exclusive", "copier-0", "copier-0"];

/// Runs transactions until it is stopped. `number` is an index into [`IDS`].
pub async fn run(
    cluster: Arc<Cluster>,
    number: usize,
    (topic, partitions): (TopicName, u32),
    stopped: watch::Receiver<bool>,
) -> Vec<Transaction> {
    let process = 700 + number as u32;
    let mut producer = Producer::new(Client::new(&cluster, process), IDS[number], topic);
    let mut unused_values = (u64::from(process) << 40)..;
    let mut transactions = Vec::new();
    while !*stopped.borrow() {
        if producer.begin().await.is_err() {
            continue;
        }
        let (mut writes, mut has_succeeded) = (Vec::new(), true);
        let leaderships = cluster.leaderships();
        for _ in 0..=producer.client.caller.below(3) {
            let caller = &producer.client.caller;
            let partition = caller.below(u64::from(partitions)) as u32;
            // Some partitions are added without a batch.
            let values: Vec<u64> = unused_values.by_ref().take(caller.below(4) as usize).collect();
            writes.extend(values.iter().map(|value| (partition, *value)));
            has_succeeded = producer.send(partition, &values).await.is_ok();
            if !has_succeeded {
                break;
            }
            producer.client.caller.pause(BACKOFF).await;
        }
        producer
            .client
            .count("a leader changed during a Kafka transaction", cluster.leaderships() > leaderships);
        let transaction = Transaction { writes, fate: producer.end(has_succeeded).await };
        cluster.trace.note(format_args!("process {process}: {transaction:?}"));
        transactions.push(transaction);
        // Otherwise the next transaction starts while the markers are written.
        if producer.client.caller.below(2) == 0 {
            producer.client.caller.pause(3 * BACKOFF).await;
        }
    }
    transactions
}
