//! `flotilla dead-letter replay` and `purge`: work on many dead letters, with its progress on stderr.

use super::selection::{Letter, Selection, letter};
use super::{Filter, tells_more};
use crate::args::OutputArgument;
use crate::confirm::{confirm, outdated};
use crate::escape::shell;
use crate::exit::{Failed, is_not_found};
use crate::output::{Column, Shape};
use crate::queue::name::{Queue, QueueArgs};
use crate::session::Session;
use crate::signals::Signals;
use clap::Args;
use flotilla_client::Admin;
use flotilla_client::queue::admin::{Chosen, DeadLetter, DeadLetterRun, Progress, ReplayTo};
use flotilla_types::plural::counted;
use flotilla_types::{Monotonic, Offset, Rate, Reason};
use serde_json::json;
use std::collections::BTreeSet;

/// The maximum number of stored offsets in one request.
const OFFSETS_MAX: usize = 10_000;

/// The arguments that select dead letters.
#[derive(Debug, Args)]
pub struct WhichArgs {
    #[command(flatten)]
    queue: QueueArgs,
    /// Select dead letters by the address of their job, such as emails/0@3, or by their stored_offset [default: all that
    /// match the filters]
    #[arg(value_name = "ADDRESS", value_parser = letter, conflicts_with_all = ["cause", "reason", "correlation_id", "age"])]
    stored_offsets: Vec<Letter>,
    #[command(flatten)]
    filter: Filter,
    /// Count the matching dead letters without changing them
    #[arg(long)]
    dry_run: bool,
}

/// The selected dead letters of one topic.
struct Which {
    of: Queue,
    /// If there are none, the filter applies.
    stored_offsets: Vec<Offset>,
    filter: String,
}

/// `flotilla dead-letter replay`.
#[derive(Debug, Args)]
pub struct ReplayArguments {
    #[command(flatten)]
    which: WhichArgs,
    /// Append the records to their source topic, where every group receives them. By default, only the group that
    /// dead-lettered them receives them again
    #[arg(long)]
    republish: bool,
    /// Maximum replay rate, such as 50/s, 10/m or 100/15m
    #[arg(long, value_name = "RATE", value_parser = flotilla_input::rate::records)]
    rate: Option<Rate>,
    #[command(flatten)]
    output: OutputArgument,
}

/// `flotilla dead-letter purge`.
#[derive(Debug, Args)]
pub struct PurgeArguments {
    #[command(flatten)]
    which: WhichArgs,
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

impl WhichArgs {
    async fn connect(&self, session: &Session) -> Result<(Admin, Vec<Which>), Failed> {
        let (selection, filter) = (Selection::new(&self.queue, &self.stored_offsets)?, self.filter.to_wire());
        if selection.count() > 0 && !filter.is_empty() {
            return Err(Failed::Usage("an address cannot be used with a filter".to_owned()));
        }
        let admin = session.client().await?.admin();
        let which = |(of, stored_offsets)| Which { of, stored_offsets, filter: filter.clone() };
        let all = selection.resolve(&admin).await?.into_iter().map(which).collect();
        Ok((admin, all))
    }
}

impl Which {
    fn chosen(&self) -> Chosen {
        if self.stored_offsets.is_empty() {
            Chosen::Filter(self.filter.clone())
        } else {
            Chosen::Offsets(self.stored_offsets.clone())
        }
    }

    /// The stored offsets of the dead letters that are selected now, in ascending order.
    async fn resolve(&self, admin: &Admin) -> Result<Vec<Offset>, Failed> {
        if self.stored_offsets.is_empty() {
            return Ok(admin.dead_letter_offsets(&self.of.group, &self.of.topic, &self.filter).await?);
        }
        let specified: BTreeSet<Offset> = self.stored_offsets.iter().copied().collect();
        let mut existing = Vec::new();
        for offset in specified {
            if self.find(admin, offset).await?.is_some() {
                existing.push(offset);
            }
        }
        Ok(existing)
    }

