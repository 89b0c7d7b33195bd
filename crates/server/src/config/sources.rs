//! Where settings come from, and in which order they win.

use super::file::{Given, LISTENERS, read};
use super::layers::{Layer, merge};
use super::listeners::table_name;
use super::{Config, InitialNode, InvalidConfig};
use flotilla_types::NodeId;
use flotilla_types::text::abbreviate;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use toml::{Table, Value};

static DEFAULTS: LazyLock<Table> = LazyLock::new(|| table(&Config::default()));

/// Settings of the command line, which win over all others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overrides {
    /// `key=value`, key dotted as in the file.
    pub set: Vec<(String, String)>,
    /// `--data-dir`.
    pub data_dir: Option<PathBuf>,
}

/// Why there are no settings.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// A file cannot be read or is not TOML; a key is unknown or has a value of the wrong kind.
    #[error("configuration: {}", abbreviate(.0, ERROR_MAX_BYTES))]
    Read(String),
    /// A setting that cannot work.
    #[error("configuration: {}", abbreviate(&.0.to_string(), ERROR_MAX_BYTES))]
    Invalid(#[from] InvalidConfig),
}

/// An error may quote a value of any size.
const ERROR_MAX_BYTES: usize = 1_500;
const PREFIX: &str = "FLOTILLA_";

/// The settings of the previous release that no longer exist. Its packaged file sets all of them.
const REMOVED: [&str; 13] = [
    "peer.packet_bytes",
    "store.apply_wait_max",
    "store.background_jobs",
    "store.blob_gc_percent",
    "raft.call_timeout_ms",
    "raft.snapshot_timeout_ms",
    "broker.overloaded_retry",
    "broker.produce_timeout_max",
    "broker.check_inline_bytes",
    "broker.pool_queue",
    "broker.reconcile_interval",
    "broker.groups.forwards_held_max",
    "broker.queues.table_bytes",
];
/// Settings whose values are read in letters of any case.
const WORDS: [&str; 8] = [
    "archive.credentials",
    "log.format",
    "tls.require",
    "auth.mode",
    "telemetry.traces.protocol",
    "telemetry.metrics.protocol",
    "telemetry.traces.compression",
    "telemetry.metrics.compression",
];
/// Settings that are paths.
const PATHS: [&str; 16] = [
    "data_dir",
    "archive.ca",
    "archive.credentials_file",
    "tls.ca",
    "tls.certificate",
    "tls.key",
    "auth.admin_token_file",
    "auth.openid.keys",
    "auth.openid.ca",
    "auth.openid.token_file",
    "telemetry.traces.ca",
    "telemetry.traces.certificate",
    "telemetry.traces.key",
    "telemetry.metrics.ca",
    "telemetry.metrics.certificate",
    "telemetry.metrics.key",
];

/// The settings of a Kafka listener.
const LISTENER_WORDS: [&str; 3] = ["credentials", "anonymous", "tls"];
const LISTENER_PATHS: [&str; 3] = ["certificate", "key", "ca"];

/// Variables with our prefix that are not the node's settings: the server's own options, the service unit's, the command
/// line tool's, those of scripts and tests, and the faults and mutants of test builds.
const NOT_SETTINGS: [&str; 19] = [
    "ALLOW_PLAINTEXT",
    "ARGS",
    "BAGGAGE",
    "BIN",
    "CAFILE",
    "CERT",
    "CONFIG",
    "CLI_",
    "ENDPOINTS",
    "FAULT",
    "FORWARD",
    "JAEGER",
    "MUTANT",
    "OTLP",
    "PROFILE",
    "STATE",
    "TEST_",
    "TOKEN",
    "TRACE_RATIO",
];

