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
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profiles {
    /// The profile that applies if none is specified.
    #[serde(skip_serializing_if = "Option::is_none")]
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
    /// Jaeger's query API, `http://host:port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jaeger: Option<String>,
    /// OTLP collector for the spans of commands, `http://host:4317`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub otlp: Option<String>,
    /// Fraction of batches and requests to trace, from 0 to 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace_ratio: Option<f64>,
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
        match std::fs::read(path) {
            Ok(bytes) => {
                let text = flotilla_types::text::decode(&bytes);
                let read =
                    text.and_then(|text| toml::from_str(&text).map_err(|error| describe(&error, &text)));
                read.map_err(|why| Failed::Usage(format!("{}: {why}", path.display())))
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(Failed::Other(format!("{}: {error}", path.display()))),
        }
    }

    pub(crate) fn write(&self) -> Result<(), Failed> {
        let path = Self::path()?;
        let text = toml::to_string_pretty(self).map_err(|error| Failed::Other(error.to_string()))?;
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
    match error.span().and_then(|span| text.get(..span.start)) {
        Some(before) => format!("line {}: {}", before.split('\n').count(), error.message()),
        None => error.message().to_owned(),
    }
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
