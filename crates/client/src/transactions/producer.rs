//! The holder of a transactional id: begins transactions, one at a time, and knows how the last one ended.

use super::error::{TransactionError, is_end, rules_out_commit};
use super::options::TransactionOptions;
use super::scope::Scope;
use super::transaction::{Included, Transaction};
use super::wire::{Calls, Unanswered};
use crate::client::Inner;
use crate::config::ProducerOptions;
use crate::error::{Error, Result};
use crate::producer::Producer;
use flotilla_types::{ProducerEpoch, ProducerId, Reason, name};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// The outcome of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Ended {
    /// The transaction was committed.
    Committed,
    /// The transaction was aborted. Read-committed consumers never see its records.
    Aborted,
}

/// How a transaction is to end, while the coordinator has not confirmed it.
#[derive(Debug)]
struct Unfinished {
    wish: Ended,
    scope: Arc<Scope>,
    included: Vec<Included>,
    /// It was asked for without an answer, so it may have been carried out.
    outcome_unknown: bool,
}

/// The producer's identity, and what is left over from the last transaction.
#[derive(Debug)]
pub(super) struct Session {
    id: ProducerId,
    epoch: ProducerEpoch,
    unfinished: Option<Unfinished>,
    /// How the last transaction ended that was asked about.
    last: Ended,
    /// Another producer holds the id.
    dead: Option<Error>,
}

/// What a producer and its transactions share.
#[derive(Debug)]
pub(super) struct Core {
    pub(super) client: Arc<Inner>,
    pub(super) calls: Calls,
    pub(super) producer: Producer,
    pub(super) transactional_id: String,
    transaction_timeout: Duration,
    pub(super) runtime: Handle,
    /// Locked for as long as a transaction is open, or being ended.
    session: Arc<tokio::sync::Mutex<Session>>,
}

/// Sends records in transactions. Created by [`crate::Client::transactional_producer`].
///
/// Only one producer can use a transactional ID at a time. Starting a new producer aborts the previous
/// producer's open transaction and makes its subsequent calls fail with `PRODUCER_FENCED`
/// ([`TransactionError::Fatal`]).
#[derive(Debug)]
pub struct TransactionalProducer {
    core: Arc<Core>,
}

/// A builder for a [`TransactionalProducer`].
#[derive(Debug)]
pub struct TransactionalBuilder {
    client: Arc<Inner>,
    transactional_id: String,
    options: TransactionOptions,
}

impl TransactionalBuilder {
    /// Replaces all options.
    pub fn options(mut self, options: TransactionOptions) -> Self {
        self.options = options;
        self
    }

    /// See [`TransactionOptions::transaction_timeout`].
    pub fn transaction_timeout(mut self, timeout: Duration) -> Self {
        self.options.transaction_timeout = timeout;
        self
    }

    /// See [`TransactionOptions::call_timeout`].
    pub fn call_timeout(mut self, timeout: Duration) -> Self {
        self.options.call_timeout = timeout;
        self
    }

    /// See [`TransactionOptions::producer`].
    pub fn producer_options(mut self, options: ProducerOptions) -> Self {
        self.options.producer = options;
        self
    }

    /// Initializes the producer. Fences any previous producer with the same transactional ID and aborts its
    /// open transaction.
    pub async fn start(self) -> Result<TransactionalProducer, TransactionError> {
        let Self { client, transactional_id, options } = self;
        name::check_id(&transactional_id)
            .map_err(|error| TransactionError::Fatal(Error::invalid(format!("transactional id: {error}"))))?;
        let options = options.bounded();
        let calls = Calls::new(Arc::clone(&client), options.call_timeout);
        let begun = calls.init(&transactional_id, options.transaction_timeout, None).await;
        let (id, epoch) = begun.map_err(|failed| {
            let error = failed.error.context(format!("transactional id {transactional_id}"));
            // Nothing is open yet, so there is nothing to abort.
            if failed.refused { TransactionError::Fatal(error) } else { TransactionError::Retriable(error) }
        })?;
        let session = Session { id, epoch, unfinished: None, last: Ended::Aborted, dead: None };
        let core = Core {
            producer: Producer::new(Arc::clone(&client), options.producer),
            client,
            calls,
            transactional_id,
            transaction_timeout: options.transaction_timeout,
            runtime: Handle::current(),
            session: Arc::new(tokio::sync::Mutex::new(session)),
        };
        Ok(TransactionalProducer { core: Arc::new(core) })
    }
}

