//! Gets, lists, retries, cancels, reschedules and waits for jobs.

use super::scope::{Position, Queue, Scope};
use crate::args::{Arg, Args, DAY, Dialect};
use crate::failure::{Failure, Result};
use crate::session::Session;
use crate::value::{Value, structure};
use flotilla_client::queue::admin::{
    Cancelled, ChangeOptions, Due, Job, JobAddress, JobQuery, JobSelector, JobState, Rescheduled,
};
use std::collections::BTreeMap;
use std::time::Duration;

const POSITIONS_MAX: usize = 10_000;

enum Selection {
    /// Applies to each topic.
    Matching(JobSelector),
    Positions(Vec<Position>),
}

impl Selection {
    /// The selector of each topic that has selected jobs, ordered by topic.
    fn by_topic(self, queue: &Queue) -> Result<Vec<(String, JobSelector)>> {
        match self {
            Self::Matching(selector) => {
                Ok(queue.topics.iter().map(|topic| (topic.clone(), selector.clone())).collect())
            }
            Self::Positions(positions) => {
                let mut topics = BTreeMap::<String, Vec<_>>::new();
                for position in positions {
                    let JobAddress { topic, partition, offset } = queue.address(position)?;
                    topics.entry(topic).or_default().push((partition, offset));
                }
                Ok(topics
                    .into_iter()
                    .map(|(topic, offsets)| (topic, JobSelector::Offsets(offsets)))
                    .collect())
            }
        }
    }
}

pub(super) async fn get(session: &Session, args: &Args) -> Result<Value> {
    let (queue, job) = locate(session, args).await?;
    Ok(to_value(queue.admin.get_job(&queue.group, &job.topic, job.partition, job.offset).await?))
}

pub(super) async fn retry(session: &Session, args: &Args) -> Result<Value> {
    let (queue, job) = locate(session, args).await?;
    let state = queue.admin.retry_job(&queue.group, &job.topic, job.partition, job.offset).await?;
    Ok(state.name().to_lowercase().into())
}

pub(super) async fn wait(session: &Session, args: &Args) -> Result<Value> {
    let scope = Scope::of_queue(args, args.required("name", |arg| arg.topic())?);
    let positions = args.required("positions", |arg| scope.positions(arg))?;
    let timeout = args.duration("timeout", Duration::ZERO..=365 * DAY)?;
    let queue = scope.resolve(session).await?;
    let jobs = positions.into_iter().map(|position| queue.address(position)).collect::<Result<Vec<_>>>()?;
    Ok(Value::list(queue.admin.wait_for_jobs(&queue.group, &jobs, timeout).await?.into_iter().map(to_value)))
}

/// Returns one page, and the token of the next. A token is a topic, a colon and the node's token.
pub(super) async fn list(session: &Session, args: &Args) -> Result<Value> {
    let scope = Scope::read(args)?;
    let names: Vec<_> = JobState::ALL.iter().map(|state| state.name().to_lowercase()).collect();
    let choices: Vec<_> = names.iter().map(String::as_str).zip(JobState::ALL.iter().copied()).collect();
    let states = args.optional("states", |arg| arg.list(|item| item.choice(&choices)))?;
    let page_size = args.optional("page_size", |arg| arg.integer(1..=1000))?.unwrap_or(100);
    let selection = selection(args, &scope, "at most")?;
    let page_token = args.optional("page_token", |arg| arg.string())?.unwrap_or_default();
    let (first_topic, token) = page_token.split_once(':').unwrap_or_default();

    let queue = scope.resolve(session).await?;
    let mut parts: Vec<(String, Option<JobSelector>)> = match selection {
        Some(selection) => {
            selection.by_topic(&queue)?.into_iter().map(|(topic, jobs)| (topic, Some(jobs))).collect()
        }
        None => queue.topics.iter().map(|topic| (topic.clone(), None)).collect(),
    };
    // No states would mean all states to a node.
    parts.retain(|(topic, _)| topic.as_str() >= first_topic && !states.as_ref().is_some_and(Vec::is_empty));
    let mut parts = parts.into_iter();
    let Some((topic, selector)) = parts.next() else {
        return Ok(Value::Tuple(vec![Value::List(Vec::new()), Value::Null]));
    };
    let mut query = JobQuery::default();
    (query.selector, query.states) = (selector, states.unwrap_or_default());
    query.page_token = (topic == first_topic).then(|| token.to_owned());
    let page = queue.admin.list_jobs(&queue.group, &topic, &query, page_size).await?;
    let next = page.next_page_token.map(|token| format!("{topic}:{token}"));
    let next = next.or_else(|| parts.next().map(|(topic, _)| topic + ":"));
    Ok(Value::Tuple(vec![Value::list(page.jobs.into_iter().map(to_value)), next.into()]))
}

