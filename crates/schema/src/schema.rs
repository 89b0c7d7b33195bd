//! A parsed schema of any format.

use crate::codec::{Codec, Target};
use crate::compatibility::{BreakingChange, Compatibility, Report, Strictness};
use crate::error::{ParseError, ValueError};
use crate::source::{Reference, Source};
use crate::{avro, json, protobuf, wire};
use sha2::{Digest, Sha256};
use std::fmt;
use std::sync::Arc;

/// A schema language.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Format {
    /// Drafts 4, 6, 7, 2019-09 and 2020-12.
    JsonSchema,
    /// `proto2` and `proto3`.
    Protobuf,
    /// Avro's JSON schema declarations.
    Avro,
}

impl Format {
    /// Every format.
    pub const ALL: [Self; 3] = [Self::JsonSchema, Self::Protobuf, Self::Avro];

    /// The inverse of [`Format::name`].
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.name() == name)
    }

    /// The name on the command line. It is part of the fingerprint.
    pub fn name(self) -> &'static str {
        match self {
            Self::JsonSchema => "json-schema",
            Self::Protobuf => "protobuf",
            Self::Avro => "avro",
        }
    }
}

/// SHA-256 of the format, the normalized schema, and the name and normalized form of each reference that it uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fingerprint(pub [u8; 32]);

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// A valid schema with its references resolved. Clones share one immutable instance.
#[derive(Clone)]
pub struct Schema(Arc<Parsed>);

struct Parsed {
    model: Model,
    normalized: String,
    fingerprint: Fingerprint,
}

enum Model {
    Json(Box<json::Schema>),
    Protobuf(protobuf::Schema),
    Avro(avro::Schema),
}

impl Schema {
    /// Parses a definition within the [`limits`](crate::limits). A Protobuf definition is either the text of a `.proto`
    /// file or a base64 `FileDescriptorProto`.
    ///
    /// `references` must include indirect references. Their order, exact duplicates and unused entries do not affect
    /// the resulting schema. Protobuf's well-known types (`google/protobuf/*.proto`) are built in. So are
    /// `google/type/*.proto` and Confluent's files, unless a reference has the same name.
    pub fn parse(format: Format, definition: &str, references: &[Reference<'_>]) -> Result<Self, ParseError> {
        let sources = Source::collect(definition, references)?;
        let (model, mut texts) = match format {
            Format::JsonSchema => {
                json::parse(&sources).map(|(schema, texts)| (Model::Json(Box::new(schema)), texts))
            }
            Format::Protobuf => {
                protobuf::parse(&sources).map(|(schema, texts)| (Model::Protobuf(schema), texts))
            }
            Format::Avro => avro::parse(&sources).map(|(schema, texts)| (Model::Avro(schema), texts)),
        }?;
        let mut hash = Sha256::new_with_prefix(format.name());
        for (&index, text) in &texts {
            sources[index].check_size("normalized schema", text.len())?;
            for part in [sources[index].name.unwrap_or_default(), text] {
                hash.update((part.len() as u64).to_be_bytes());
                hash.update(part);
            }
        }
        let normalized = texts.remove(&0).expect("the first source is always used");
        Ok(Self(Arc::new(Parsed { model, normalized, fingerprint: Fingerprint(hash.finalize().into()) })))
    }

    /// Checks the rules that apply only to a new schema, such as those for Avro's names. A schema that is imported,
    /// looked up or already registered needs only to decode its values.
    pub fn check_new(&self) -> Result<(), ParseError> {
        match &self.0.model {
            Model::Avro(schema) => schema.defect.clone().map_or(Ok(()), Err),
            Model::Json(_) | Model::Protobuf(_) => Ok(()),
        }
    }

    /// The parts of this schema's `definition` that have no effect, or that other libraries refuse.
    pub fn warnings(&self, definition: &str) -> Vec<ParseError> {
        match &self.0.model {
            Model::Json(_) => json::ignored_keywords(definition),
            Model::Protobuf(_) => Vec::new(),
            Model::Avro(schema) => schema.warnings.clone(),
        }
    }

    /// The text that a registry stores for this schema's `definition`. Descriptors and JSON with comments are normalized.
    pub fn stored_text<'a>(&'a self, definition: &'a str) -> &'a str {
        match &self.0.model {
            // Every Protobuf statement has one of these characters, and base64 has neither.
            Model::Protobuf(_) if !definition.contains([';', '{']) => self.normalized(),
            Model::Avro(schema) if schema.has_comments => self.normalized(),
            _ => definition.trim_start_matches('\u{feff}'),
        }
    }

    /// Whether a Protobuf file or one of its imports declares the message with this full name.
    pub fn has_message(&self, name: &str) -> bool {
        self.protobuf().is_some_and(|schema| schema.file.parent_pool().get_message_by_name(name).is_some())
    }

    /// The schema's language.
    pub fn format(&self) -> Format {
        match self.0.model {
            Model::Json(_) => Format::JsonSchema,
            Model::Protobuf(_) => Format::Protobuf,
            Model::Avro(_) => Format::Avro,
        }
    }

    /// An equivalent definition with uniform whitespace, sorted JSON keys and fully qualified names. It keeps
    /// descriptions, defaults and options, but not Protobuf comments. It is text even if the input was a descriptor.
    pub fn normalized(&self) -> &str {
        &self.0.normalized
    }

    /// Identifies the schema regardless of its formatting.
    pub fn fingerprint(&self) -> Fingerprint {
        self.0.fingerprint
    }

    /// A base64 `FileDescriptorProto` with the given file name, or `None` if the format is not Protobuf.
    pub fn descriptor(&self, file_name: &str) -> Option<String> {
        self.protobuf().map(|schema| schema.descriptor(file_name))
    }

    /// Checks this schema as the next version after `history`, which is ordered from oldest to latest.
    ///
    /// The result is empty if the schema is compatible. It starts with the latest version and has at most
    /// [`CHANGES_MAX`](crate::limits::CHANGES_MAX) entries.
    pub fn check(
        &self,
        history: &[Self],
        level: Compatibility,
        strictness: Strictness,
    ) -> Vec<BreakingChange> {
        self.compare(history, level, strictness, true)
    }

    /// Checks that a consumer with this schema can read every version in `history`. Unlike a new version, a reader may
    /// omit Protobuf fields without reserving their numbers.
    pub fn check_reader(&self, history: &[Self], strictness: Strictness) -> Vec<BreakingChange> {
        self.compare(history, Compatibility::BackwardTransitive, strictness, false)
    }

    /// The codec for this schema's values. This is cheap enough to call for each record.
    ///
    /// `indexes` selects a Protobuf message: `[1, 0]` is the first message nested in the second one, and `[]` is the
    /// first message of the file. It must be empty for the other formats.
    pub fn codec(&self, indexes: &[u32]) -> Result<Codec<'_>, ValueError> {
        Ok(Codec(match &self.0.model {
            Model::Protobuf(schema) => Target::Protobuf(schema.message(indexes)?),
            _ if !indexes.is_empty() => return Err(self.has_no_messages()),
            Model::Json(schema) => Target::Json(schema),
            Model::Avro(schema) => Target::Avro(schema),
        }))
    }

