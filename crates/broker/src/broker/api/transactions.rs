//! Producer ids and transactions.

use super::visibility::end_page;
use crate::admin;
use crate::broker::Broker;
use crate::broker::needs::{of_commit, transactional_id};
use crate::context::Context;
use crate::groups::PartitionFailure;
use crate::transactions::{
    Error, Holder, InitProducer, ListTransactions, Transaction, TransactionOffsets, TransactionPage,
};
use flotilla_types::{Permission, ProducerEpoch, ProducerId, Resource, TransactionalId};

#[crate::operations]
impl Broker {
    /// Allocates an id for an idempotent producer, or increments the epoch of its current id.
    #[gate(needs = [])]
    pub async fn init_producer(
        &self,
        context: &Context,
        current: Option<(ProducerId, ProducerEpoch)>,
    ) -> Result<(ProducerId, ProducerEpoch), admin::Error> {
        self.admin.init_producer(context, current).await
    }

    /// Assigns a transactional id to the caller. Returns when the previous producer's open transaction has ended.
    #[gate(needs = [transactional_id(Permission::Write, &init.id)])]
    pub async fn init_transactional(
        &self,
        context: &Context,
        init: InitProducer,
    ) -> Result<(ProducerId, ProducerEpoch), Error> {
        self.transactions.init_transactional(context, init).await
    }

    /// Commits or aborts a transaction. Returns the producer id and epoch for the next one.
    #[gate(needs = [transactional_id(Permission::Write, &holder.id)])]
    pub async fn end_transaction(
        &self,
        context: &Context,
        holder: Holder,
        commit: bool,
    ) -> Result<(ProducerId, ProducerEpoch), Error> {
        self.transactions.end_transaction(context, holder, commit).await
    }

    /// Adds offset commits to a transaction. Returns the partitions that were rejected.
    #[gate(needs = of_commit(&add.offsets).chain([transactional_id(Permission::Write, &add.holder.id)]))]
    pub async fn add_offsets(
        &self,
        context: &Context,
        add: TransactionOffsets,
    ) -> Result<Vec<PartitionFailure>, Error> {
        self.transactions.add_offsets(context, add).await
    }

    /// Describes a transaction.
    #[gate(needs = [transactional_id(Permission::Describe, &id)])]
    pub async fn get_transaction(
        &self,
        context: &Context,
        id: TransactionalId,
    ) -> Result<Transaction, Error> {
        self.transactions.get_transaction(context, id).await
    }

    /// Aborts the open transaction. With `only`, fails unless it has this producer and epoch.
    #[gate(needs = [transactional_id(Permission::Alter, &id)],
        audit, about = only.map_or_else(|| "any epoch".to_owned(), |(_, epoch)| format!("epoch {epoch}")))]
    pub async fn abort_transaction(
        &self,
        context: &Context,
        id: TransactionalId,
        only: Option<(ProducerId, ProducerEpoch)>,
    ) -> Result<Transaction, Error> {
        self.transactions.abort_transaction(context, id, only).await
    }

    /// Lists transactional ids.
    #[gate(list)]
    pub async fn list_transactions(
        &self,
        context: &Context,
        mut list: ListTransactions,
    ) -> Result<TransactionPage, Error> {
        loop {
            let mut page = self.transactions.list_transactions(context, list.clone()).await?;
            page.transactions.retain(|item| {
                self.core.may(context, Permission::Describe, &Resource::transactional_id(item.id.as_str()))
            });
            let last = page.transactions.last().map(|item| item.id.as_str());
            if self.core.sees_all(context) || end_page(&mut page.next_page_token, last) {
                return Ok(page);
            }
            list.page_token = page.next_page_token;
        }
    }
}
