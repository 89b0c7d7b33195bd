//! A leased record, and what workers and receivers share.

use crate::args::{Arg, Args, DAY};
use crate::failure::{Failure, Result};
use crate::runtime::{Object, Task};
use crate::schemas::needs;
use crate::session::Session;
use crate::value::Value;
use flotilla_client::queue::{HandlerError, LeaseHandle, QueueBuilder, QueueHandle};
use flotilla_client::{ConsumedRecord, Filter, QueueConsumer, QueueOptions};
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;

pub struct Job {
    pub record: ConsumedRecord,
    pub lease: LeaseHandle,
}

impl Job {
    /// Reads `jobs`, and returns each one once.
    pub(crate) fn list(args: &Args) -> Result<Vec<Arc<Self>>> {
        let mut jobs = args.required("jobs", |arg| arg.list(Self::read))?;
        let mut seen = HashSet::new();
        jobs.retain(|job| seen.insert(Arc::as_ptr(job)));
        Ok(jobs)
    }

    pub(crate) fn read(arg: Arg) -> Result<Arc<Self>> {
        arg.object("a job")
    }

    pub(crate) fn not_held(&self) -> Failure {
        Failure::invalid(format!(
            "job {} is already settled, or is from another receiver or client",
            self.lease
        ))
    }
}

impl Object for Job {
    fn call(self: Arc<Self>, method: String, _: Args) -> Task {
        Box::pin(async move {
            match method.as_str() {
                "lost" => self.lease.lost().await,
                "cancelled" => self.lease.cancelled().await,
                _ => return Err(Failure::unknown_method(&method)),
            }
            Ok(Value::Null)
        })
    }
}

/// Reads `outcome`, with its `reason`, `stack` and `delay`.
pub(crate) fn outcome(args: &Args) -> Result<Result<(), HandlerError>> {
    let names = ["ack", "retry", "reject", "release", "unprocessed"].map(|name| (name, name));
    let name = args.required("outcome", |arg| arg.choice(&names))?;
    if name == "ack" {
        return Ok(Ok(()));
    }
    let text = |name| args.optional(name, |arg| arg.string()).map(Option::unwrap_or_default);
    let error = match (name, args.duration("delay", Duration::ZERO..=7 * DAY)?) {
        ("retry", Some(delay)) => HandlerError::retry_after(delay, text("reason")?),
        ("retry", None) => HandlerError::retry(text("reason")?),
        ("reject", _) => HandlerError::reject(text("reason")?),
        ("release", Some(delay)) => HandlerError::snooze(delay),
        ("release", None) => HandlerError::release(),
        _ => HandlerError::release_unprocessed(),
    };
    Ok(Err(error.with_stack(text("stack")?)))
}

/// The membership of a worker or a receiver in its queue group.
pub(crate) struct Member {
    pub(crate) session: Arc<Session>,
    pub(crate) group: String,
    /// `None` for the topics of the queue.
    topics: Option<Vec<String>>,
    pub(crate) options: QueueOptions,
    filter: Option<Filter>,
    is_canary: bool,
    handle: OnceCell<QueueHandle>,
    consumer: Mutex<Option<QueueConsumer>>,
    is_stopped: tokio::sync::watch::Sender<bool>,
}

impl Member {
    pub(crate) fn new(session: Arc<Session>, args: &Args) -> Result<Self> {
        let (topics, lease) =
            (args.topics()?, args.duration("lease", QueueOptions::LEASE)?.unwrap_or_default());
        Ok(Self {
            session,
            group: args.queue_group(&topics)?,
            topics: (!args.is_queue_name()?).then_some(topics),
            options: QueueOptions {
                lease,
                close_timeout: Duration::from_secs(10),
                ..QueueOptions::default()
            },
            filter: args.optional("filter", |arg| arg.filter())?,
            is_canary: args.flag("canary")?,
            handle: OnceCell::new(),
            consumer: Mutex::new(None),
            is_stopped: tokio::sync::watch::Sender::new(false),
        })
    }

    pub(crate) fn handle(&self) -> Option<&QueueHandle> {
        self.handle.get()
    }

    /// Starts to receive on the first call, with the builder that `start` completes.
    pub(crate) async fn open(
        &self,
        start: impl FnOnce(QueueBuilder) -> Result<QueueConsumer>,
    ) -> Result<&QueueHandle> {
        let join = async || {
            let builder = self.session.client().await?.queue(&self.group);
            let builder = self.topics.iter().fold(builder, |builder, topics| builder.topics(topics));
            let builder = self.filter.iter().fold(builder, |builder, filter| builder.filter(filter.clone()));
            Ok(self
                .consumer
                .lock()
                .insert(start(builder.options(self.options).canary(self.is_canary))?)
                .handle())
        };
        match self.handle.get() {
            Some(handle) => Ok(handle),
            None => Box::pin(self.handle.get_or_try_init(join)).await,
        }
    }

    /// Fetches the schemas of jobs that the application is about to receive. If the call is cancelled, they are released.
    pub(crate) async fn prepare(&self, jobs: &[(ConsumedRecord, LeaseHandle)]) -> Result<()> {
        let needs = needs(jobs.iter().map(|(record, _)| record));
        let release = || {
            jobs.iter().for_each(|(_, lease)| drop(lease.settle(Err(HandlerError::release_unprocessed()))));
        };
        self.session.prepare_or_undo(needs, release).await
    }

    /// Returns `None` once the member is stopped.
    pub(crate) async fn unless_stopped<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        if *self.is_stopped.borrow() {
            return None;
        }
        tokio::select! {
            biased;
            result = future => Some(result),
            () = async { drop(self.is_stopped.subscribe().wait_for(|is_stopped| *is_stopped).await) } => None,
        }
    }

    pub(crate) fn stop(&self) {
        self.is_stopped.send_replace(true);
        self.handle().into_iter().for_each(QueueHandle::stop_receiving);
    }

    /// Releases the unsettled jobs, and waits for the responses to all settlements.
    pub(crate) async fn close(&self) {
        self.stop();
        let Some(consumer) = self.consumer.lock().take() else { return };
        consumer.release_all();
        if let Err(error) = consumer.close().await {
            tracing::warn!("{}", error.message());
        }
    }
}
