//! The position at which a queue starts in a topic that is new to it.

use crate::exit::Failed;
use clap::Args;
use flotilla_client::admin::Count;
use flotilla_types::TimestampMs;
use flotilla_types::api::QueueStart;

#[derive(Debug, Args)]
pub(super) struct StartArgs {
    /// First record that the queue receives from a topic that is new to it: oldest, end for only new records, or a time
    /// such as 2026-11-01T10:00Z or -1h [default: oldest]
    #[arg(long, value_name = "end|oldest|TIME", allow_hyphen_values = true)]
    pub(super) start: Option<String>,
}

impl StartArgs {
    pub(super) fn parse(&self, now: TimestampMs) -> Result<QueueStart, Failed> {
        let Some(text) = &self.start else { return Ok(QueueStart::default()) };
        QueueStart::parse(text, now).map_err(|why| Failed::Usage(format!("--start: {why}")))
    }
}

/// States how many of the records that are already stored become jobs.
pub(crate) fn note(existing_records: Count) -> String {
    format!("the queue will receive {}", existing_records.of("existing record"))
}
