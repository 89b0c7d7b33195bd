//! A producer of transaction version 1: an epoch spans many transactions, and sequences continue across them.
//!
//! The producer bumps its epoch after a failed request, because a late copy could otherwise join the next transaction.

use super::api::{Code, text};
use super::client::{Client, Target};
use super::member::Member;
use crate::calls::PATIENCE;
use crate::clock::BEGUN_AT;
use crate::transactors::Fate;
use bytes::Bytes;
use flotilla_types::TopicName;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest,
    ProducerId, TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(4);
/// The longest stall or downtime. It exceeds the transaction timeout and the session timeout.
const STALL: Duration = Duration::from_secs(9);
/// The longest time until a fenced producer takes its transactional id back.
const RESTART: Duration = Duration::from_secs(4);
/// The most batches in flight for a partition.
const IN_FLIGHT: usize = 2;

/// The fields of a record that its sender chooses.
pub struct Content {
    /// Its key.
    pub key: Option<Bytes>,
    /// `None` for a tombstone.
    pub value: Option<Bytes>,
    /// The name and value of its only header.
    pub header: Option<(&'static str, Bytes)>,
}

/// A transactional producer for one topic.
pub struct Producer {
    /// Its connections.
    pub client: Client,
    /// Whether it stalls, crashes and aborts at random.
    pub has_faults: bool,
    id: &'static str,
    topic: TopicName,
    identity: Option<(ProducerId, i16)>,
    needs_bump: bool,
    /// The next sequence of each partition.
    sequences: BTreeMap<u32, i32>,
    /// The partitions of the open transaction.
    added: BTreeSet<u32>,
}

impl Producer {
    /// A producer that is not initialized.
    pub fn new(client: Client, id: &'static str, topic: TopicName) -> Self {
        Self {
            client,
            has_faults: true,
            id,
            topic,
            identity: None,
            needs_bump: false,
            sequences: BTreeMap::new(),
            added: BTreeSet::new(),
        }
    }

