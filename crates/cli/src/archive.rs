//! `flotilla archive`.

pub(crate) mod restore;

use crate::args::OutputArgument;
use crate::confirm::confirm;
use crate::exit::Failed;
use crate::output::{Column, Output, Printer, Shape, timestamp};
use crate::progress::EVERY;
use crate::session::Session;
use crate::warnings::warn;
use clap::Subcommand;
use flotilla_client::Admin;
use flotilla_client::admin::{ArchiveStatus, RestorePoint, VerifyReport};
use flotilla_types::plural::counted;
use flotilla_types::{Monotonic, TimestampMs, duration, format, position};
use serde_json::{Value, json};
use std::time::Duration;

/// The default length of a table on a terminal.
const TERMINAL_ROWS: usize = 20;
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// `flush` fails after this many failed attempts of the cluster, which take about 30 seconds.
const ATTEMPTS_MAX: u32 = 5;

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
        /// Maximum number of points [default: all, or 20 in a table on a terminal]
        #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
        num: Option<u32>,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Write a restore point now, and wait until it is complete
    Flush {
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Check that a restore point can be restored, and start the repair of any damage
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
    /// Continue with a bucket that has lost the cluster's last objects, or that a copy of the cluster has used
    ///
    /// If archive.url was removed from all nodes, the command confirms that instead.
    Adopt {
        /// Do not prompt for confirmation
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Let a restore point from before a forced recovery expire
    Release {
        /// Number of the held restore point
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        point: u64,
        /// Do not prompt for confirmation
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        output: OutputArgument,
    },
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
        Column::new(
            "last_verified.number",
            "number of the newest complete point in which no damage was found",
        ),
        Column::new("verified_age", "age of that point"),
        Column::wide("held_points", "points from before a forced recovery, which do not expire"),
        Column::wide("warnings", "differences from the configuration that do not degrade health"),
        Column::wide("retirement", "of a retired cluster, its last_point and successor_cluster_id"),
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
        Column::new("topic_id", "with --topic, its id; a recreated topic has another one"),
        Column::new("topic_offset_count", "with --topic, the number of its offsets"),
    ],
};

pub(crate) const VERIFIED: Shape = Shape {
    what: "a verified restore point",
    columns: &[
        Column::new("point.number", "number of the restore point"),
        Column::new("point.time", "time of the restore point"),
        Column::new("checked_shards", "number of partitions, coordinators and controllers that were checked"),
        Column::new("checked_chunks", "number of chunks that were checked"),
        Column::new(
            "checked_bytes",
            "size of the replayed log entries, and of the chunks that were read completely",
        ),
        Column::wide("problems", "missing and corrupt objects"),
    ],
};

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::Status { output } => {
            let printer = output.printer(&STATUS)?;
            print_status(session, printer, &session.client().await?.admin().archive_status().await?)
        }
        Command::List { topic, at, num, output } => {
            let (printer, at) = (output.printer(&POINT)?, parse_at(session, at.as_deref())?);
            let admin = session.client().await?.admin();
            let limit = printer.limit(num.map(|num| num as usize), TERMINAL_ROWS);
            let points = admin.restore_points(topic.as_deref(), at, limit).await?;
            printer.list(points.iter().map(point_row).collect())?;
            if num.is_none() && points.len() == limit {
                eprintln!("showing the newest {limit} points; increase --num to search for more");
            }
            Ok(())
        }
        Command::Flush { output } => flush(session, output.printer(&POINT)?).await,
        Command::Verify { point, full, output } => {
            verify(session, output.printer(&VERIFIED)?, point, full).await
        }
        Command::Finish(arguments) => restore::finish(session, arguments).await,
        Command::Adopt { yes, output } => {
            let (printer, admin) = (output.printer(&POINT)?, session.client().await?.admin());
            let has_archive = admin.archive_status().await?.url.is_some();
            if has_archive {
                confirm(
                    "accept the loss of what the bucket lacks, and let the objects of any copy of this cluster expire",
                    yes,
                )?;
            }
            admin.adopt_archive().await?;
            if has_archive { flush(session, printer).await } else { Ok(()) }
        }
        Command::Release { point, yes, output } => {
            let (printer, admin) = (output.printer(&STATUS)?, session.client().await?.admin());
            if admin.archive_status().await?.held_points.contains(&point) {
                confirm(
                    &format!("let restore point {point} expire, with the records that the recovery has lost"),
                    yes,
                )?;
            }
            admin.release_restore_point(point).await?;
            print_status(session, printer, &admin.archive_status().await?)
        }
    }
}

