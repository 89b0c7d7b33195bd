//! Shows the effects that a node reports for a change, and asks before anything is deleted.

use crate::args::OutputArgument;
use crate::escape::printable;
use crate::exit::{Failed, is_not_found};
use crate::output::{Column, Output, Printer, Shape};
use clap::Args;
use flotilla_client::Admin;
use flotilla_client::admin::{Change, Changed, Confirm, Count, Effect, UNCONFIRMED};
use flotilla_types::Reason;
use serde_json::{Value, json};
use std::io::{BufRead, IsTerminal, Read, Write};

/// A terminal in raw mode does not limit the length of a line.
const LINE_MAX_BYTES: u64 = 4_096;
/// The number of effects that an error lists.
const LISTED_MAX: usize = 5;

pub(crate) const EFFECT: Shape = Shape {
    what: "something that a change deletes, or a protection that it ends",
    columns: &[
        Column::new("kind", "topic, records, queue, jobs, dead_letters, offsets, schedule or protection"),
        Column::new("name", "affected object; empty if you may not see it"),
        Column::new("topic", "topic in which it is affected, if any"),
        Column::new("count", "number of records, jobs, dead letters or offsets; empty if there is none"),
        Column::new("precision", "EXACT, UP_TO or UNKNOWN; empty if the kind has no count"),
        Column::new("needs_confirmation", "whether it goes beyond what the command names"),
        Column::new("message", "human-readable description"),
    ],
};

/// The options of every command that makes a [`Change`].
#[derive(Clone, Copy, Debug, Args)]
pub struct ChangeArgs {
    /// Confirm all effects of the change without a prompt
    #[arg(long)]
    yes: bool,
    /// Print the result and the effects without making the change
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) output: OutputArgument,
}

impl ChangeArgs {
    pub(crate) const fn is_unconfirmed(self) -> bool {
        !self.yes && !self.dry_run
    }

    /// Makes a change, after a prompt if it requires one.
    pub(crate) async fn apply(self, admin: &Admin, change: &Change) -> Result<Changed, Failed> {
        let accepted = match (self.dry_run, self.yes, question(change)) {
            (true, ..) => Confirm::DryRun,
            (_, true, _) => Confirm::Everything,
            (.., Some(action)) => return apply_reviewed(admin, change, action).await,
            (.., None) => Confirm::Nothing,
        };
        let changed = match admin.change(change, accepted).await {
            Err(error) if error.metadata().contains_key(UNCONFIRMED) => {
                return apply_reviewed(admin, change, "have these effects".to_owned()).await;
            }
            result => result?,
        };
        if !matches!(self.output.printer(&EFFECT)?.format, Output::Json | Output::Jsonl | Output::Yaml) {
            print_effects(&changed.effects);
        }
        Ok(changed)
    }
}

/// Shows the effects of a dry run, and after a prompt makes the change with no others.
async fn apply_reviewed(admin: &Admin, change: &Change, action: String) -> Result<Changed, Failed> {
    let effects = admin.change(change, Confirm::DryRun).await?.effects;
    confirm_effects(&effects, action)?;
    Ok(admin.change(change, Confirm::of(&effects)).await?)
}

pub(crate) fn confirm_effects(effects: &[Effect], mut action: String) -> Result<(), Failed> {
    if std::io::stdin().is_terminal() {
        print_effects(effects);
    } else if !effects.is_empty() {
        // Stderr may have to contain only the error, whose length is limited.
        let more = (effects.len() > LISTED_MAX).then_some("have further effects, which --dry-run lists");
        let listed = effects.iter().take(LISTED_MAX).map(|effect| effect.message.as_str());
        action = listed.chain(more).collect::<Vec<_>>().join(", and ");
    }
    confirm(&action, false)
}

/// The prompt of a change that always has one.
fn question(change: &Change) -> Option<String> {
    Some(match change {
        Change::DeleteTopic { topic } => format!("delete topic {topic} and all of its records"),
        Change::Trim { topic, .. } => format!("delete records of topic {topic}"),
        Change::DeleteQueue { name, .. } => format!("delete queue {name} with its jobs"),
        Change::PurgeQueue { name } => format!("remove all jobs from queue {name}"),
        Change::DeleteGroup { group, .. } => {
            format!("delete group {group} and all of its committed offsets or queue state")
        }
        Change::DeleteOffsets { group, topic, .. } => {
            format!("delete committed offsets or queue state of group {group} in topic {topic}")
        }
        _ => return None,
    })
}

