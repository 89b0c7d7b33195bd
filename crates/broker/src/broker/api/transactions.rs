//! Producer ids and transactions.

use crate::admin;
use crate::broker::Broker;
use crate::broker::needs::{of_commit, transactional_id};
use crate::groups::PartitionFailure;
use crate::transactions::{
    Error, Holder, InitProducer, ListTransactions, Transaction, TransactionOffsets, TransactionPage,
};
use flotilla_types::{Operation, ProducerEpoch, ProducerId, TransactionalId};

impl Broker {
    handled_by! { admin:
        /// Allocates an id for an idempotent producer, or increments the epoch of its current id.
        init_producer(current: Option<(ProducerId, ProducerEpoch)>)
            -> Result<(ProducerId, ProducerEpoch), admin::Error>, needs [];
    }

    handled_by! { transactions:
        /// Assigns a transactional id to the caller. Returns when the previous producer's open transaction has ended.
        init_transactional(init: InitProducer) -> Result<(ProducerId, ProducerEpoch), Error>,
            needs [transactional_id(Operation::Write, &init.id)];
        /// Commits or aborts a transaction. Returns the producer id and epoch for the next one.
        end_transaction(holder: Holder, commit: bool) -> Result<(ProducerId, ProducerEpoch), Error>,
            needs [transactional_id(Operation::Write, &holder.id)];
        /// Adds offset commits to a transaction. Returns the partitions that were rejected.
        add_offsets(add: TransactionOffsets) -> Result<Vec<PartitionFailure>, Error>,
            needs of_commit(&add.offsets).chain([transactional_id(Operation::Write, &add.holder.id)]);
        /// Describes a transaction.
        get_transaction(id: TransactionalId) -> Result<Transaction, Error>,
            needs [transactional_id(Operation::Describe, &id)];
    }

    administered_by! { transactions:
        /// Aborts the open transaction. With `only`, fails unless it has this producer and epoch.
        abort_transaction(id: TransactionalId, only: Option<(ProducerId, ProducerEpoch)>) -> Result<Transaction, Error>,
            needs [transactional_id(Operation::Alter, &id)],
            about only.map_or_else(|| "any epoch".to_owned(), |(_, epoch)| format!("epoch {epoch}"));
    }

    listed_by! { transactions:
        /// Lists transactional ids.
        list_transactions(ListTransactions) -> Result<TransactionPage, Error>,
            transactions by id as transactional_id;
    }
}
