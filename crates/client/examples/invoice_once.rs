//! Writes exactly one invoice for each order in a work queue: `invoice_once ENDPOINTS TRANSACTIONAL_ID`.
//!
//! Run any number of instances, each with its own transactional ID.

use flotilla_client::queue::LeasedRecord;
use flotilla_client::{Client, Options, Record, TransactionError, TransactionalProducer};
use std::time::Duration;

const BATCH_MAX: usize = 100;

/// Writes the invoices and acknowledges the orders atomically.
pub async fn invoice(
    producer: &mut TransactionalProducer,
    orders: Vec<LeasedRecord>,
) -> Result<(), TransactionError> {
    let transaction = producer.begin().await?;
    for order in &orders {
        let invoice = Record::new(order.value.clone().unwrap_or_default());
        drop(transaction.send("invoices", invoice).await?); // the commit waits for the delivery
    }
    transaction.ack_all(orders).await?;
    transaction.commit().await
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments = std::env::args().nth(1).zip(std::env::args().nth(2));
    let (endpoints, id) = arguments.ok_or("usage: invoice_once ENDPOINTS TRANSACTIONAL_ID")?;
    let client = Client::connect(endpoints.split(','), Options::default()).await?;
    let mut producer = client.transactional_producer(id).start().await?;
    let mut worker = client.queue("invoicing").topics(["orders"]).concurrency(BATCH_MAX).start()?;
    let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
    let result = loop {
        let orders = tokio::select! {
            orders = worker.receive_up_to(BATCH_MAX, Duration::from_secs(1)) => orders?,
            _ = &mut interrupted => break Ok(()),
        };
        match invoice(&mut producer, orders).await {
            Ok(()) => {}
            Err(error) if error.is_fatal() => break Err(error),
            // The orders are redelivered unless the transaction commits. The next `begin` completes it.
            Err(error) => eprintln!("{error}"),
        }
    };
    worker.close().await?;
    Ok(result?)
}
