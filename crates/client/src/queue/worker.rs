//! Runs a handler for each record, and settles the record as the handler ends.

use super::breaker::{Breaker, BreakerState, TenantFailures};
use super::consumer::QueueConsumer;
use super::ending::{Ending, HandlerError};
use super::handle::QueueHandle;
use super::lease_handle::LeaseHandle;
use super::leases::Begun;
use super::notice::Notice;
use super::record::LeasedRecord;
use super::shared::{Mode, Shared};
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
        let shared = &worker.shared;
        // Tasks that are not done in time end with the call.
        let _ = tokio::time::timeout(shared.options.close_timeout, tasks.join()).await;
        let mut breakers = shared.breaker.lock();
        *breakers = (Breaker::new(shared.options.breaker), TenantFailures::default());
        obey(shared, &breakers.0);
        outcome
    }
}

impl QueueHandle {
    /// Waits for the record of a handler that the caller runs itself, within the concurrency and the circuit breaker.
    /// End it with [`LeaseHandle::finish`]. Several tasks can wait at once, and this method is cancel safe.
    pub async fn next_job(&self) -> Result<(ConsumedRecord, LeaseHandle)> {
        Ok(LeaseHandle::of(self.next_begun().await?, &self.shared))
    }

    async fn next_begun(&self) -> Result<Begun> {
        let shared = &self.shared;
        let begin = || shared.begin(1, Mode::Handlers).map(|mut begun| begun.pop()).transpose();
        if let Some(begun) = begin() {
            return begun;
        }
        let _turn = shared.turn.lock().await;
        let mut versions = shared.watch();
        loop {
            versions.borrow_and_update();
            let rest = pass_time(shared);
            if let Some(begun) = begin() {
                return begun;
            }
            match rest {
                Some(rest) => drop(tokio::time::timeout(rest, versions.changed()).await),
                None => drop(versions.changed().await),
            }
        }
    }
}

impl LeaseHandle {
    /// Settles the record with its handler's result, which also counts for the circuit breaker.
    pub fn finish(&self, result: std::result::Result<(), HandlerError>) {
        let (shared, ending) = (&self.shared, Ending::of(result));
        // A handler that gives up a cancelled job does not indicate an outage.
        if ending.outcome != Outcome::Retry || !self.is_cancelled() {
            let (breaker, tenants) = &mut *shared.breaker.lock();
            observe_tenant(shared, tenants, self.tenant, ending.outcome);
            observe(shared, breaker, &ending, self.attempt() <= 1, self.tenant);
            obey(shared, breaker);
        }
        if self.lease.claim().is_ok() {
            shared.submit(shared.prepare(&self.lease, ending));
        }
    }
}

/// Ends the breaker's pauses that are over. Returns the time until the next one ends.
fn pass_time(shared: &Shared) -> Option<Duration> {
    let (breaker, _) = &mut *shared.breaker.lock();
    while breaker.rest(shared.now())?.is_zero() {
        breaker.try_again();
        obey(shared, breaker);
    }
    breaker.rest(shared.now())
}

/// Passes a handler's result to the breaker, and reports when it opens or closes.
fn observe(shared: &Shared, breaker: &mut Breaker, ending: &Ending, is_fresh: bool, tenant: Option<u64>) {
    let (before, now) = (breaker.state(), shared.now());
    match ending.outcome {
        Outcome::Ack => breaker.succeeded(),
        Outcome::Retry => breaker.failed(now, is_fresh, tenant),
        _ => {} // no evidence about the next record
    }
    match breaker.state() {
        state if state == before => {}
        BreakerState::Open => shared.notify(Notice::Paused {
            failures: breaker.failures(),
            pause: breaker.rest(now).unwrap_or_default(),
            reason: ending.reason.clone(),
        }),
        BreakerState::Closed => shared.notify(Notice::Resumed),
        BreakerState::HalfOpen => {}
    }
}

fn observe_tenant(shared: &Shared, tenants: &mut TenantFailures, tenant: Option<u64>, outcome: Outcome) {
    if let Some(tenant) = tenant.filter(|_| matches!(outcome, Outcome::Ack | Outcome::Retry))
        && (1..=tenants.record(tenant, outcome == Outcome::Retry)).contains(&shared.options.breaker.failures)
    {
        let now = shared.now();
        shared.change(|inside| inside.leases.release_tenant(tenant, now));
    }
}

/// Begins as many records as the breaker lets through.
fn obey(shared: &Shared, breaker: &Breaker) {
    let state = breaker.state();
    let before = shared.look(|inside| {
        inside.leases.set_probe(breaker.probe());
        std::mem::replace(&mut inside.breaker, state)
    });
    if before == state {
        return;
    }
    let limit = match state {
        BreakerState::Closed => None,
        BreakerState::Open => Some(0),
        BreakerState::HalfOpen => Some(1),
    };
    let now = shared.now();
    shared.change(|inside| inside.leases.limit(limit, now));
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
