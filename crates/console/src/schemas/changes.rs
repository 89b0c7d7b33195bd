//! The page that compares two versions of a subject.

use super::diff;
use crate::error::Error;
use crate::request::Request;
use crate::response::Response;
use crate::subject_page::{self, CHANGES, SUBJECT};
use crate::ui;
use flotilla_types::{SchemaVersion, SubjectName, shell};
use maud::{Markup, html};
use std::collections::BTreeMap;

const FROM: &str = "from";
pub(super) const TO: &str = "to";

/// Each version, and whether it is soft-deleted.
type History = BTreeMap<SchemaVersion, bool>;

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let subject: SubjectName = request.params.required(SUBJECT)?;
    let registry = subject_page::registry(request)?;
    registry.permit_read(&subject)?;
    let new = registry.version(&subject, subject_page::version(&request.params, TO)?)?;
    let (history, to) = (registry.history(&subject)?, new.version);
    let from = subject_page::version(&request.params, FROM)?.or_else(|| predecessor(&history, to));
    let panel = match from {
        None => {
            ui::panel("Changes", ui::empty("Nothing to compare", format!("There is no version before {to}.")))
        }
        Some(from) => {
            let old = registry.version(&subject, Some(from))?;
            let content = diff::between(&registry, old.schema, new.schema).await?;
            let command = shell::command(
                "schema diff",
                &[&format!("{subject}@{from}"), &format!("{subject}@{to}")],
                &[],
            );
            ui::panel(&format!("Version {from} to {to}"), content)
                .note("Normalized: formatting, key order and Protobuf comments are ignored")
                .footer(ui::command(&command))
        }
    };
    let body =
        html! { @if history.len() > 1 { (toolbar(&subject, &history, from.unwrap_or(to), to)) } (panel) };
    Ok(subject_page::page(request, &registry, &subject, CHANGES, body).into())
}

/// Prefers a version that is not deleted.
fn predecessor(history: &History, version: SchemaVersion) -> Option<SchemaVersion> {
    history
        .range(..version)
        .max_by_key(|&(&number, &is_deleted)| (!is_deleted, number))
        .map(|(number, _)| *number)
}

fn toolbar(subject: &SubjectName, history: &History, from: SchemaVersion, to: SchemaVersion) -> Markup {
    let label = |(number, is_deleted): (&SchemaVersion, &bool)| {
        (number.to_string(), format!("Version {number}{}", if *is_deleted { " (deleted)" } else { "" }))
    };
    let labels: Vec<_> = history.iter().rev().map(label).collect();
    let options: Vec<_> = labels.iter().map(|(value, label)| (value.as_str(), label.as_str())).collect();
    let controls = html! {
        (ui::hidden(SUBJECT, subject.as_str()))
        (ui::select(FROM, "From", &options, &from.to_string()))
        (ui::select(TO, "To", &options, &to.to_string()))
    };
    ui::toolbar(CHANGES, controls)
}