    async fn find(&self, admin: &Admin, offset: Offset) -> Result<Option<DeadLetter>, Failed> {
        match admin.dead_letter(&self.of.group, &self.of.topic, offset).await {
            Err(error) if is_not_found(&error) => Ok(None),
            result => Ok(Some(result?)),
        }
    }

    /// Fails if only some of the specified offsets are dead letters.
    fn check_complete(&self, matched: u64) -> Result<(), Failed> {
        let specified = self.stored_offsets.iter().collect::<BTreeSet<_>>().len() as u64;
        if matched >= specified {
            return Ok(());
        }
        let Queue { topic, group, .. } = &self.of;
        Err(Failed::NotFound(format!(
            "group {group} has only {matched} of the {specified} specified dead letters for topic {topic}"
        )))
    }

    /// Fails where nothing was chosen because there is no such group, or no such dead letter.
    async fn check_matched(&self, admin: &Admin, progress: Progress) -> Result<(), Failed> {
        if progress.matched > 0 {
            return Ok(());
        }
        let Queue { topic, group, .. } = &self.of;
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
    let (admin, all) = arguments.which.connect(session).await?;
    let to = if arguments.republish { ReplayTo::Topic } else { ReplayTo::Group };
    let (rate, dry_run) = (arguments.rate, arguments.which.dry_run);
    let mut reporter = Reporter::new(session, tells_more(session, printer.format), "replayed")?;
    let (mut counts, mut failures) = (Vec::new(), Vec::new());
    for which in &all {
        let (Queue { group, topic, .. }, chosen, earlier) =
            (&which.of, which.chosen(), reporter.total.matched);
        let mut run =
            reporter.step(admin.replay_dead_letters_at(group, topic, &chosen, to, rate, dry_run)).await?;
        reporter.follow(&mut run).await?;
        failures.extend_from_slice(run.failures());
        counts.push(reporter.total.matched - earlier);
    }
    let progress = reporter.total;
    all[0].check_matched(&admin, progress).await?;
    printer.one(row(progress))?;
    let hint = "use --republish to append the copies stored in the dead letters to the topic";
    verdict(progress, "replayed", &failures)
        .map_err(|failed| if arguments.republish { failed } else { failed.hinted(hint.to_owned()) })?;
    all.iter().zip(counts).try_for_each(|(which, matched)| which.check_complete(matched))
}

/// Deletes dead letters.
pub(super) async fn purge(session: &Session, arguments: &PurgeArguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&PROGRESS)?;
    let (admin, all) = arguments.which.connect(session).await?;
    let (mut counts, mut confirmed) = (Vec::new(), Vec::new());
    // Nothing is deleted before the prompts of all topics.
    for (index, which) in all.iter().enumerate() {
        let (Queue { group, topic, .. }, chosen) = (&which.of, which.chosen());
        let matched = admin.purge_dead_letters(group, topic, &chosen, true).await?.finish().await?.matched;
        counts.push(matched);
        if !arguments.which.dry_run && matched > 0 {
            let selections =
                if arguments.yes { vec![chosen] } else { confirm_purge(&admin, which, matched).await? };
            confirmed.push((index, selections));
        }
    }
    let mut progress = Progress { matched: counts.iter().sum(), done: 0, failed: 0 };
    all[0].check_matched(&admin, progress).await?;
    if !confirmed.is_empty() {
        let mut reporter = Reporter::new(session, tells_more(session, printer.format), "deleted")?;
        for (index, selections) in confirmed {
            let (Queue { group, topic, .. }, earlier) = (&all[index].of, reporter.total.matched);
            for chosen in &selections {
                let mut run = reporter.step(admin.purge_dead_letters(group, topic, chosen, false)).await?;
                reporter.follow(&mut run).await?;
            }
            counts[index] = reporter.total.matched - earlier;
        }
        progress = reporter.total;
    }
    printer.one(row(progress))?;
    verdict(progress, "deleted", &[])?;
    all.iter().zip(counts).try_for_each(|(which, matched)| which.check_complete(matched))
}

/// Prompts, and returns the counted dead letters by offset, because a filter can match others by then.
async fn confirm_purge(admin: &Admin, which: &Which, matched: u64) -> Result<Vec<Chosen>, Failed> {
    let Queue { topic, group, .. } = &which.of;
    let prompt = |count: u64| {
        let letters = counted(count, "dead letter");
        confirm(&format!("permanently delete {letters} of group {group} and topic {topic}"), false)
    };
    let offsets = match which.resolve(admin).await {
        // Without `read` on the group, only the counts can be compared.
        Err(Failed::Cluster(error)) if error.reason() == Some(Reason::PermissionDenied) => {
            prompt(matched)?;
            let recount = admin.purge_dead_letters(group, topic, &which.chosen(), true).await?;
            if recount.finish().await?.matched != matched {
                return Err(outdated("the number of matching dead letters changed"));
            }
            return Ok(vec![which.chosen()]);
        }
        result => result?,
    };
    let Some(&last) = offsets.last() else { return Ok(Vec::new()) };
    let newest = which.find(admin, last).await?;
    prompt(offsets.len() as u64)?;
    // A new dead-letter topic reuses the offsets.
    if which.find(admin, last).await? != newest {
        return Err(outdated(&format!("dead letter {last} was removed or replaced")));
    }
    Ok(offsets.chunks(OFFSETS_MAX).map(|chunk| Chosen::Offsets(chunk.to_vec())).collect())
}

/// Reports the total progress of consecutive runs on stderr.
struct Reporter<'a> {
    session: &'a Session,
    is_shown: bool,
    /// `replayed` or `deleted`.
    verb: &'static str,
    signals: Signals,
    next_line: Monotonic,
    total: Progress,
}