impl TransactionalProducer {
    /// Returns the transactional ID.
    pub fn transactional_id(&self) -> &str {
        &self.core.transactional_id
    }

    /// Loads the topic's settings and connects to its leaders, like [`Producer::prepare`].
    pub async fn prepare(&self, topic: &str) -> Result<()> {
        self.core.producer.prepare_topic(topic).await
    }

    /// Begins a transaction. No request is sent for it yet.
    ///
    /// If the previous transaction is unresolved, because it was dropped or its commit received no response,
    /// its abort or commit is completed first. See [`Self::outcome`].
    pub async fn begin(&mut self) -> Result<Transaction<'_>, TransactionError> {
        self.begin_owned().await
    }

    /// Like [`Self::begin`], but the transaction does not borrow the producer. It waits for the end of an open one.
    pub async fn begin_owned(&self) -> Result<Transaction<'static>, TransactionError> {
        let mut session = Arc::clone(&self.core.session).lock_owned().await;
        self.core.settle(&mut session).await?;
        let trace = self.core.client.tracing.transaction();
        let scope = Scope::new(self.core.transactional_id.clone(), session.id, session.epoch, trace);
        let scope = Arc::new(scope);
        self.core.producer.enter(Arc::clone(&scope));
        Ok(Transaction::new(Arc::clone(&self.core), scope, session))
    }

    /// Returns the outcome of the last transaction, retrying until it is known. Fails as retriable if the
    /// coordinator does not respond. A commit that failed as [retriable](TransactionError::Retriable) is
    /// retried with the same epoch, so it is applied at most once. Returns [`Ended::Aborted`] before the
    /// first transaction.
    pub async fn outcome(&mut self) -> Result<Ended, TransactionError> {
        self.last_outcome().await
    }

    /// Like [`Self::outcome`], for use with [`Self::begin_owned`]. It waits for the end of an open transaction.
    pub async fn last_outcome(&self) -> Result<Ended, TransactionError> {
        let mut session = self.core.session.lock().await;
        match self.core.settle(&mut session).await {
            Ok(()) => Ok(session.last),
            // The commit was refused; the abort that follows decides.
            Err(TransactionError::Abortable(_)) => {
                self.core.settle(&mut session).await?;
                Ok(session.last)
            }
            Err(error) => Err(error),
        }
    }
}

impl Core {
    /// Ends what is left over.
    async fn settle(&self, session: &mut Session) -> Result<(), TransactionError> {
        if let Some(dead) = &session.dead {
            return Err(TransactionError::Fatal(dead.clone()));
        }
        match session.unfinished.as_ref().map(|unfinished| unfinished.wish) {
            None => Ok(()),
            Some(Ended::Committed) => self.commit(session).await,
            Some(Ended::Aborted) => self.abort(session).await,
        }
    }

    /// Asks for the end of a transaction, from now on.
    pub(super) fn wish(session: &mut Session, wish: Ended, scope: Arc<Scope>, included: Vec<Included>) {
        session.unfinished = Some(Unfinished { wish, scope, included, outcome_unknown: false });
    }

    /// Asks for the commit until it is known. A refusal turns the wish into an abort.
    pub(super) async fn commit(&self, session: &mut Session) -> Result<(), TransactionError> {
        let Some(unfinished) = &mut session.unfinished else { return Ok(()) };
        // Set before the request, because the caller may drop this future while the request is in flight.
        let was_unknown = std::mem::replace(&mut unfinished.outcome_unknown, true);
        let answer = if unfinished.scope.is_touched() {
            self.calls.end(&unfinished.scope, true).await.map(Some)
        } else {
            Ok(None) // nothing was sent of it
        };
        match answer {
            Ok(next) => {
                unfinished.included.iter().for_each(Included::stored);
                self.report_outcome(&unfinished.scope, Some(true));
                session.over(Ended::Committed, next);
                Ok(())
            }
            Err(Unanswered { error, refused: false, .. }) => {
                let error = error.traced(unfinished.scope.trace_id());
                Err(TransactionError::Retriable(error.with_outcome_unknown().context("commit")))
            }
            Err(Unanswered { error, outcome_unknown, .. })
                if is_end(&error) || ((outcome_unknown || was_unknown) && !rules_out_commit(&error)) =>
            {
                // An earlier attempt may have committed before the id was taken over, expired or denied.
                let outcome_unknown = outcome_unknown || was_unknown;
                let error = if outcome_unknown { error.with_outcome_unknown() } else { error };
                let error = error.traced(unfinished.scope.trace_id());
                unfinished.scope.blame(&error);
                self.report_outcome(&unfinished.scope, (!outcome_unknown).then_some(false));
                Err(session.die(error.context("commit")))
            }
            Err(Unanswered { error, .. }) => {
                unfinished.wish = Ended::Aborted;
                unfinished.scope.finish_settlements(Some(false));
                let error = error.traced(unfinished.scope.trace_id());
                unfinished.scope.blame(&error);
                Err(TransactionError::Abortable(error.context("commit")))
            }
        }
    }

