//! What is asked of the leader of an id's coordinator, by whichever node was asked first.

use super::{Holder, InitProducer, Transaction};
use flotilla_types::{GroupId, PartitionId, ProducerEpoch, ProducerId, ShardId, TopicId, TransactionalId};
use serde::{Deserialize, Serialize};

/// What is asked of the leader of an id's coordinator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Call {
    Init(InitProducer),
    /// Partitions and groups become part of a transaction before anything is stored there.
    Join {
        holder: Holder,
        partitions: Vec<(ShardId, TopicId, PartitionId)>,
        groups: Vec<GroupId>,
    },
    End {
        holder: Holder,
        commit: bool,
    },
    Get {
        id: TransactionalId,
    },
    Abort {
        id: TransactionalId,
    },
    /// The ids of one coordinator after one, by name.
    List {
        coordinator: u32,
        after: Option<TransactionalId>,
        limit: u32,
        filter: String,
    },
}

/// What it answers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    Producer { producer: ProducerId, epoch: ProducerEpoch },
    Joined,
    Transaction(Box<Transaction>),
    Listed { transactions: Vec<Transaction>, more: bool },
}

impl Call {
    /// Whether a second try is as good as the first, even if the first one was carried out.
    pub fn is_repeatable(&self) -> bool {
        match self {
            // Joining twice is joining; an end is answered again as it was; a look is a look.
            Self::Join { .. } | Self::End { .. } | Self::Get { .. } | Self::List { .. } => true,
            // It names no epoch, so a retry could abort the producer's next transaction.
            Self::Abort { .. } => false,
            // With its number, the same answer comes again; without, the second try takes over from the first.
            Self::Init(init) => init.request != 0 || init.claim.is_none(),
        }
    }

    /// Whether it ends a transaction: a refusal of a second try says nothing of what became of the first.
    pub fn decides(&self) -> bool {
        matches!(self, Self::End { .. })
    }
}
