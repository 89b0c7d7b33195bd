//! A transactional producer for tests, which sends each request explicitly.

pub(super) mod access;
mod describe;
mod offsets;
mod outcomes;
mod rejections;

use super::groups::{self, GROUP};
use super::{Client, TOPIC, decode_records, fetch_request, name, produce_request};
use crate::groups::text;
use bytes::Bytes;
use flotilla_broker::testing::Node;
use flotilla_types::record::kafka::testing::{batch, transactional};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest,
    InitProducerIdRequest, ProduceRequest, ProducerId, TransactionalId, TxnOffsetCommitRequest,
};
use std::time::Duration;

const ID: &str = "eu/copier +é";
const TIMEOUT_MS: i32 = 60_000;

/// Builds the requests of one producer epoch.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Producer {
    name: &'static str,
    id: ProducerId,
    epoch: i16,
}

impl Producer {
    /// A producer that has no id yet.
    fn new(name: &'static str) -> Self {
        Self { name, id: ProducerId(-1), epoch: -1 }
    }

    /// Gets the next epoch, and retries while the coordinator is unavailable.
    async fn init(self, client: &mut Client, timeout_ms: i32) -> Self {
        for _ in 0..1000 {
            let response = client.call(4, &self.init_request(timeout_ms)).await;
            if !matches!(response.error_code, 14..=16) {
                assert_eq!(response.error_code, 0);
                return Self { id: response.producer_id, epoch: response.producer_epoch, ..self };
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        panic!("the coordinator did not start");
    }

    fn transactional_id(self) -> TransactionalId {
        TransactionalId(text(self.name))
    }

    fn init_request(self, timeout_ms: i32) -> InitProducerIdRequest {
        InitProducerIdRequest::default()
            .with_transactional_id(Some(self.transactional_id()))
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
    }

    fn partitions(self, indexes: &[i32]) -> AddPartitionsToTxnRequest {
        let topic =
            AddPartitionsToTxnTopic::default().with_name(name(TOPIC)).with_partitions(indexes.to_vec());
        AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.transactional_id())
            .with_v3_and_below_producer_id(self.id)
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic])
    }

    /// One record for partition 0.
    fn record(self, sequence: i32, value: &str) -> ProduceRequest {
        let records = transactional(&batch(&[value], 0, Some((self.id.0, self.epoch, sequence))));
        produce_request(0, records.to_vec()).with_transactional_id(Some(self.transactional_id()))
    }

    fn group(self) -> AddOffsetsToTxnRequest {
        AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(groups::id(GROUP))
    }

    /// An offset for partition 0, without a member.
    fn offset(self, offset: i64) -> TxnOffsetCommitRequest {
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_committed_offset(offset)
            .with_committed_leader_epoch(1)
            .with_committed_metadata(Some(text("note")));
        let topic =
            TxnOffsetCommitRequestTopic::default().with_name(name(TOPIC)).with_partitions(vec![partition]);
        TxnOffsetCommitRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(groups::id(GROUP))
            .with_topics(vec![topic])
    }

    fn end(self, commit: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_committed(commit)
    }

    fn describe(self) -> DescribeTransactionsRequest {
        DescribeTransactionsRequest::default().with_transactional_ids(vec![self.transactional_id(); 2])
    }

    /// Adds partition 0 and writes a record to it.
    async fn write(self, client: &mut Client, sequence: i32, value: &str) {
        assert_eq!(add_codes(client, 3, &self.partitions(&[0])).await, [0]);
        assert_eq!(client.produce(&self.record(sequence, value)).await.0, 0);
    }

    /// Ends the transaction, and waits for its markers.
    async fn complete(self, client: &mut Client, commit: bool) {
        assert_eq!(client.call(3, &self.end(commit)).await.error_code, 0);
        self.await_state(client, if commit { "CompleteCommit" } else { "CompleteAbort" }).await;
    }

    async fn await_state(self, client: &mut Client, state: &str) -> TransactionState {
        for _ in 0..1000 {
            let found = client.call(0, &self.describe()).await.transaction_states.remove(0);
            if found.transaction_state.as_str() == state {
                return found;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        panic!("the transaction did not reach {state}");
    }
}

async fn start() -> (Node, Client, Producer) {
    let (node, mut client) = groups::start().await;
    let producer = Producer::new(ID).init(&mut client, TIMEOUT_MS).await;
    (node, client, producer)
}

async fn add_codes(client: &mut Client, version: i16, request: &AddPartitionsToTxnRequest) -> Vec<i16> {
    let topics = client.call(version, request).await.results_by_topic_v3_and_below;
    topics
        .iter()
        .flat_map(|topic| &topic.results_by_partition)
        .map(|result| result.partition_error_code)
        .collect()
}

async fn offset_codes(client: &mut Client, version: i16, request: &TxnOffsetCommitRequest) -> Vec<i16> {
    let topics = client.call(version, request).await.topics;
    topics.iter().flat_map(|topic| &topic.partitions).map(|result| result.error_code).collect()
}

/// The values in partition 0 at an isolation level.
async fn read(client: &mut Client, isolation: i8) -> Vec<Bytes> {
    let partition = client.fetch(&fetch_request(&[(0, 0)]).with_isolation_level(isolation)).await.remove(0);
    assert_eq!((partition.error_code, &partition.aborted_transactions), (0, &Some(Vec::new())));
    decode_records(&partition)
        .into_iter()
        .filter(|record| !record.control)
        .map(|record| record.value.unwrap())
        .collect()
}
