//! The worker. The package runs the handlers: it calls `next` for each free slot, and `finish` with the outcome.

use crate::args::{Args, Dialect, MILLISECOND, SECOND};
use crate::events::Event;
use crate::failure::{Failure, Result};
use crate::job::{self, Job, Member};
use crate::runtime::{Object, Task, spawn};
use crate::session::Session;
use crate::value::Value;
use bytes::Bytes;
use flotilla_client::queue::admin::{Due, JobQuery, JobSelector, JobState};
use flotilla_client::queue::{BreakerOptions, HandlerError, QueueBuilder, QueueHandle, Settled};
use flotilla_client::{Admin, Class, QueueOptions};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinHandle;

/// Of `until_empty` and `skip_delays`.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const SKIPPED_JOBS_PER_REQUEST: usize = 1000;

pub(crate) struct Worker {
    member: Member,
    /// Identifies it in notices.
    id: i64,
    handler_timeout: Option<Duration>,
    until_empty: bool,
    skips_delays: bool,
    reports_settlements: bool,
    /// The jobs whose handlers have neither ended nor timed out, each with its timer.
    running: Mutex<HashMap<Bytes, Option<JoinHandle<()>>>>,
    started: AtomicU64,
}

impl Worker {
    pub(crate) fn new(session: Arc<Session>, args: &Args) -> Result<Self> {
        let mut member = Member::new(session, args)?;
        let options = &mut member.options;
        options.concurrency = args.optional("concurrency", |arg| arg.integer(1..=10_000))?.unwrap_or(1);
        options.prefetch =
            args.optional("prefetch", |arg| arg.integer(0..=10_000))?.unwrap_or(options.prefetch);
        let skips_delays = args.flag("skip_delays")?;
        options.breaker = breaker(args, skips_delays)?;
        Ok(Self {
            member,
            id: args.required("id", |arg| arg.integer(0..=i64::MAX))?,
            handler_timeout: args.duration("handler_timeout", QueueOptions::HANDLER_TIMEOUT)?,
            until_empty: args.flag("until_empty")?,
            skips_delays,
            reports_settlements: args.flag("reports_settlements")?,
            running: Mutex::default(),
            started: AtomicU64::new(0),
        })
    }

    async fn open(self: &Arc<Self>) -> Result<&QueueHandle> {
        let start = |builder: QueueBuilder| {
            let consumer = builder.start()?;
            let (listener, id, is_reported) =
                (Arc::clone(&self.member.session.listener), self.id, self.reports_settlements);
            consumer.on_settled(move |Settled { delivery_id, topic, partition, offset, error, .. }| {
                if is_reported {
                    let (delivery_id, error) =
                        (delivery_id.clone().into(), error.cloned().map(Failure::from).into());
                    listener.send(Event::Notice { id, kind: "settled", delivery_id, error });
                } else if let Some(error) = error {
                    tracing::warn!(
                        "could not confirm the settlement of {topic}/{partition}@{offset}: {error}"
                    );
                }
            });
            if self.until_empty {
                let (worker, handle) = (Arc::clone(self), consumer.handle());
                spawn(async move {
                    if let Some(result) = worker.member.unless_stopped(worker.await_empty(&handle)).await {
                        worker.notify("ended", Value::Null, result.err().into());
                    }
                });
            }
            if self.skips_delays {
                let (worker, handle) = (Arc::clone(self), consumer.handle());
                spawn(async move {
                    if let Some(result) = worker.member.unless_stopped(worker.skip_delays(&handle)).await {
                        worker.notify("ended", Value::Null, result.err().into());
                    }
                });
            }
            Ok(consumer)
        };
        self.member.open(start).await
    }

    /// Returns null once the worker is stopped.
    async fn next(self: &Arc<Self>) -> Result<Value> {
        let next = async {
            let job = self.open().await?.next_job().await?;
            self.member.prepare(std::slice::from_ref(&job)).await?;
            Ok::<_, Failure>(job)
        };
        let Some((record, lease)) = self.member.unless_stopped(next).await.transpose()? else {
            return Ok(Value::Null);
        };
        let job = Arc::new(Job { record, lease });
        self.started.fetch_add(1, Ordering::Relaxed);
        // The timer must find its entry.
        let mut running = self.running.lock();
        let timer =
            self.handler_timeout.map(|timeout| spawn(Arc::clone(self).time_out(Arc::clone(&job), timeout)));
        running.insert(job.lease.delivery_id().clone(), timer);
        Ok(Value::Job(job))
    }

    /// Returns false if the job has already ended.
    fn finish(&self, job: &Job, outcome: Result<(), HandlerError>) -> bool {
        let Some(timer) = self.running.lock().remove(job.lease.delivery_id()) else { return false };
        timer.iter().for_each(JoinHandle::abort);
        job.lease.finish(outcome);
        true
    }