/// Reads defaults, then `file`, then `environment`, then `overrides`. Does not check what values mean:
/// [`Config::check`] does.
pub fn load(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
    overrides: &Overrides,
) -> Result<Config, LoadError> {
    let environment: Vec<(String, String)> = environment.into_iter().collect();
    let home = environment.iter().find(|(name, _)| name == "HOME").map(|(_, home)| home.clone());
    let file = file.map(|file| read(file, &keys())).transpose().map_err(LoadError::Read)?.unwrap_or_default();
    let layers = vec![
        Layer::defaults(default_values()),
        layer(file)?,
        layer(variables(environment.clone()).0)?,
        layer(options(overrides))?,
    ];
    let mut explicit = merge(layers).map_err(LoadError::Read)?.explicit;
    // Values are checked only after merging, so an invalid value that is overridden is not an error.
    for (key, given) in &mut explicit {
        let of_listener = listener_key(key).map_or("", |(_, setting)| setting);
        if WORDS.contains(&key.as_str()) || LISTENER_WORDS.contains(&of_listener) {
            let is_list = of_listener == "credentials";
            given.value = lowercase(&if is_list { list(given.value.clone()) } else { given.value.clone() });
        } else if PATHS.contains(&key.as_str()) || LISTENER_PATHS.contains(&of_listener) {
            given.value = whole_path(&given.value, home.as_deref())
                .map_err(|why| LoadError::Read(given.refused(why)))?;
        }
    }
    let mut config = deserialize(explicit.values().cloned()).map_err(|error| {
        // The error does not identify the setting, so each one is deserialized alone.
        let alone = |given: &Given| deserialize([given.clone()]).err().map(|why| given.refused(why));
        LoadError::Read(explicit.values().find_map(alone).unwrap_or(error))
    })?;
    if let Some(directory) = overrides.data_dir.as_deref().filter(|directory| directory.to_str().is_none()) {
        directory.clone_into(&mut config.data_dir);
    }
    // An empty endpoint disables the export. Any other empty string selects the default.
    let overriding =
        explicit.values().filter(|given| given.value.as_str() != Some("") || given.key.ends_with("endpoint"));
    config
        .telemetry
        .apply_variables(environment, overriding.map(|given| (given.key.as_str(), given.place.as_str())));
    config.places = explicit.into_iter().map(|(key, given)| (key, given.place)).collect();
    Ok(config)
}

/// Rejects unknown keys and converts each value to the type of its setting.
fn layer(mut settings: Vec<Given>) -> Result<Layer, LoadError> {
    for setting in &mut settings {
        if let Some((listener, name)) = listener_key(&setting.key) {
            setting.key = format!("{LISTENERS}{}.{name}", table_name(listener));
            setting.value = fitted(setting.value.clone(), &Value::String(String::new()));
            continue;
        }
        let default = at(&DEFAULTS, &setting.key).filter(|default| !default.is_table());
        let Some(default) = default else { return Err(LoadError::Read(unknown(setting, &DEFAULTS))) };
        let value = setting.value.clone();
        setting.value = if matches!(setting.key.as_str(), "join" | "listen.web_hosts") {
            list(value)
        } else {
            fitted(value, default)
        };
    }
    Ok(Layer::new(settings))
}

/// The listener and the setting in a valid key such as `kafka.listeners.outside.tls`.
fn listener_key(key: &str) -> Option<(&str, &str)> {
    let (listener, setting) = key.strip_prefix(LISTENERS)?.split_once('.')?;
    let is_name = !listener.is_empty()
        && listener.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    (is_name && (LISTENER_WORDS.contains(&setting) || LISTENER_PATHS.contains(&setting)))
        .then_some((listener, setting))
}

/// The settings of the command line. `--data-dir` overrides `--set`.
fn options(overrides: &Overrides) -> Vec<Given> {
    let option = |key: &str, value: &str, place: &str| Given {
        key: key.to_owned(),
        value: Value::String(value.to_owned()),
        place: place.to_owned(),
    };
    let set = overrides.set.iter().map(|(key, value)| option(key, value, "--set"));
    let directory = overrides.data_dir.as_deref().and_then(Path::to_str);
    set.chain(directory.map(|text| option("data_dir", text, "--data-dir"))).collect()
}

/// Applies `settings` to the defaults.
fn deserialize(settings: impl IntoIterator<Item = Given>) -> Result<Config, String> {
    let merged = merge(vec![Layer::defaults(default_values()), Layer::new(settings)])?;
    merged.table.try_into::<Config>().map_err(|error| error.message().to_owned())
}

