//! Charges each order once, even if it is redelivered: `charge_once ENDPOINTS`.
//!
//! If a worker crashes between charging and acknowledging, the order is redelivered. The charge and the order's
//! key are therefore written in one database transaction, and an order whose key already exists is skipped.

use flotilla_client::queue::{HandlerError, LeasedRecord};
use flotilla_client::{Client, Options};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Simulates a database table whose primary key is the order key.
#[derive(Debug, Default)]
pub struct Ledger(Mutex<BTreeMap<String, u64>>);

impl Ledger {
    /// `INSERT … ON CONFLICT DO NOTHING`; returns whether a row was inserted.
    async fn charge(&self, key: String, amount: u64) -> bool {
        tokio::task::yield_now().await; // simulates network latency
        let mut charges = self.0.lock();
        let before = charges.len();
        charges.entry(key).or_insert(amount);
        charges.len() > before
    }

    /// The sum of all charges.
    pub fn total(&self) -> u64 {
        self.0.lock().values().sum()
    }
}

/// The idempotency key: the order's message ID or, if it has none, its position in the log.
fn key(order: &LeasedRecord) -> String {
    let place = || format!("{}/{}@{}", order.topic, order.partition, order.offset);
    order.message_id.clone().unwrap_or_else(place)
}

/// Charges for an order unless it has already been charged.
pub async fn charge(ledger: Arc<Ledger>, order: LeasedRecord) -> Result<(), HandlerError> {
    // Retrying cannot fix a malformed amount, so dead-letter the record immediately.
    let text =
        std::str::from_utf8(order.value.as_deref().unwrap_or_default()).map_err(HandlerError::reject)?;
    let amount = text.parse::<u64>().map_err(HandlerError::reject)?;
    if !ledger.charge(key(&order), amount).await {
        println!("{} was already charged", key(&order));
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints = std::env::args().nth(1).ok_or("usage: charge_once ENDPOINTS")?;
    let client = Client::connect(endpoints.split(','), Options::default()).await?;
    let ledger = Arc::new(Ledger::default());
    let mut worker = client.queue("billing").topics(["orders"]).concurrency(4).start()?;
    let interrupted = async { drop(tokio::signal::ctrl_c().await) };
    let charges = Arc::clone(&ledger);
    worker.run_until(interrupted, move |order| charge(Arc::clone(&charges), order)).await?;
    worker.close().await?;
    println!("charged {}", ledger.total());
    Ok(())
}
