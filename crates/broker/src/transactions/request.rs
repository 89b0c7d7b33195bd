//! What is asked about transactions, and how they are shown.

use crate::groups::{CommitOffsets, Holder};
pub use flotilla_types::transaction::TransactionState as State;
use flotilla_types::{
    GroupId, NodeId, PartitionId, ProducerEpoch, ProducerId, TimestampMs, TopicName, TransactionalId,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A producer asks to hold a transactional id.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct InitProducer {
    pub id: TransactionalId,
    /// How long its transactions may take; `None` = the default.
    pub timeout: Option<Duration>,
    /// Its earlier identity, if it recovers: then it does not take the id from another producer.
    pub claim: Option<(ProducerId, ProducerEpoch)>,
    /// The same for every try of a call; 0 = not told.
    pub request: u128,
}

/// Offsets that are stored with a transaction's commit.
#[derive(Clone, Debug, PartialEq)]
pub struct TransactionOffsets {
    /// Whose transaction.
    pub holder: Holder,
    pub offsets: CommitOffsets,
}

/// A transactional id and its transaction, as people see them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Transaction {
    pub id: TransactionalId,
    /// Its holder's.
    pub producer: ProducerId,
    /// Its holder's.
    pub epoch: ProducerEpoch,
    /// How far it is.
    pub state: State,
    /// When it began, if one is under way.
    pub started_at: Option<TimestampMs>,
    /// How long its transactions may take.
    pub timeout: Duration,
    /// Where it has records and its end is not known yet.
    pub partitions: Vec<(TopicName, PartitionId)>,
    /// Where it has offsets and its end is not known yet.
    pub groups: Vec<GroupId>,
    /// The node that decides it.
    pub coordinator: NodeId,
    /// Its queue settlements while it is ongoing, sorted by group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settlements: Vec<GroupSettlements>,
    /// Whether an operator's abort would fence its producer, which uses Kafka's protocol. Not set in lists.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub abort_fences: bool,
}

/// The number of a transaction's settlements for one queue group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSettlements {
    /// The queue group.
    pub group: GroupId,
    /// In requests that were accepted completely.
    pub accepted: u64,
    /// In requests that are in progress or have failed.
    pub unconfirmed: u64,
}

/// Which transactions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ListTransactions {
    /// `state=ONGOING`, `age>5m`, `topic=orders`, with spaces or commas between: all must hold.
    pub filter: String,
    /// At most this many; 0 = 100, never more than 1000.
    pub page_size: u32,
    /// From an earlier page's answer; empty = from the beginning.
    pub page_token: String,
}

/// One page.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TransactionPage {
    /// By id.
    pub transactions: Vec<Transaction>,
    /// For the next page; empty = this was the last.
    pub next_page_token: String,
}
