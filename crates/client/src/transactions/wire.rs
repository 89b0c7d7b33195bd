//! Calls to the coordinator of a transactional id. Each is repeated, under the same identity, until it is
//! answered: the coordinator knows a repeat and answers it like the first.

use super::error::may_repeat;
use super::scope::Scope;
use crate::call::{Repeat, anywhere};
use crate::client::Inner;
use crate::connection::DECODE_MAX_BYTES;
use crate::error::{Error, Result};
use crate::groups::coordinator::{Coordinator, within};
use crate::groups::shared::uuid;
use crate::identity::Identity;
use crate::retry::{Backoff, RETRIES};
use crate::traces::{Around, Stamp, TracedChannel};
use flotilla_proto::v1;
use flotilla_proto::v1::transactions_client::TransactionsClient;
use flotilla_types::{ProducerEpoch, ProducerId, Reason};
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;

/// One attempt at one node takes no longer.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn transactions(channel: TracedChannel) -> TransactionsClient<TracedChannel> {
    TransactionsClient::new(channel).max_decoding_message_size(DECODE_MAX_BYTES)
}

/// An id for a producer without transactions.
pub(crate) async fn new_identity(client: &Inner) -> Result<Identity> {
    let answer = anywhere(client, Repeat::Freely, |channel| async move {
        transactions(channel).init_producer(v1::InitProducerRequest::default()).await
    });
    let answer = answer.await?;
    identity(answer.producer_id, answer.producer_epoch).map(|(id, epoch)| Identity::new(id, epoch))
}

fn identity(id: i64, epoch: i64) -> Result<(ProducerId, ProducerEpoch)> {
    let odd = |_| Error::outcome_unknown(format!("invalid response: producer {id} at epoch {epoch}"));
    Ok((ProducerId(u64::try_from(id).map_err(odd)?), ProducerEpoch(u64::try_from(epoch).map_err(odd)?)))
}

/// How a repeated call failed at last.
#[derive(Debug)]
pub(super) struct Unanswered {
    pub(super) error: Error,
    /// The coordinator said no for good; else the time was up.
    pub(super) refused: bool,
    /// An attempt before may have been carried out.
    pub(super) outcome_unknown: bool,
}

/// The way to the coordinator of one transactional id.
#[derive(Debug)]
pub(super) struct Calls {
    client: Arc<Inner>,
    coordinator: Coordinator,
    pub(super) timeout: Duration,
}

impl Calls {
    pub(super) fn new(client: Arc<Inner>, timeout: Duration) -> Self {
        Self { coordinator: Coordinator::new(Arc::clone(&client)), client, timeout }
    }

    /// Becomes the holder of a transactional id, or says that it still is.
    pub(super) async fn init(
        &self,
        transactional_id: &str,
        transaction_timeout: Duration,
        known: Option<(ProducerId, ProducerEpoch)>,
    ) -> Result<(ProducerId, ProducerEpoch), Unanswered> {
        let random = &self.client.options.random;
        let request = v1::InitProducerRequest {
            transactional_id: Some(transactional_id.to_owned()),
            transaction_timeout: prost_types::Duration::try_from(transaction_timeout).ok(),
            producer_id: known.map(|(id, _)| id.get() as i64),
            producer_epoch: known.map(|(_, epoch)| epoch.get() as i64),
            // The same in every try of this call, so that a repeat does not fence the first.
            request_id: uuid(random.bits(), random.bits()),
        };
        let around = self.client.tracing.around(None);
        let stamp = around.as_ref().map(|around| &around.stamp);
        let outcome = self.insist(|timeout| {
            let request = request.clone();
            Box::pin(async move {
                let answer = self.coordinator.once(timeout, stamp, |channel| {
                    let request = within(timeout, request.clone());
                    async move { transactions(channel).init_producer(request).await }
                });
                let answer = answer.await?;
                identity(answer.producer_id, answer.producer_epoch)
            })
        });
        let outcome = outcome.await;
        self.called(around, outcome)
    }

    /// Ends the span around a call, if there is one.
    fn called<T>(
        &self,
        around: Option<Box<Around>>,
        outcome: Result<T, Unanswered>,
    ) -> Result<T, Unanswered> {
        let Some(around) = around else { return outcome };
        let trace = around.trace();
        self.client.tracing.called(*around, outcome.as_ref().err().map(|unanswered| &unanswered.error));
        outcome.map_err(|unanswered| Unanswered { error: unanswered.error.traced(Some(trace)), ..unanswered })
    }

