//! AddPartitionsToTxn: adds all of the partitions to a transaction, or none.

use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error, Scope};
use crate::guard::Kind::{Array, Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::{groups, transactions};
use flotilla_broker::transactions::kafka;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

pub(super) const LAYOUT: &[Field] = &[
    field("transactional_id", Text),
    field("producer_id", Fixed(8)),
    field("producer_epoch", Fixed(2)),
    field("topics", Structs(TOPIC)),
];
const TOPIC: &[Field] = &[field("name", Text), field("partitions", Array(&Fixed(4)))];

impl Handler for AddPartitionsToTxnRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = AddPartitionsToTxnResponse::default().with_throttle_time_ms(call.throttle_ms());
        let mut partitions = Vec::new();
        for topic in &self.v3_and_below_topics {
            partitions.extend(topic.partitions.iter().map(|index| (groups::topic_name(&topic.name), *index)));
        }
        let result = add(&mut call, &self, &partitions).await;
        let result = result.map_err(|error| transactions::downgrade_if(error, call.version < 2));
        let mut codes = result.unwrap_or_else(|error| vec![call.report(error); partitions.len()]).into_iter();
        for topic in self.v3_and_below_topics {
            let results = topic.partitions.iter().zip(&mut codes).map(|(index, code)| {
                AddPartitionsToTxnPartitionResult::default()
                    .with_partition_index(*index)
                    .with_partition_error_code(code)
            });
            let result =
                AddPartitionsToTxnTopicResult::default().with_results_by_partition(results.collect());
            response.results_by_topic_v3_and_below.push(result.with_name(topic.name));
        }
        transactions::respond(call, &response)
    }
}

/// Returns the code of each partition.
async fn add(
    call: &mut Call<'_>,
    request: &AddPartitionsToTxnRequest,
    partitions: &[(String, i32)],
) -> Result<Vec<i16>, Error> {
    let holder = transactions::holder(
        &request.v3_and_below_transactional_id,
        request.v3_and_below_producer_id.0,
        request.v3_and_below_producer_epoch,
    )?;
    let added =
        call.service.broker.add_kafka_partitions(&call.context, call.session, &holder, partitions).await;
    match added {
        Ok(()) => Ok(vec![0; partitions.len()]),
        Err(kafka::Error::Partitions(failures)) => {
            let codes = failures.into_iter().map(|failure| match failure {
                Some(failure) => call.report(Scope::Metadata.failure(failure)),
                None => Code::OperationNotAttempted.code(),
            });
            Ok(codes.collect())
        }
        Err(error) => Err(error.into()),
    }
}
