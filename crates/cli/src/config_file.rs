//! The configuration file, `~/.config/flotilla/config.toml`, which stores the profiles:
//!
//! ```toml
//! current = "local"
//!
//! [profiles.local]
//! endpoints = ["127.0.0.1:7401", "127.0.0.1:7402"]
//! jaeger = "http://127.0.0.1:16686"
//! otlp = "http://127.0.0.1:4317"
//! trace_ratio = 0.1
//! token_file = "/etc/flotilla/billing.token"
//! cafile = "/etc/flotilla/ca.crt"
//! ```

use crate::args::list;
use crate::exit::Failed;
use flotilla_types::endpoint;
use flotilla_types::file::{FileKind, check_toml};
use flotilla_types::text::{abbreviate, lookalike_hint};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use toml::Value;

/// An error may quote a value of any size.
const ERROR_MAX_BYTES: usize = 400;

/// The contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profiles {
    /// The profile that applies if none is specified.
    #[serde(default, deserialize_with = "name", skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    /// Profiles by name.
    #[serde(default)]
    pub profiles: BTreeMap<String, Profile>,
}

/// The connection settings of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    /// Bootstrap nodes as `host:port`.
    #[serde(default, deserialize_with = "endpoints")]
    pub endpoints: Vec<String>,
    /// Whether the nodes at `endpoints` forward records to the leaders.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub forward: bool,
    /// File containing the bearer token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_file: Option<String>,
    /// File of the CAs that verify node certificates.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cafile: Option<String>,
    /// File of the client certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cert: Option<String>,
    /// File of the client certificate's private key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cert_key: Option<String>,
    /// Whether the token may be sent without TLS to other hosts.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub allow_plaintext: bool,
    /// Jaeger's query API, `http://host:port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jaeger: Option<String>,
    /// OTLP collector for the spans of commands, `http://host:4317`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub otlp: Option<String>,
    /// Fraction of batches and requests to trace, from 0 to 1.
    #[serde(default, deserialize_with = "number", skip_serializing_if = "Option::is_none")]
    pub trace_ratio: Option<f64>,
}

impl Profile {
    /// Whether all of `endpoints` are its own. A profile without any stands for the default endpoint.
    pub(crate) fn has_endpoints(&self, endpoints: &[String]) -> bool {
        let default = [endpoint::DEFAULT.to_owned()];
        let own = if self.endpoints.is_empty() { default.as_slice() } else { self.endpoints.as_slice() };
        let address = |text: &str| endpoint::parse(text).ok().map(|(address, _)| address.to_lowercase());
        endpoints.iter().all(|given| own.iter().any(|known| address(known) == address(given)))
    }
}

/// Accepts a list, or a comma-separated string as for `--endpoints`: `"a:7401,b:7401"`.
fn endpoints<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "endpoints must be a list of host:port")]
    enum Typed {
        Text(String),
        List(Vec<String>),
    }
    Ok(match Typed::deserialize(deserializer)? {
        Typed::Text(text) => list(&text),
        Typed::List(texts) => texts.iter().flat_map(|text| list(text)).collect(),
    })
}

/// Accepts a number with or without quotes, as a node's configuration does.
fn number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<f64>, D::Error> {
    let value = Value::deserialize(deserializer)?;
    let text = value.as_str().map_or_else(|| value.to_string(), |text| text.trim().replace('_', ""));
    text.parse().map(Some).map_err(|_| D::Error::custom(format!("{value} is not a number, such as 0.1")))
}

/// Accepts a name such as `2` with or without quotes.
fn name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::String(name) => Ok(Some(name)),
        value @ (Value::Integer(_) | Value::Boolean(_)) => Ok(Some(value.to_string())),
        value => Err(D::Error::custom(format!("{value} is not a profile name"))),
    }
}

impl Profiles {
    fn path() -> Result<PathBuf, Failed> {
        let directory = std::env::var_os("XDG_CONFIG_HOME").filter(|d| !d.is_empty()).map(PathBuf::from);
        let directory = directory.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".config")));
        let directory = directory.ok_or_else(|| {
            Failed::Other(
                "cannot locate the profile file: neither XDG_CONFIG_HOME nor HOME is set".to_owned(),
            )
        })?;
        Ok(directory.join("flotilla").join("config.toml"))
    }

    /// Reads the file. A missing file is treated as empty.
    pub fn read() -> Result<Self, Failed> {
        match Self::path() {
            Ok(path) => Self::read_from(&path),
            Err(_) => Ok(Self::default()),
        }
    }

    fn read_from(path: &Path) -> Result<Self, Failed> {
        match FileKind::CONFIG.read(path) {
            Ok(bytes) => {
                let text = flotilla_types::text::decode(&bytes);
                let read = text.and_then(|text| {
                    check_toml(&text)?;
                    toml::from_str(&text).map_err(|error| describe(&error, &text))
                });
                read.map_err(|why| Failed::Usage(format!("{}: {why}", path.display())))
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) if error.kind() == std::io::ErrorKind::FileTooLarge => {
                Err(Failed::Usage(format!("{}: {error}", path.display())))
            }
            Err(error) => Err(Failed::Other(format!("{}: {error}", path.display()))),
        }
    }

    pub(crate) fn write(&self) -> Result<(), Failed> {
        let path = Self::path()?;
        let text = toml::to_string_pretty(self).map_err(|error| Failed::Other(error.to_string()))?;
        if text.len() > FileKind::CONFIG.max_bytes || check_toml(&text).is_err() {
            return Err(Failed::Usage(format!(
                "{} would become too large to read; remove unused profiles",
                path.display()
            )));
        }
        if let Some(directory) = path.parent() {
            std::fs::create_dir_all(directory)?;
        }
        // Replace the file atomically, because another process may be reading it.
        let temporary = path.with_extension("toml.new");
        std::fs::write(&temporary, text)?;
        Ok(std::fs::rename(&temporary, &path)?)
    }

    /// The named profile or, without a name, the current profile if one is set.
    pub fn chosen(&self, name: Option<&str>) -> Result<Option<Profile>, Failed> {
        let Some(name) = name.or(self.current.as_deref()) else { return Ok(None) };
        match self.profiles.get(name) {
            Some(profile) => Ok(Some(profile.clone())),
            None => Err(Failed::NotFound(format!("profile {name:?} does not exist"))),
        }
    }
}