impl<'a> Reporter<'a> {
    fn new(session: &'a Session, is_shown: bool, verb: &'static str) -> Result<Self, Failed> {
        let next_line = session.clock.monotonic().plus(crate::progress::EVERY);
        Ok(Self { session, is_shown, verb, signals: Signals::new()?, next_line, total: Progress::default() })
    }

    async fn follow(&mut self, run: &mut DeadLetterRun) -> Result<(), Failed> {
        let earlier = self.total;
        while let Some(Progress { matched, done, failed }) = self.step(run.next()).await? {
            self.total = Progress {
                matched: earlier.matched + matched,
                done: earlier.done + done,
                failed: earlier.failed + failed,
            };
            let now = self.session.clock.monotonic();
            if now >= self.next_line {
                self.next_line = now.plus(crate::progress::EVERY);
                self.print("");
            }
        }
        Ok(())
    }

    /// Waits for a response. After an error or a signal, reports what has already been done.
    async fn step<T>(
        &mut self,
        response: impl Future<Output = Result<T, flotilla_client::Error>>,
    ) -> Result<T, Failed> {
        tokio::select! {
            result = response => {
                if result.is_err() && self.total.done > 0 {
                    self.print("failed: at least ");
                }
                Ok(result?)
            }
            () = self.signals.any() => {
                self.print("interrupted: at least ");
                Err(Failed::Interrupted)
            }
        }
    }

    fn print(&self, prefix: &str) {
        if self.is_shown {
            let Progress { matched, done, .. } = self.total;
            eprintln!("{prefix}{done} of {} {}", counted(matched, "dead letter"), self.verb);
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
    fn what_was_left_behind_is_a_failure() {
        let progress = Progress { matched: 10, done: 7, failed: 3 };
        assert_eq!(
            verdict(progress, "deleted", &[("it failed".to_owned(), 3)]).unwrap_err().to_string(),
            "3 of 10 dead letters were not deleted; 3 because it failed"
        );
        assert!(verdict(Progress { failed: 0, ..progress }, "deleted", &[]).is_ok());
    }
}
