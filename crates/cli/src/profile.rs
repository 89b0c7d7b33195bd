//! Clusters by name, in `~/.config/flotilla/config.toml`:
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

use crate::args::{OutputArgument, list};
use crate::exit::Failed;
use crate::output::{Column, Output, Shape, print};
use crate::session::Session;
use crate::trace::jaeger::Jaeger;
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use flotilla_client::Token;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// `flotilla profile`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List profiles
    List {
        #[command(flatten)]
        #[expect(missing_docs, reason = "said there")]
        output: OutputArgument,
    },
    /// Switch the current profile
    Use {
        /// Profile name
        name: String,
    },
    /// Create or update a profile
    ///
    /// The profile stores the values of the global options --endpoints, --token-file, --cafile, --cert, --cert-key,
    /// --otlp and --trace-ratio.
    Create {
        /// Profile name
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        /// URL of the Jaeger query API for `flotilla trace`, such as http://host:16686. An empty value removes it
        #[arg(long, value_name = "URL")]
        jaeger: Option<String>,
        /// Also switch to this profile
        #[arg(long)]
        r#use: bool,
    },
    /// Show the active profile
    Current {
        #[command(flatten)]
        #[expect(missing_docs, reason = "said there")]
        output: OutputArgument,
    },
}

impl Command {
    /// How the answer is printed.
    pub fn output(&self) -> Output {
        match self {
            Self::List { output } | Self::Current { output } => output.output,
            Self::Use { .. } | Self::Create { .. } => Output::Table,
        }
    }
}

/// The whole file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profiles {
    /// Used if no other is named.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    /// By name.
    #[serde(default)]
    pub profiles: BTreeMap<String, Profile>,
}

/// One cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    /// Nodes to begin with, `host:port`.
    #[serde(default, deserialize_with = "endpoints")]
    pub endpoints: Vec<String>,
    /// The file with the token that says who calls.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_file: Option<String>,
    /// The authorities that a node's certificate may be of.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cafile: Option<String>,
    /// This client's certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cert: Option<String>,
    /// Its private key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cert_key: Option<String>,
    /// Jaeger's query API, `http://host:port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jaeger: Option<String>,
    /// Where spans of commands are sent, `http://host:4317`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub otlp: Option<String>,
    /// Share of batches and calls that are traced, 0 to 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace_ratio: Option<f64>,
}

/// A list, or text as the flag takes it: `"a:7401,b:7401"`.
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

    /// Reads the file; no file is no profiles.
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
                let read = text.and_then(|text| toml::from_str(&text).map_err(|error| error.to_string()));
                read.map_err(|why| Failed::Usage(format!("{}: {why}", path.display())))
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(Failed::Other(format!("{}: {error}", path.display()))),
        }
    }

    fn write(&self) -> Result<(), Failed> {
        let path = Self::path()?;
        let text = toml::to_string_pretty(self).map_err(|error| Failed::Other(error.to_string()))?;
        if let Some(directory) = path.parent() {
            std::fs::create_dir_all(directory)?;
        }
        // Whole or not at all: another run may be reading.
        let beside = path.with_extension("toml.new");
        std::fs::write(&beside, text)?;
        Ok(std::fs::rename(&beside, &path)?)
    }

    /// The profile of that name, or else the current one, if there is any.
    pub fn chosen(&self, name: Option<&str>) -> Result<Option<Profile>, Failed> {
        let Some(name) = name.or(self.current.as_deref()) else { return Ok(None) };
        match self.profiles.get(name) {
            Some(profile) => Ok(Some(profile.clone())),
            None => Err(Failed::NotFound(format!("profile {name:?} does not exist"))),
        }
    }
}

pub(crate) const SHAPE: Shape = Shape {
    what: "a profile",
    columns: &[
        Column::new("name", "profile name"),
        Column::new("current", "whether this is the current profile"),
        Column::new("endpoints", "bootstrap nodes"),
        Column::wide("token_file", "file containing the bearer token; empty if none is set"),
        Column::wide(
            "cafile",
            "CA file that verifies node certificates; empty without TLS or with the system's CAs",
        ),
        Column::wide("cert", "client certificate file"),
        Column::wide("jaeger", "URL of the Jaeger query API; empty if traces are read from the nodes"),
    ],
};

