//! The name and the label of a queue group's dead-letter topic.

use crate::limits::NAME_MAX_LEN;
use xxhash_rust::xxh3::xxh3_64;

/// Marks a dead-letter topic that the cluster created. Its value is the source topic.
pub const LABEL: &str = "dead-letters-of";

/// The dead-letter topic for a source topic and a group. It is never the source topic itself, where the group would
/// receive its own dead letters in an endless loop.
pub fn topic_name(configured: Option<&str>, topic: &str, group: &str) -> String {
    if let Some(name) = configured.filter(|name| *name != topic) {
        return name.to_owned();
    }
    let name = format!("{topic}.{group}.dlq");
    if name.len() <= NAME_MAX_LEN {
        return name;
    }
    // The hash keeps a truncated name unique. All releases must compute the same value.
    let suffix = format!(".{:016x}.dlq", xxh3_64(name.as_bytes()));
    name.chars().take(NAME_MAX_LEN - suffix.len()).chain(suffix.chars()).collect()
}
