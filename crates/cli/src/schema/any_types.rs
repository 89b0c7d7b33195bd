//! Finds the subjects that declare the content of Protobuf `Any` fields.

use super::registry;
use crate::exit::Failed;
use crate::warnings::warn;
use flotilla_client::Admin;
use flotilla_client::admin::SchemaFormat;
use flotilla_schema::{Codec, Schema};
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Each type causes one search.
const TYPES_MAX: usize = 100;
const SUBJECTS_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct AnyTypes(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    searched: BTreeSet<String>,
    /// By schema id. `None` for one that cannot be read.
    fetched: HashMap<i32, Option<Schema>>,
    found: Arc<Vec<Schema>>,
}

impl AnyTypes {
    pub fn found(&self) -> Arc<Vec<Schema>> {
        Arc::clone(&self.state().found)
    }

    /// Searches for the types in a value, including those within the types that it finds.
    pub async fn fetch(&self, admin: &Admin, codec: Codec<'_>, value: &[u8]) -> Result<(), Failed> {
        while let Some(name) = self.next_unknown(codec, value) {
            match self.search(admin, &name).await? {
                Some(schema) => Arc::make_mut(&mut self.state().found).push(schema),
                None => warn(&format!(
                    "no readable subject declares the message \"{name:.200}\", so the content of its Any fields is printed as base64"
                )),
            }
            self.state().searched.insert(name);
        }
        Ok(())
    }

    fn next_unknown(&self, codec: Codec<'_>, value: &[u8]) -> Option<String> {
        let names = codec.unknown_types(value, &self.found());
        let state = self.state();
        names.into_iter().find(|name| state.searched.len() < TYPES_MAX && !state.searched.contains(name))
    }

    /// Uses the latest versions, and prefers the subject that has the name of the message.
    async fn search(&self, admin: &Admin, name: &str) -> Result<Option<Schema>, Failed> {
        let mut subjects = admin.subjects(false).await?;
        subjects.retain(|subject| subject.format == Some(SchemaFormat::Protobuf));
        subjects.sort_by_key(|subject| subject.subject != name);
        let ids: Vec<i32> =
            subjects.iter().filter_map(|subject| subject.latest_schema_id).take(SUBJECTS_MAX).collect();
        for id in ids {
            let cached = self.state().fetched.get(&id).cloned();
            let schema = match cached {
                Some(schema) => schema,
                // An unrelated subject, for example with an unreadable reference, must not stop the consumer.
                None => registry::compile_by_id(admin, id).await.unwrap_or_default(),
            };
            self.state().fetched.insert(id, schema.clone());
            if schema.as_ref().is_some_and(|schema| schema.has_message(name)) {
                return Ok(schema);
            }
        }
        Ok(None)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
