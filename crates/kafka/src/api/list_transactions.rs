//! ListTransactions: lists the transactional ids that this node coordinates. Clients query every node.

use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error};
use crate::groups::text;
use crate::guard::Kind::{Array, Fixed, Text};
use crate::guard::{Field, field};
use crate::transactions::state_name;
use flotilla_broker::transactions::{Transaction, TransactionState};
use flotilla_types::TimestampMs;
use kafka_protocol::messages::list_transactions_response::TransactionState as Listed;
use kafka_protocol::messages::{
    ListTransactionsRequest, ListTransactionsResponse, ProducerId, TransactionalId,
};
use std::collections::HashSet;

pub(super) const LAYOUT: &[Field] = &[
    field("state_filters", Array(&Text)),
    field("producer_id_filters", Array(&Fixed(8))),
    field("duration_filter", Fixed(8)).since(1),
];

/// States of Kafka that are valid filters, but that no transaction has here.
const UNUSED_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

impl Handler for ListTransactionsRequest {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = ListTransactionsResponse::default().with_throttle_time_ms(call.throttle_ms());
        match call.service.broker.list_kafka_transactions(&call.context).await {
            Ok(transactions) => {
                response.transaction_states = select(&self, &transactions, call.service.clock.wall());
                response.unknown_state_filters = self.state_filters;
                response.unknown_state_filters.retain(|name| !is_state(name));
            }
            Err(error) => {
                // The Java client retries only COORDINATOR_LOAD_IN_PROGRESS.
                let error = Error::from(error).replace(Code::NotCoordinator, Code::CoordinatorLoadInProgress);
                response.error_code = call.report(error);
            }
        }
        call.respond(&response)
    }
}

fn is_state(name: &str) -> bool {
    TransactionState::ALL.map(state_name).contains(&name) || UNUSED_STATES.contains(&name)
}

/// An empty or negative filter matches everything.
fn select(request: &ListTransactionsRequest, transactions: &[Transaction], now: TimestampMs) -> Vec<Listed> {
    let states: HashSet<&str> = request.state_filters.iter().map(|name| name.as_str()).collect();
    let producers: HashSet<u64> = request.producer_id_filters.iter().map(|id| id.0 as u64).collect();
    let duration = request.duration_filter;
    transactions
        .iter()
        .filter(|found| states.is_empty() || states.contains(state_name(found.state)))
        .filter(|found| producers.is_empty() || producers.contains(&found.producer.get()))
        .filter(|found| duration < 0 || found.started_at.is_some_and(|start| now - start > duration))
        .map(describe)
        .collect()
}

fn describe(transaction: &Transaction) -> Listed {
    Listed::default()
        .with_transactional_id(TransactionalId(text(transaction.id.as_str())))
        .with_producer_id(ProducerId(transaction.producer.get() as i64))
        .with_transaction_state(text(state_name(transaction.state)))
}
