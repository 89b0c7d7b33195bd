//! Sums orders by customer with exactly-once processing: `order_totals ENDPOINTS ID ORDERS TOTALS`.
//! To print the results, run `order_totals ENDPOINTS --print TOTALS`.
//!
//! An order has the format `CUSTOMER AMOUNT`. Each transaction writes subtotals to TOTALS, with the customer as
//! the key and the amount as the value. A customer's total is the sum of these subtotals. You can kill the
//! program at any time and restart it with the same ID: no order is lost or counted twice.

use flotilla_client::transactions::ProcessError;
use flotilla_client::{Client, ConsumedRecord, ConsumerOptions, Options, Position, Record};
use std::collections::BTreeMap;
use std::time::Duration;

type Totals = BTreeMap<String, i64>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        [endpoints, "--print", totals] => print(&connect(endpoints).await?, totals).await,
        [endpoints, id, orders, totals] => add_up(&connect(endpoints).await?, id, orders, totals).await,
        _ => Err("usage: order_totals ENDPOINTS ID ORDERS TOTALS | ENDPOINTS --print TOTALS".into()),
    }
}

async fn connect(endpoints: &str) -> flotilla_client::Result<Client> {
    Client::connect(endpoints.split(','), Options::default()).await
}

/// Runs until it is interrupted.
async fn add_up(
    client: &Client,
    id: &str,
    orders: &str,
    totals: &str,
) -> Result<(), Box<dyn std::error::Error>> {
    let group = client.group("order-totals").topics([orders]);
    let mut processor = client.process(id, group).start().await?;
    let interrupted = async {
        let _ = tokio::signal::ctrl_c().await;
    };
    let ended = processor.run_until(interrupted, async |records, transaction| {
        // Sum only these records: state kept across calls could include aborted transactions.
        for (customer, amount) in sums(records)? {
            // There is no need to await the delivery, because the commit waits for it.
            drop(transaction.send(totals, Record::new(amount.to_string()).key(customer)).await?);
        }
        Ok(())
    });
    ended.await?;
    Ok(processor.close().await?)
}

fn sums(records: &[ConsumedRecord]) -> Result<Totals, ProcessError> {
    let mut sums = Totals::new();
    for record in records {
        let order = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
        let (customer, amount) = order.split_once(' ').ok_or_else(|| {
            let place = format!("{}/{} at {}", record.topic, record.partition, record.offset);
            ProcessError::application(format!("invalid order: {order:?} in {place}"))
        })?;
        let amount: i64 = amount.trim().parse().map_err(ProcessError::application)?;
        *sums.entry(customer.to_owned()).or_default() += amount;
    }
    Ok(sums)
}

/// Prints the committed total of each customer.
async fn print(client: &Client, totals: &str) -> Result<(), Box<dyn std::error::Error>> {
    let mut consumer = client.consumer(ConsumerOptions::default());
    consumer.assign_topic(totals, Position::Start).await?;
    let mut sums = Totals::new();
    loop {
        let records = consumer.poll(Duration::from_secs(2)).await?;
        if records.is_empty() {
            break;
        }
        for record in records {
            let customer = String::from_utf8(record.key.unwrap_or_default().to_vec())?;
            let amount: i64 = std::str::from_utf8(record.value.as_deref().unwrap_or_default())?.parse()?;
            *sums.entry(customer).or_default() += amount;
        }
    }
    for (customer, total) in sums {
        println!("{customer} {total}");
    }
    Ok(())
}
