//! `flotilla archive`.

pub(crate) mod restore;

use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::output::{Column, Output, Printer, Shape, timestamp};
use crate::progress::EVERY;
use crate::session::Session;
use crate::warnings::warn;
use clap::Subcommand;
use flotilla_client::admin::{ArchiveStatus, RestorePoint, VerifyReport};
use flotilla_types::plural::counted;
use flotilla_types::{Monotonic, TimestampMs, duration, format, position};
use serde_json::{Value, json};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// `flotilla archive`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the newest restore points, the archive's problems and the unfinished restores
    Status {
        #[command(flatten)]
        output: OutputArgument,
    },
    /// List restore points, newest first
    List {
        /// List only the points that have this topic, which may have been deleted
        #[arg(long, add = crate::completion::topics())]
        topic: Option<String>,
        /// List only the points at or before this time, such as 2026-11-01T10:00Z or -1h
        #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
        at: Option<String>,
        /// Maximum number of points
        #[arg(short = 'n', long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
        num: u32,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Write a restore point now, and wait until it is complete
    Flush {
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Check that a restore point can be restored
    Verify {
        /// Number of the restore point [default: the newest]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
        point: Option<u64>,
        /// Read every byte of the chunks instead of only their indexes
        #[arg(long)]
        full: bool,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Make a restored cluster or topic writable, and resume its retention
    Finish(restore::FinishArguments),
}

pub(crate) const STATUS: Shape = Shape {
    what: "the archive's status",
    columns: &[
        Column::new("url", "location of the archive; empty if the cluster has none"),
        Column::new("interval", "interval between restore points"),
        Column::new("retention", "how long restore points are kept"),
        Column::new("last_complete.number", "number of the newest complete restore point"),
        Column::new("last_complete.time", "time of that point"),
        Column::wide("last_point.number", "number of the newest restore point, which may be partial"),
        Column::wide("last_point.time", "time of that point"),
        Column::wide("problems", "what prevents archiving, deleting or restoring"),
        Column::wide("restores", "unfinished restores, with the fields of `archive finish`"),
    ],
};

pub(crate) const POINT: Shape = Shape {
    what: "a restore point",
    columns: &[
        Column::new("number", "number, which increases with each point"),
        Column::new("time", "time at which the cluster had this state; empty if the point is unreadable"),
        Column::new("topic_count", "number of archived topics"),
        Column::new("partition_count", "number of their partitions"),
        Column::new("partial_shards", "number of shards that are absent or outdated; 0 in a complete point"),
        Column::wide("problems", "the first of those shards, each with the reason"),
    ],
};

pub(crate) const VERIFIED: Shape = Shape {
    what: "a verified restore point",
    columns: &[
        Column::new("point.number", "number of the restore point"),
        Column::new("point.time", "time of the restore point"),
        Column::new("checked_shards", "number of partitions, coordinators and controllers that were checked"),
        Column::new("checked_chunks", "number of chunks that were checked"),
        Column::new("checked_bytes", "size of those chunks and of the replayed log entries"),
        Column::wide("problems", "missing and corrupt objects"),
    ],
};

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::Status { output } => {
            let printer = output.printer(&STATUS)?;
            print_status(printer, &session.client().await?.admin().archive_status().await?)
        }
        Command::List { topic, at, num, output } => {
            let (printer, at) = (output.printer(&POINT)?, parse_at(session, at.as_deref())?);
            let admin = session.client().await?.admin();
            let points = admin.restore_points(topic.as_deref(), at, num as usize).await?;
            printer.list(points.iter().map(point_row).collect())
        }
        Command::Flush { output } => flush(session, output.printer(&POINT)?).await,
        Command::Verify { point, full, output } => {
            verify(session, output.printer(&VERIFIED)?, point, full).await
        }
        Command::Finish(arguments) => restore::finish(session, arguments).await,
    }
}

