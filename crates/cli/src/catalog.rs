//! `flotilla catalog`: topics with their owners, schemas and readers.

mod collect;
#[cfg(test)]
mod tests;

use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::output::{Column, Output, Shape};
use crate::session::Session;
use crate::warnings::warn;
use clap::Args;
use flotilla_export::catalog::{Entry, asyncapi};
use flotilla_types::plural::counted;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The number of hidden subjects that a warning names.
const SUBJECTS_SHOWN: usize = 5;

pub(crate) const ENTRY: Shape = Shape {
    what: "a topic in the catalog",
    columns: &[
        Column::new("topic", "topic name"),
        Column::new("owner", "the topic's label `owner`, or else the owner of its subject"),
        Column::new("subject", "schema subject that the topic requires"),
        Column::new("format", "format of the latest version"),
        Column::new("versions", "versions of the subject that are not deleted"),
        Column::wide("compatibility", "compatibility level of the subject"),
        Column::wide("schema_check", "id or body"),
        Column::new(
            "groups",
            "groups that read the topic, with group_id, group_type, filter and dead_letter_topic",
        ),
        Column::wide(
            "dead_letter_topics",
            "topics for the dead letters of this topic, which are created on first use",
        ),
        Column::wide("dead_letters_of", "topics whose dead letters this topic stores"),
        Column::wide(
            "hidden",
            "what ACLs hide: the subject's settings and versions (subject), or only its versions",
        ),
        Column::new("description", "the topic's label `description`, or else the description of its subject"),
        Column::wide("extra_subjects", "further subjects that the topic accepts, as names and prefixes"),
    ],
};

#[derive(Debug, Args)]
pub struct Arguments {
    /// Topics to show; default: all
    #[arg(value_name = "TOPIC", add = crate::completion::topics())]
    topics: Vec<String>,
    /// Print an AsyncAPI 3.0 document with the latest schemas, as YAML or with --output json as JSON
    #[arg(long)]
    asyncapi: bool,
    #[command(flatten)]
    output: OutputArgument,
}

pub async fn run(session: &Session, arguments: Arguments) -> Result<(), Failed> {
    let mut printer = arguments.output.printer(&ENTRY)?;
    match printer.format {
        Output::Table if arguments.asyncapi => printer.format = Output::Yaml,
        Output::Wide | Output::Csv if arguments.asyncapi => {
            return Err(Failed::Usage("--asyncapi requires --output yaml, json or jsonl".to_owned()));
        }
        _ => {}
    }
    let admin = session.client().await?.admin();
    let entries = collect::entries(&admin, &arguments.topics).await?;
    if collect::is_restricted(&admin).await {
        eprintln!(
            "note: the catalog omits any topics and groups that your ACLs do not allow you to describe"
        );
    }
    if let Some(warning) = hidden_warning(&entries) {
        warn(&warning);
    }
    if arguments.asyncapi {
        printer.one(asyncapi::document(&entries, collect::payloads(&admin, &entries).await?))
    } else {
        printer.list(entries.iter().map(|entry| row(entry, printer.format)).collect())
    }
}

fn row(entry: &Entry, format: Output) -> Value {
    match format {
        Output::Table => {
            let mut row = entry.flat_row(false);
            row["versions"] = if entry.hidden.is_some() { "hidden".into() } else { ranges(&entry.versions) };
            row
        }
        Output::Wide | Output::Csv => entry.flat_row(true),
        _ => json!(entry),
    }
}

fn ranges(versions: &[i32]) -> Value {
    let range = |run: &[i32]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    versions.chunk_by(|a, b| b - a == 1).map(range).collect()
}

fn hidden_warning(entries: &[Entry]) -> Option<String> {
    let hidden = entries.iter().filter(|entry| entry.hidden.is_some());
    let subjects: BTreeSet<&str> = hidden.filter_map(|entry| entry.subject.as_deref()).collect();
    let shown: Vec<&str> = subjects.iter().copied().take(SUBJECTS_SHOWN).collect();
    (!shown.is_empty()).then(|| {
        format!(
            "ACLs hide the schemas of {} ({}{}); they require read on the subject, or read or write on its topic",
            counted(subjects.len(), "subject"),
            shown.join(", "),
            if subjects.len() > shown.len() { ", ..." } else { "" }
        )
    })
}
