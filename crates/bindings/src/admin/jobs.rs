//! Gets, lists, retries, cancels and reschedules jobs.

use super::{connect, connect_to, existing, group_and_topic};
use crate::args::{Arg, Args, DAY, Dialect};
use crate::failure::{Failure, Result};
use crate::session::Session;
use crate::value::{Value, structure};
use flotilla_client::queue::admin::{
    Cancelled, ChangeOptions, Due, Job, JobQuery, JobSelector, JobState, Rescheduled,
};
use flotilla_types::{Offset, PartitionId};
use std::time::Duration;

const POSITIONS_MAX: usize = 10_000;

pub(super) async fn get(session: &Session, args: &Args) -> Result<Value> {
    let (group, topic) = group_and_topic(args)?;
    let (partition, offset) = args.required("position", |arg| position(args.dialect, &topic, arg))?;
    Ok(to_value(connect_to(session, &topic).await?.get_job(&group, &topic, partition, offset).await?))
}

pub(super) async fn retry(session: &Session, args: &Args) -> Result<Value> {
    let (group, topic) = group_and_topic(args)?;
    let (partition, offset) = args.required("position", |arg| position(args.dialect, &topic, arg))?;
    let state = connect_to(session, &topic).await?.retry_job(&group, &topic, partition, offset).await?;
    Ok(state.name().to_lowercase().into())
}

/// Returns one page, and the token of the next.
pub(super) async fn list(session: &Session, args: &Args) -> Result<Value> {
    let (group, topic) = group_and_topic(args)?;
    let names: Vec<_> = JobState::ALL.iter().map(|state| state.name().to_lowercase()).collect();
    let choices: Vec<_> = names.iter().map(String::as_str).zip(JobState::ALL.iter().copied()).collect();
    let states = args.optional("states", |arg| arg.list(|item| item.choice(&choices)))?;
    let page_size = args.optional("page_size", |arg| arg.integer(1..=1000))?.unwrap_or(100);
    let mut query = JobQuery::default();
    query.selector = selector(args, &topic, "at most")?;
    query.page_token = args.optional("page_token", |arg| arg.string())?;
    if query.selector.as_ref().is_some_and(is_empty) || states.as_ref().is_some_and(Vec::is_empty) {
        return Ok(Value::Tuple(vec![Value::List(Vec::new()), Value::Null]));
    }
    query.states = states.unwrap_or_default();
    let page = connect_to(session, &topic).await?.list_jobs(&group, &topic, &query, page_size).await?;
    Ok(Value::Tuple(vec![Value::list(page.jobs.into_iter().map(to_value)), page.next_page_token.into()]))
}

pub(super) async fn cancel(session: &Session, args: &Args) -> Result<Value> {
    let (group, topic) = group_and_topic(args)?;
    let (selector, options) = change(args, &topic)?;
    let it = match is_empty(&selector) {
        true => Cancelled::default(),
        false => {
            connect(session).await?.cancel_records_with(&group, &topic, &selector, options, drop).await?
        }
    };
    Ok(structure! { Cancellation {
        cancelled: it.cancelled, leased: it.leased, pending_commit: it.pending_commit, replayed: it.replayed,
        archiving: it.archiving, covers_leased: it.covers_leased,
    }})
}

pub(super) async fn reschedule(session: &Session, args: &Args) -> Result<Value> {
    let (group, topic) = group_and_topic(args)?;
    let (selector, options) = change(args, &topic)?;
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
    let admin = connect_to(session, &topic).await?;
    let it = match is_empty(&selector) {
        true => Rescheduled::default(),
        false => admin.reschedule_jobs_with(&group, &topic, &selector, due, options, drop).await?,
    };
    Ok(structure!(Rescheduling { rescheduled: it.rescheduled, leased: it.leased }))
}

fn change(args: &Args, topic: &str) -> Result<(JobSelector, ChangeOptions)> {
    let mut options = ChangeOptions::default();
    (options.dry_run, options.revoke_leases) = (args.flag("dry_run")?, args.flag("revoke_leases")?);
    Ok((selector(args, topic, "exactly")?.ok_or_else(|| ambiguous(args, "exactly"))?, options))
}

fn selector(args: &Args, topic: &str, amount: &str) -> Result<Option<JobSelector>> {
    let positions = |arg: Arg| match arg.value {
        Value::List(items) if items.len() > POSITIONS_MAX => Err(Failure::invalid(format!(
            "the number of positions is {}, expected 0 to {POSITIONS_MAX}",
            items.len()
        ))),
        Value::List(_) => arg.list(|item| position(args.dialect, topic, item)),
        _ => Err(arg.wrong_type("a list of addresses, of receipts or of (partition, offset)")),
    };
    let selectors = [
        args.optional("key", |arg| arg.bytes())?.map(JobSelector::Key),
        args.optional("message_id", |arg| arg.text())?.map(JobSelector::MessageId),
        args.optional("filter", |arg| arg.filter())?.map(JobSelector::Filter),
        args.optional("positions", positions)?.map(JobSelector::Offsets),
    ];
    let mut given: Vec<_> = selectors.into_iter().flatten().collect();
    if given.len() > 1 { Err(ambiguous(args, amount)) } else { Ok(given.pop()) }
}

fn ambiguous(args: &Args, amount: &str) -> Failure {
    Failure::invalid(format!(
        "pass {amount} one of key, {}, filter and positions",
        args.dialect.spell("message_id")
    ))
}

/// Such a selector must not be sent, because it would match all jobs.
fn is_empty(selector: &JobSelector) -> bool {
    matches!(selector, JobSelector::Offsets(positions) if positions.is_empty())
}

fn position(dialect: Dialect, topic: &str, arg: Arg) -> Result<(PartitionId, Offset)> {
    match arg.value {
        Value::List(pair) if pair.len() == 2 => Ok((
            Arg::new(dialect, "partition", &pair[0]).partition()?,
            Arg::new(dialect, "offset", &pair[1]).offset()?,
        )),
        Value::Text(address) => {
            let numbers =
                address.strip_prefix(topic).and_then(|rest| rest.strip_prefix('/')?.split_once('@'));
            let parse = |text: &str| text.parse::<u64>().ok().filter(|_| !text.starts_with('+'));
            match numbers.and_then(|(partition, offset)| parse(partition).zip(parse(offset))) {
                Some((partition @ ..=9999, offset)) if i64::try_from(offset).is_ok() => {
                    Ok((PartitionId(partition as u32), Offset(offset)))
                }
                Some(_) => {
                    Err(arg.invalid(format!("partition 0 to 9999 and offset 0 to {} (2^63 - 1)", i64::MAX)))
                }
                None => {
                    let example = existing::show(dialect, &format!("{topic}/0@3").into());
                    Err(arg.invalid(format!("{topic}/PARTITION@OFFSET, such as {example}")))
                }
            }
        }
        _ => Err(arg.wrong_type("a receipt, a job, an address or (partition, offset)")),
    }
}

fn to_value(it: Job) -> Value {
    structure! { JobStatus {
        topic: it.topic, partition: it.partition, offset: it.offset, state: it.state.name().to_lowercase(),
        attempts: it.attempts, last_error: it.last_error, worker: it.worker, due: Value::time(it.due),
        lease_expires: Value::time(it.lease_expires), cancel_requested: it.cancel_requested, key: it.key,
        message_id: it.message_id, trace_id: it.trace_id, enqueued: Value::time(it.enqueued), stack: it.stack,
    }}
}
