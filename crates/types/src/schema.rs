//! Names, ids, settings and error reasons of the schema registry.

use crate::error::{Failure, Reason};
use crate::id::number;
use crate::limits::NAME_MAX_LEN;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

number! {
    /// A definition with its references. From 1 to `i32::MAX`, and never reused.
    SchemaId(u32)
}
number! {
    /// A version of a subject. From 1 to `i32::MAX`, and never reused.
    SchemaVersion(u32)
}

/// The name of a subject: `[A-Za-z0-9._/:-]{1,249}`. Serializers use import paths as names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct SubjectName(Arc<str>);

impl SubjectName {
    /// Validates the name and wraps it.
    pub fn new(name: &str) -> Result<Self, String> {
        if name.is_empty() || name.len() > NAME_MAX_LEN {
            return Err(format!("name has {} bytes, expected 1 to {NAME_MAX_LEN}", name.len()));
        }
        match name.char_indices().find(|(_, c)| !c.is_ascii_alphanumeric() && !"._-/:".contains(*c)) {
            Some((at, c)) => {
                Err(format!("name {name:?} has {c:?} at byte {at}, expected only A-Z a-z 0-9 . _ - / :"))
            }
            None => Ok(Self(name.into())),
        }
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for SubjectName {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        Self::new(name)
    }
}

impl TryFrom<String> for SubjectName {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        Self::new(&name)
    }
}

impl From<SubjectName> for String {
    fn from(name: SubjectName) -> Self {
        name.as_str().to_owned()
    }
}

impl fmt::Display for SubjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A version that a schema depends on.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct SchemaReference {
    /// The import path, URI or type name in the definition.
    pub name: String,
    /// The referenced subject.
    pub subject: SubjectName,
    /// The referenced version.
    pub version: SchemaVersion,
}

/// Which changes to its versions a subject accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum SubjectMode {
    /// The registry assigns ids and versions.
    #[default]
    ReadWrite = 0,
    /// Versions can be neither registered nor deleted.
    ReadOnly = 1,
    /// Each registration specifies its id, and compatibility is not checked.
    Import = 2,
}

/// A new value for one setting of a subject. `None` selects the global value.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum SubjectSetting {
    /// The name of a compatibility level.
    Compatibility(Option<String>),
    /// The mode.
    Mode(Option<SubjectMode>),
    /// The responsible team or person.
    Owner(String),
    /// Free text.
    Description(String),
}

/// What a topic with a subject checks in each record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd)]
pub enum SchemaCheck {
    /// The value has the schema id of a version of the subject.
    Id,
    /// The value matches the version with its schema id, or the latest version if it has no id.
    #[default]
    Body,
}

impl SchemaCheck {
    /// `id` or `body`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Id => "id",
            Self::Body => "body",
        }
    }
}

/// Where the records of a topic must have their schema id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
pub enum SchemaFraming {
    /// In Confluent's prefix of the value.
    Prefix = 0,
    /// Outside the value: in the batch, or in the header [`VALUE_SCHEMA_ID`].
    Batch = 1,
}

impl SchemaFraming {
    /// Every framing, in the order of their stored numbers.
    pub const ALL: [Self; 2] = [Self::Prefix, Self::Batch];

    /// `prefix` or `batch`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Prefix => "prefix",
            Self::Batch => "batch",
        }
    }
}

/// The record header in which Confluent's deserializers look for the prefix before they look in the value.
pub const VALUE_SCHEMA_ID: &str = "__value_schema_id";

/// The name of a Protobuf message, with or without its package.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageName(Arc<str>);

impl MessageName {
    /// Validates the name and wraps it.
    pub fn new(name: &str) -> Result<Self, String> {
        if name.is_empty() || name.len() > NAME_MAX_LEN {
            return Err(format!("name has {} bytes, expected 1 to {NAME_MAX_LEN}", name.len()));
        }
        let is_identifier = |part: &str| {
            part.starts_with(|c: char| !c.is_ascii_digit())
                && part.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        };
        if !name.split('.').all(is_identifier) {
            return Err(format!("{name:?} is not a message name, expected one such as Order or shop.Order"));
        }
        Ok(Self(name.into()))
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for MessageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A more specific form of [`Reason::InvalidArgument`]. The gRPC API has its own numbers for these, but [`Reason`] is
/// exhaustive and cannot be extended, so a [`Failure`] carries them as metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i32)]
pub enum SchemaReason {
    /// A record has no schema id, or one that the topic does not accept.
    Unknown = 80,
    /// A schema has breaking changes.
    Incompatible = 82,
}

impl SchemaReason {
    /// Every reason.
    pub const ALL: [Self; 2] = [Self::Unknown, Self::Incompatible];
    /// The metadata key whose value is the name.
    pub const KEY: &str = "schema_error";

    /// The name in the gRPC API, without the enum's prefix.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unknown => "UNKNOWN_SCHEMA",
            Self::Incompatible => "INCOMPATIBLE_SCHEMA",
        }
    }

    /// Creates a failure with this reason.
    pub fn failure(self, message: impl Into<String>) -> Failure {
        Failure::new(Reason::InvalidArgument, message).with(Self::KEY, self.name())
    }

    /// Returns the reason of a failure that [`SchemaReason::failure`] created.
    pub fn of(failure: &Failure) -> Option<Self> {
        let (_, name) = failure.metadata.iter().find(|(key, _)| *key == Self::KEY)?;
        Self::ALL.into_iter().find(|reason| reason.name() == name)
    }
}
