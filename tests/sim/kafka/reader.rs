//! A `read_committed` Kafka consumer that follows a partition during the faults.

use super::client::{BACKOFF, Client};
use super::consumer::poll;
use crate::audit::scan;
use crate::calls::Caller;
use crate::cluster::Cluster;
use flotilla_broker::fetch::Isolation;
use flotilla_types::{PartitionId, TopicName};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::watch;

/// Reads until it is stopped and has reached the end. Returns a violation for each aborted or skipped record.
pub async fn run(
    cluster: Arc<Cluster>,
    topic: TopicName,
    partition: u32,
    stopped: watch::Receiver<bool>,
) -> Vec<String> {
    let mut client = Client::new(&cluster, 710 + partition);
    client.caller.neighbor = (partition % 2 == 1).then(|| client.caller.any());
    let auditor = Caller::new(&cluster, 790 + partition);
    let (mut position, mut read) = (0, BTreeSet::<(u64, u64)>::new());
    let committed: BTreeSet<(u64, u64)> = loop {
        read.extend(poll(&mut client, &topic, partition, &mut position).await.unwrap_or_default());
        client.caller.pause(3 * BACKOFF).await;
        let is_stopped = *stopped.borrow();
        if is_stopped {
            match scan(&auditor, &topic, PartitionId(partition), Isolation::ReadCommitted).await {
                Ok((_, end, records)) if position >= end => break records.into_iter().collect(),
                Ok(_) => {}
                Err(why) => return vec![why],
            }
        }
    };
    let aborted = read.difference(&committed).map(|record| format!("read the uncommitted record {record:?}"));
    let skipped = committed.difference(&read).map(|record| format!("skipped the record {record:?}"));
    aborted.chain(skipped).map(|what| format!("kafka: a consumer of {topic}/{partition} {what}")).collect()
}