    async fn time_out(self: Arc<Self>, job: Arc<Job>, timeout: Duration) {
        tokio::time::sleep(timeout).await;
        let reason = match self.member.session.dialect {
            Dialect::Python => format!("the handler timed out after {} s", timeout.as_secs_f64()),
            Dialect::JavaScript => format!("timed out after {}ms", timeout.as_millis()),
        };
        if self.finish(&job, Err(HandlerError::retry(&reason))) {
            job.lease.mark_lost();
            tracing::error!("{reason} for {} in attempt {}", job.lease, job.lease.attempt());
            self.notify("timed_out", job.lease.delivery_id().clone().into(), Value::Null);
        }
    }

    async fn await_empty(&self, handle: &QueueHandle) -> Result<()> {
        let (Member { group, session, .. }, started) =
            (&self.member, || self.started.load(Ordering::Relaxed));
        let admin = session.client().await?.admin();
        handle.opened().await?;
        'checks: loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let before = started();
            if handle.waiting() > 0 || !self.running.lock().is_empty() {
                continue;
            }
            for topic in handle.topics() {
                match crate::admin::unsettled(&admin, group, topic.as_str()).await {
                    Ok(0) => {}
                    Err(error) if error.class() == Class::Fatal => return Err(error.into()),
                    _ => continue 'checks,
                }
            }
            // A job that ran meanwhile may have sent another to a partition that was already counted.
            if started() == before {
                return Ok(());
            }
        }
    }

    /// Ends only with an error.
    async fn skip_delays(&self, handle: &QueueHandle) -> Result<()> {
        let admin = self.member.session.client().await?.admin();
        handle.opened().await?;
        loop {
            for topic in handle.topics() {
                match make_due(&admin, &self.member.group, topic.as_str()).await {
                    Err(error) if error.class() == Class::Fatal => {
                        let option = self.member.session.dialect.spell("skip_delays");
                        return Err(error.context(format!("{option} cannot reschedule jobs")).into());
                    }
                    _ => {}
                }
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    fn notify(&self, kind: &'static str, delivery_id: Value, error: Value) {
        self.member.session.listener.send(Event::Notice { id: self.id, kind, delivery_id, error });
    }
}

/// Makes a group's delayed and retrying jobs due now.
async fn make_due(admin: &Admin, group: &str, topic: &str) -> flotilla_client::Result<()> {
    let mut query = JobQuery::default();
    query.states = vec![JobState::Delayed, JobState::Retrying];
    loop {
        let page = admin.list_jobs(group, topic, &query, SKIPPED_JOBS_PER_REQUEST).await?;
        if !page.jobs.is_empty() {
            let jobs =
                JobSelector::Offsets(page.jobs.iter().map(|job| (job.partition, job.offset)).collect());
            admin.reschedule_jobs(group, topic, &jobs, Due::After(Duration::ZERO), false, drop).await?;
        }
        query.page_token = page.next_page_token;
        if query.page_token.is_none() {
            return Ok(());
        }
    }
}

/// The pauses of a circuit breaker are delays too, so a worker that skips those has none by default.
fn breaker(args: &Args, skips_delays: bool) -> Result<BreakerOptions> {
    let (default, hour) = (BreakerOptions::default(), 3600 * SECOND);
    let limit = args.duration("breaker_pause_max", MILLISECOND..=hour)?;
    let pause = args.duration("breaker_pause", MILLISECOND..=limit.unwrap_or(hour))?;
    let pause = pause.unwrap_or(default.pause.min(limit.unwrap_or(hour)));
    let failures = args.optional("breaker_failures", |arg| arg.integer(0..=1_000_000))?;
    let failures = failures.unwrap_or(if skips_delays { 0 } else { default.failures });
    Ok(BreakerOptions { failures, pause, pause_max: limit.unwrap_or(default.pause_max.max(pause)) })
}

impl Object for Worker {
    fn call(self: Arc<Self>, method: String, args: Args) -> Task {
        Box::pin(async move {
            Ok(match method.as_str() {
                "open" => self.member.unless_stopped(self.open()).await.transpose().map(drop)?.into(),
                "next" => self.next().await?,
                "finish" => self.finish(&*args.required("job", Job::read)?, job::outcome(&args)?).into(),
                "stop" => self.member.stop().into(),
                "close" => {
                    self.running
                        .lock()
                        .drain()
                        .filter_map(|(_, timer)| timer)
                        .for_each(|timer| timer.abort());
                    Box::pin(self.member.close()).await.into()
                }
                _ => return Err(Failure::unknown_method(&method)),
            })
        })
    }
}
