//! Transaction administration: listing, describing and aborting transactions. Any node accepts these calls.
//!
//! The calls are methods of [`crate::Admin`].

use super::wire::transactions;
use crate::admin::Admin;
use crate::call::{Repeat, anywhere};
use crate::error::Result;
use flotilla_proto::v1;
use flotilla_types::{NodeId, PartitionId, TimestampMs};
use std::time::Duration;

/// Items per page of a list; the lists here are gathered whole.
const PAGE_SIZE: i32 = 1_000;

/// The state of the current or most recent transaction of a transactional ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TransactionState {
    /// A producer has the ID but has not sent anything yet.
    Empty,
    /// The transaction is open.
    Ongoing,
    /// The commit is decided and is being propagated to partitions and groups.
    PrepareCommit,
    /// The abort is decided and is being propagated to partitions and groups.
    PrepareAbort,
    /// The commit is complete in all partitions and groups.
    CompleteCommit,
    /// The abort is complete in all partitions and groups.
    CompleteAbort,
    /// The transactional ID has expired.
    Dead,
    /// A state that this library does not know.
    Unknown,
}

impl TransactionState {
    /// Returns the API name, such as `ONGOING`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "EMPTY",
            Self::Ongoing => "ONGOING",
            Self::PrepareCommit => "PREPARE_COMMIT",
            Self::PrepareAbort => "PREPARE_ABORT",
            Self::CompleteCommit => "COMPLETE_COMMIT",
            Self::CompleteAbort => "COMPLETE_ABORT",
            Self::Dead => "DEAD",
            Self::Unknown => "UNKNOWN",
        }
    }

    fn from_wire(state: i32) -> Self {
        use v1::transaction::State;
        match State::try_from(state) {
            Ok(State::Empty) => Self::Empty,
            Ok(State::Ongoing) => Self::Ongoing,
            Ok(State::PrepareCommit) => Self::PrepareCommit,
            Ok(State::PrepareAbort) => Self::PrepareAbort,
            Ok(State::CompleteCommit) => Self::CompleteCommit,
            Ok(State::CompleteAbort) => Self::CompleteAbort,
            Ok(State::Dead) => Self::Dead,
            Ok(State::Unspecified) | Err(_) => Self::Unknown,
        }
    }
}

/// A transactional ID and its current or most recent transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionStatus {
    /// The transactional ID.
    pub transactional_id: String,
    /// The ID of the current producer.
    pub producer_id: i64,
    /// The epoch of the current producer.
    pub producer_epoch: i64,
    /// The transaction state.
    pub state: TransactionState,
    /// The start time in milliseconds since the Unix epoch, or `None` if no transaction is open.
    pub started_at: Option<TimestampMs>,
    /// The transaction timeout, after which the coordinator aborts the transaction.
    pub timeout: Option<Duration>,
    /// The partitions that the transaction has written to or settled queue records in.
    pub partitions: Vec<(String, PartitionId)>,
    /// The groups whose offsets are part of the transaction.
    pub groups: Vec<String>,
    /// The coordinator node.
    pub coordinator: Option<NodeId>,
}

impl TransactionStatus {
    fn from_wire(wire: v1::Transaction) -> Self {
        let started_at = wire.start_time.map(|at| at.seconds * 1_000 + i64::from(at.nanos) / 1_000_000);
        let partition =
            |p: v1::TopicPartition| Some((p.topic, PartitionId(u32::try_from(p.partition).ok()?)));
        Self {
            transactional_id: wire.transactional_id,
            producer_id: wire.producer_id,
            producer_epoch: wire.producer_epoch,
            state: TransactionState::from_wire(wire.state),
            started_at: started_at.filter(|at| *at != 0),
            timeout: wire.timeout.and_then(|timeout| Duration::try_from(timeout).ok()),
            partitions: wire.partitions.into_iter().filter_map(partition).collect(),
            groups: wire.group_ids,
            coordinator: u32::try_from(wire.coordinator_node_id).ok().filter(|n| *n > 0).map(NodeId),
        }
    }

    /// Returns the age of a transaction that is open or completing, and `None` otherwise.
    pub fn age(&self, now: TimestampMs) -> Option<Duration> {
        let open = matches!(
            self.state,
            TransactionState::Ongoing | TransactionState::PrepareCommit | TransactionState::PrepareAbort
        );
        let since = self.started_at.filter(|_| open)?;
        Some(Duration::from_millis(u64::try_from(now - since).unwrap_or(0)))
    }
}