fn print_status(printer: Printer, status: &ArchiveStatus) -> Result<(), Failed> {
    printer.one(json!({
        "url": status.url,
        "interval": status.url.as_ref().map(|_| duration::format(status.interval)),
        "retention": status.url.as_ref().map(|_| duration::format(status.retention)),
        "last_complete": status.last_complete.as_ref().map(point_row),
        "last_point": status.last_point.as_ref().map(point_row),
        "problems": status.problems,
        "restores": status.restores.iter().map(restore::status_row).collect::<Vec<_>>(),
    }))?;
    if printer.format == Output::Table {
        if status.url.is_none() {
            eprintln!("the cluster has no archive; set archive.url on every node");
        }
        status.problems.iter().for_each(|problem| warn(problem));
        for unfinished in &status.restores {
            eprintln!(
                "{}; {}",
                restore::read_only(unfinished.topic.as_deref()),
                restore::progress(unfinished)
            );
        }
    }
    Ok(())
}

async fn flush(session: &Session, printer: Printer) -> Result<(), Failed> {
    let admin = session.client().await?.admin();
    let (number, mut reporter) = (admin.flush_archive().await?, Reporter::new(session));
    loop {
        let status = admin.archive_status().await?;
        if let Some(point) = status.last_complete.filter(|point| point.number >= number) {
            return printer.one(point_row(&point));
        }
        reporter.report(
            &format!("waiting for a complete restore point from number {number} on"),
            &status.problems,
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn verify(session: &Session, printer: Printer, point: Option<u64>, full: bool) -> Result<(), Failed> {
    let (admin, mut reporter) = (session.client().await?.admin(), Reporter::new(session));
    let show_progress = |report: &VerifyReport| {
        let (done, all, bytes) =
            (report.checked_shards, report.shard_count, format::size(report.checked_bytes));
        let problems = counted(report.problems.len(), "problem");
        reporter.report(&format!("checked {done} of {all} shards, {bytes}, {problems}"), &[]);
    };
    let report = admin.verify_archive(point, full, show_progress).await?;
    printer.one(json!({
        "point": point_row(&report.point),
        "checked_shards": report.checked_shards,
        "checked_chunks": report.checked_chunks,
        "checked_bytes": report.checked_bytes,
        "problems": report.problems,
    }))?;
    if printer.format == Output::Table {
        report.problems.iter().chain(&report.point.problems).for_each(|problem| warn(problem));
    }
    let why = match (report.problems.len(), report.point.partial_shards) {
        (0, 0) => return Ok(()),
        (0, partial) => format!("is partial: it lacks the state of {}", counted(partial, "shard")),
        (damaged, _) => format!("has {}", counted(damaged, "missing or corrupt object")),
    };
    let hint = "`flotilla archive list` shows the other points, and --point selects one";
    Err(Failed::Unhealthy(format!("restore point {} {why}", report.point.number)).hinted(hint.to_owned()))
}

fn point_row(point: &RestorePoint) -> Value {
    json!({
        "number": point.number,
        "time": timestamp(point.time),
        "topic_count": point.topic_count,
        "partition_count": point.partition_count,
        "partial_shards": point.partial_shards,
        "problems": point.problems,
    })
}

fn parse_at(session: &Session, text: Option<&str>) -> Result<Option<TimestampMs>, Failed> {
    let time = text.map(|text| position::time(text, session.clock.wall()));
    time.transpose().map_err(|why| Failed::Usage(format!("--at: {why}")))
}

/// Reports on stderr what a command waits for.
struct Reporter<'a> {
    session: &'a Session,
    shown_at: Monotonic,
    problems: Vec<String>,
}

impl<'a> Reporter<'a> {
    fn new(session: &'a Session) -> Self {
        Self { session, shown_at: session.clock.monotonic(), problems: Vec::new() }
    }

    /// Prints the progress and the new problems, at most once per [`EVERY`].
    fn report(&mut self, progress: &str, problems: &[String]) {
        let now = self.session.clock.monotonic();
        if now.since(self.shown_at) < EVERY {
            return;
        }
        if self.session.shows_progress() {
            eprintln!("{progress}");
        }
        problems.iter().filter(|&problem| !self.problems.contains(problem)).for_each(|problem| warn(problem));
        (self.shown_at, self.problems) = (now, problems.to_vec());
    }
}
