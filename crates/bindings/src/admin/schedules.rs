//! Recurring schedules.

use super::{changes, connect, non_empty};
use crate::args::{Args, DAY, Dialect, SECOND};
use crate::failure::{Failure, Result};
use crate::session::Session;
use crate::value::{Value, structure};
use flotilla_client::admin::Change;
use flotilla_client::queue::admin::{Recurrence, Schedule, ScheduleSpec};

pub(super) async fn create(session: &Session, args: &Args) -> Result<Value> {
    let (name, topic) =
        (args.required("name", |arg| arg.topic())?, args.required("topic", |arg| arg.topic())?);
    let text = |name| args.optional(name, |arg| arg.text());
    let recurrence = match (text("cron")?, text("zone")?, args.duration("every", SECOND..=366 * DAY)?) {
        (Some(expression), zone, None) => Recurrence::Cron { expression, zone: zone.unwrap_or_default() },
        (None, None, Some(interval)) => Recurrence::Every(interval),
        _ => {
            let every = if args.dialect == Dialect::Python { "every" } else { "everyMs" };
            return Err(Failure::invalid(format!("pass either cron, with an optional zone, or {every}")));
        }
    };
    let mut spec = ScheduleSpec::new(name, topic, recurrence);
    spec.partition = args.optional("partition", |arg| arg.partition())?;
    spec.key = args.optional("key", |arg| arg.bytes())?;
    spec.value = args.optional("value", |arg| arg.bytes())?;
    spec.headers = args.optional("headers", |arg| arg.headers())?.unwrap_or_default();
    spec.expire_after = args.duration("expire_after", SECOND..=366 * DAY)?;
    let dry_run = args.flag("dry_run")?;
    Ok(to_value(match args.flag("replace")? {
        true => connect(session).await?.replace_schedule(&spec, dry_run).await?,
        false => connect(session).await?.create_schedule(&spec, dry_run).await?,
    }))
}

pub(super) async fn list(session: &Session, args: &Args) -> Result<Value> {
    let topic = args.optional("topic", |arg| arg.topic())?;
    Ok(Value::list(connect(session).await?.list_schedules(topic.as_deref()).await?.into_iter().map(to_value)))
}

pub(super) async fn set_paused(session: &Session, args: &Args, paused: bool) -> Result<Value> {
    let name = args.required("name", |arg| arg.topic())?;
    let admin = connect(session).await?;
    Ok(to_value(if paused {
        admin.pause_schedule(&name).await?
    } else {
        admin.resume_schedule(&name).await?
    }))
}

pub(super) async fn run(session: &Session, args: &Args) -> Result<Value> {
    let name = args.required("name", |arg| arg.topic())?;
    let (partition, offset) = connect(session).await?.run_schedule(&name).await?;
    Ok(Value::Tuple(vec![partition.into(), offset.into()]))
}

pub(super) async fn delete(session: &Session, args: &Args) -> Result<Value> {
    let change = Change::DeleteSchedule { name: args.required("name", |arg| arg.topic())? };
    Ok(changes::changed(changes::send(session, args, &change).await?.effects))
}

fn to_value(it: Schedule) -> Value {
    let spec = it.spec;
    let (cron, zone, every) = match spec.recurrence {
        Recurrence::Cron { expression, zone } => (Some(expression), non_empty(zone), None),
        Recurrence::Every(interval) => (None, None, Some(interval)),
    };
    structure! { Schedule {
        name: spec.name, topic: spec.topic, partition: spec.partition.unwrap_or_default(), cron: cron, zone: zone,
        every: Value::Duration(every), key: spec.key, value: spec.value, headers: Value::list(spec.headers),
        creator: it.creator, paused: it.paused, next_times: Value::list(it.next_times.into_iter().map(Value::Time)),
        last_run: Value::time(it.last_run), last_error: it.last_error, expire_after: Value::Duration(spec.expire_after),
    }}
}
