//! Receives batches of jobs, which the application settles explicitly.

use crate::args::Args;
use crate::failure::{Failure, Result};
use crate::job::{self, Job, Member};
use crate::runtime::{Object, Task};
use crate::session::Session;
use crate::value::Value;
use flotilla_client::queue::QueueHandle;
use flotilla_client::{Error, QueueOptions};
use futures::future::join_all;
use std::sync::{Arc, OnceLock};
use tokio::sync::OnceCell;

pub(crate) struct Receiver {
    member: Member,
    auto_extend: bool,
    opened: OnceCell<()>,
    /// Stops the receiver. Its jobs can still be settled.
    failure: OnceLock<Error>,
    turn: tokio::sync::Mutex<()>,
}

impl Receiver {
    pub(crate) fn new(session: Arc<Session>, args: &Args) -> Result<Self> {
        let (member, auto_extend) =
            (Member::new(session, args)?, args.optional("auto_extend", |arg| arg.flag())? != Some(false));
        Ok(Self {
            member,
            auto_extend,
            opened: OnceCell::new(),
            failure: OnceLock::new(),
            turn: tokio::sync::Mutex::new(()),
        })
    }

    async fn open(&self) -> Result<&QueueHandle> {
        let handle = self
            .member
            .open(|builder| Ok(builder.on_demand().auto_extend(self.auto_extend).start()?))
            .await?;
        let wait = async || {
            Ok::<_, Failure>(self.member.session.within("joining the queue group", handle.opened()).await??)
        };
        self.opened.get_or_try_init(wait).await?;
        Ok(handle)
    }

    async fn receive(&self, args: &Args) -> Result<Value> {
        let most = args.optional("max_jobs", |arg| arg.integer(1..=10_000))?.unwrap_or(100);
        let in_use =
            "the receiver is already in a call of receive; create one receiver for each thread or task";
        let _turn = self.turn.try_lock().map_err(|_| Failure::new(Failure::IN_USE, in_use))?;
        if let Some(error) = self.failure.get() {
            return Err(error.clone().into());
        }
        let jobs = self
            .open()
            .await?
            .receive_batch(most)
            .await
            .map_err(|error| self.failure.get_or_init(|| error).clone())?;
        self.member.prepare(&jobs).await?;
        Ok(Value::list(jobs.into_iter().map(|(record, lease)| Value::Job(Arc::new(Job { record, lease })))))
    }

    fn held(&self, args: &Args) -> Result<Vec<Arc<Job>>> {
        let jobs = Job::list(args)?;
        let is_own = |job: &Job| self.member.handle().is_some_and(|handle| job.lease.belongs_to(handle));
        jobs.iter()
            .find(|job| !is_own(job) || job.lease.is_settled())
            .map_or(Ok(()), |job| Err(job.not_held()))?;
        Ok(jobs)
    }

    async fn settle(&self, args: &Args) -> Result<Value> {
        let (outcome, jobs) = (job::outcome(args)?, self.held(args)?);
        if let Some(handle) = self.member.handle().filter(|_| outcome.is_ok()) {
            self.member.session.within("sending the client's records", handle.results_stored()).await??;
        }
        let responses: Vec<_> = jobs.iter().map(|job| job.lease.settle(outcome.clone())).collect();
        self.await_responses(args, &jobs, responses).await
    }

    async fn extend(&self, args: &Args) -> Result<Value> {
        let (duration, jobs) = (args.duration("duration", QueueOptions::LEASE)?, self.held(args)?);
        self.await_responses(args, &jobs, jobs.iter().map(|job| job.lease.extend(duration)).collect()).await
    }

    /// Fails with the first error. With `each`, it returns every job's error or null instead.
    async fn await_responses(
        &self,
        args: &Args,
        jobs: &[Arc<Job>],
        responses: Vec<impl Future<Output = flotilla_client::Result<()>>>,
    ) -> Result<Value> {
        let results = self.member.session.within("the request to the leader", join_all(responses)).await;
        let results = results.map_err(|failure| Failure { outcome_unknown: true, ..failure })?;
        let describe = |(result, job): (flotilla_client::Result<()>, &Arc<Job>)| {
            result.err().map(|error| Failure::from(error.context(format!("job {}", job.lease))))
        };
        let mut failures = results.into_iter().zip(jobs).map(describe);
        if args.flag("each")? {
            Ok(Value::list(failures))
        } else {
            failures.find_map(|it| it).map_or(Ok(Value::Null), Err)
        }
    }
}

impl Object for Receiver {
    fn call(self: Arc<Self>, method: String, args: Args) -> Task {
        Box::pin(async move {
            match method.as_str() {
                "open" => self.open().await.map(|_| Value::Null),
                "receive" => self
                    .member
                    .unless_stopped(self.receive(&args))
                    .await
                    .ok_or_else(|| Failure::closed("receiver"))?,
                "settle" => self.settle(&args).await,
                "extend" => self.extend(&args).await,
                "close" => Ok(self.member.close().await.into()),
                _ => Err(Failure::unknown_method(&method)),
            }
        })
    }
}
