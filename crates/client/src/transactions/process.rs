//! Read, transform, write: each record counts exactly once, whatever dies in between.
//!
//! 1. Records come from a group. The first ones begin a transaction.
//! 2. The application writes what follows from them, into that transaction.
//! 3. More records may join, until it is time to commit, or a rebalance waits for what is in hand.
//! 4. The group's positions join, and all of it is committed at once.
//! 5. If anything spoils the transaction, it is aborted and reading goes back to the committed offsets.
//!
//! The unsafe shortcut would be to commit what could be saved: output of a record whose position was not
//! committed would be written again by that record's next reader.

use super::error::TransactionError;
use super::options::TransactionOptions;
use super::producer::{Ended, TransactionalBuilder, TransactionalProducer};
use super::transaction::Transaction;
use crate::client::Inner;
use crate::error::{Class, Error};
use crate::groups::{GroupBuilder, GroupConsumer, GroupHandle};
use crate::record::ConsumedRecord;
use crate::retry::Backoff;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

/// How long one look for records takes when there are none.
const IDLE_POLL: Duration = Duration::from_millis(500);
/// Default of [`ProcessBuilder::commit_every`].
const COMMIT_EVERY: Duration = Duration::from_millis(100);
/// Default of [`ProcessBuilder::max_records`].
const MAX_RECORDS: usize = 50_000;

/// Why a [`Processor`] stopped.
#[derive(Debug, thiserror::Error)]
pub enum ProcessError {
    /// The transaction or its producer failed. If the application's closure returns an abortable error, the
    /// records are processed again. [`Processor::run`] returns only fatal errors.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// Consuming from the group failed.
    #[error("cannot consume from the group: {0}")]
    Group(Error),
    /// The application returned an error, and its transaction was aborted.
    #[error("{0}")]
    Application(Box<dyn std::error::Error + Send + Sync>),
}

impl ProcessError {
    /// Creates an application error, which aborts the open transaction and stops the processor.
    pub fn application(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self::Application(error.into())
    }
}

/// A failed delivery also fails its transaction.
impl From<Error> for ProcessError {
    fn from(error: Error) -> Self {
        Self::Transaction(TransactionError::refused(error))
    }
}

/// The result of [`Processor::step`].
#[derive(Debug)]
pub enum Step {
    /// No records were available.
    Idle,
    /// The transaction was committed, with this number of input records.
    Committed(usize),
    /// The transaction was aborted, and its input records will be delivered again.
    Aborted(TransactionError),
}

/// An exactly-once consume-transform-produce loop. Created by [`crate::Client::process`].
///
/// If a processor is dropped, its open transaction is aborted and its partitions stay assigned until its
/// session expires. [`Self::close`] releases them immediately.
#[derive(Debug)]
pub struct Processor {
    consumer: GroupConsumer,
    producer: TransactionalProducer,
    commit_every: Duration,
    max_records: usize,
    client: Arc<Inner>,
    backoff: Backoff,
}

/// A builder for a [`Processor`].
#[derive(Debug)]
pub struct ProcessBuilder {
    client: Arc<Inner>,
    group: GroupBuilder,
    producer: TransactionalBuilder,
    commit_every: Duration,
    max_records: usize,
}

impl ProcessBuilder {
    /// Sets how long a transaction accumulates records before it is committed. A longer interval results in
    /// fewer, larger transactions and higher output latency. Default 100 ms.
    pub fn commit_every(mut self, time: Duration) -> Self {
        self.commit_every = time;
        self
    }

    /// Sets the number of records at which a transaction is committed immediately. Default 50,000.
    pub fn max_records(mut self, count: usize) -> Self {
        self.max_records = count.max(1);
        self
    }

    /// Sets the options of the transactional producer.
    pub fn options(mut self, options: TransactionOptions) -> Self {
        self.producer = self.producer.options(options);
        self
    }

    /// Initializes the transactional producer, fencing any previous one, and joins the group.
    pub async fn start(self) -> Result<Processor, ProcessError> {
        let Self { client, group, producer, commit_every, max_records } = self;
        // The id first: what the holder before left open is aborted before anything is read.
        let producer = producer.start().await?;
        let consumer = group.transactional().start().map_err(ProcessError::Group)?;
        Ok(Processor { consumer, producer, commit_every, max_records, client, backoff: Backoff::default() })
    }
}

impl Processor {
    /// Returns a handle to the group consumer, for inspecting its positions and assignment.
    pub fn group(&self) -> GroupHandle {
        self.consumer.handle()
    }