pub(crate) fn print_status(
    session: &Session,
    printer: Printer,
    status: &ArchiveStatus,
) -> Result<(), Failed> {
    let age =
        |time: TimestampMs| Duration::from_millis(session.clock.wall().saturating_sub(time).max(0) as u64);
    printer.one(json!({
        "url": status.url,
        "interval": status.url.as_ref().map(|_| duration::format(status.interval)),
        "retention": status.url.as_ref().map(|_| duration::format(status.retention)),
        "last_complete": status.last_complete.as_ref().map(point_row),
        "last_point": status.last_point.as_ref().map(point_row),
        "problems": status.problems,
        "restores": status.restores.iter().map(restore::status_row).collect::<Vec<_>>(),
        "last_verified": status.last_verified.as_ref().map(point_row),
        "verified_age": status.last_verified.as_ref().and_then(|point| point.time).map(age).map(duration::format_age),
        "held_points": status.held_points,
        "warnings": status.warnings,
        "retirement": status.retirement.as_ref().map(|retirement| json!({
            "last_point": retirement.last_point, "successor_cluster_id": retirement.successor_cluster_id,
        })),
    }))?;
    if printer.format == Output::Table {
        if status.url.is_none() {
            eprintln!("the cluster has no archive; set archive.url on every node");
        }
        status.problems.iter().chain(&status.warnings).for_each(|problem| warn(problem));
        if let Some(retirement) = &status.retirement {
            let next = match (&retirement.successor_cluster_id, retirement.last_point) {
                (Some(successor), _) => format!("cluster {successor} has taken over"),
                (None, Some(_)) => "run `flotilla-server failover` on each node of the other site".to_owned(),
                (None, None) => "`flotilla cluster retire` waits for its last restore point".to_owned(),
            };
            eprintln!("the cluster is retired and read-only; {next}");
        }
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
    let status = await_point(session, &session.client().await?.admin()).await?;
    printer.one(status.last_complete.as_ref().map(point_row).unwrap_or_default())
}

/// Requests a restore point, and waits until it is complete.
pub(crate) async fn await_point(session: &Session, admin: &Admin) -> Result<ArchiveStatus, Failed> {
    let number = admin.flush_archive().await?;
    let progress = format!("waiting for a complete restore point from number {number} on");
    let hint = "the cluster keeps trying; `flotilla archive status` shows the cause";
    let is_written =
        |status: &ArchiveStatus| status.last_complete.as_ref().is_some_and(|point| point.number >= number);
    await_status(session, admin, (&progress, hint), is_written).await
}

/// Polls the status until `is_done`, or until too many attempts to write a point have failed.
pub(crate) async fn await_status(
    session: &Session,
    admin: &Admin,
    (progress, hint): (&str, &str),
    is_done: impl Fn(&ArchiveStatus) -> bool,
) -> Result<ArchiveStatus, Failed> {
    let (mut reporter, mut failed_before) = (Reporter::new(session), u32::MAX);
    loop {
        let status = admin.archive_status().await?;
        if is_done(&status) {
            reporter.warn(&status.problems);
            return Ok(status);
        }
        failed_before = failed_before.min(status.failed_attempts);
        if status.failed_attempts - failed_before >= ATTEMPTS_MAX {
            reporter.warn(&status.problems);
            let why = format!("{ATTEMPTS_MAX} attempts to write a complete restore point have failed");
            return Err(Failed::Unhealthy(why).hinted(hint.to_owned()));
        }
        reporter.report(progress, &status.problems);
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
        if !full && report.checked_chunks > 0 {
            eprintln!("only the indexes of large chunks were read; pass --full to check their records");
        }
    }
    let why = match (report.problems.len(), report.point.partial_shards) {
        (0, 0) => return Ok(()),
        (0, partial) => format!("is partial: it lacks the state of {}", counted(partial, "shard")),
        (damaged, _) => format!("has {}", counted(damaged, "missing or corrupt object")),
    };
    let hint = "`flotilla archive status` shows what is not repaired yet, and `flotilla archive list` the other points";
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
        "topic_id": point.topic_id,
        "topic_offset_count": point.topic_offset_count,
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
        self.shown_at = now;
        self.warn(problems);
    }

    fn warn(&mut self, problems: &[String]) {
        problems.iter().filter(|&problem| !self.problems.contains(problem)).for_each(|problem| warn(problem));
        self.problems = problems.to_vec();
    }
}
