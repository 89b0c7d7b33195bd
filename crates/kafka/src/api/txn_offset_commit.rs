//! TxnOffsetCommit: stores offsets at the group's coordinator, to take effect when the transaction commits.

use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::groups::{self, ItemResults};
use crate::guard::Kind::{Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::transactions;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

pub(super) const LAYOUT: &[Field] = &[
    field("transactional_id", Text),
    field("group_id", Text),
    field("producer_id", Fixed(8)),
    field("producer_epoch", Fixed(2)),
    field("generation_id", Fixed(4)).since(3),
    field("member_id", Text).since(3),
    field("group_instance_id", Text).since(3),
    field("topics", Structs(TOPIC)),
];
const TOPIC: &[Field] = &[field("name", Text), field("partitions", Structs(PARTITION))];
const PARTITION: &[Field] = &[
    field("partition_index", Fixed(4)),
    field("committed_offset", Fixed(8)),
    field("committed_leader_epoch", Fixed(4)).since(2),
    field("committed_metadata", Text),
];

impl Handler for TxnOffsetCommitRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = TxnOffsetCommitResponse::default().with_throttle_time_ms(call.throttle_ms());
        let results = commit(&call, &self).await;
        let results =
            results.map_err(|error| Error { code: expected_code(error.code, call.version), ..error });
        let count = self.topics.iter().map(|topic| topic.partitions.len()).sum();
        let mut codes = groups::item_codes(&mut call, results, count).into_iter();
        for topic in self.topics {
            let partitions = topic.partitions.iter().zip(&mut codes).map(|(partition, code)| {
                TxnOffsetCommitResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(code)
            });
            let result = TxnOffsetCommitResponseTopic::default().with_partitions(partitions.collect());
            response.topics.push(result.with_name(topic.name));
        }
        transactions::respond(call, &response)
    }
}

async fn commit(call: &Call<'_>, request: &TxnOffsetCommitRequest) -> Result<ItemResults, Error> {
    let holder =
        transactions::holder(&request.transactional_id, request.producer_id.0, request.producer_epoch)?;
    let group = groups::group_id(&request.group_id)?;
    let identity =
        groups::identity(&request.member_id, request.group_instance_id.as_deref(), request.generation_id)?;
    let offsets = groups::offset_commits!(request);
    let broker = &call.service.broker;
    Ok(broker
        .commit_kafka_transaction_offsets(&call.context, call.session, &holder, &group, identity, offsets)
        .await?)
}

/// Replaces the codes that Kafka does not send in this API, which clients treat as fatal.
fn expected_code(code: Code, version: i16) -> Code {
    match code {
        Code::ProducerFenced => Code::InvalidProducerEpoch,
        Code::GroupIdNotFound | Code::RebalanceInProgress | Code::StaleMemberEpoch => Code::IllegalGeneration,
        // Older clients do not retry while the coordinator loads (KAFKA-7296).
        Code::ConcurrentTransactions | Code::CoordinatorLoadInProgress if version < 2 => {
            Code::CoordinatorNotAvailable
        }
        Code::ConcurrentTransactions => Code::CoordinatorLoadInProgress,
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_that_clients_do_not_expect_are_replaced() {
        for (code, by_version) in [
            (Code::ProducerFenced, [47; 4]),
            (Code::GroupIdNotFound, [22; 4]),
            (Code::RebalanceInProgress, [22; 4]),
            (Code::StaleMemberEpoch, [22; 4]),
            (Code::ConcurrentTransactions, [15, 15, 14, 14]),
            (Code::CoordinatorLoadInProgress, [15, 15, 14, 14]),
            (Code::NotCoordinator, [16; 4]),
        ] {
            assert_eq!(
                [0, 1, 2, 3].map(|version| expected_code(code, version).code()),
                by_version,
                "{code:?}"
            );
        }
    }
}
