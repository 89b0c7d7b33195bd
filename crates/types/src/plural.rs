//! Counts with their nouns in messages.

/// `1 record` or `2 records`. The noun must have a regular plural.
pub fn counted(count: impl ToString, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// Like [`counted`], for irregular nouns and for phrases with a verb.
pub fn counted_as(count: u64, singular: &str, plural: &str) -> String {
    format!("{count} {}", if count == 1 { singular } else { plural })
}
