//! `flotilla queue list`: each queue with its state, its jobs by state, and the outcomes of their attempts.

use crate::args::{OutputArgument, non_blank};
use crate::exit::Failed;
use crate::output::{Column, Output, Shape, pause_end, timestamp};
use crate::session::Session;
use crate::warnings::warn;
use clap::Args;
use flotilla_client::queue::admin::QueueOverview;
use flotilla_types::duration;
use serde_json::{Value, json};

/// `flotilla queue list`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// List only this queue
    #[arg(value_parser = non_blank, add = crate::completion::queue_groups())]
    name: Option<String>,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const QUEUE: Shape = Shape {
    what: "a queue",
    columns: &[
        Column::new("name", "queue name, which is the id of its group"),
        Column::new(
            "state",
            "ACTIVE, IDLE (no workers), PAUSED or FAILING (its recent attempts have failed)",
        ),
        Column::new("depth", "number of unsettled jobs"),
        Column::new("waiting", "jobs that are due"),
        Column::new("delayed", "jobs that are not due yet"),
        Column::new("running", "jobs that workers hold"),
        Column::new("retrying", "jobs that have failed and wait for their next attempt"),
        Column::new("dead", "dead jobs that were not retried or purged; not part of the depth"),
        Column::new("workers", "number of connected workers"),
        Column::new("completed_per_minute", "rate of acknowledged jobs"),
        Column::new("failed_per_minute", "rate of failed attempts"),
        Column::new("last_error", "first line of the latest error"),
        Column::wide("consecutive_failures", "number of failed attempts since the last completed job"),
        Column::wide("oldest_age", "longest time that an unsettled job has been due"),
        Column::wide("paused_until", "end of the pause; a time in the year 9999 means until resumed"),
        Column::wide("topics", "topics of its jobs"),
        Column::wide("partial", "whether a leader did not report, so that the counts are lower bounds"),
    ],
};

pub(super) async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&QUEUE)?;
    let admin = session.client().await?.admin();
    let queues = admin.list_queues(arguments.name.as_deref()).await?;
    if let Some(name) = arguments.name.as_ref().filter(|_| queues.is_empty()) {
        // Fails if there is no such queue.
        admin.queue_group(name).await?;
    }
    printer.list(queues.iter().map(|queue| row(queue, printer.format)).collect())?;
    if queues.iter().any(|queue| queue.partial) {
        warn("some counts are too low, because a partition has no leader that responds; see -o wide");
    }
    Ok(())
}

fn row(queue: &QueueOverview, format: Output) -> Value {
    let rounded = |rate: f64| (rate * 10.0).round() / 10.0;
    let paused_until = match format {
        Output::Wide => json!(queue.paused_until.map(pause_end)),
        _ => timestamp(queue.paused_until),
    };
    json!({
        "name": queue.name,
        "state": queue.state.name(),
        "depth": queue.depth,
        "waiting": queue.waiting,
        "delayed": queue.delayed,
        "running": queue.running,
        "retrying": queue.retrying,
        "dead": queue.dead,
        "workers": queue.workers,
        "completed_per_minute": rounded(queue.completed_per_minute),
        "failed_per_minute": rounded(queue.failed_per_minute),
        "last_error": queue.last_error,
        "consecutive_failures": queue.consecutive_failures,
        "oldest_age": queue.oldest_age.map(duration::format_age),
        "paused_until": paused_until,
        "topics": queue.topics,
        "partial": queue.partial,
    })
}
