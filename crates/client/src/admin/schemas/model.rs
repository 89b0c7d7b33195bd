//! The requests and responses of the schema registry, and their conversion to and from the API.

use crate::error::{Error, Result};
use flotilla_proto::convert::timestamp_from_wire;
use flotilla_proto::v1;
use flotilla_proto::v1::subject::Compatibility as Level;
pub use flotilla_types::api::Compatibility;
use flotilla_types::{Reason, TimestampMs};
use std::collections::BTreeMap;

/// A schema language.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SchemaFormat {
    /// JSON Schema.
    JsonSchema,
    /// Protocol Buffers.
    Protobuf,
    /// Apache Avro.
    Avro,
    /// A format that this library does not know.
    Unknown,
}

impl SchemaFormat {
    /// Returns the name, such as `json-schema`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::JsonSchema => "json-schema",
            Self::Protobuf => "protobuf",
            Self::Avro => "avro",
            Self::Unknown => "unknown",
        }
    }

    fn to_wire(self) -> v1::SchemaFormat {
        match self {
            Self::JsonSchema => v1::SchemaFormat::JsonSchema,
            Self::Protobuf => v1::SchemaFormat::Protobuf,
            Self::Avro => v1::SchemaFormat::Avro,
            Self::Unknown => v1::SchemaFormat::Unspecified,
        }
    }

    fn from_wire(wire: v1::SchemaFormat) -> Self {
        let known = [Self::JsonSchema, Self::Protobuf, Self::Avro];
        known.into_iter().find(|format| format.to_wire() == wire).unwrap_or(Self::Unknown)
    }
}

fn level_from_wire(level: i32, transitive: bool) -> Result<Compatibility> {
    let wire = (level, transitive && level != i32::from(Level::None));
    Compatibility::ALL.iter().copied().find(|known| level_to_wire(Some(*known)) == wire).ok_or_else(|| {
        Error::fatal(
            Reason::UnsupportedVersion,
            format!("unknown compatibility level {level}; upgrade this client"),
        )
    })
}

/// The fields `compatibility` and `transitive`.
pub(super) fn level_to_wire(level: Option<Compatibility>) -> (i32, bool) {
    let (level, transitive) = match level {
        Some(Compatibility::None) => (Level::None, false),
        Some(Compatibility::Backward) => (Level::Backward, false),
        Some(Compatibility::BackwardTransitive) => (Level::Backward, true),
        Some(Compatibility::Forward) => (Level::Forward, false),
        Some(Compatibility::ForwardTransitive) => (Level::Forward, true),
        Some(Compatibility::Full) => (Level::Full, false),
        Some(Compatibility::FullTransitive) => (Level::Full, true),
        _ => (Level::Unspecified, false),
    };
    (level.into(), transitive)
}

/// A registered schema that another schema uses.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SchemaReference {
    /// The path in a Protobuf `import`, the URI in a JSON Schema `$ref`, or the full name of an Avro type.
    pub name: String,
    /// The subject of the referenced schema.
    pub subject: String,
    /// Its version. In a request, 0 selects the latest.
    pub version: i32,
}

/// A schema to register or check.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewSchema {
    /// The subject.
    pub subject: String,
    /// The language of the definition.
    pub format: SchemaFormat,
    /// The text of the schema.
    pub definition: String,
    /// The direct references.
    pub references: Vec<SchemaReference>,
    /// Free-form labels. They are ignored if the version already exists.
    pub labels: BTreeMap<String, String>,
    /// If set, replaces the subject's owner.
    pub owner: Option<String>,
    /// If set, replaces the subject's description.
    pub description: Option<String>,
}

impl NewSchema {
    /// Describes a schema without references.
    pub fn new(subject: impl Into<String>, format: SchemaFormat, definition: impl Into<String>) -> Self {
        Self {
            subject: subject.into(),
            format,
            definition: definition.into(),
            references: Vec::new(),
            labels: BTreeMap::new(),
            owner: None,
            description: None,
        }
    }

    /// Adds a reference to a version of a subject, by default the one that is currently the latest.
    pub fn reference(
        mut self,
        name: impl Into<String>,
        subject: impl Into<String>,
        version: Option<i32>,
    ) -> Self {
        self.references.push(SchemaReference {
            name: name.into(),
            subject: subject.into(),
            version: version.unwrap_or(0),
        });
        self
    }

    pub(super) fn to_wire(&self) -> v1::Schema {
        let reference =
            |SchemaReference { name, subject, version }| v1::SchemaReference { name, subject, version };
        v1::Schema {
            subject: self.subject.clone(),
            format: self.format.to_wire().into(),
            definition: self.definition.clone(),
            references: self.references.iter().cloned().map(reference).collect(),
            labels: self.labels.clone().into_iter().collect(),
            ..v1::Schema::default()
        }
    }
}

/// A version of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RegisteredSchema {
    /// The ID for [`Record::schema_id`](crate::Record::schema_id). Equal schemas have the same ID in all subjects.
    pub schema_id: i32,
    /// The subject.
    pub subject: String,
    /// The version, starting at 1.
    pub version: i32,
    /// The language of the definition.
    pub format: SchemaFormat,
    /// The text that was first registered.
    pub definition: String,
    /// The direct references.
    pub references: Vec<SchemaReference>,
    /// Free-form labels.
    pub labels: BTreeMap<String, String>,
    /// The registration time in milliseconds since the Unix epoch.
    pub create_time: Option<TimestampMs>,
    /// Whether the version is soft-deleted.
    pub deleted: bool,
}