    /// Runs until an error occurs. See [`Self::step`] for how `work` is called.
    pub async fn run<F>(&mut self, work: F) -> Result<(), ProcessError>
    where
        F: AsyncFnMut(&[ConsumedRecord], &Transaction<'_>) -> Result<(), ProcessError>,
    {
        self.run_until(std::future::pending(), work).await
    }

    /// Runs until `stop` completes or an error occurs. The current transaction is committed before stopping.
    pub async fn run_until<F>(
        &mut self,
        stop: impl Future<Output = ()>,
        mut work: F,
    ) -> Result<(), ProcessError>
    where
        F: AsyncFnMut(&[ConsumedRecord], &Transaction<'_>) -> Result<(), ProcessError>,
    {
        tokio::pin!(stop);
        loop {
            let step = {
                let step = self.step(&mut work);
                tokio::pin!(step);
                tokio::select! {
                    biased;
                    step = &mut step => step?,
                    () = &mut stop => {
                        step.await?;
                        return Ok(());
                    }
                }
            };
            match step {
                Step::Idle => {}
                Step::Committed(_) => self.backoff.reset(),
                Step::Aborted(why) => {
                    let pause = self.backoff.pause(&*self.client.options.random, why.error().retry_after());
                    tracing::info!(
                        id = self.producer.transactional_id(), %why, ?pause,
                        "transaction aborted; reprocessing its records"
                    );
                    tokio::time::sleep(pause).await;
                }
            }
        }
    }

    /// Runs one transaction, if records are available. `work` receives the records of one poll, in order and
    /// from a single partition, and sends the output records. It may be called several times per transaction.
    /// In-memory state must not include the effects of aborted transactions: keep it per transaction, or
    /// reload it after [`Step::Aborted`].
    ///
    /// Deliveries do not need to be awaited. Propagate `send` errors with `?`.
    pub async fn step<F>(&mut self, work: &mut F) -> Result<Step, ProcessError>
    where
        F: AsyncFnMut(&[ConsumedRecord], &Transaction<'_>) -> Result<(), ProcessError>,
    {
        let first = match self.consumer.poll(IDLE_POLL).await {
            // What other transactions aborted is left out: the group goes on behind it all the same.
            Ok(records) if records.is_empty() && !self.consumer.handle().has_passed() => {
                return Ok(Step::Idle);
            }
            Ok(records) => records,
            Err(error) => return Err(ProcessError::Group(error)),
        };
        match self.transact(first, work).await {
            Ok(count) => {
                self.consumer.mark_processed();
                Ok(if count == 0 { Step::Idle } else { Step::Committed(count) })
            }
            Err(ProcessError::Transaction(error)) if !error.is_fatal() => self.go_back(error).await,
            Err(error) => {
                self.consumer.handle().rewind();
                Err(error)
            }
        }
    }

    async fn transact<F>(&mut self, first: Vec<ConsumedRecord>, work: &mut F) -> Result<usize, ProcessError>
    where
        F: AsyncFnMut(&[ConsumedRecord], &Transaction<'_>) -> Result<(), ProcessError>,
    {
        let group = self.consumer.handle();
        let clock = &self.client.options.clock;
        let transaction = self.producer.begin().await?;
        let until = clock.monotonic().plus(self.commit_every);
        let mut count = first.len();
        if !first.is_empty() {
            work(&first, &transaction).await?;
        }
        while count > 0 {
            let left = until.since(clock.monotonic());
            if left.is_zero() || count >= self.max_records || group.is_waited_for() {
                break;
            }
            let more = match self.consumer.poll_on(left).await {
                Ok(more) => more,
                // What was read before it is whole; the error is said again, or gone, with the next poll.
                Err(error) if error.class() != Class::Fatal => break,
                Err(error) => return Err(ProcessError::Group(error)),
            };
            if !more.is_empty() {
                count += more.len();
                work(&more, &transaction).await?;
            }
        }
        transaction.send_offsets(&group).await?;
        transaction.commit().await?;
        Ok(count)
    }

    /// Waits until it is known how the transaction ended, and reads its records again if it was aborted.
    async fn go_back(&mut self, mut error: TransactionError) -> Result<Step, ProcessError> {
        let mut backoff = Backoff::default();
        loop {
            match self.producer.outcome().await {
                Ok(Ended::Committed) if error.is_retriable() => {
                    self.consumer.mark_processed();
                    return Ok(Step::Committed(0));
                }
                Ok(_) => {
                    self.consumer.handle().rewind();
                    return Ok(Step::Aborted(error));
                }
                Err(fatal @ TransactionError::Fatal(_)) => return Err(fatal.into()),
                Err(again) => {
                    tracing::debug!(error = %again, "transaction outcome is unknown; retrying");
                    let pause = backoff.pause(&*self.client.options.random, again.error().retry_after());
                    if !error.is_retriable() {
                        error = again;
                    }
                    tokio::time::sleep(pause).await;
                }
            }
        }
    }

    /// Leaves the group. No transaction is open between steps, so no records are lost or processed twice.
    pub async fn close(self) -> crate::Result<()> {
        self.consumer.close().await
    }
}

impl crate::Client {
    /// Returns a builder for a loop that consumes from a group and atomically commits its output records and
    /// input offsets. Each instance needs its own transactional ID, which must stay the same across restarts.
    ///
    /// ```no_run
    /// # async fn example(client: flotilla_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use flotilla_client::Record;
    /// let group = client.group("shouting").topics(["words"]);
    /// let mut processor = client.process("shouting-1", group).start().await?;
    /// let work = processor.run(async |records, transaction| {
    ///     for record in records {
    ///         let word = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).to_uppercase();
    ///         drop(transaction.send("loud-words", Record::new(word)).await?); // the commit waits for it
    ///     }
    ///     Ok(())
    /// });
    /// work.await?;
    /// # Ok(()) }
    /// ```
    pub fn process(&self, transactional_id: impl Into<String>, group: GroupBuilder) -> ProcessBuilder {
        ProcessBuilder {
            client: self.inner(),
            group,
            producer: self.transactional_producer(transactional_id),
            commit_every: COMMIT_EVERY,
            max_records: MAX_RECORDS,
        }
    }
}
