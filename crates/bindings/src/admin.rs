//! The administrative methods of a client. Each validates its arguments before it connects.

mod backlog;
mod changes;
mod dead_letters;
mod existing;
mod jobs;
mod queues;
mod schedules;
mod scope;
mod topics;

pub(crate) use backlog::unsettled;

use crate::args::{Arg, Args, Dialect};
use crate::failure::{Failure, Result};
use crate::session::Session;
use crate::value::Value;
use flotilla_client::Admin;
use futures::future::{Either, select};
use std::pin::pin;
use std::time::Duration;
use tokio::time::sleep;

const BACKOFF: Duration = Duration::from_millis(200);

pub(crate) async fn call(session: &Session, method: &str, args: &Args) -> Result<Value> {
    match method {
        "create_topic" => topics::create(session, args).await,
        "describe_topic" => topics::describe(session, args).await,
        "list_topics" => topics::list(session).await,
        "update_topic" => topics::update(session, args).await,
        "delete_topic" => topics::delete(session, args).await,
        "list_offsets" => topics::list_offsets(session, args).await,
        "configure_queue_group" => queues::configure(session, args).await,
        "describe_queue_group" => queues::describe(session, args).await,
        "create_queue" => queues::create(session, args).await,
        "pause_queue" | "resume_queue" => queues::set_paused(session, args, method == "pause_queue").await,
        "purge_queue" => queues::purge(session, args).await,
        "delete_queue" => queues::delete(session, args).await,
        "list_queues" => backlog::list_queues(session).await,
        "queue_overview" => backlog::overview(session, args).await,
        "queue_depth" => backlog::depth(session, args).await,
        "group_lag" => backlog::lag(session, args).await,
        "list_dead_letters" => dead_letters::list(session, args).await,
        "replay_dead_letters" => dead_letters::remove(session, args, true).await,
        "purge_dead_letters" => dead_letters::remove(session, args, false).await,
        "get_job" => jobs::get(session, args).await,
        "retry_job" => jobs::retry(session, args).await,
        "wait_jobs" => jobs::wait(session, args).await,
        "list_jobs" => jobs::list(session, args).await,
        "cancel_jobs" => jobs::cancel(session, args).await,
        "reschedule_jobs" => jobs::reschedule(session, args).await,
        "create_schedule" => schedules::create(session, args).await,
        "list_schedules" => schedules::list(session, args).await,
        "pause_schedule" => schedules::set_paused(session, args, true).await,
        "resume_schedule" => schedules::set_paused(session, args, false).await,
        "run_schedule" => schedules::run(session, args).await,
        "delete_schedule" => schedules::delete(session, args).await,
        _ => Err(Failure::unknown_method(method)),
    }
}

async fn connect(session: &Session) -> Result<Admin> {
    Ok(session.client().await?.admin().without_capacity_retries())
}

fn is_given(args: &Args, name: &str) -> bool {
    matches!(args.nullable(name, |_| Ok(())), Ok(Some(_)))
}

/// Reads a setting that cannot be null, because a caller would expect null to reset it.
fn given<T>(args: &Args, name: &str, read: impl FnOnce(Arg) -> Result<T>) -> Result<Option<T>> {
    is_given(args, name).then(|| args.required(name, read)).transpose()
}

/// Repeats a call until the client's timeout, after failures that the Rust client does not retry.
async fn retry<T, F: Future<Output = Result<T>>>(
    session: &Session,
    may_repeat: impl Fn(&Failure) -> bool,
    attempt: impl Fn() -> F,
) -> Result<T> {
    let mut deadline = pin!(sleep(session.timeout));
    let mut may_be_applied = false;
    loop {
        let mut failure = match attempt().await {
            Err(failure) => failure,
            done => return done,
        };
        let is_final = failure.action == "FAIL" || !may_repeat(&failure);
        may_be_applied |= failure.outcome_unknown;
        let backoff = pin!(sleep(BACKOFF.max(failure.retry_after)));
        if is_final || matches!(select(&mut deadline, backoff).await, Either::Left(_)) {
            failure.outcome_unknown = may_be_applied;
            return Err(failure);
        }
    }
}

fn is_missing(failure: &Failure) -> bool {
    matches!(&*failure.reason, "NOT_FOUND" | "UNKNOWN_TOPIC_OR_PARTITION")
}

fn exists(failure: &Failure) -> bool {
    &*failure.reason == "ALREADY_EXISTS"
}

fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

/// Appends fields to a [`Value::Struct`].
fn extend(mut result: Value, more: impl IntoIterator<Item = (&'static str, Value)>) -> Value {
    if let Value::Struct(_, fields) = &mut result {
        fields.extend(more);
    }
    result
}

/// Appends the fields that the Python class does not have.
fn extend_for_javascript<const N: usize>(
    args: &Args,
    result: Value,
    more: [(&'static str, Value); N],
) -> Value {
    if args.dialect == Dialect::JavaScript { extend(result, more) } else { result }
}
