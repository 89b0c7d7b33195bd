//! Checks that a copied value keeps its meaning. In another cluster, its schema id can name a different schema.

use super::any_types::AnyTypes;
use super::registry;
use crate::exit::Failed;
use crate::json::ValueInfo;
use flotilla_client::{Admin, Record};
use flotilla_export::json::is_same_document;
use flotilla_schema::value::{self, Encoded};
use flotilla_schema::{Codec, Schema, Style, Times};
use flotilla_types::schema::VALUE_SCHEMA_ID;
use std::collections::HashMap;

const REMEDY: &str = "the record was edited, or its schema differs in this cluster. Pass --schema SUBJECT to encode \
                      decoded, or --raw to keep the value and its schema id";

pub(crate) struct CopyCheck {
    admin: Admin,
    schemas: HashMap<i32, Schema>,
    any_types: AnyTypes,
}

impl CopyCheck {
    pub(crate) fn new(admin: Admin) -> Self {
        Self { admin, schemas: HashMap::new(), any_types: AnyTypes::default() }
    }

    /// Returns why consumers would not read the field `decoded` from a value that is produced unchanged. `latest` is the
    /// topic's codec for values without a schema id.
    pub(crate) async fn mismatch(
        &mut self,
        record: &Record,
        info: &ValueInfo,
        latest: Option<Codec<'_>>,
    ) -> Result<Option<String>, Failed> {
        let decoded = info.decoded.as_deref().filter(|json| *json != b"null");
        let (Some(bytes), Some(decoded)) = (record.value.as_deref(), decoded) else { return Ok(None) };
        let mut cause = None;
        // First, because an Avro value without an id can resemble a prefix.
        if let Some(codec) = latest.filter(|_| info.schema_id.is_none()) {
            if self.matches(codec, bytes, decoded).await? {
                return Ok(None);
            }
            cause = Some("with the topic's schema, the value differs from decoded".to_owned());
        }
        let header = record.headers.iter().rfind(|header| header.key == VALUE_SCHEMA_ID);
        let header = header.map(|header| &header.value[..]);
        for encoded in Encoded::candidates(bytes, info.schema_id, header) {
            let Some(schema) = self.schema(encoded.id).await? else {
                cause = Some(value::unknown_id(encoded.id));
                continue;
            };
            if let Ok((codec, content)) = encoded.codec(&schema)
                && self.matches(codec, content, decoded).await?
            {
                return Ok(None);
            }
            cause = Some(format!("with schema id {}, the value differs from decoded", encoded.id));
        }
        Ok(cause.map(|cause| format!("{cause}; {REMEDY}")))
    }

    async fn schema(&mut self, id: i32) -> Result<Option<Schema>, Failed> {
        if let Some(schema) = self.schemas.get(&id) {
            return Ok(Some(schema.clone()));
        }
        let schema = registry::compile_by_id(&self.admin, id).await?;
        self.schemas.extend(schema.clone().map(|schema| (id, schema)));
        Ok(schema)
    }

    async fn matches(&self, codec: Codec<'_>, bytes: &[u8], decoded: &[u8]) -> Result<bool, Failed> {
        if decodes_to(codec, bytes, decoded, &self.any_types.found()) {
            return Ok(true);
        }
        self.any_types.fetch(&self.admin, codec, bytes).await?;
        Ok(decodes_to(codec, bytes, decoded, &self.any_types.found()))
    }
}

/// Tries each notation that `consume` prints. Times apply only to Avro, and defaults only to Protobuf.
pub(super) fn decodes_to(codec: Codec<'_>, bytes: &[u8], decoded: &[u8], types: &[Schema]) -> bool {
    [(Times::Integers, false), (Times::Text, true)].into_iter().any(|(times, has_defaults)| {
        let actual = codec.decode_with(bytes, Style { times, has_defaults, types });
        actual.is_ok_and(|actual| is_same_document(&actual, decoded))
    })
}
