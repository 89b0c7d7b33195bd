//! The transactional producer, and its transactions with their consumers.

use crate::args::Args;
use crate::consumer::Consumer;
use crate::failure::{Failure, Result};
use crate::job::{self, Job};
use crate::producer::{self, Batch, Sender};
use crate::runtime::{Object, Task};
use crate::session::Session;
use crate::value::Value;
use flotilla_client::groups::CommitOffset;
use flotilla_client::transactions::{self, Ended};
use flotilla_client::{Delivery, ProducerRecord, TransactionError, TransactionOptions};
use flotilla_types::PartitionId;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::{OnceCell, RwLock, RwLockReadGuard};

type Open = transactions::Transaction<'static>;

pub(crate) struct TransactionalProducer {
    shared: Arc<Shared>,
    /// Holding it prevents an abort by the garbage collector, which would not rewind its consumer.
    last: Mutex<Option<Arc<Transaction>>>,
}

struct Shared {
    session: Arc<Session>,
    id: String,
    options: TransactionOptions,
    schema_id: Option<i32>,
    producer: OnceCell<flotilla_client::TransactionalProducer>,
    /// The state of the last transaction whose commit was requested.
    last_commit: Mutex<Option<Arc<Mutex<State>>>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Open,
    /// The commit was requested, and its outcome is unknown.
    InDoubt,
    Committed,
    Aborted,
}

impl TransactionalProducer {
    pub(crate) fn new(session: Arc<Session>, args: &Args) -> Result<Self> {
        let (producer, schema_id) = producer::options(args)?;
        let mut options =
            TransactionOptions { producer, call_timeout: session.timeout, ..TransactionOptions::default() };
        options.transaction_timeout =
            args.timeout("transaction_timeout")?.unwrap_or(options.transaction_timeout);
        let id = args.required("transactional_id", |arg| arg.id())?;
        let shared = Shared {
            session,
            id,
            options,
            schema_id,
            producer: OnceCell::new(),
            last_commit: Mutex::new(None),
        };
        Ok(Self { shared: Arc::new(shared), last: Mutex::new(None) })
    }

    fn begin(&self, args: &Args) -> Result<Value> {
        let consumer = args.optional("consumer", |arg| arg.object::<Consumer>("a consumer"))?;
        if consumer.as_ref().is_some_and(|consumer| !consumer.options.transactional) {
            let option = args.dialect.enabled("transactional");
            return Err(Failure::invalid(format!(
                "the consumer of a transaction is not transactional; create it with {option}"
            )));
        }
        if consumer.as_ref().is_some_and(|consumer| !Arc::ptr_eq(&consumer.session, &self.shared.session)) {
            return Err(Failure::invalid(
                "the consumer is from another client, expected one from the producer's client",
            ));
        }
        let mut last = self.last.lock();
        if last.as_ref().is_some_and(|last| last.state() == State::Open) {
            let message =
                "a transaction is already open; end it, or use one transactional ID for each thread or task";
            return Err(Failure::new(Failure::IN_USE, message));
        }
        let (shared, state) = (Arc::clone(&self.shared), Arc::new(Mutex::new(State::Open)));
        let (offsets, begun, open) = (Mutex::new(None), OnceCell::new(), RwLock::new(None));
        let transaction = Transaction { shared, consumer, offsets, state, begun, open };
        Ok(Value::Object(last.insert(Arc::new(transaction)).clone()))
    }
}

impl Shared {
    /// Initializes the producer, or completes its previous transaction.
    async fn prepare(&self) -> Result<(&flotilla_client::TransactionalProducer, Ended)> {
        let start = async || {
            let builder = self.session.client().await?.transactional_producer(&self.id);
            Ok::<_, Failure>(builder.options(self.options.clone()).start().await?)
        };
        let producer = self.producer.get_or_try_init(start).await?;
        let outcome = producer.last_outcome().await?;
        if let Some(state) = self.last_commit.lock().take() {
            *state.lock() = if outcome == Ended::Committed { State::Committed } else { State::Aborted };
        }
        Ok((producer, outcome))
    }
}

impl Object for TransactionalProducer {
    fn call(self: Arc<Self>, method: String, args: Args) -> Task {
        Box::pin(async move {
            let open = self.last.lock().clone().filter(|last| last.state() == State::Open);
            match (method.as_str(), open) {
                ("transaction", _) => self.begin(&args),
                ("open", Some(_)) => Ok(Value::Null),
                // Returns whether the last transaction was committed.
                ("open" | "outcome", _) => Ok((self.shared.prepare().await?.1 == Ended::Committed).into()),
                ("close", Some(open)) => Ok(open.abort().await?.into()),
                ("close", None) if self.shared.last_commit.lock().is_some() => {
                    self.shared.prepare().await.map(|_| Value::Null)
                }
                ("close", None) => Ok(Value::Null),
                _ => Err(Failure::unknown_method(&method)),
            }
        })
    }
}

pub(crate) struct Transaction {
    shared: Arc<Shared>,
    consumer: Option<Arc<Consumer>>,
    /// What to commit instead of all records that the consumer has returned.
    offsets: Mutex<Option<Vec<CommitOffset>>>,
    state: Arc<Mutex<State>>,
    begun: OnceCell<()>,
    open: RwLock<Option<Open>>,
}

impl Transaction {
    fn state(&self) -> State {
        *self.state.lock()
    }

