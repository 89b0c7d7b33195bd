//! Sends a record with or without a transaction, for `flotilla produce` and `flotilla bench`.

use flotilla_client::transactions::Transaction;
use flotilla_client::{Delivery, Error, Producer, ProducerRecord, TransactionError};
use flotilla_types::PartitionId;

#[derive(Clone, Copy, Debug)]
pub(crate) enum SendTarget<'a> {
    Producer(&'a Producer),
    Transaction(&'a Transaction<'a>),
}

impl SendTarget<'_> {
    pub(crate) fn declare_copies(self) {
        match self {
            Self::Producer(producer) => producer.declare_copies(),
            Self::Transaction(transaction) => transaction.declare_copies(),
        }
    }

    pub(crate) async fn send(
        self,
        topic: &str,
        to: Option<PartitionId>,
        record: impl Into<ProducerRecord>,
    ) -> Result<Delivery, Error> {
        match (self, to) {
            (Self::Producer(producer), Some(partition)) => producer.send_to(topic, partition, record).await,
            (Self::Producer(producer), None) => producer.send(topic, record).await,
            (Self::Transaction(transaction), Some(partition)) => {
                transaction.send_to(topic, partition, record).await.map_err(TransactionError::into_error)
            }
            (Self::Transaction(transaction), None) => {
                transaction.send(topic, record).await.map_err(TransactionError::into_error)
            }
        }
    }
}