/// Further details of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionDetails {
    /// The queue settlements of an open transaction, by group.
    pub settlements: Vec<GroupSettlements>,
}

/// The settlements of one queue group in an open transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupSettlements {
    /// The queue group.
    pub group_id: String,
    /// Settlements that take effect on commit.
    pub accepted: u64,
    /// Settlements in requests that are in progress or have failed. They prevent a commit.
    pub unconfirmed: u64,
}

fn with_details(mut wire: v1::Transaction) -> (TransactionStatus, TransactionDetails) {
    let settlements = std::mem::take(&mut wire.settlements).into_iter().map(|group| GroupSettlements {
        group_id: group.group_id,
        accepted: group.accepted.unsigned_abs(),
        unconfirmed: group.unconfirmed.unsigned_abs(),
    });
    (TransactionStatus::from_wire(wire), TransactionDetails { settlements: settlements.collect() })
}

impl Admin {
    /// Lists transactions, sorted by transactional ID. `filter` uses the API's syntax, such as
    /// `state=ONGOING age>5m topic=orders`. An empty filter matches all.
    pub async fn transactions(&self, filter: &str) -> Result<Vec<TransactionStatus>> {
        Ok(self.transactions_with_details(filter).await?.into_iter().map(|(status, _)| status).collect())
    }

    /// Like [`Self::transactions`], with queue settlements.
    pub async fn transactions_with_details(
        &self,
        filter: &str,
    ) -> Result<Vec<(TransactionStatus, TransactionDetails)>> {
        let mut found = Vec::new();
        let mut page_token = String::new();
        loop {
            let request =
                v1::ListTransactionsRequest { page_size: PAGE_SIZE, page_token, filter: filter.to_owned() };
            let answer = anywhere(self.inner(), Repeat::Freely, |channel| {
                let request = request.clone();
                async move { transactions(channel).list_transactions(request).await }
            });
            let page = answer.await?;
            found.extend(page.transactions.into_iter().map(with_details));
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(found);
            }
        }
    }

    /// Returns the status of one transactional ID.
    pub async fn transaction(&self, transactional_id: &str) -> Result<TransactionStatus> {
        Ok(self.transaction_with_details(transactional_id).await?.0)
    }

    /// Like [`Self::transaction`], with queue settlements.
    pub async fn transaction_with_details(
        &self,
        transactional_id: &str,
    ) -> Result<(TransactionStatus, TransactionDetails)> {
        let request = v1::GetTransactionRequest { transactional_id: transactional_id.to_owned() };
        let answer = anywhere(self.inner(), Repeat::Freely, |channel| {
            let request = request.clone();
            async move { transactions(channel).get_transaction(request).await }
        });
        Ok(with_details(answer.await?))
    }

    /// Aborts an open transaction and fences the producer's current epoch. Use it when the transaction of a
    /// crashed producer blocks read-committed consumers. Repeating the call has no further effect.
    pub async fn abort_transaction(&self, transactional_id: &str) -> Result<TransactionStatus> {
        let request =
            v1::AbortTransactionRequest { transactional_id: transactional_id.to_owned(), transaction: None };
        self.send_abort(request).await
    }

    /// Like [`Self::abort_transaction`], but fails with `INVALID_TXN_STATE` unless the open transaction has this producer
    /// and epoch.
    pub async fn abort_transaction_in_epoch(
        &self,
        transactional_id: &str,
        producer_id: i64,
        producer_epoch: i64,
    ) -> Result<TransactionStatus> {
        let transaction = Some(v1::TransactionContext {
            transactional_id: transactional_id.to_owned(),
            producer_id,
            producer_epoch,
        });
        self.send_abort(v1::AbortTransactionRequest { transactional_id: String::new(), transaction }).await
    }

    async fn send_abort(&self, request: v1::AbortTransactionRequest) -> Result<TransactionStatus> {
        // Not repeated once its outcome is unknown: its holder may have begun another one meanwhile.
        let answer = anywhere(self.inner(), Repeat::WhileNothingHappened, |channel| {
            let request = request.clone();
            async move { transactions(channel).abort_transaction(request).await }
        });
        Ok(TransactionStatus::from_wire(answer.await?))
    }
}
