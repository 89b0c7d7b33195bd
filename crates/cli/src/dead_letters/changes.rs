//! `flotilla dead-letter replay` and `purge`: work on many dead letters, with its progress on stderr.

use super::{Filter, Of, tells_more};
use crate::args::OutputArgument;
use crate::confirm::confirm;
use crate::escape::shell;
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use crate::signals::Signals;
use clap::Args;
use flotilla_client::Admin;
use flotilla_client::queue::admin::{Chosen, DeadLetterRun, Progress, ReplayTo};
use flotilla_types::plural::counted;
use flotilla_types::{Offset, Rate};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

/// Which dead letters are worked on.
#[derive(Debug, Args)]
pub struct Which {
    #[command(flatten)]
    of: Of,
    /// Select dead letters by their stored_offset [default: all that match the filters]
    #[arg(value_name = "STORED_OFFSET", conflicts_with_all = ["cause", "reason", "correlation_id", "age"])]
    stored_offsets: Vec<u64>,
    #[command(flatten)]
    filter: Filter,
    /// Count the matching dead letters without changing them
    #[arg(long)]
    dry_run: bool,
}

/// `flotilla dead-letter replay`.
#[derive(Debug, Args)]
pub struct ReplayArguments {
    #[command(flatten)]
    which: Which,
    /// Append the records to their source topic, where every group receives them. By default, only the group that
    /// dead-lettered them receives them again
    #[arg(long)]
    republish: bool,
    /// Maximum replay rate, such as 50/s, 10/m or 100/15m
    #[arg(long, value_name = "RATE", value_parser = crate::rate::records)]
    rate: Option<Rate>,
    #[command(flatten)]
    output: OutputArgument,
}

/// `flotilla dead-letter purge`.
#[derive(Debug, Args)]
pub struct PurgeArguments {
    #[command(flatten)]
    which: Which,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const PROGRESS: Shape = Shape {
    what: "the result of the operation",
    columns: &[
        Column::new("matched", "number of dead letters selected"),
        Column::new("done", "number of dead letters replayed or deleted"),
        Column::new("failed", "number of dead letters left unchanged because of an error"),
    ],
};

impl Which {
    fn chosen(&self) -> Chosen {
        if self.stored_offsets.is_empty() {
            Chosen::Filter(self.filter.to_wire())
        } else {
            Chosen::Offsets(self.stored_offsets.iter().copied().map(Offset).collect())
        }
    }

    /// Fails if only some of the specified offsets are dead letters.
    fn check_complete(&self, progress: Progress) -> Result<(), Failed> {
        let specified = self.stored_offsets.iter().collect::<BTreeSet<_>>().len() as u64;
        if progress.matched >= specified {
            return Ok(());
        }
        let (Of { topic, group }, matched) = (&self.of, progress.matched);
        Err(Failed::NotFound(format!(
            "group {group} has only {matched} of the {specified} specified dead letters for topic {topic}"
        )))
    }

    /// Fails where nothing was chosen because there is no such group, or no such dead letter.
    async fn check_matched(&self, admin: &Admin, progress: Progress) -> Result<(), Failed> {
        if progress.matched > 0 {
            return Ok(());
        }
        let Of { topic, group } = &self.of;
        admin.queue_group(group).await?;
        if self.stored_offsets.is_empty() {
            return Ok(());
        }
        let failed = Failed::NotFound(format!("group {group} has no such dead letter for topic {topic}"));
        let list = shell::command("dead-letter list", &[topic], &[("-g", Some(group.as_str()))]);
        Err(failed.hinted(format!("`{list}` lists the dead letters")))
    }
}

/// Sends dead letters again.
pub(super) async fn replay(session: &Session, arguments: &ReplayArguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&PROGRESS)?;
    let which = &arguments.which;
    let to = if arguments.republish { ReplayTo::Topic } else { ReplayTo::Group };
    let rate = arguments.rate;
    let (group, topic) = (&which.of.group, &which.of.topic);
    let admin = session.client().await?.admin();
    let mut run =
        admin.replay_dead_letters_at(group, topic, &which.chosen(), to, rate, which.dry_run).await?;
    let progress = follow(session, &mut run, tells_more(session, printer.format), "replayed").await?;
    which.check_matched(&admin, progress).await?;
    printer.one(row(progress))?;
    let hint = "use --republish to append the copies stored in the dead letters to the topic";
    verdict(progress, "replayed", run.failures())
        .map_err(|failed| if arguments.republish { failed } else { failed.hinted(hint.to_owned()) })?;
    which.check_complete(progress)
}

