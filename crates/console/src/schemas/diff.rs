//! The differences between two schemas, as numbered lines.

use super::source::format_reference;
use crate::error::Error;
use crate::ui;
use flotilla_broker::schemas::{NewSchema, RegistryView};
use flotilla_export::diff::{Line, comparable_text, hunks};
use flotilla_schema::Schema;
use maud::{Markup, html};

const CONTEXT_LINES: usize = 6;
const LINES_SHOWN: usize = 2_000;

pub(super) async fn between(
    registry: &RegistryView<'_>,
    old: NewSchema,
    new: NewSchema,
) -> Result<Markup, Error> {
    Ok(registry.with_compiled([old, new], render).await?)
}

fn render(pair: [(Schema, NewSchema); 2]) -> Markup {
    let [old, new] = pair
        .map(|(compiled, source)| comparable_text(&compiled, source.references.iter().map(format_reference)));
    let hunks = hunks(&old, &new, CONTEXT_LINES);
    let total: usize = hunks.iter().map(Vec::len).sum();
    if total == 0 {
        return ui::empty("No differences", "The definitions and their references are equivalent.");
    }
    let lines = hunks.iter().flat_map(|hunk| hunk.iter().enumerate()).take(LINES_SHOWN);
    html! {
        div.diff role="group" aria-label="Differences" { @for (index, line) in lines { (row(line, index == 0)) } }
        @if total > LINES_SHOWN {
            p.muted { "Showing the first " (ui::number(LINES_SHOWN as u64)) " of " (ui::number(total as u64)) " lines." }
        }
    }
}

fn row(line: &Line, starts_hunk: bool) -> Markup {
    let text = ui::text(&line.text);
    html! {
        div.hunk[starts_hunk].tone-good[line.old.is_none()].tone-danger[line.new.is_none()] {
            @for number in [line.old, line.new] { span aria-hidden="true" { @if let Some(number) = number { (number) } } }
            @match (line.old, line.new) {
                (None, _) => { span { "+" } ins { (text) } }
                (_, None) => { span { "−" } del { (text) } }
                _ => { span {} div { (text) } }
            }
        }
    }
}
