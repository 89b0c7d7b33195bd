//! Runs a handler for each record, and settles the record as the handler ends.

use super::breaker::{Breaker, BreakerState, TenantFailures};
use super::consumer::QueueConsumer;
use super::ending::{Ending, HandlerError};
use super::lease::Lease;
use super::notice::Notice;
use super::record::LeasedRecord;
use super::shared::{Mode, Shared};
use crate::error::Result;
use crate::outcomes;
use crate::task::Group;
use flotilla_proto::v1::settle_request::Outcome;
use futures::FutureExt;
use std::any::Any;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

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
        let shared = Arc::clone(&self.handle().shared);
        let (handler, timeout) = (Arc::new(handler), self.handler_timeout);
        let tasks = Group::default();
        let (endings, mut ended) = mpsc::channel::<(Ending, bool, Option<u64>)>(shared.options.concurrency);
        let mut breaker = Breaker::new(shared.options.breaker);
        let mut tenants = TenantFailures::default();
        let mut stop = std::pin::pin!(stop);
        let outcome = loop {
            let rest = breaker.rest(shared.now());
            tokio::select! {
                biased;
                () = &mut stop => break Ok(()),
                Some((ending, is_fresh, tenant)) = ended.recv() => {
                    observe_tenant(&shared, &mut tenants, tenant, ending.outcome);
                    observe(&shared, &mut breaker, ending, is_fresh, tenant);
                    obey(&shared, &breaker);
                }
                () = tokio::time::sleep(rest.unwrap_or_default()), if rest.is_some() => {
                    breaker.try_again();
                    obey(&shared, &breaker);
                }
                record = self.next_record(Mode::Handlers) => match record {
                    Ok(record) => {
                        let (record, lease) = record.hand_over();
                        let running = Running { shared: Arc::clone(&shared), lease };
                        let (handler, endings) = (Arc::clone(&handler), endings.clone());
                        tasks.spawn(async move {
                            let (is_fresh, tenant) = (record.attempt() <= 1, record.tenant);
                            let ending = handle(running, &*handler, record, timeout).await;
                            let _ = endings.send((ending, is_fresh, tenant)).await; // the loop may be over
                        });
                    }
                    Err(error) => break Err(error),
                },
            }
        };
        drop(ended);
        // Tasks that are not done in time end with the call.
        let _ = tokio::time::timeout(shared.options.close_timeout, tasks.join()).await;
        obey(&shared, &Breaker::new(shared.options.breaker));
        outcome
    }
}

/// Passes a handler's result to the breaker, and reports when it opens or closes.
fn observe(shared: &Shared, breaker: &mut Breaker, ending: Ending, is_fresh: bool, tenant: Option<u64>) {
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
            reason: ending.reason,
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
struct Running {
    shared: Arc<Shared>,
    lease: Arc<Lease>,
}

impl Drop for Running {
    fn drop(&mut self) {
        if !self.lease.is_settled() {
            drop(self.shared.settle(&self.lease, Ending::new(Outcome::Release)));
        }
    }
}

/// Runs the handler for one record, and says how that ended.
async fn handle<H, F>(
    running: Running,
    handler: &H,
    record: LeasedRecord,
    timeout: Option<Duration>,
) -> Ending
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
    drop(running.shared.settle(&running.lease, ending.clone()));
    // A handler that gives up a cancelled job does not indicate an outage.
    if ending.outcome == Outcome::Retry && running.lease.cancelled.is_raised() {
        Ending::new(Outcome::Release)
    } else {
        ending
    }
}

fn message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("without a message")
}
