//! Adds and removes the schema ID of values with a JSON Schema. Avro and Protobuf are not converted.

use crate::failure::Result;
use flotilla_client::admin::{RegisteredSchema, SchemaFormat};
use flotilla_client::{Admin, ProducerRecord};
use flotilla_types::SchemaFraming;
use flotilla_types::schema::VALUE_SCHEMA_ID;
use flotilla_types::topic::TopicSettings;
use std::sync::Arc;

/// A value, with the other places that can have its schema ID.
#[derive(Clone, Copy)]
pub(super) struct Stored<'a> {
    pub(super) value: &'a [u8],
    pub(super) schema_id: Option<i32>,
    pub(super) header: Option<&'a [u8]>,
}

/// A version of a subject.
pub(super) struct Version {
    id: i32,
    format: SchemaFormat,
}

impl<'a> Stored<'a> {
    /// At most two IDs, in the order in which a node tries them.
    pub(super) fn ids(self) -> impl Iterator<Item = i32> + use<'a> {
        let prefixes = [self.header, Some(self.value)].map(|bytes| Some(split_id(bytes?)?.0));
        self.schema_id.map_or(prefixes, |id| [Some(id), None]).into_iter().flatten().filter(|id| *id > 0)
    }

    /// `None` if the value is its own JSON text. `latest` applies to a value without an ID.
    pub(super) fn decode(
        self,
        by_id: impl Fn(i32) -> Result<Arc<Version>, String>,
        latest: Option<(&Version, &TopicSettings)>,
    ) -> Option<Result<String, String>> {
        let format = match self.ids().last().map(by_id) {
            Some(Ok(version)) => version.format,
            Some(Err(error)) => return Some(Err(error)),
            None => latest?.0.format,
        };
        if format != SchemaFormat::JsonSchema {
            return Some(Err(format!(
                "its schema has the format {}; decode the value yourself",
                format.name()
            )));
        }
        let (_, json) = split_id(self.value)?;
        Some(String::from_utf8(json.to_vec()).map_err(|error| error.to_string()))
    }
}

impl Version {
    #[expect(clippy::unused_async, reason = "a format with references would fetch them")]
    pub(super) async fn load(_: &Admin, registered: RegisteredSchema) -> Result<Self> {
        Ok(Self { id: registered.schema_id, format: registered.format })
    }

    /// Gives a job this version's ID, in the topic's framing. The node validates it.
    pub(super) fn encode(&self, settings: &TopicSettings, job: &mut ProducerRecord) -> Result<()> {
        let record = &mut job.timed.record;
        let Some(json) = record.value.as_deref().filter(|_| self.format == SchemaFormat::JsonSchema) else {
            return Ok(());
        };
        if settings.schema_framing == Some(SchemaFraming::Prefix) {
            record.value = Some([&[0][..], &self.id.to_be_bytes()[..], json].concat().into());
        } else {
            job.schema_id = Some(self.id);
        }
        record.headers.retain(|header| header.key != VALUE_SCHEMA_ID);
        Ok(())
    }
}

fn split_id(bytes: &[u8]) -> Option<(i32, &[u8])> {
    let (id, rest) = bytes.strip_prefix(&[0])?.split_first_chunk()?;
    Some((i32::from_be_bytes(*id), rest))
}
