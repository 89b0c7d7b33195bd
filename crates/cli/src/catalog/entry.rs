//! What the catalog reports about one topic.

use crate::output::Output;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

#[derive(Default, Serialize)]
pub(super) struct Entry {
    pub topic: String,
    pub owner: Option<String>,
    pub description: Option<String>,
    pub subject: Option<String>,
    pub format: Option<&'static str>,
    pub compatibility: Option<&'static str>,
    pub schema_check: Option<&'static str>,
    /// In ascending order.
    pub versions: Vec<i32>,
    /// In order of group id.
    pub groups: Vec<Reader>,
    pub dead_letter_topics: BTreeSet<String>,
    pub dead_letters_of: BTreeSet<String>,
    pub hidden: Option<Hidden>,
}

/// A group that reads the topic.
#[derive(Serialize)]
pub(super) struct Reader {
    pub group_id: String,
    pub group_type: String,
    pub filter: Option<String>,
    pub dead_letter_topic: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Hidden {
    /// The caller may not describe the subject.
    Subject,
    /// The caller may describe the subject, but not read it.
    Versions,
}

impl Entry {
    pub fn row(&self, format: Output) -> Value {
        let mut row = json!(self);
        if matches!(format, Output::Table | Output::Wide | Output::Csv) {
            let groups: Vec<String> = self.groups.iter().map(|group| group.summary(format)).collect();
            row["groups"] = groups.join(", ").into();
        }
        if format == Output::Table {
            row["versions"] = if self.hidden.is_some() { "hidden".into() } else { ranges(&self.versions) };
        }
        row
    }
}

impl Reader {
    fn summary(&self, format: Output) -> String {
        let (id, kind) = (&self.group_id, self.group_type.to_lowercase());
        match &self.filter {
            None => format!("{id} ({kind})"),
            Some(_) if format == Output::Table => format!("{id} ({kind}, filtered)"),
            Some(filter) => format!("{id} ({kind}, {filter})"),
        }
    }
}

fn ranges(versions: &[i32]) -> Value {
    let range = |run: &[i32]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    versions.chunk_by(|a, b| b - a == 1).map(range).collect()
}
