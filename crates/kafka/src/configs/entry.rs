//! A config as it is reported to clients.

use super::rule::Type;

/// The `config_source` field.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Topic = 1,
    DynamicDefault = 3,
    StaticBroker = 4,
    Default = 5,
    Group = 8,
}

pub(crate) struct Entry {
    pub name: &'static str,
    pub value: String,
    pub source: Source,
    pub value_type: Type,
    /// Names and values, in order of precedence.
    pub synonyms: Vec<(&'static str, String, Source)>,
    pub documentation: &'static str,
}