pub(super) async fn cancel(session: &Session, args: &Args) -> Result<Value> {
    let scope = Scope::read(args)?;
    let (selection, options) = change(args, &scope)?;
    let queue = scope.resolve(session).await?;
    let mut it = Cancelled::default();
    for (index, (topic, selector)) in selection.by_topic(&queue)?.into_iter().enumerate() {
        let part = queue.admin.cancel_records_with(&queue.group, &topic, &selector, options, drop).await;
        let part = part.map_err(|error| failure_of_topic(index, error))?;
        it.cancelled += part.cancelled;
        it.leased += part.leased;
        it.pending_commit += part.pending_commit;
        it.archiving += part.archiving;
        it.covers_leased = part.covers_leased;
    }
    Ok(structure! { Cancellation {
        cancelled: it.cancelled, leased: it.leased, pending_commit: it.pending_commit, replayed: it.replayed,
        archiving: it.archiving, covers_leased: it.covers_leased,
    }})
}

pub(super) async fn reschedule(session: &Session, args: &Args) -> Result<Value> {
    let scope = Scope::read(args)?;
    let (selection, options) = change(args, &scope)?;
    let due = match (
        args.optional("due", |arg| arg.time())?,
        args.duration("delay", Duration::ZERO..=366 * DAY)?,
    ) {
        (Some(time), None) => Due::At(time),
        (None, Some(delay)) => Due::After(delay),
        _ if args.dialect == Dialect::Python => {
            return Err(Failure::invalid("pass exactly one of due and delay"));
        }
        _ => return Err(Failure::invalid("pass exactly one of due and delayMs")),
    };
    let queue = scope.resolve(session).await?;
    let mut it = Rescheduled::default();
    for (index, (topic, selector)) in selection.by_topic(&queue)?.into_iter().enumerate() {
        let part =
            queue.admin.reschedule_jobs_with(&queue.group, &topic, &selector, due, options, drop).await;
        let part = part.map_err(|error| failure_of_topic(index, error))?;
        it.rescheduled += part.rescheduled;
        it.leased += part.leased;
    }
    Ok(structure!(Rescheduling { rescheduled: it.rescheduled, leased: it.leased }))
}

/// Reads `position`, and finds its topic.
async fn locate(session: &Session, args: &Args) -> Result<(Queue, JobAddress)> {
    let scope = Scope::read(args)?;
    let position = args.required("position", |arg| scope.position(arg))?;
    let queue = scope.resolve(session).await?;
    let address = queue.address(position)?;
    Ok((queue, address))
}

/// The jobs of the earlier topics may have been changed.
fn failure_of_topic(index: usize, error: flotilla_client::Error) -> Failure {
    Failure { outcome_unknown: index > 0 || error.is_outcome_unknown(), ..Failure::from(error) }
}

fn change(args: &Args, scope: &Scope) -> Result<(Selection, ChangeOptions)> {
    let mut options = ChangeOptions::default();
    (options.dry_run, options.revoke_leases) = (args.flag("dry_run")?, args.flag("revoke_leases")?);
    Ok((selection(args, scope, "exactly")?.ok_or_else(|| ambiguous(args, "exactly"))?, options))
}

fn selection(args: &Args, scope: &Scope, amount: &str) -> Result<Option<Selection>> {
    let positions = |arg: Arg| match arg.value {
        Value::List(items) if items.len() > POSITIONS_MAX => Err(Failure::invalid(format!(
            "the number of positions is {}, expected 0 to {POSITIONS_MAX}",
            items.len()
        ))),
        _ => scope.positions(arg),
    };
    let selectors = [
        args.optional("key", |arg| arg.bytes())?.map(JobSelector::Key),
        args.optional("message_id", |arg| arg.text())?.map(JobSelector::MessageId),
        args.optional("filter", |arg| arg.filter())?.map(JobSelector::Filter),
    ];
    let mut given: Vec<_> = selectors.into_iter().flatten().map(Selection::Matching).collect();
    given.extend(args.optional("positions", positions)?.map(Selection::Positions));
    if given.len() > 1 { Err(ambiguous(args, amount)) } else { Ok(given.pop()) }
}

fn ambiguous(args: &Args, amount: &str) -> Failure {
    Failure::invalid(format!(
        "pass {amount} one of key, {}, filter and positions",
        args.dialect.spell("message_id")
    ))
}

fn to_value(it: Job) -> Value {
    structure! { JobStatus {
        topic: it.topic, partition: it.partition, offset: it.offset, state: it.state.name().to_lowercase(),
        attempts: it.attempts, last_error: it.last_error, worker: it.worker, due: Value::time(it.due),
        lease_expires: Value::time(it.lease_expires), cancel_requested: it.cancel_requested, key: it.key,
        message_id: it.message_id, trace_id: it.trace_id, enqueued: Value::time(it.enqueued), stack: it.stack,
        is_final: it.is_final,
    }}
}
