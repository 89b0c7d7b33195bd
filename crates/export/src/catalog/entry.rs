//! What the catalog reports about one topic.

use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// A topic in the catalog.
#[derive(Default, Serialize)]
pub struct Entry {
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
    pub extra_subjects: Option<String>,
}

/// A group that reads the topic.
#[derive(Serialize)]
pub struct Reader {
    pub group_id: String,
    pub group_type: String,
    pub filter: Option<String>,
    pub dead_letter_topic: Option<String>,
}

/// What ACLs hide of a topic's subject.
#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Hidden {
    /// The caller may not describe the subject.
    Subject,
    /// The caller may describe the subject, but not read it.
    Versions,
}

impl Entry {
    /// The columns of the CSV format.
    pub const FIELDS: [&str; 13] = [
        "topic",
        "owner",
        "subject",
        "format",
        "versions",
        "compatibility",
        "schema_check",
        "groups",
        "dead_letter_topics",
        "dead_letters_of",
        "hidden",
        "description",
        "extra_subjects",
    ];

    /// The entry with its groups as text, for a table or CSV.
    pub fn flat_row(&self, shows_filters: bool) -> Value {
        let mut row = json!(self);
        let groups: Vec<String> = self.groups.iter().map(|group| group.summary(shows_filters)).collect();
        row["groups"] = groups.join(", ").into();
        row
    }
}

impl Reader {
    fn summary(&self, shows_filter: bool) -> String {
        let (id, kind) = (&self.group_id, self.group_type.to_lowercase());
        match &self.filter {
            None => format!("{id} ({kind})"),
            Some(filter) if shows_filter => format!("{id} ({kind}, {filter})"),
            Some(_) => format!("{id} ({kind}, filtered)"),
        }
    }
}
