//! Compiles registered schemas with their references, and caches the results. Compiling blocks, so it runs on the pool.

use flotilla_machine::controller::schemas::Schemas;
use flotilla_schema::{Format, Reference, Schema};
use flotilla_types::SchemaId;
use flotilla_types::schema::SchemaReference;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use std::collections::{BTreeMap, BTreeSet};

/// The total source size of the cached schemas, including their references.
const CACHE_MAX_BYTES: usize = 16 << 20;
/// The minimum size that counts for a schema, which bounds the number of entries.
const ENTRY_MIN_BYTES: usize = 4 << 10;

/// Evicts the least recently used schemas.
pub(crate) struct SchemaCache {
    state: Mutex<State>,
    compilations: Counter,
}

#[derive(Default)]
struct State {
    /// Keyed by fingerprint, so entries never become stale.
    entries: BTreeMap<[u8; 32], Entry>,
    lookups: u64,
}

struct Entry {
    compiled: Result<Schema, String>,
    bytes: usize,
    last_lookup: u64,
}

impl SchemaCache {
    pub fn new(compilations: Counter) -> Self {
        Self { state: Mutex::default(), compilations }
    }

    /// A registered schema fails to compile only if a build with other rules accepted it.
    pub fn get(&self, schemas: &Schemas, id: SchemaId) -> Result<Schema, String> {
        let definition =
            schemas.definitions().get(&id).ok_or_else(|| format!("schema {id} does not exist"))?;
        if let Some(compiled) = self.state.lock().get(&definition.fingerprint) {
            return compiled;
        }
        self.compilations.inc();
        let references = resolve(schemas, &definition.references);
        let compiled = compile(&definition.format, &definition.text, &references)
            .map_err(|why| format!("this node cannot compile schema {id}: {why}"));
        let bytes = definition.text.len() + references.iter().map(|to| to.definition.len()).sum::<usize>();
        self.state.lock().insert(definition.fingerprint, compiled.clone(), bytes.max(ENTRY_MIN_BYTES));
        compiled
    }
}

impl State {
    fn get(&mut self, key: &[u8; 32]) -> Option<Result<Schema, String>> {
        self.lookups += 1;
        let entry = self.entries.get_mut(key)?;
        entry.last_lookup = self.lookups;
        Some(entry.compiled.clone())
    }

    fn insert(&mut self, key: [u8; 32], compiled: Result<Schema, String>, bytes: usize) {
        let mut total = bytes + self.entries.values().map(|entry| entry.bytes).sum::<usize>();
        while total > CACHE_MAX_BYTES
            && let Some((&oldest, entry)) = self.entries.iter().min_by_key(|(_, entry)| entry.last_lookup)
        {
            total -= entry.bytes;
            self.entries.remove(&oldest);
        }
        self.entries.insert(key, Entry { compiled, bytes, last_lookup: self.lookups });
    }
}

pub(crate) fn compile(format: &str, text: &str, references: &[Reference<'_>]) -> Result<Schema, String> {
    Schema::parse(parse_format(format)?, text, references).map_err(|error| error.to_string())
}

pub(crate) fn parse_format(name: &str) -> Result<Format, String> {
    Format::from_name(name).ok_or_else(|| format!("format {name:?} is not supported"))
}

/// The definitions of direct and indirect references.
pub(crate) fn resolve<'a>(schemas: &'a Schemas, direct: &'a [SchemaReference]) -> Vec<Reference<'a>> {
    let with_text = |to: &'a SchemaReference| {
        Some(Reference { name: &to.name, definition: &schemas.definition_of(&to.subject, to.version)?.text })
    };
    with_indirect(schemas, direct.iter().collect()).into_iter().filter_map(with_text).collect()
}

/// Adds all indirect references to a list.
pub(crate) fn with_indirect<'a>(
    schemas: &'a Schemas,
    mut pending: Vec<&'a SchemaReference>,
) -> Vec<&'a SchemaReference> {
    let (mut all, mut expanded) = (Vec::new(), BTreeSet::new());
    while let Some(to) = pending.pop() {
        if expanded.insert((&to.name, &to.subject, to.version)) {
            all.push(to);
            if let Some(definition) = schemas.definition_of(&to.subject, to.version) {
                pending.extend(&definition.references);
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_schema_is_evicted() {
        let mut state = State::default();
        for key in [1, 2, 1, 3] {
            if state.get(&[key; 32]).is_none() {
                state.insert([key; 32], compile("json-schema", "{}", &[]), CACHE_MAX_BYTES / 2);
            }
        }
        assert_eq!(state.entries.keys().map(|key| key[0]).collect::<Vec<_>>(), [1, 3]);
    }
}
