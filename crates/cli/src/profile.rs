//! `flotilla profile`: manages the profiles in the configuration file.

use crate::args::OutputArgument;
use crate::config_file::{Profile, Profiles};
use crate::exit::Failed;
use crate::jaeger::Jaeger;
use crate::output::{Column, Shape};
use crate::session::Session;
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use flotilla_client::Token;
use serde_json::json;
use std::path::PathBuf;

/// `flotilla profile`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List profiles
    List {
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Switch the current profile
    Use {
        /// Profile name
        name: String,
    },
    /// Create or update a profile
    ///
    /// The profile stores the values of the global options --endpoints, --forward, --token-file, --cafile, --cert,
    /// --cert-key, --allow-plaintext, --otlp and --trace-ratio.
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
        output: OutputArgument,
    },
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
    let row = |all: &Profiles, name: &String, profile: &Profile| {
        json!({
            "name": name, "current": all.current.as_ref() == Some(name),
            "endpoints": profile.endpoints, "jaeger": profile.jaeger, "token_file": profile.token_file,
            "cafile": profile.cafile, "cert": profile.cert,
        })
    };
    match command {
        Command::List { output } => {
            let printer = output.printer(&SHAPE)?;
            let all = Profiles::read()?;
            printer.list(all.profiles.iter().map(|(name, profile)| row(&all, name, profile)).collect())
        }
        Command::Current { output } => {
            let printer = output.printer(&SHAPE)?;
            let all = Profiles::read()?;
            let name = session.profile_name().map(str::to_owned).or(all.current.clone());
            let name = name.ok_or_else(|| Failed::NotFound("no profile is active".to_owned()))?;
            let profile = all.chosen(Some(&name))?.unwrap_or_default();
            printer.one(row(&all, &name, &profile))
        }
        Command::Use { name } => {
            let mut all = Profiles::read()?;
            all.chosen(Some(&name))?;
            all.current = Some(name);
            all.write()
        }
        Command::Create { name, jaeger, r#use } => {
            let mut all = Profiles::read()?;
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
    let traces = session.traces()?;
    let jaeger = jaeger.or(known.jaeger).filter(|url| !url.is_empty());
    jaeger.as_deref().map(Jaeger::parse).transpose()?;
    let tls = options.tls.unwrap_or_default();
    Ok(Profile {
        endpoints,
        forward: session.is_forwarding()?,
        token_file,
        cafile: whole(tls.ca)?,
        cert: whole(tls.certificate)?,
        cert_key: whole(tls.key)?,
        allow_plaintext: options.allow_plaintext,
        jaeger,
        otlp: traces.otlp,
        trace_ratio: traces.ratio,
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
    use crate::commands::Cli;
    use clap::Parser;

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