    /// Ends the transaction; gives the identity of the next one.
    pub(super) async fn end(
        &self,
        scope: &Scope,
        commit: bool,
    ) -> Result<(ProducerId, ProducerEpoch), Unanswered> {
        let transaction = context(scope);
        let stamp = scope.trace.as_ref().map(|trace| &trace.stamp);
        self.insist(|timeout| {
            let transaction = Some(transaction.clone());
            Box::pin(async move {
                let answer = self.coordinator.once(timeout, stamp, |channel| {
                    let transaction = transaction.clone();
                    let request = within(timeout, v1::EndTransactionRequest { transaction, commit });
                    async move { transactions(channel).end_transaction(request).await }
                });
                let answer = answer.await?;
                identity(answer.producer_id, answer.producer_epoch)
            })
        })
        .await
    }

    /// Adds offset commits, once. Refusals of single partitions are in the answer.
    pub(super) async fn add_offsets(
        &self,
        transaction: &v1::TransactionContext,
        offsets: &v1::CommitOffsetsRequest,
        timeout: Duration,
        stamp: Option<&Arc<Stamp>>,
    ) -> Result<Vec<v1::PartitionError>> {
        let timeout = timeout.min(ATTEMPT_TIMEOUT);
        let answer = self.coordinator.once(timeout, stamp, |channel| {
            let item = v1::add_to_transaction_request::Item::Offsets(offsets.clone());
            let request =
                v1::AddToTransactionRequest { transaction: Some(transaction.clone()), item: Some(item) };
            let request = within(timeout, request);
            async move { transactions(channel).add_to_transaction(request).await }
        });
        Ok(answer.await?.errors)
    }

    /// Adds queue settlements. Returns one result for each.
    pub(super) async fn add_settlements(
        &self,
        scope: &Scope,
        settlements: v1::SettleRequest,
    ) -> Result<Vec<v1::SettleResult>, Unanswered> {
        let item = v1::add_to_transaction_request::Item::Settlements(settlements);
        let request = &v1::AddToTransactionRequest { transaction: Some(context(scope)), item: Some(item) };
        let stamp = scope.trace.as_ref().map(|trace| &trace.stamp);
        self.insist(|timeout| {
            Box::pin(async move {
                let response = self.coordinator.once(timeout, stamp, |channel| {
                    let request = within(timeout, request.clone());
                    async move { transactions(channel).add_to_transaction(request).await }
                });
                Ok(response.await?.results)
            })
        })
        .await
    }

    /// Calls until there is an answer, a refusal, or no time left.
    async fn insist<'call, T: Send>(
        &self,
        call: impl Fn(Duration) -> BoxFuture<'call, Result<T>> + Send + Sync,
    ) -> Result<T, Unanswered> {
        let clock = &self.client.options.clock;
        let deadline = clock.monotonic().plus(self.timeout);
        let left = || deadline.since(clock.monotonic());
        let mut backoff = Backoff::default();
        let mut outcome_unknown = false;
        loop {
            let error = match call(left().min(ATTEMPT_TIMEOUT)).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            if !may_repeat(&error) {
                return Err(Unanswered { error, refused: true, outcome_unknown });
            }
            outcome_unknown |= error.is_outcome_unknown();
            let pause = pause(&mut backoff, &self.client, &error);
            if left() <= pause {
                return Err(Unanswered { error, refused: false, outcome_unknown });
            }
            tracing::debug!(target: RETRIES, %error, pause_ms = pause.as_millis() as u64, "retrying the transaction coordinator call");
            tokio::time::sleep(pause).await;
        }
    }
}

/// How long to wait after a failure. What was decided takes round trips to be carried out, not seconds.
pub(super) fn pause(backoff: &mut Backoff, client: &Inner, error: &Error) -> Duration {
    let random = &*client.options.random;
    if error.reason() == Some(Reason::ConcurrentTransactions) {
        backoff.soon(random, error.retry_after())
    } else {
        backoff.pause(random, error.retry_after())
    }
}

/// The sender's identity, in calls about a transaction.
pub(super) fn context(scope: &Scope) -> v1::TransactionContext {
    v1::TransactionContext {
        transactional_id: scope.transactional_id.clone(),
        producer_id: scope.id.get() as i64,
        producer_epoch: scope.epoch.get() as i64,
    }
}
