//! Merges the sources of settings with the `config` crate, which also tracks the origin of each value.
//!
//! Values pass through the crate as TOML literals. Its own value types would change what a node accepts: they round
//! `10.5` to an integer, have no dates, and lose the origin and key order of a table.
//!
//! The crate's file and environment sources are not used, because they provide no line numbers or variable names.

use super::file::Given;
use ::config::{ConfigError, Map, Source, Value, ValueKind};
use std::collections::BTreeMap;

/// One source of settings. If a key is repeated, its last value applies.
#[derive(Clone, Debug)]
pub(super) struct Layer(Map<String, Value>);

impl Layer {
    /// The built-in defaults, by dotted key. They have no origin.
    pub fn defaults(values: BTreeMap<String, toml::Value>) -> Self {
        Self(values.into_iter().map(|(key, value)| (key, Value::new(None, value.to_string()))).collect())
    }

    /// The caller must reject unknown keys first, because the crate evaluates a key as a path such as `nodes[7].peer`.
    pub fn new(settings: impl IntoIterator<Item = Given>) -> Self {
        let entry = |Given { key, value, place }: Given| (key, Value::new(Some(&place), value.to_string()));
        Self(settings.into_iter().map(entry).collect())
    }
}

impl Source for Layer {
    fn clone_into_box(&self) -> Box<dyn Source + Send + Sync> {
        Box::new(self.clone())
    }

    fn collect(&self) -> Result<Map<String, Value>, ConfigError> {
        Ok(self.0.clone())
    }
}

/// The result of [`merge`].
pub(super) struct Merged {
    /// Every setting, nested as in the file.
    pub table: toml::Table,
    /// The settings that have an origin, by dotted key.
    pub explicit: BTreeMap<String, Given>,
}

/// Later layers override earlier ones.
pub(super) fn merge(layers: Vec<Layer>) -> Result<Merged, String> {
    let merged = ::config::Config::builder().add_source(layers).build().map_err(|error| error.to_string())?;
    let root = merged.cache.into_table().map_err(|error| error.to_string())?;
    let mut explicit = BTreeMap::new();
    let table = to_toml("", root, &mut explicit)?;
    Ok(Merged { table, explicit })
}

fn to_toml(
    prefix: &str,
    merged: Map<String, Value>,
    explicit: &mut BTreeMap<String, Given>,
) -> Result<toml::Table, String> {
    let mut table = toml::Table::new();
    for (name, value) in merged {
        let key = format!("{prefix}{name}");
        let origin = value.origin().map(str::to_owned);
        let value = match value.kind {
            ValueKind::Table(inner) => toml::Value::Table(to_toml(&format!("{key}."), inner, explicit)?),
            literal => literal.to_string().parse::<toml::Value>().map_err(|error| {
                format!("{}: {key}: {}", origin.as_deref().unwrap_or("default"), error.message())
            })?,
        };
        if let Some(place) = origin {
            explicit.insert(key.clone(), Given { key, value: value.clone(), place });
        }
        table.insert(name, value);
    }
    Ok(table)
}
