//! The catalog: topics with their owners, schemas and readers. The caller loads the data, and [`Catalog`] joins it.

pub mod asyncapi;
mod entry;
mod file;

pub use entry::{Entry, Hidden, Reader};
pub use file::FileFormat;

use flotilla_types::dead_letter;
use flotilla_types::topic::TopicSettings;
use std::collections::BTreeMap;

/// A topic's name, labels and settings.
pub type Topic<'a> = (&'a str, &'a BTreeMap<String, String>, &'a TopicSettings);

/// A subject that the caller may describe.
pub struct Subject {
    /// Empty if it has none.
    pub owner: String,
    /// Empty if it has none.
    pub description: String,
    /// The format of the latest version.
    pub format: Option<&'static str>,
    /// The level that applies.
    pub compatibility: &'static str,
    /// In ascending order. Empty if the caller may not read the subject.
    pub versions: Vec<i32>,
}

/// A catalog under construction.
pub struct Catalog(BTreeMap<String, Entry>);

impl Catalog {
    /// Has an entry for each of the `selected` topics, or for all if there are none.
    pub fn new(topics: &[Topic<'_>], selected: &[String]) -> Self {
        let shown =
            topics.iter().filter(|topic| selected.is_empty() || selected.iter().any(|name| name == topic.0));
        let mut catalog = Self(shown.map(|topic| (topic.0.to_owned(), entry(*topic))).collect());
        for (name, labels, _) in topics {
            if let Some(source) = labels.get(dead_letter::LABEL) {
                catalog.link_dead_letters(source, name);
            }
        }
        catalog
    }

    /// Call this in order of group id.
    pub fn add_reader(&mut self, topic: &str, reader: Reader) {
        if let Some(target) = &reader.dead_letter_topic {
            self.link_dead_letters(topic, target);
        }
        if let Some(entry) = self.0.get_mut(topic) {
            entry.groups.push(reader);
        }
    }

    /// Whether any entry requires a subject.
    pub fn has_subjects(&self) -> bool {
        self.0.values().any(|entry| entry.subject.is_some())
    }

    /// Adds the subjects, and returns the entries in order of name.
    pub fn finish(mut self, subjects: &BTreeMap<String, Subject>) -> Vec<Entry> {
        let nonempty = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        for entry in self.0.values_mut() {
            let Some(name) = &entry.subject else { continue };
            // A topic's subject always has a version, so only ACLs can remove it from the lists.
            let Some(subject) = subjects.get(name) else {
                entry.hidden = Some(Hidden::Subject);
                continue;
            };
            entry.owner = entry.owner.take().or_else(|| nonempty(&subject.owner));
            entry.description = entry.description.take().or_else(|| nonempty(&subject.description));
            entry.format = subject.format;
            entry.compatibility = Some(subject.compatibility);
            entry.versions.clone_from(&subject.versions);
            entry.hidden = entry.versions.is_empty().then_some(Hidden::Versions);
        }
        self.0.into_values().collect()
    }

    fn link_dead_letters(&mut self, source: &str, target: &str) {
        if let Some(entry) = self.0.get_mut(source) {
            entry.dead_letter_topics.insert(target.to_owned());
        }
        if let Some(entry) = self.0.get_mut(target) {
            entry.dead_letters_of.insert(source.to_owned());
        }
    }
}

fn entry((name, labels, settings): Topic<'_>) -> Entry {
    let label = |name: &str| labels.get(name).filter(|text| !text.is_empty()).cloned();
    let subject = settings.schema_subject.as_ref();
    Entry {
        topic: name.to_owned(),
        owner: label("owner"),
        description: label("description"),
        subject: subject.map(|subject| subject.as_str().to_owned()),
        schema_check: subject.map(|_| settings.schema_check.unwrap_or_default().name()),
        extra_subjects: settings.schema_extra_subjects.as_ref().map(ToString::to_string),
        ..Entry::default()
    }
}