/// Runs the command.
pub fn run(session: &Session, command: Command) -> Result<(), Failed> {
    let mut all = Profiles::read()?;
    let row = |all: &Profiles, name: &String, profile: &Profile| {
        json!({
            "name": name, "current": all.current.as_ref() == Some(name),
            "endpoints": profile.endpoints, "jaeger": profile.jaeger, "token_file": profile.token_file,
            "cafile": profile.cafile, "cert": profile.cert,
        })
    };
    match command {
        Command::List { output } => print(
            output.output,
            &SHAPE,
            all.profiles.iter().map(|(name, profile)| row(&all, name, profile)).collect(),
        ),
        Command::Current { output } => {
            let name = session.profile_name().map(str::to_owned).or(all.current.clone());
            let name = name.ok_or_else(|| Failed::NotFound("no profile is active".to_owned()))?;
            let profile = all.chosen(Some(&name))?.unwrap_or_default();
            crate::output::print_one(output.output, &SHAPE, row(&all, &name, &profile))
        }
        Command::Use { name } => {
            all.chosen(Some(&name))?;
            all.current = Some(name);
            all.write()
        }
        Command::Create { name, jaeger, r#use } => {
            let known = all.profiles.get(&name).cloned().unwrap_or_default();
            all.profiles.insert(name.clone(), changed(session, &name, known, jaeger)?);
            if r#use || all.current.is_none() {
                all.current = Some(name);
            }
            all.write()
        }
    }
}

/// The profile with what the command line and variables say; the rest stays.
fn changed(session: &Session, name: &str, known: Profile, jaeger: Option<String>) -> Result<Profile, Failed> {
    let session = session.changing(name, known.clone());
    let (endpoints, options) = session.settings()?;
    let token_file = match options.token {
        Some(Token::File(file)) => whole(Some(file))?,
        // A token out of a variable stays there.
        Some(Token::Text(_)) => known.token_file,
        None => None,
    };
    let (otlp, trace_ratio) = session.traces()?;
    let jaeger = jaeger.or(known.jaeger).filter(|url| !url.is_empty());
    jaeger.as_deref().map(Jaeger::parse).transpose()?;
    let tls = options.tls.unwrap_or_default();
    Ok(Profile {
        endpoints,
        token_file,
        cafile: whole(tls.ca)?,
        cert: whole(tls.certificate)?,
        cert_key: whole(tls.key)?,
        jaeger,
        otlp,
        trace_ratio,
    })
}

/// A path that means the same wherever the profile is used.
fn whole(path: Option<PathBuf>) -> Result<Option<String>, Failed> {
    let whole = path.map(std::path::absolute).transpose()?;
    Ok(whole.map(|path| path.display().to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Cli;
    use clap::Parser;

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

    #[test]
    fn a_changed_profile_keeps_the_rest_and_takes_nothing_of_another_cluster() {
        let created = |line: &str, known: &Profile| {
            let global = Cli::try_parse_from(line.split(' ')).unwrap().global;
            let variables = [("FLOTILLA_PROFILE".to_owned(), "production".to_owned())];
            let session = Session::new(global, variables.into_iter().collect());
            changed(&session, "staging", known.clone(), None).unwrap()
        };
        let made = created("flotilla profile create staging --endpoints a:1", &Profile::default());
        assert_eq!(made, Profile { endpoints: vec!["a:1".to_owned()], ..Profile::default() });
        let known = Profile { jaeger: Some("http://a:16686".to_owned()), trace_ratio: Some(0.5), ..made };
        let with_token = created("flotilla profile create staging --token-file /a.token", &known);
        assert_eq!(with_token, Profile { token_file: Some("/a.token".to_owned()), ..known });
    }
}