/// The value as the setting's kind, where there is no doubt what is meant: `"1_000"` for a number, 500 for a size, blanks
/// around a word. Any other is left, and refused where it is read.
fn fitted(value: Value, default: &Value) -> Value {
    let plain = |text: &str| text.trim().replace('_', "");
    match (default, value) {
        (Value::Integer(_), Value::String(text)) => match plain(&text).parse() {
            Ok(number) => Value::Integer(number),
            Err(_) => Value::String(text),
        },
        // Spreadsheets write all numbers so.
        (Value::Integer(_), Value::Float(number)) if number.fract() == 0.0 && number.abs() < 1e15 => {
            Value::Integer(number as i64)
        }
        (Value::Float(_), Value::String(text)) => match plain(&text).parse() {
            Ok(number) => Value::Float(number),
            Err(_) => Value::String(text),
        },
        (Value::Boolean(_), Value::String(text)) => match text.trim().to_lowercase().parse() {
            Ok(flag) => Value::Boolean(flag),
            Err(_) => Value::String(text),
        },
        (Value::String(_), Value::String(text)) => Value::String(text.trim().to_owned()),
        (Value::String(_), Value::Integer(number)) => Value::String(number.to_string()),
        (Value::String(_), Value::Boolean(word)) => Value::String(word.to_string()),
        (Value::Array(_), Value::Array(nodes)) => Value::Array(nodes.into_iter().map(fitted_node).collect()),
        (_, value) => value,
    }
}

/// Splits a string at commas, because variables and `--set` have no lists.
fn list(value: Value) -> Value {
    let trim = |item: &str| Value::String(item.trim().to_owned());
    match value {
        Value::String(text) => {
            Value::Array(text.split(',').filter(|item| !item.trim().is_empty()).map(trim).collect())
        }
        Value::Array(items) => {
            Value::Array(items.iter().map(|item| item.as_str().map_or_else(|| item.clone(), trim)).collect())
        }
        other => other,
    }
}

/// One of `initial_nodes`.
fn fitted_node(node: Value) -> Value {
    let empty =
        InitialNode { node_id: NodeId(0), peer: String::new(), client: String::new(), rack: String::new() };
    let defaults = table(&empty);
    let fit = |(key, value): (String, Value)| match defaults.get(&key) {
        Some(default) => (key, fitted(value, default)),
        None => (key, value),
    };
    match node {
        Value::Table(node) => Value::Table(node.into_iter().map(fit).collect()),
        other => other,
    }
}

fn lowercase(value: &Value) -> Value {
    match value {
        Value::String(word) => Value::String(word.to_lowercase()),
        Value::Array(words) => Value::Array(words.iter().map(lowercase).collect()),
        other => other.clone(),
    }
}

/// A path as a shell would take it, as far as that goes without one.
fn whole_path(value: &Value, home: Option<&str>) -> Result<Value, &'static str> {
    let Some(path) = value.as_str() else { return Ok(value.clone()) };
    if path.starts_with('$') {
        return Err("variables are not expanded, use the full path");
    }
    let Some(rest) = path.strip_prefix('~') else { return Ok(value.clone()) };
    if !rest.is_empty() && !rest.starts_with('/') {
        return Err("only ~/ is expanded, use the full path");
    }
    let home = home.filter(|home| !home.is_empty()).ok_or("HOME is not set, use the full path")?;
    Ok(Value::String(format!("{}{rest}", home.trim_end_matches('/'))))
}

/// What is said of a key that is no setting.
fn unknown(given: &Given, defaults: &Table) -> String {
    let Given { key, place, .. } = given;
    let shown = crate::telemetry::escape(key, 100);
    if at(defaults, key).is_some() {
        return format!("{place}: {shown} is a table, not a setting: write [{shown}] above its settings");
    }
    if REMOVED.contains(&key.as_str()) {
        return format!(
            "{place}: {shown} is no longer a setting; delete the line (the changelog's upgrade steps have a command)"
        );
    }
    if key.starts_with("kafka.listener") {
        let known = [&LISTENER_WORDS[..], &LISTENER_PATHS[..]].concat().join(", ");
        return format!("{place}: {shown} is not a setting; {LISTENERS}NAME has {known}");
    }
    let in_small = Some(key.to_lowercase()).filter(|key| at(defaults, key).is_some());
    let hint = match in_small.or_else(|| nearest(key)) {
        Some(known) => format!("; did you mean {known}?"),
        None => beside(key, defaults).unwrap_or_default(),
    };
    format!("{place}: {shown} is not a setting{hint}")
}

