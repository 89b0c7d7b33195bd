//! `flotilla queue pause`, `resume`, `purge` and `delete`.

use super::name::GroupArgs;
use crate::args::positive_duration;
use crate::confirm::{ChangeArgs, or_missing};
use crate::exit::Failed;
use crate::output::{Column, Shape, pause_end};
use crate::session::Session;
use clap::Args;
use flotilla_client::admin::{Change, EffectKind};
use flotilla_client::queue::admin::DeletedQueue;
use serde_json::{Value, json};
use std::time::Duration;

/// `flotilla queue pause`.
#[derive(Debug, Args)]
pub struct PauseArguments {
    #[command(flatten)]
    queue: GroupArgs,
    /// Resume the queue after this time, such as 10m [default: until it is resumed]
    #[arg(long = "for", value_parser = positive_duration, value_name = "TIME")]
    duration: Option<Duration>,
}

/// `flotilla queue resume`.
#[derive(Debug, Args)]
pub struct ResumeArguments {
    #[command(flatten)]
    queue: GroupArgs,
}

/// `flotilla queue purge`.
#[derive(Debug, Args)]
pub struct PurgeArguments {
    #[command(flatten)]
    queue: GroupArgs,
    #[command(flatten)]
    options: ChangeArgs,
}

/// `flotilla queue delete`.
#[derive(Debug, Args)]
pub struct DeleteArguments {
    #[command(flatten)]
    queue: GroupArgs,
    /// Delete the queue even if it has workers or running jobs
    #[arg(long)]
    force: bool,
    /// Do not fail if the queue does not exist
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    options: ChangeArgs,
}

pub(crate) const PURGED: Shape = Shape {
    what: "the result of a purge",
    columns: &[
        Column::new("name", "queue name"),
        Column::new("purged", "number of removed jobs, or an upper bound; empty if a leader did not respond"),
    ],
};

pub(crate) const DELETED: Shape = Shape {
    what: "the queue's group, or one of its topics",
    columns: &[
        Column::new("kind", "group or topic"),
        Column::new("name", "its name"),
        Column::new("result", "DELETED or KEPT, also in a dry run"),
        Column::new("reason", "why the topic is kept"),
    ],
};

pub(super) async fn pause(session: &Session, arguments: &PauseArguments) -> Result<(), Failed> {
    let name = arguments.queue.group();
    let until = session.client().await?.admin().pause_queue(name, arguments.duration).await?;
    if session.shows_progress() {
        eprintln!("queue {name} is paused {}", pause_end(until));
    }
    Ok(())
}

pub(super) async fn resume(session: &Session, arguments: &ResumeArguments) -> Result<(), Failed> {
    Ok(session.client().await?.admin().resume_queue(arguments.queue.group()).await?)
}

pub(super) async fn purge(session: &Session, arguments: &PurgeArguments) -> Result<(), Failed> {
    let (printer, name) = (arguments.options.output.printer(&PURGED)?, arguments.queue.group());
    let admin = session.client().await?.admin();
    let changed = arguments.options.apply(&admin, &Change::PurgeQueue { name: name.to_owned() }).await?;
    if let Some((topic, partition, error)) = changed.seeked.into_iter().flat_map(|plan| plan.errors).next() {
        return Err(error.context(format!("{topic}/{partition}")).into());
    }
    let jobs = changed.effects.iter().filter(|effect| effect.kind == EffectKind::Jobs);
    let purged: Option<u64> = jobs.map(|effect| effect.count?.number()).sum();
    printer.changed(json!({ "name": name, "purged": purged }), &changed.effects)
}

pub(super) async fn delete(session: &Session, arguments: &DeleteArguments) -> Result<(), Failed> {
    let (printer, name) = (arguments.options.output.printer(&DELETED)?, arguments.queue.group());
    let admin = session.client().await?.admin();
    let change = Change::DeleteQueue { name: name.to_owned(), force: arguments.force };
    let changed = or_missing(arguments.options.apply(&admin, &change).await, arguments.if_exists)?;
    printer.changed_list(
        changed.deleted_queue.map(|result| rows(name, &result)).unwrap_or_default(),
        &changed.effects,
    )
}

fn rows(name: &str, result: &DeletedQueue) -> Vec<Value> {
    let row = |kind: &str, name: &str, reason: Option<&String>| {
        let result = if reason.is_some() { "KEPT" } else { "DELETED" };
        json!({ "kind": kind, "name": name, "result": result, "reason": reason })
    };
    let deleted = result.deleted_topics.iter().map(|topic| row("topic", topic, None));
    let kept = result.kept_topics.iter().map(|(topic, reason)| row("topic", topic, Some(reason)));
    [row("group", name, None)].into_iter().chain(deleted).chain(kept).collect()
}