    async fn open(&self) -> Result<RwLockReadGuard<'_, Open>> {
        let begin = async || {
            *self.open.write().await = Some(self.shared.prepare().await?.0.begin_owned().await?);
            Ok::<_, Failure>(())
        };
        if !self.begun.initialized() && self.state() == State::Open {
            Box::pin(self.begun.get_or_try_init(begin)).await?;
        }
        RwLockReadGuard::try_map(self.open.read().await, Option::as_ref)
            .map_err(|_| Failure::closed("transaction"))
    }

    fn set_offsets(&self, args: &Args) -> Result<()> {
        let missing =
            || Failure::invalid("the transaction has no consumer; start it with the option consumer");
        let consumer = self.consumer.as_ref().ok_or_else(missing)?;
        let offsets = args.required("offsets", |arg| consumer.offsets(arg))?.into_iter();
        let commits = offsets.map(|(it, offset)| CommitOffset::new(it.topic.as_str(), it.partition, offset));
        *self.offsets.lock() = Some(commits.collect());
        Ok(())
    }

    async fn commit(&self) -> Result<()> {
        if self.state() == State::Open {
            drop(self.open().await?);
            let open = self.open.write().await.take();
            if let Some(open) = open {
                return self.decide(open).await;
            }
        }
        if self.state() == State::InDoubt {
            self.shared.prepare().await?;
            if self.state() == State::Aborted {
                return Err(Failure::new("TRANSACTION_ABORTABLE", "the transaction was aborted"));
            }
        }
        let aborted = || Failure::new(Failure::CLOSED, "the transaction was aborted; create a new one");
        if self.state() == State::Committed { Ok(()) } else { Err(aborted()) }
    }

    async fn decide(&self, open: Open) -> Result<()> {
        *self.state.lock() = State::InDoubt;
        *self.shared.last_commit.lock() = Some(Arc::clone(&self.state));
        let _ending = Ending(self);
        if let Some(consumer) = &self.consumer {
            let (member, offsets) = (consumer.open().await?, self.offsets.lock().take());
            // An error also fails the commit.
            let _ = match offsets {
                Some(offsets) => open.send_offsets_at(member, &offsets).await,
                None => open.send_offsets(member).await,
            };
        }
        let result = open.commit().await;
        if !result.as_ref().is_err_and(|error| error.error().is_outcome_unknown() && !error.is_abortable()) {
            self.shared.last_commit.lock().take();
            *self.state.lock() = if result.is_ok() { State::Committed } else { State::Aborted };
        }
        let Err(TransactionError::Abortable(error)) = result else { return Ok(result?) };
        // Waits for the abort, which reveals whether the producer was fenced.
        match self.shared.prepare().await {
            Err(failure) if &*failure.reason == "PRODUCER_FENCED" => Err(failure),
            _ => Err(Failure { outcome_unknown: false, ..error.into() }),
        }
    }

    async fn abort(&self) -> Result<()> {
        match self.state() {
            State::Open => {}
            State::Aborted => return Ok(()),
            _ => {
                return Err(Failure::new(
                    Failure::CLOSED,
                    "the transaction cannot be aborted after its commit was requested",
                ));
            }
        }
        let open = self.open.write().await.take();
        *self.state.lock() = State::Aborted;
        drop(Ending(self));
        let Some(open) = open else { return Ok(()) };
        open.abort().await.or_else(|error| if error.is_abortable() { Ok(()) } else { Err(error.into()) })
    }
}

/// Updates the consumer when a commit or an abort returns or is cancelled.
struct Ending<'a>(&'a Transaction);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        let state = self.0.state();
        let is_committed = (state != State::InDoubt).then_some(state == State::Committed);
        self.0.consumer.iter().for_each(|consumer| consumer.end_transaction(is_committed));
    }
}

impl Sender for Transaction {
    fn send(
        self: Arc<Self>,
        topic: String,
        partition: Option<PartitionId>,
        mut record: ProducerRecord,
    ) -> Task<Delivery> {
        record.schema_id = self.shared.schema_id;
        Box::pin(async move {
            producer::check_topic(&topic)?;
            let open = self.open().await?;
            Ok(match partition {
                Some(partition) => open.send_to(&topic, partition, record).await?,
                None => open.send(&topic, record).await?,
            })
        })
    }
}

impl Object for Transaction {
    fn call(self: Arc<Self>, method: String, args: Args) -> Task {
        Box::pin(async move {
            Ok(match method.as_str() {
                "open" => self.open().await.map(drop)?.into(),
                "send_batch" => {
                    let Batch { topic, partition, records, expected_offset } =
                        Batch::read(&args, self.shared.schema_id)?;
                    let open = self.open().await?;
                    Value::Delivery(
                        open.send_batch_with(&topic, partition, records, expected_offset)
                            .await?
                            .swap_remove(0),
                    )
                }
                "settle" => {
                    let (outcome, jobs, open) = (job::outcome(&args)?, Job::list(&args)?, self.open().await?);
                    let settlements: Vec<_> =
                        jobs.iter().map(|job| (job.lease.clone(), outcome.clone())).collect();
                    open.settle_leases(settlements).await?.into()
                }
                "set_offsets" => self.set_offsets(&args)?.into(),
                "commit" => self.commit().await?.into(),
                "abort" => self.abort().await?.into(),
                "is_open" => (self.state() == State::Open).into(),
                _ => return Err(Failure::unknown_method(&method)),
            })
        })
    }

    fn as_sender(self: Arc<Self>) -> Option<Arc<dyn Sender>> {
        Some(self)
    }
}
