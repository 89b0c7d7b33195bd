//! A name that is stored inline, because [`Value`](super::Value) is `Copy`.

use super::SubjectPatterns;
use crate::limits::NAME_MAX_LEN;
use crate::{MessageName, SubjectName};

/// A [`SubjectName`], a [`MessageName`] or [`SubjectPatterns`], padded with zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
pub struct InlineName([u8; NAME_MAX_LEN]);

impl InlineName {
    /// The subject name that sorts first.
    pub(super) const SUBJECT_MIN: Self = Self::new("-");
    /// The message name that sorts first.
    pub(super) const MESSAGE_MIN: Self = Self::new("A");
    /// The list of subjects that sorts first.
    pub(super) const SUBJECTS_MIN: Self = Self::new("*");

    const fn new(name: &str) -> Self {
        let mut bytes = [0; NAME_MAX_LEN];
        bytes.split_at_mut(name.len()).0.copy_from_slice(name.as_bytes());
        Self(bytes)
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).expect("names are ASCII").trim_end_matches('\0')
    }
}

impl From<SubjectName> for InlineName {
    fn from(name: SubjectName) -> Self {
        Self::new(name.as_str())
    }
}

impl From<InlineName> for SubjectName {
    fn from(name: InlineName) -> Self {
        Self::new(name.as_str()).expect("the name was validated")
    }
}

impl From<MessageName> for InlineName {
    fn from(name: MessageName) -> Self {
        Self::new(name.as_str())
    }
}

impl From<InlineName> for MessageName {
    fn from(name: InlineName) -> Self {
        Self::new(name.as_str()).expect("the name was validated")
    }
}

impl From<SubjectPatterns> for InlineName {
    fn from(list: SubjectPatterns) -> Self {
        Self::new(list.as_str())
    }
}

impl From<InlineName> for SubjectPatterns {
    fn from(list: InlineName) -> Self {
        Self::new(list.as_str()).expect("the list was validated")
    }
}
