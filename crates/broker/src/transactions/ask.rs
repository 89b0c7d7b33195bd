//! Calls about transactions, as clients make them, by way of any node.

use super::lead::{AbortTransaction, EndTransaction, GetTransaction, Producer, check_timeout};
use super::{Error, Holder, InitProducer, Transaction, TransactionCoordinator};
use crate::context::Context;
use crate::forward::Component;
use flotilla_types::error::Describe;
use flotilla_types::{ProducerEpoch, ProducerId, TransactionalId};

impl TransactionCoordinator {
    pub async fn init_transactional(
        &self,
        context: &Context,
        init: InitProducer,
    ) -> Result<(ProducerId, ProducerEpoch), Error> {
        self.counted_transaction(check_timeout(init.timeout, &self.config))?;
        let Producer { producer, epoch } = self.counted_transaction(self.call_for(context, init).await)?;
        Ok((producer, epoch))
    }

    pub async fn end_transaction(
        &self,
        context: &Context,
        holder: Holder,
        commit: bool,
    ) -> Result<(ProducerId, ProducerEpoch), Error> {
        let begun = self.clock.monotonic();
        let ended = self.counted_transaction(self.call_for(context, EndTransaction { holder, commit }).await);
        let took = self.clock.monotonic().since(begun);
        let exemplar = context.trace.as_ref().map(|call| self.exemplar(call.context().trace));
        self.metrics.transaction_end_seconds.note(took, exemplar);
        ended.map(|Producer { producer, epoch }| (producer, epoch))
    }

    pub async fn get_transaction(
        &self,
        context: &Context,
        id: TransactionalId,
    ) -> Result<Transaction, Error> {
        self.counted_transaction(self.call_for(context, GetTransaction { id }).await)
    }

    pub async fn abort_transaction(
        &self,
        context: &Context,
        id: TransactionalId,
        only: Option<(ProducerId, ProducerEpoch)>,
    ) -> Result<Transaction, Error> {
        let aborted = self
            .counted_transaction(self.call_for(context, AbortTransaction { id: id.clone(), only }).await)?;
        tracing::warn!(%id, producer = %aborted.producer, client = %context.client, "transaction aborted by an operator");
        Ok(aborted)
    }

    pub(super) fn counted_transaction<T>(&self, answer: Result<T, Error>) -> Result<T, Error> {
        if let Err(error) = &answer {
            crate::telemetry::metrics::count(&self.metrics.transaction_errors, error.describe().reason);
        }
        answer
    }
}
