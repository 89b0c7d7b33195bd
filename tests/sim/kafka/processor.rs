//! Consume-transform-produce: copies each input partition to the output partition with the same number, exactly once.

use super::api::Code;
use super::client::{BACKOFF, Client};
use super::consumer::{poll, stable_offsets};
use super::member::Member;
use super::producer::Producer;
use crate::audit::scan;
use crate::cluster::Cluster;
use flotilla_broker::fetch::Isolation;
use flotilla_types::{PartitionId, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;

/// The transactional id of each processor.
pub const IDS: [&str; 2] = ["processor-0", "processor-1"];
const GROUP: &str = "processors";

/// A consumer and its producer.
pub struct Processor {
    consumer: Client,
    /// `None` if it assigns all partitions to itself.
    member: Option<Member>,
    input: TopicName,
    producer: Producer,
}

impl Processor {
    /// `number` is an index into [`IDS`]. Zombies are fenced by the group's generation. In every third seed, the processors
    /// are not members, and share a transactional id instead.
    pub fn new(cluster: &Arc<Cluster>, number: usize, input: TopicName, output: TopicName) -> Self {
        let is_member = !cluster.params.seed.is_multiple_of(3);
        let id = if is_member { IDS[number] } else { IDS[0] };
        Self {
            consumer: Client::new(cluster, 720 + number as u32),
            member: is_member.then(Member::default),
            input,
            producer: Producer::new(Client::new(cluster, 730 + number as u32), id, output),
        }
    }

    /// Runs until it is stopped and the group has consumed all input.
    pub async fn run(mut self, stopped: watch::Receiver<bool>) {
        let all: Vec<u32> = (0..self.consumer.caller.cluster.params.partitions).collect();
        loop {
            let is_stopped = *stopped.borrow();
            self.producer.has_faults = !is_stopped;
            if is_stopped && self.consume(&all).await.is_ok_and(|input| input.values.is_empty()) {
                return;
            }
            let backoff = if self.process(&all).await.is_ok() { 3 * BACKOFF } else { BACKOFF };
            self.consumer.caller.pause(backoff).await;
        }
    }

    /// Runs one transaction, if there is input.
    async fn process(&mut self, all: &[u32]) -> Result<(), Code> {
        self.producer.begin().await?;
        let partitions = match &mut self.member {
            Some(member) => member.refresh(&mut self.consumer, GROUP).await?,
            None => all.to_vec(),
        };
        let input = self.consume(&partitions).await?;
        if input.values.is_empty() {
            return Ok(());
        }
        let result = self.produce(&input).await;
        let fate = self.producer.end(result.is_ok()).await;
        let caller = &self.producer.client.caller;
        caller.cluster.trace.note(format_args!("process {}: {input:?} {fate:?}", caller.process));
        result
    }

    /// Always starts at the committed offsets, so that every wrong offset shows in the output.
    async fn consume(&mut self, partitions: &[u32]) -> Result<Input, Code> {
        let mut positions = stable_offsets(&mut self.consumer, GROUP, &self.input, partitions).await?;
        let mut values = BTreeMap::new();
        for (partition, position) in &mut positions {
            let records = poll(&mut self.consumer, &self.input, *partition, position).await?;
            if !records.is_empty() {
                values.insert(*partition, records.into_values().collect());
            }
        }
        Ok(Input { values, positions })
    }

    async fn produce(&mut self, input: &Input) -> Result<(), Code> {
        for (partition, values) in &input.values {
            self.producer.send(*partition, values).await?;
        }
        self.producer.send_offsets(GROUP, self.member.as_ref(), &self.input, &input.positions).await
    }
}

/// The input of one transaction, by partition.
#[derive(Debug)]
struct Input {
    values: BTreeMap<u32, Vec<u64>>,
    /// The offsets after these values.
    positions: BTreeMap<u32, u64>,
}

/// Verifies that the output equals the input, and that the group's offsets are stable and at the end of the input.
pub async fn audit(cluster: &Arc<Cluster>, input: &TopicName, output: &TopicName) -> Result<(), String> {
    let mut client = Client::new(cluster, 740);
    for partition in 0..cluster.params.partitions {
        let (id, isolation) = (PartitionId(partition), Isolation::ReadCommitted);
        let (_, end, inputs) = scan(&client.caller, input, id, isolation).await?;
        let (_, _, outputs) = scan(&client.caller, output, id, isolation).await?;
        if !inputs.values().eq(outputs.values()) {
            let equal = inputs.values().zip(outputs.values()).take_while(|(a, b)| a == b).count();
            let (expected, actual) = (inputs.iter().nth(equal), outputs.iter().nth(equal));
            return Err(format!(
                "{output}/{partition} has {actual:?} where {input}/{partition} has {expected:?}"
            ));
        }
        let offsets = stable_offsets(&mut client, GROUP, input, &[partition]).await;
        if offsets != Ok(BTreeMap::from([(partition, end)])) {
            return Err(format!("{input}/{partition} ends at {end}, but the group is at {offsets:?}"));
        }
    }
    Ok(())
}