/// A syntax error as one line. The library's own text is an excerpt of several lines.
fn describe(error: &toml::de::Error, text: &str) -> String {
    let message = abbreviate(error.message(), ERROR_MAX_BYTES);
    let Some(before) = error.span().and_then(|span| text.get(..span.start)) else { return message };
    let line = before.split('\n').count();
    format!("line {line}: {message}{}", lookalike_hint(text.lines().nth(line - 1).unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_reads_as_it_was_written() {
        let text = "current = \"local\"\n\n[profiles.local]\nendpoints = [\"a:1\", \"b:2\"]\n";
        let profiles: Profiles = toml::from_str(text).unwrap();
        assert_eq!(profiles.chosen(None).unwrap().unwrap().endpoints, ["a:1", "b:2"]);
        let traced = text.to_owned() + "jaeger = \"http://a:16686\"\n";
        let traced: Profiles = toml::from_str(&traced).unwrap();
        assert_eq!(traced.chosen(None).unwrap().unwrap().jaeger.as_deref(), Some("http://a:16686"));
        assert_eq!(toml::from_str::<Profiles>(&toml::to_string(&profiles).unwrap()).unwrap(), profiles);
        let traced = "[profiles.local]\nendpoints = []\notlp = \"http://c:4317\"\ntrace_ratio = 0.5\n";
        let profile = toml::from_str::<Profiles>(traced).unwrap().chosen(Some("local")).unwrap().unwrap();
        assert_eq!((profile.otlp.as_deref(), profile.trace_ratio), (Some("http://c:4317"), Some(0.5)));
        assert_eq!(profiles.chosen(Some("other")).unwrap_err().code(), 3);
        assert!(toml::from_str::<Profiles>("curent = \"x\"").is_err(), "a slip is not ignored");
        assert_eq!(Profiles::default().chosen(None).unwrap(), None);
    }

    #[test]
    fn profiles_are_read_as_they_are_saved() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |bytes: &[u8]| {
            std::fs::write(file.path(), bytes).unwrap();
            Profiles::read_from(file.path())
        };
        let text = |ratio: &str| format!("current = 2\n[profiles.2]\ntrace_ratio = {ratio}\n");
        for (ratio, expected) in [("0.1", 0.1), ("\" 0.1\"", 0.1), ("1", 1.0), ("'1'", 1.0)] {
            for (variant, bytes) in crate::saved_files::saved_variants(&text(ratio)) {
                let profile = read(&bytes).unwrap().chosen(None).unwrap().unwrap();
                assert_eq!(profile.trace_ratio, Some(expected), "{ratio}, {variant}");
            }
        }
        for (ratio, cause) in [
            ("\"0,1\"", "line 3: \"0,1\" is not a number"),
            ("\u{201c}0.1\u{201d}", "use an ASCII quote"),
            (&format!("'{}'", "x".repeat(100_000)), "bytes omitted"),
            (&"{a.".repeat(10_000), "exceeds the limit of 20000 delimiters"),
            (&" ".repeat(1 << 20), "exceeds the limit of 1MiB at line 3"),
        ] {
            let error = read(text(ratio).as_bytes()).unwrap_err();
            assert!(error.code() == 2 && error.to_string().contains(cause), "{error}");
        }
    }

    #[test]
    fn endpoints_are_read_as_people_write_them() {
        for typed in ["[\"a:1\", \" b:2 \"]", "\"a:1, b:2\"", "[\"a:1,b:2\"]"] {
            let profile: Profile = toml::from_str(&format!("endpoints = {typed}")).unwrap();
            assert_eq!(profile.endpoints, ["a:1", "b:2"], "{typed}");
        }
        let profile: Profile = toml::from_str("cafile = \"ca.crt\"").unwrap();
        assert_eq!(profile.endpoints, Vec::<String>::new());
        let refused = toml::from_str::<Profile>("endpoints = 7401").unwrap_err().to_string();
        assert!(refused.contains("must be a list of host:port"), "{refused}");
    }
}