    /// Asks for the abort until it is known. Where the coordinator has the transaction in another state (it
    /// timed out, or never began there), the producer asks for its identity again instead: that ends whatever
    /// is open, and fails if another producer has taken over.
    pub(super) async fn abort(&self, session: &mut Session) -> Result<(), TransactionError> {
        let Some(unfinished) = &session.unfinished else { return Ok(()) };
        if !unfinished.scope.is_touched() {
            self.report_outcome(&unfinished.scope, Some(false));
            session.over(Ended::Aborted, None);
            return Ok(());
        }
        let mut answer = self.calls.end(&unfinished.scope, false).await;
        if let Err(Unanswered { error, refused: true, .. }) = &answer
            && !is_end(error)
        {
            tracing::debug!(id = %self.transactional_id, %error, "reinitializing the producer");
            if error.reason() == Some(Reason::TransactionTimedOut) {
                unfinished.scope.blame(error);
            }
            let known = Some((session.id, session.epoch));
            answer = self.calls.init(&self.transactional_id, self.transaction_timeout, known).await;
        }
        match answer {
            Ok(next) => {
                self.report_outcome(&unfinished.scope, Some(false));
                session.over(Ended::Aborted, Some(next));
                Ok(())
            }
            Err(Unanswered { error, refused: false, .. }) => {
                let error = error.traced(unfinished.scope.trace_id());
                Err(TransactionError::Retriable(error.context("abort")))
            }
            Err(Unanswered { error, .. }) => {
                let error = error.traced(unfinished.scope.trace_id());
                unfinished.scope.blame(&error);
                self.report_outcome(&unfinished.scope, Some(false));
                Err(session.die(error.context("abort")))
            }
        }
    }
}

impl Core {
    /// Completes the transaction's settlements and its span. `committed` is `None` if it cannot be determined.
    fn report_outcome(&self, scope: &Scope, committed: Option<bool>) {
        scope.finish_settlements(committed);
        if let Some(trace) = &scope.trace {
            let (id, cause) = (&self.transactional_id, scope.cause());
            self.client.tracing.transacted(trace, id, committed, cause.as_ref());
        }
    }
}

impl Session {
    fn over(&mut self, how: Ended, next: Option<(ProducerId, ProducerEpoch)>) {
        self.last = how;
        self.unfinished = None;
        if let Some((id, epoch)) = next {
            (self.id, self.epoch) = (id, epoch);
        }
    }

    fn die(&mut self, error: Error) -> TransactionError {
        self.dead = Some(error.clone());
        self.unfinished = None;
        TransactionError::Fatal(error)
    }
}

impl crate::Client {
    /// Returns a builder for a transactional producer. The transactional ID must stay the same across
    /// restarts. Only one producer can use an ID at a time, so give each instance of an application its own.
    ///
    /// ```no_run
    /// # async fn example(client: flotilla_client::Client) -> Result<(), flotilla_client::TransactionError> {
    /// use flotilla_client::Record;
    /// let mut producer = client.transactional_producer("transfers-1").start().await?;
    /// let transfer = producer.begin().await?;
    /// drop(transfer.send("accounts", Record::new("-10").key("alice")).await?);
    /// drop(transfer.send("accounts", Record::new("+10").key("bob")).await?);
    /// transfer.commit().await // both or neither
    /// # }
    /// ```
    pub fn transactional_producer(&self, transactional_id: impl Into<String>) -> TransactionalBuilder {
        TransactionalBuilder {
            client: self.inner(),
            transactional_id: transactional_id.into(),
            options: TransactionOptions::default(),
        }
    }
}
