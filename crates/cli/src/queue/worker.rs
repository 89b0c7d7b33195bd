//! What the modes of `flotilla queue receive` share: starting a worker, formatting its records and reporting its state.

use super::stats;
use crate::existence::require_topics;
use crate::exit::Failed;
use crate::hints::{Hints, partition_hints};
use crate::record_filter::FilterArgs;
use crate::record_writer::Writer;
use crate::session::Session;
use clap::Args;
use flotilla_client::queue::{LeasedRecord, QueueConsumer, QueueHandle, SettlementCounts};
use flotilla_client::{Admin, ConsumedRecord, QueueOptions};
use serde_json::{Value, json};
use std::time::Duration;

/// Interval at which an idle worker checks for notices, hints and its idle timeout.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time limit for sending the last settlements when the worker closes.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The group that a worker joins, and the records that it expects.
#[derive(Debug, Args)]
pub(super) struct Membership {
    /// Queue group to join. Its workers share the records [default: NAME]
    #[arg(id = "group", short = 'g', long = "group", value_name = "GROUP", add = crate::completion::queue_groups())]
    pub(super) specified_group: Option<String>,
    /// Set when the command starts.
    #[arg(skip)]
    pub(super) group: String,
    #[command(flatten)]
    pub(super) filter: FilterArgs,
    /// Join as a canary worker, which receives only the share that `flotilla group update --canary` sets
    #[arg(long)]
    pub(super) canary: bool,
}

/// The part of a summary about settlements that the cluster did not confirm; empty if there are none.
pub(super) fn unconfirmed(counts: &SettlementCounts) -> String {
    let parts = [
        (counts.refused, "not accepted by the cluster"),
        (counts.unknown, "with unknown outcome (possibly settled by another worker)"),
    ];
    let mut text = String::new();
    for (count, what) in parts.into_iter().filter(|(count, _)| *count > 0) {
        text.push_str(&format!(", {count} {what}"));
    }
    text
}

/// Whether the command failed for a reason other than an interruption.
pub(super) fn has_failed(ended: &Result<(), Failed>) -> bool {
    ended.as_ref().is_err_and(|failed| !matches!(failed, Failed::Interrupted))
}

/// Connects and starts a worker in the group.
pub(super) async fn start(
    session: &Session,
    membership: &Membership,
    topics: &[String],
    options: QueueOptions,
    tracks_idle: bool,
) -> Result<(QueueConsumer, Admin), Failed> {
    let filter = membership.filter.without_warnings()?;
    let client = session.client().await?;
    require_topics(&client.admin(), topics).await?;
    let mut builder =
        client.queue(&membership.group).topics(topics).options(options).canary(membership.canary);
    if let Some(filter) = filter {
        builder = builder.filter(filter);
    }
    Ok((builder.track_idle(tracks_idle).start()?, client.admin()))
}

/// Prints the worker's new notices to stderr. They are warnings, so `--no-progress` does not hide them.
pub(super) fn print_notices(worker: &QueueHandle) {
    for notice in worker.take_notices() {
        eprintln!("queue group {}: {notice}", worker.group_id());
    }
}

/// Appends a leased record to `out`.
pub(super) fn write(writer: &Writer, record: &LeasedRecord, out: &mut Vec<u8>) {
    write_record(writer, record, (record.attempt(), record.hand_outs()), out);
}

/// Appends a record to `out`. JSON output includes the attempt and delivery counts.
pub(super) fn write_record(
    writer: &Writer,
    record: &ConsumedRecord,
    (attempt, deliveries): (u32, u32),
    out: &mut Vec<u8>,
) {
    let fields = [
        ("leader_epoch", Value::Null),
        ("delivery_count", json!(attempt)),
        ("acquire_count", json!(deliveries)),
    ];
    writer.write_with(record, &fields, out);
}

/// Explains why the worker receives no records, if a hint is due.
pub(super) async fn print_hints(
    hints: &mut Hints,
    session: &Session,
    worker: &QueueHandle,
    admin: &Admin,
    topics: &[String],
) {
    if !hints.is_due(session) {
        return;
    }
    let mut lines = partition_hints(worker.trouble());
    if lines.is_empty() {
        for topic in topics.iter().take(3) {
            let request = admin.queue_stats_with_details(worker.group_id(), Some(topic));
            let response = tokio::time::timeout(POLL_INTERVAL, request).await;
            let idle = response.ok().and_then(Result::ok).and_then(|stats| stats::why_idle(&stats));
            lines.extend(idle.map(|why| format!("no records available in {topic}: {why}")));
        }
    }
    hints.print_if_changed(lines);
}
