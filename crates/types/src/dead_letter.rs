//! The name and the label of a queue group's dead-letter topic.

use crate::limits::NAME_MAX_LEN;
use crate::name::is_plain;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

/// Marks a dead-letter topic that the cluster created. Its value is the source topic.
pub const LABEL: &str = "dead-letters-of";
/// The group of a dead-letter topic, if the group's id is not a valid topic name.
pub const GROUP_LABEL: &str = "dead-letters-group";
/// Separates the sources in one label.
pub const SEPARATOR: char = ',';

/// The topics whose dead letters a topic with these labels contains. A source for which the cluster did not create the topic
/// is in one of the labels `dead-letters-of.1`, `dead-letters-of.2` and so on.
pub fn sources(labels: &BTreeMap<String, String>) -> impl Iterator<Item = &str> {
    labels.iter().filter(|(name, _)| name.starts_with(LABEL)).flat_map(|(_, value)| value.split(SEPARATOR))
}

/// The source for which a topic with these labels was created.
pub fn primary_source(labels: &BTreeMap<String, String>) -> Option<&str> {
    labels.get(LABEL).map(String::as_str)
}

/// The dead-letter topic for a source topic and a group. It is never the source topic itself, where the group would
/// receive its own dead letters in an endless loop.
pub fn topic_name(configured: Option<&str>, topic: &str, group: &str) -> String {
    if let Some(name) = configured.filter(|name| *name != topic) {
        return name.to_owned();
    }
    let name = format!("{topic}.{group}.dlq");
    let is_valid = name.chars().all(is_plain);
    if is_valid && name.len() <= NAME_MAX_LEN {
        return name;
    }
    // The hash keeps an altered name unique. All releases must compute the same value.
    let hash = xxh3_64(name.as_bytes());
    // Without `.dlq` at the end, no group can choose an id that results in the same name.
    let suffix = if is_valid { format!(".{hash:016x}.dlq") } else { format!(".{hash:016x}") };
    name.chars()
        .map(|c| if is_plain(c) { c } else { '_' })
        .take(NAME_MAX_LEN - suffix.len())
        .chain(suffix.chars())
        .collect()
}
