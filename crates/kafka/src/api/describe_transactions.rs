//! DescribeTransactions: returns the state of transactional ids that this node coordinates.

use crate::call::{Call, Handler, Reply};
use crate::errors::Error;
use crate::groups::text;
use crate::guard::Kind::{Array, Text};
use crate::guard::{Field, field};
use crate::transactions;
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ProducerId, TopicName,
};
use std::collections::HashSet;

pub(super) const LAYOUT: &[Field] = &[field("transactional_ids", Array(&Text))];

impl Handler for DescribeTransactionsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = DescribeTransactionsResponse::default().with_throttle_time_ms(call.throttle_ms());
        // Repetitions would multiply the size of the response.
        let mut seen = HashSet::new();
        for id in &self.transactional_ids {
            if seen.insert(id.as_str()) {
                let state = describe(&call, id).await;
                let state = state
                    .unwrap_or_else(|error| TransactionState::default().with_error_code(call.report(error)));
                response.transaction_states.push(state.with_transactional_id(id.clone()));
            }
        }
        call.respond(&response)
    }
}

async fn describe(call: &Call<'_>, id: &str) -> Result<TransactionState, Error> {
    let id = transactions::transactional_id(id)?;
    let transaction = call.service.broker.describe_kafka_transaction(&call.context, &id).await?;
    let topics = transaction.partitions.chunk_by(|a, b| a.0 == b.0).map(|partitions| {
        TopicData::default()
            .with_topic(TopicName(text(partitions[0].0.as_str())))
            .with_partitions(partitions.iter().map(|(_, partition)| partition.get() as i32).collect())
    });
    Ok(TransactionState::default()
        .with_transaction_state(text(transactions::state_name(transaction.state)))
        .with_transaction_timeout_ms(transaction.timeout.as_millis() as i32)
        .with_transaction_start_time_ms(transaction.started_at.unwrap_or(-1))
        .with_producer_id(ProducerId(transaction.producer.get() as i64))
        .with_producer_epoch(transaction.epoch.to_kafka())
        .with_topics(topics.collect()))
}
