//! The differences between two schemas, line by line.

use flotilla_schema::Schema;
use serde_json::Value;
use similar::TextDiff;
use std::time::Duration;

/// After this time, the rest of a diff is correct but not minimal.
const TIMEOUT: Duration = Duration::from_secs(2);

/// A line of either text, or of both.
pub struct Line {
    /// Its number in the old text, from 1. `None` if it was added.
    pub old: Option<usize>,
    /// Its number in the new text. `None` if it was removed.
    pub new: Option<usize>,
    /// Without the line break.
    pub text: String,
}

/// The references, each as `NAME=SUBJECT@VERSION`, and the definition, independent of the author's formatting.
pub fn comparable_text(schema: &Schema, references: impl Iterator<Item = String>) -> String {
    let mut lines: Vec<String> = references.map(|to| format!("reference {to}")).collect();
    lines.sort();
    let text = schema.normalized().trim_end();
    lines.push(
        serde_json::from_str::<Value>(text).map_or_else(|_| text.to_owned(), |json| format!("{json:#}")),
    );
    lines.join("\n") + "\n"
}

/// A unified diff. Each side is a name and a text.
pub fn unified((from, old): (&str, &str), (to, new): (&str, &str)) -> String {
    let diff = TextDiff::configure().timeout(TIMEOUT).diff_lines(old, new);
    diff.unified_diff().header(from, to).to_string()
}

/// The runs of changed lines, each with up to `context` unchanged lines on both sides.
pub fn hunks(old: &str, new: &str, context: usize) -> Vec<Vec<Line>> {
    let diff = TextDiff::configure().timeout(TIMEOUT).diff_lines(old, new);
    let mut hunks = Vec::new();
    for group in diff.grouped_ops(context) {
        let lines = group.iter().flat_map(|operation| diff.iter_changes(operation)).map(|change| Line {
            old: change.old_index().map(|index| index + 1),
            new: change.new_index().map(|index| index + 1),
            text: change.value().trim_end_matches('\n').to_owned(),
        });
        hunks.push(lines.collect());
    }
    hunks
}