    /// The codec for a Protobuf message of this file. The name may omit the package.
    pub fn message_codec(&self, name: &str) -> Result<Codec<'_>, ValueError> {
        match &self.0.model {
            Model::Protobuf(schema) => Ok(Codec(Target::Protobuf(schema.message_by_name(name)?))),
            Model::Json(_) | Model::Avro(_) => Err(self.has_no_messages()),
        }
    }

    /// The codec for the named Protobuf message, or without a name, for the first one or a schema of another format.
    pub fn codec_for(&self, message: Option<&str>) -> Result<Codec<'_>, ValueError> {
        message.map_or_else(|| self.codec(&[]), |name| self.message_codec(name))
    }

    /// The names of the top-level messages of a Protobuf file. Empty for the other formats.
    pub fn message_names(&self) -> Vec<String> {
        match &self.0.model {
            Model::Protobuf(schema) => schema.message_names(),
            Model::Json(_) | Model::Avro(_) => Vec::new(),
        }
    }

    /// Reads the rest of the prefix from the bytes that [`wire::split_id`] returned. Returns the codec and the value.
    pub fn split_codec<'v>(&self, bytes: &'v [u8]) -> Result<(Codec<'_>, &'v [u8]), ValueError> {
        let (indexes, value) = match self.format() {
            Format::Protobuf => wire::split_indexes(bytes)?,
            Format::JsonSchema | Format::Avro => (Vec::new(), bytes),
        };
        Ok((self.codec(&indexes)?, value))
    }

    pub(crate) fn protobuf(&self) -> Option<&protobuf::Schema> {
        match &self.0.model {
            Model::Protobuf(schema) => Some(schema),
            Model::Json(_) | Model::Avro(_) => None,
        }
    }

    fn compare(
        &self,
        history: &[Self],
        level: Compatibility,
        strictness: Strictness,
        is_successor: bool,
    ) -> Vec<BreakingChange> {
        let mut changes = Vec::new();
        let versions =
            history.iter().enumerate().rev().take(if level.is_transitive() { usize::MAX } else { 1 });
        for (against, old) in versions.filter(|(_, old)| old.fingerprint() != self.fingerprint()) {
            for direction in crate::compatibility::directions(level) {
                let report =
                    &mut Report { changes: &mut changes, against, direction, strictness, is_successor };
                let (reader, writer) = report.orient(self, old);
                match (&reader.0.model, &writer.0.model) {
                    _ if report.is_full() => return changes,
                    (Model::Json(reader), Model::Json(writer)) => json::compare(reader, writer, report),
                    (Model::Protobuf(reader), Model::Protobuf(writer)) => {
                        protobuf::compare(&reader.file, &writer.file, report);
                    }
                    (Model::Avro(reader), Model::Avro(writer)) => avro::compare(reader, writer, report),
                    _ => report.changed("$", "format", reader.format().name(), writer.format().name()),
                }
            }
        }
        changes
    }

    fn has_no_messages(&self) -> ValueError {
        ValueError::new(format!(
            "only Protobuf schemas have messages, but the format is {}",
            self.format().name()
        ))
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Schema({}, {})", self.format().name(), self.fingerprint())
    }
}