impl RegisteredSchema {
    pub(super) fn from_wire(wire: v1::Schema) -> Self {
        let reference =
            |v1::SchemaReference { name, subject, version }| SchemaReference { name, subject, version };
        let create_time = wire.create_time.and_then(|time| timestamp_from_wire("create_time", time).ok());
        Self {
            format: SchemaFormat::from_wire(wire.format()),
            schema_id: wire.schema_id,
            subject: wire.subject,
            version: wire.version,
            definition: wire.definition,
            references: wire.references.into_iter().map(reference).collect(),
            labels: wire.labels.into_iter().collect(),
            create_time: create_time.filter(|time| *time != 0),
            deleted: wire.deleted,
        }
    }
}

/// A named sequence of schema versions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subject {
    /// The name.
    pub subject: String,
    /// The level that applies to new versions.
    pub compatibility: Compatibility,
    /// Whether the subject follows the global level.
    pub inherits_compatibility: bool,
    /// The responsible team or person. Empty if unset.
    pub owner: String,
    /// The description. Empty if unset.
    pub description: String,
    /// The latest version, or `None` if all are soft-deleted.
    pub latest_version: Option<i32>,
    /// The ID of the latest version.
    pub latest_schema_id: Option<i32>,
    /// The format of the latest version.
    pub format: Option<SchemaFormat>,
    /// The number of versions that are not deleted.
    pub version_count: u32,
    /// The first 1,000 topics that require this subject and that the caller may describe.
    pub topics: Vec<String>,
}

impl Subject {
    pub(super) fn from_wire(wire: v1::Subject) -> Result<Self> {
        let has_version = wire.latest_version > 0;
        Ok(Self {
            compatibility: level_from_wire(wire.effective_compatibility, wire.effective_transitive)?,
            inherits_compatibility: wire.compatibility() == Level::Unspecified,
            format: has_version.then_some(SchemaFormat::from_wire(wire.format())),
            subject: wire.subject,
            owner: wire.owner,
            description: wire.description,
            latest_version: has_version.then_some(wire.latest_version),
            latest_schema_id: has_version.then_some(wire.latest_schema_id),
            version_count: wire.version_count.unsigned_abs(),
            topics: wire.topics,
        })
    }
}

/// Changes to a subject's settings. Settings whose method is not called are unchanged.
#[derive(Clone, Debug, Default)]
pub struct SubjectUpdate {
    wire: v1::Subject,
    paths: Vec<String>,
}

impl SubjectUpdate {
    /// Sets the compatibility level. With `None`, the subject follows the global level.
    pub fn compatibility(mut self, level: Option<Compatibility>) -> Self {
        (self.wire.compatibility, self.wire.transitive) = level_to_wire(level);
        self.select("compatibility")
    }

    /// Sets the owner. An empty string removes it.
    pub fn owner(mut self, owner: impl Into<String>) -> Self {
        self.wire.owner = owner.into();
        self.select("owner")
    }

    /// Sets the description. An empty string removes it.
    pub fn description(mut self, description: impl Into<String>) -> Self {
        self.wire.description = description.into();
        self.select("description")
    }

    fn select(mut self, path: &str) -> Self {
        self.paths.push(path.to_owned());
        self
    }

    /// `None` selects the global level.
    pub(super) fn to_wire(&self, subject: Option<&str>) -> v1::UpdateSubjectRequest {
        v1::UpdateSubjectRequest {
            subject: Some(v1::Subject {
                subject: subject.unwrap_or_default().to_owned(),
                ..self.wire.clone()
            }),
            update_mask: Some(prost_types::FieldMask { paths: self.paths.clone() }),
            global_level: subject.is_none(),
        }
    }
}

/// How versions are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    /// Producers can no longer use them, but consumers still find them by ID.
    Soft,
    /// Removes versions that are already soft-deleted. Their records can no longer be decoded.
    Permanent,
}

/// The options of a compatibility check. The default is the check of a registration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CompatibilityCheck {
    /// Overrides the subject's level.
    pub compatibility: Option<Compatibility>,
    /// Checks instead that a consumer with the schema can read every version.
    pub reader: bool,
    /// Does not assume that JSON objects have only declared properties.
    pub strict: bool,
    /// Checks only against this version.
    pub version: Option<i32>,
}

/// The result of a compatibility check.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CompatibilityReport {
    /// At most 100, starting with the latest version. Empty if the schema is compatible.
    pub breaking_changes: Vec<BreakingChange>,
    /// The level that was checked.
    pub compatibility: Compatibility,
    /// The latest version that was considered, or `None` if the subject has no versions.
    pub latest_version: Option<i32>,
}

/// One reason why a schema is incompatible with a version.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BreakingChange {
    /// The version.
    pub version: i32,
    /// `backward` if the schema cannot read that version, or `forward` for the reverse.
    pub direction: String,
    /// The field, such as `$.items[*].price` or `shop.Item.price`.
    pub path: String,
    /// What changed.
    pub message: String,
}

impl CompatibilityReport {
    pub(super) fn from_wire(wire: v1::CheckCompatibilityResponse) -> Result<Self> {
        let change = |v1::BreakingChange { version, direction, path, message }| BreakingChange {
            version,
            direction,
            path,
            message,
        };
        Ok(Self {
            breaking_changes: wire.breaking_changes.into_iter().map(change).collect(),
            compatibility: level_from_wire(wire.compatibility, wire.transitive)?,
            latest_version: (wire.latest_version > 0).then_some(wire.latest_version),
        })
    }
}