/// What the table has that the key was put in.
fn beside(key: &str, defaults: &Table) -> Option<String> {
    let (table, _) = key.rsplit_once('.')?;
    let mut known: Vec<&str> = at(defaults, table)?.as_table()?.keys().map(String::as_str).collect();
    known.sort_unstable();
    Some(format!("; {table} has {}", known.join(", ")))
}

/// The setting that was meant, most likely: a few letters differ, or it stands in another table.
fn nearest(key: &str) -> Option<String> {
    const KEY_MAX: usize = 64;
    if key.len() > KEY_MAX {
        return None;
    }
    let key = key.to_lowercase();
    let name = |key: &str| key.rsplit('.').next().map(str::to_owned);
    let known = keys();
    let (apart, closest) = known.iter().map(|known| (strsim::levenshtein(&key, known), known)).min()?;
    if apart <= 1 + key.len() / 8 {
        return Some(closest.clone());
    }
    known.iter().find(|known| name(known) == name(&key)).cloned()
}

/// Variables with our prefix that are ignored although nothing is known to set them: slips, perhaps.
pub fn ignored_variables(environment: impl IntoIterator<Item = (String, String)>) -> Vec<String> {
    variables(environment).1
}

/// The settings among the variables, and the names of those that are nothing known. One that is set but empty, or blank,
/// counts as not set.
fn variables(environment: impl IntoIterator<Item = (String, String)>) -> (Vec<Given>, Vec<String>) {
    let known = keys();
    let (mut settings, mut unknown) = (Vec::new(), Vec::new());
    for (name, value) in environment {
        let Some(rest) = name.strip_prefix(PREFIX).filter(|_| !value.trim().is_empty()) else { continue };
        let key = rest.to_lowercase().replace("__", ".");
        // Ignoring a misspelled setting of a listener could leave it open.
        if known.contains(&key) || key.starts_with(LISTENERS) {
            settings.push(Given { key, value: Value::String(value), place: name });
        } else if !NOT_SETTINGS.iter().any(|other| rest.starts_with(other)) && !is_of_a_service(rest) {
            unknown.push(name);
        }
    }
    (settings, unknown)
}

/// Kubernetes sets such variables in each pod for every service, and so for one that is called `flotilla` or `flotilla-…`:
/// `FLOTILLA_SERVICE_HOST`, `FLOTILLA_PORT_7401_TCP_ADDR`.
fn is_of_a_service(rest: &str) -> bool {
    let rest = format!("_{rest}");
    ["_SERVICE_HOST", "_SERVICE_PORT", "_PORT_"].iter().any(|part| rest.contains(part))
        || rest.ends_with("_PORT")
}

/// Every key there is, dotted: `limits.connections`.
pub fn keys() -> BTreeSet<String> {
    default_values().into_keys().collect()
}

/// The default of every setting, by dotted key.
fn default_values() -> BTreeMap<String, Value> {
    let mut found = BTreeMap::new();
    collect("", DEFAULTS.clone(), &mut found);
    found
}

impl Config {
    /// The keys, dotted, whose values are others there.
    pub fn differing_keys(&self, other: &Self) -> Vec<String> {
        let [ours, theirs] = [self, other].map(table);
        let mut differing = keys();
        differing.insert("kafka.listeners".to_owned());
        differing.retain(|key| at(&ours, key) != at(&theirs, key));
        // Headers are redacted in the tables.
        for ((name, ours), (_, theirs)) in
            self.telemetry.collectors().into_iter().zip(other.telemetry.collectors())
        {
            if ours.headers != theirs.headers {
                differing.insert(format!("{name}.headers"));
            }
        }
        differing.into_iter().collect()
    }
}

fn table(settings: &impl serde::Serialize) -> Table {
    Table::try_from(settings).expect("settings are plain values")
}

fn at<'v>(settings: &'v Table, key: &str) -> Option<&'v Value> {
    match key.split_once('.') {
        Some((table, rest)) => at(settings.get(table)?.as_table()?, rest),
        None => settings.get(key),
    }
}

fn collect(prefix: &str, table: Table, found: &mut BTreeMap<String, Value>) {
    for (key, value) in table {
        match value {
            Value::Table(inner) => collect(&format!("{prefix}{key}."), inner, found),
            value => drop(found.insert(format!("{prefix}{key}"), value)),
        }
    }
}
