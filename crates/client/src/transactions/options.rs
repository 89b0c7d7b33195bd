//! How a transactional producer behaves, with defaults and bounds.

use crate::config::ProducerOptions;
use std::time::Duration;

/// Settings of a [`super::TransactionalProducer`].
#[derive(Clone, Debug)]
pub struct TransactionOptions {
    /// The coordinator aborts a transaction that stays open for longer than this. The timeout limits how long
    /// the transaction of a crashed producer blocks read-committed consumers, so it should not be much longer
    /// than a normal transaction. Default 60 s.
    pub transaction_timeout: Duration,
    /// Timeout of a coordinator call (start, offsets, commit or abort), including all retries. Default 30 s.
    pub call_timeout: Duration,
    /// The producer options. The delivery timeout is capped at the transaction timeout.
    pub producer: ProducerOptions,
}

impl Default for TransactionOptions {
    fn default() -> Self {
        Self {
            transaction_timeout: Duration::from_secs(60),
            call_timeout: Duration::from_secs(30),
            producer: ProducerOptions::default(),
        }
    }
}

impl TransactionOptions {
    /// The same, with every value inside its bounds. The coordinator has bounds of its own for its timeout.
    pub(crate) fn bounded(mut self) -> Self {
        self.call_timeout = self.call_timeout.max(Duration::from_millis(10));
        self.producer.delivery_timeout = self.producer.delivery_timeout.min(self.transaction_timeout);
        self
    }
}
