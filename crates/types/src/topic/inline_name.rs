//! A subject name that is stored inline, because [`Value`](super::Value) is `Copy`.

use crate::SubjectName;
use crate::limits::NAME_MAX_LEN;

/// A [`SubjectName`], padded with zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
pub struct InlineName([u8; NAME_MAX_LEN]);

impl InlineName {
    /// The name that sorts first.
    pub(super) const MIN: Self = {
        let mut bytes = [0; NAME_MAX_LEN];
        bytes[0] = b'-';
        Self(bytes)
    };

    /// The name.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).expect("names are ASCII").trim_end_matches('\0')
    }
}

impl From<SubjectName> for InlineName {
    fn from(name: SubjectName) -> Self {
        let (name, mut bytes) = (name.as_str(), [0; NAME_MAX_LEN]);
        bytes[..name.len()].copy_from_slice(name.as_bytes());
        Self(bytes)
    }
}

impl From<InlineName> for SubjectName {
    fn from(name: InlineName) -> Self {
        Self::new(name.as_str()).expect("the name was validated")
    }
}