    /// Prepares for a transaction. If necessary, it takes over the transactional id or bumps the epoch (KIP-360).
    pub async fn begin(&mut self) -> Result<(), Code> {
        self.added.clear();
        if self.identity.is_some() && !self.needs_bump {
            return Ok(());
        }
        let claim = self.identity.take();
        let mut request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(self.id)))
            .with_transaction_timeout_ms(TRANSACTION_TIMEOUT.as_millis() as i32);
        if let Some(claim) = claim {
            (request.producer_id, request.producer_epoch) = claim;
        }
        let result = self.client.call(Target::Transaction(self.id), request).await;
        if result.is_err() {
            self.client
                .count("a Kafka producer lost its transactional id", result == Err(Code::ProducerFenced));
            self.client.caller.pause(RESTART).await;
        }
        let response = result?;
        self.client.count("a Kafka producer bumped its epoch", claim.is_some());
        self.identity = Some((response.producer_id, response.producer_epoch));
        self.needs_bump = false;
        self.sequences.clear();
        let caller = &self.client.caller;
        caller
            .cluster
            .trace
            .note(format_args!("process {}: holds {} as {:?}", caller.process, self.id, self.identity));
        Ok(())
    }

    /// Adds a partition to the transaction, and writes the values, if there are any.
    pub async fn send(&mut self, partition: u32, values: &[u64]) -> Result<(), Code> {
        let content = |value: &u64| Content {
            key: None,
            value: Some(flotilla_tests::workload::encode(*value, 24)),
            header: None,
        };
        let size = values.len().div_ceil(IN_FLIGHT).max(1);
        let batches: Vec<Vec<Content>> =
            values.chunks(size).map(|values| values.iter().map(content).collect()).collect();
        self.send_batches(partition, batches).await.map(drop)
    }

    /// Like [`Self::send`], with any records. Returns the first offset of the last batch.
    pub async fn send_batches(
        &mut self,
        partition: u32,
        batches: Vec<Vec<Content>>,
    ) -> Result<Option<u64>, Code> {
        if !self.added.contains(&partition) {
            self.add_partition(partition).await?;
        }
        if batches.is_empty() {
            return Ok(None);
        }
        self.stall_sometimes().await;
        let mut requests = Vec::new();
        for contents in batches {
            let batch = self.next_batch(partition, contents);
            let data = PartitionProduceData::default().with_index(partition as i32).with_records(Some(batch));
            let topic = TopicProduceData::default()
                .with_name(text(self.topic.as_str()))
                .with_partition_data(vec![data]);
            let request = ProduceRequest::default()
                .with_transactional_id(Some(text(self.id)))
                .with_acks(-1)
                .with_timeout_ms(PATIENCE.as_millis() as i32)
                .with_topic_data(vec![topic]);
            requests.push(request);
        }
        let result = self.client.pipeline(Target::Partition(&self.topic, partition), &requests).await;
        self.client.count("a Kafka zombie's batch was rejected", result == Err(Code::InvalidProducerEpoch));
        let base = result
            .as_ref()
            .ok()
            .map(|response| response.responses[0].partition_responses[0].base_offset as u64);
        self.bump_after_error(result).map(|()| base)
    }

    /// Adds a group's offsets in `topic` to the transaction.
    pub async fn send_offsets(
        &mut self,
        group: &'static str,
        member: Option<&Member>,
        topic: &TopicName,
        offsets: &BTreeMap<u32, u64>,
    ) -> Result<(), Code> {
        let mut request =
            AddOffsetsToTxnRequest::default().with_transactional_id(text(self.id)).with_group_id(text(group));
        (request.producer_id, request.producer_epoch) = self.identity();
        let result = self.client.call(Target::Transaction(self.id), request).await;
        self.bump_after_error(result)?;
        self.stall_sometimes().await;

        let mut topic = TxnOffsetCommitRequestTopic::default().with_name(text(topic.as_str()));
        for (partition, offset) in offsets {
            let entry = TxnOffsetCommitRequestPartition::default().with_partition_index(*partition as i32);
            topic.partitions.push(entry.with_committed_offset(*offset as i64));
        }
        let mut request = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(self.id))
            .with_group_id(text(group))
            .with_topics(vec![topic]);
        (request.producer_id, request.producer_epoch) = self.identity();
        if let Some(member) = member {
            request = request.with_member_id(member.id.clone()).with_generation_id(member.generation);
        }
        let result = self.client.call(Target::Group(group), request).await.map(drop);
        let is_stale = matches!(result, Err(Code::IllegalGeneration | Code::UnknownMemberId));
        self.client.count("a Kafka member's offsets were rejected after a rebalance", is_stale);
        self.needs_bump |= result.is_err() && !is_stale;
        result
    }

    /// Ends the transaction, or crashes. It commits only if all requests of the transaction have succeeded.
    pub async fn end(&mut self, has_succeeded: bool) -> Fate {
        if self.one_in(40) {
            self.client.count("a Kafka producer crashed in a transaction", has_succeeded);
            self.identity = None;
            self.client.caller.pause(STALL).await;
            return Fate::Aborted;
        }
        // The bump also aborts the transaction.
        if self.added.is_empty() || (!has_succeeded && self.needs_bump && self.one_in(2)) {
            return Fate::Aborted;
        }
        self.stall_sometimes().await;
        let commits = has_succeeded && !self.one_in(5);
        let mut request =
            EndTxnRequest::default().with_transactional_id(text(self.id)).with_committed(commits);
        (request.producer_id, request.producer_epoch) = self.identity();
        let result = self.client.call(Target::Transaction(self.id), request).await;
        let (fate, event) = match self.bump_after_error(result) {
            _ if !commits => return Fate::Aborted,
            Ok(()) if self.client.has_retried => (Fate::Committed, "a Kafka commit succeeded after a retry"),
            Ok(()) => return Fate::Committed,
            Err(_) if self.client.has_retried => (Fate::Unknown, "a Kafka commit had an unknown outcome"),
            Err(_) => (Fate::Aborted, "a Kafka zombie's commit was rejected"),
        };
        self.client.count(event, true);
        fate
    }

    async fn add_partition(&mut self, partition: u32) -> Result<(), Code> {
        self.stall_sometimes().await;
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(text(self.topic.as_str()))
            .with_partitions(vec![partition as i32]);
        let mut request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text(self.id))
            .with_v3_and_below_topics(vec![topic]);
        (request.v3_and_below_producer_id, request.v3_and_below_producer_epoch) = self.identity();
        let result = self.client.call(Target::Transaction(self.id), request).await;
        self.bump_after_error(result)?;
        self.client.count(
            "a Kafka sequence continued in another transaction",
            self.sequences.contains_key(&partition),
        );
        self.added.insert(partition);
        Ok(())
    }

    fn next_batch(&mut self, partition: u32, contents: Vec<Content>) -> Bytes {
        let (ProducerId(producer_id), producer_epoch) = self.identity();
        let sequence = self.sequences.entry(partition).or_default();
        let mut records = Vec::new();
        for (offset, Content { key, value, header }) in (0_i64..).zip(contents) {
            records.push(Record {
                transactional: true,
                control: false,
                delete_horizon: false,
                partition_leader_epoch: -1,
                producer_id,
                producer_epoch,
                timestamp_type: TimestampType::Creation,
                offset,
                sequence: *sequence,
                timestamp: BEGUN_AT,
                key,
                value,
                headers: header
                    .into_iter()
                    .map(|(name, value)| (text::<StrBytes>(name), Some(value)))
                    .collect(),
            });
            *sequence += 1;
        }
        let mut batch = Vec::<u8>::new();
        let options = RecordEncodeOptions { version: 2, compression: Compression::None };
        RecordBatchEncoder::encode(&mut batch, &records, &options).expect("valid records");
        batch.into()
    }

    fn identity(&self) -> (ProducerId, i16) {
        self.identity.expect("`begin` has succeeded")
    }

    fn bump_after_error<T>(&mut self, result: Result<T, Code>) -> Result<(), Code> {
        self.needs_bump |= result.is_err();
        result.map(drop)
    }

    fn one_in(&self, times: u64) -> bool {
        self.has_faults && self.client.caller.below(times) == 0
    }

    async fn stall_sometimes(&self) {
        if self.one_in(80) {
            let start = crate::clock::now();
            self.client.caller.pause(STALL).await;
            let has_expired = !self.added.is_empty() && crate::clock::now() - start > TRANSACTION_TIMEOUT;
            self.client.count("a Kafka producer continued after its transaction timeout", has_expired);
        }
    }
}