fn print_effects(effects: &[Effect]) {
    for effect in effects {
        eprintln!("effect: {}", printable(&effect.message));
    }
}

/// The fields of [`EFFECT`].
pub(crate) fn effect_row(effect: &Effect) -> Value {
    let precision = effect.count.map(|count| match count {
        Count::Exact(_) => "EXACT",
        Count::UpTo(_) => "UP_TO",
        Count::Unknown => "UNKNOWN",
    });
    json!({
        "kind": effect.kind.name(), "name": effect.name, "topic": effect.topic, "count": effect.count.and_then(Count::number),
        "precision": precision, "needs_confirmation": effect.needs_confirmation, "message": effect.message,
    })
}

impl Printer {
    /// Prints the result of a change, with the field `effects`.
    pub(crate) fn changed(self, mut item: Value, effects: &[Effect]) -> Result<(), Failed> {
        item["effects"] = effects.iter().map(effect_row).collect();
        self.one(item)
    }

    /// Like [`Self::changed`], for a list. Its first item has all effects.
    pub(crate) fn changed_list(self, mut items: Vec<Value>, mut effects: &[Effect]) -> Result<(), Failed> {
        for item in &mut items {
            item["effects"] = std::mem::take(&mut effects).iter().map(effect_row).collect();
        }
        self.list(items)
    }

    /// Prints the effects of a change without another result. For the default format, they are on stderr instead.
    pub(crate) fn effects(self, effects: &[Effect]) -> Result<(), Failed> {
        if self.format == Output::Table {
            Ok(())
        } else {
            self.list(effects.iter().map(effect_row).collect())
        }
    }
}

/// With `--if-exists`, a missing object is a change without effects.
pub(crate) fn or_missing(result: Result<Changed, Failed>, if_exists: bool) -> Result<Changed, Failed> {
    match result {
        Err(Failed::Cluster(error)) if if_exists && is_not_found(&error) => Ok(Changed::default()),
        result => result,
    }
}

/// Asks for `y` on a terminal and refuses without one; `yes` skips both.
pub fn confirm(what: &str, yes: bool) -> Result<(), Failed> {
    if yes {
        return Ok(());
    }
    let stdin = std::io::stdin();
    if !stdin.is_terminal() {
        return Err(Failed::Usage(format!(
            "this would {what}; stdin is not a terminal, so pass --yes to confirm"
        )));
    }
    eprint!("This will {}. Continue? [y/N] ", printable(what));
    std::io::stderr().flush()?;
    let mut answer = String::new();
    stdin.lock().take(LINE_MAX_BYTES).read_line(&mut answer)?;
    if agrees(&answer) { Ok(()) } else { Err(Failed::Other("canceled; no changes were made".to_owned())) }
}

/// Like [`confirm`], but fails with `change` if the result of `lookup` changes during the prompt. A resource that no
/// longer exists is left for the command to report.
pub(crate) async fn confirm_unchanged<T, F>(
    what: &str,
    yes: bool,
    change: &str,
    lookup: impl Fn() -> F,
) -> Result<(), Failed>
where
    T: PartialEq,
    F: Future<Output = flotilla_client::Result<T>>,
{
    if yes || !std::io::stdin().is_terminal() {
        return confirm(what, yes);
    }
    let before = visible(lookup().await)?;
    confirm(what, false)?;
    let after = visible(lookup().await)?;
    if after.is_none() || after == before { Ok(()) } else { Err(outdated(change)) }
}

/// `None` if the resource does not exist, or if the user may not look it up.
pub(crate) fn visible<T>(result: flotilla_client::Result<T>) -> Result<Option<T>, Failed> {
    match result {
        Err(error) if is_not_found(&error) || error.reason() == Some(Reason::PermissionDenied) => Ok(None),
        result => Ok(Some(result?)),
    }
}

/// The error for a command that would no longer do what the user has confirmed.
pub fn outdated(change: &str) -> Failed {
    Failed::Other(format!("{change} during the prompt; no changes were made"))
        .hinted("run the command again".to_owned())
}

fn agrees(answer: &str) -> bool {
    matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_yes_agrees() {
        assert!(["y\n", "Y", " Yes\r\n", "YES"].into_iter().all(agrees));
        assert!(!["", "\n", "n", "yess", "yes no"].into_iter().any(agrees));
    }
}