/// Deletes dead letters.
pub(super) async fn purge(session: &Session, arguments: &PurgeArguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&PROGRESS)?;
    let which = &arguments.which;
    let (group, topic, chosen) = (&which.of.group, &which.of.topic, which.chosen());
    let admin = session.client().await?.admin();
    let begun = session.clock.monotonic();
    let mut progress = admin.purge_dead_letters(group, topic, &chosen, true).await?.finish().await?;
    which.check_matched(&admin, progress).await?;
    if !which.dry_run && progress.matched > 0 {
        let what = format!(
            "permanently delete {} of group {group} and topic {topic}",
            counted(progress.matched, "dead letter")
        );
        confirm(&what, arguments.yes)?;
        let chosen = match chosen {
            Chosen::Filter(filter) if !arguments.yes => {
                Chosen::Filter(older(filter, session.clock.monotonic().since(begun)))
            }
            chosen => chosen,
        };
        let mut run = admin.purge_dead_letters(group, topic, &chosen, false).await?;
        progress = follow(session, &mut run, tells_more(session, printer.format), "deleted").await?;
    }
    printer.one(row(progress))?;
    verdict(progress, "deleted", &[])?;
    which.check_complete(progress)
}

/// The filter without what was given up within this time: nobody was asked about that.
fn older(filter: String, time: Duration) -> String {
    if filter.split(' ').any(|word| word.starts_with("age>")) {
        return filter; // it has no new ones
    }
    format!("{filter} age>{}ms", time.as_millis()).trim_start().to_owned()
}

/// Says now and then how far it is, until it is finished.
async fn follow(
    session: &Session,
    run: &mut DeadLetterRun,
    shown: bool,
    done: &str,
) -> Result<Progress, Failed> {
    let mut signals = Signals::new()?;
    let mut last = Progress::default();
    let mut next_line = session.clock.monotonic().plus(crate::progress::EVERY);
    loop {
        let progress = tokio::select! {
            progress = run.next() => progress.inspect_err(|_| {
                if shown && last.done > 0 {
                    eprintln!("failed: at least {} of {} {done}", last.done, counted(last.matched, "dead letter"));
                }
            })?,
            () = signals.any() => {
                if shown {
                    eprintln!("interrupted: at least {} of {} {done}", last.done, counted(last.matched, "dead letter"));
                }
                return Err(Failed::Interrupted);
            }
        };
        let Some(progress) = progress else { return Ok(last) };
        last = progress;
        let now = session.clock.monotonic();
        if shown && now >= next_line {
            next_line = now.plus(crate::progress::EVERY);
            eprintln!("{} of {} {done}", last.done, counted(last.matched, "dead letter"));
        }
    }
}

fn row(progress: Progress) -> serde_json::Value {
    json!({ "matched": progress.matched, "done": progress.done, "failed": progress.failed })
}

fn verdict(progress: Progress, done: &str, causes: &[(String, u64)]) -> Result<(), Failed> {
    let Progress { matched, failed, .. } = progress;
    if failed == 0 {
        return Ok(());
    }
    let mut parts = vec![format!("{failed} of {matched} dead letters were not {done}")];
    parts.extend(causes.iter().map(|(cause, count)| format!("{count} because {cause}")));
    Err(Failed::Other(parts.join("; ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_comes_while_a_question_waits_is_not_deleted() {
        let older = |filter: &str| older(filter.to_owned(), Duration::from_secs(2));
        assert_eq!(older(""), "age>2000ms");
        assert_eq!(older("cause=REJECTED age<60000ms"), "cause=REJECTED age<60000ms age>2000ms");
        assert_eq!(older("age>60000ms"), "age>60000ms");
    }

    #[test]
    fn what_was_left_behind_is_a_failure() {
        let progress = Progress { matched: 10, done: 7, failed: 3 };
        assert_eq!(
            verdict(progress, "deleted", &[("it failed".to_owned(), 3)]).unwrap_err().to_string(),
            "3 of 10 dead letters were not deleted; 3 because it failed"
        );
        assert!(verdict(Progress { failed: 0, ..progress }, "deleted", &[]).is_ok());
    }
}
