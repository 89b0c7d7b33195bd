//! The cleanup policy of a topic.

/// How old records are removed. The discriminants are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd)]
pub enum Cleanup {
    /// Records are deleted by retention time and size.
    #[default]
    Delete = 0,
    /// The latest record of each key is kept. Retention time and size do not apply.
    Compact = 1,
    /// Records are compacted, and also deleted by retention time and size.
    CompactDelete = 2,
}

impl Cleanup {
    /// All policies, ordered by discriminant.
    pub const ALL: [Self; 3] = [Self::Delete, Self::Compact, Self::CompactDelete];

    /// `delete`, `compact` or `compact+delete`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Delete => "delete",
            Self::Compact => "compact",
            Self::CompactDelete => "compact+delete",
        }
    }

    /// Returns whether the policy includes compaction.
    pub const fn is_compacted(self) -> bool {
        !matches!(self, Self::Delete)
    }

    /// Parses a name, or a comma-separated list as in Kafka.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (mut compacts, mut deletes) = (false, false);
        for item in text.to_ascii_lowercase().split(['+', ',']) {
            match item.trim() {
                "compact" => compacts = true,
                "delete" => deletes = true,
                _ => return Err(format!("{text:?} is not a cleanup policy")),
            }
        }
        Ok(match (compacts, deletes) {
            (true, true) => Self::CompactDelete,
            (true, false) => Self::Compact,
            (false, _) => Self::Delete,
        })
    }
}
