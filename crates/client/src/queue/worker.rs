//! Runs a handler for each record, and settles the record as the handler ends.

use super::consumer::QueueConsumer;
use super::ending::{Ending, HandlerError};
use super::handle::QueueHandle;
use super::lease_handle::LeaseHandle;
use super::leases::Begun;
use super::record::LeasedRecord;
use crate::error::Result;
use crate::outcomes;
use crate::record::ConsumedRecord;
use crate::task::Group;
use flotilla_proto::v1::settle_request::Outcome;
use futures::FutureExt;
use std::any::Any;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

impl QueueConsumer {
    /// Runs `handler` for each record in a separate task, with up to
    /// [`QueueOptions::concurrency`](super::QueueOptions::concurrency) tasks at a time. `Ok` acknowledges the
    /// record, a [`HandlerError`] specifies another settlement, and a panic counts as a failed attempt. The
    /// record's lease is extended while its handler runs. A handler is cancelled if it exceeds the
    /// [handler timeout](super::QueueBuilder::handler_timeout), but not if it loses its lease or its job is
    /// cancelled; see [`LeasedRecord::lost`] and [`LeasedRecord::cancelled`].
    ///
    /// The acknowledgement waits for the records that the handler has sent, except from tasks that it has spawned. If one
    /// of them fails and the handler has not awaited its [`Delivery`](crate::Delivery), the attempt fails.
    ///
    /// Consecutive failures open the circuit breaker; see [`BreakerOptions`](super::BreakerOptions). Returns
    /// on the first topic or partition error.
    pub async fn run<H, F>(&mut self, handler: H) -> Result<()>
    where
        H: Fn(LeasedRecord) -> F + Send + Sync + 'static,
        F: Future<Output = std::result::Result<(), HandlerError>> + Send + 'static,
    {
        self.run_until(std::future::pending(), handler).await
    }

    /// Like [`Self::run`], but also returns when `stop` completes. Running handlers then have
    /// [`QueueOptions::close_timeout`](super::QueueOptions::close_timeout) to finish. After that they are
    /// cancelled, and their records are redelivered to other workers.
    pub async fn run_until<H, F>(&mut self, stop: impl Future<Output = ()>, handler: H) -> Result<()>
    where
        H: Fn(LeasedRecord) -> F + Send + Sync + 'static,
        F: Future<Output = std::result::Result<(), HandlerError>> + Send + 'static,
    {
        let worker = self.handle();
        let (handler, timeout) = (Arc::new(handler), self.handler_timeout);
        let tasks = Group::default();
        let mut stop = std::pin::pin!(stop);
        let outcome = loop {
            tokio::select! {
                biased;
                () = &mut stop => break Ok(()),
                begun = worker.next_begun() => match begun {
                    Ok(begun) => {
                        let (record, lease) = LeasedRecord::new(begun, &worker.shared).hand_over();
                        let (running, handler) = (Running(lease), Arc::clone(&handler));
                        tasks.spawn(async move { handle(running, &*handler, record, timeout).await });
                    }
                    Err(error) => break Err(error),
                },
            }
        };
        // Tasks that are not done in time end with the call.
        let _ = tokio::time::timeout(worker.shared.options.close_timeout, tasks.join()).await;
        outcome
    }
}

impl QueueHandle {
    /// Waits for the record of a handler that the caller runs itself, within the concurrency.
    /// End it with [`LeaseHandle::finish`]. Several tasks can wait at once, and this method is cancel safe.
    pub async fn next_job(&self) -> Result<(ConsumedRecord, LeaseHandle)> {
        Ok(LeaseHandle::of(self.next_begun().await?, &self.shared))
    }

    async fn next_begun(&self) -> Result<Begun> {
        let shared = &self.shared;
        let begin = || shared.begin(1).map(|mut begun| begun.pop()).transpose();
        if let Some(begun) = begin() {
            return begun;
        }
        let _turn = shared.turn.lock().await;
        let mut versions = shared.watch();
        loop {
            versions.borrow_and_update();
            if let Some(begun) = begin() {
                return begun;
            }
            let _ = versions.changed().await; // the sender lives in `shared`
        }
    }
}

impl LeaseHandle {
    /// Settles the record with its handler's result, unless the handler has settled it.
    pub fn finish(&self, result: std::result::Result<(), HandlerError>) {
        if self.lease.claim().is_ok() {
            self.shared.submit(self.shared.prepare(&self.lease, Ending::of(result)));
        }
    }
}

/// A handler that runs. Dropped in its midst, it gives the record to another worker.
struct Running(LeaseHandle);

impl Drop for Running {
    fn drop(&mut self) {
        if !self.0.is_settled() {
            drop(self.0.settle(Err(HandlerError::release())));
        }
    }
}

/// Runs the handler for one record, and settles it.
async fn handle<H, F>(running: Running, handler: &H, record: LeasedRecord, timeout: Option<Duration>)
where
    H: Fn(LeasedRecord) -> F,
    F: Future<Output = std::result::Result<(), HandlerError>>,
{
    let mut processing = record.process();
    // Also what the handler does before its first pause.
    let handled = AssertUnwindSafe(outcomes::handler::run(async { handler(record).await })).catch_unwind();
    let handled = match timeout {
        Some(limit) => tokio::time::timeout(limit, handled)
            .await
            .unwrap_or_else(|_| Ok(Err(HandlerError::timed_out(limit)))),
        None => handled.await,
    };
    let ending = match handled {
        Ok(Ok(())) => Ending::new(Outcome::Ack),
        Ok(Err(HandlerError(ending))) => ending,
        Err(panic) => Ending::new(Outcome::Retry).because(format!("handler panicked: {}", message(&*panic))),
    };
    if matches!(ending.outcome, Outcome::Retry | Outcome::Reject) {
        processing.fail(ending.name(), ending.reason.clone());
    }
    drop(processing);
    running.0.finish(Err(HandlerError(ending)));
}

fn message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("without a message")
}
