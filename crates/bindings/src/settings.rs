//! Connection settings from arguments, environment variables and a CLI profile, in that order.

use crate::args::{Arg, Args, Dialect};
use crate::failure::{Failure, Result};
use crate::value::Value;
use flotilla_client::{Options, Tls, Token};
use flotilla_types::endpoint;
use flotilla_types::file::FileKind;
use flotilla_types::token::is_token_instead_of_path;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The settings of a profile that apply only to its own endpoints.
const CREDENTIALS: [&str; 4] = ["token_file", "cert", "cert_key", "allow_plaintext"];

pub(crate) struct Settings {
    pub(crate) endpoints: Vec<String>,
    pub(crate) options: Options,
    pub(crate) forward: bool,
    pub(crate) connect_timeout: Duration,
}

struct Sources<'a> {
    args: &'a Args,
    /// The package passes it, because a worker thread of Node.js has its own.
    environment: HashMap<String, String>,
    profile: toml::Table,
}

impl Settings {
    pub(crate) fn read(args: &Args) -> Result<Self> {
        let environment =
            args.required("environment", |arg| arg.pairs(|key, value| Ok((key.string()?, value.string()?))))?;
        let environment = environment.into_iter().filter(|(_, value)| !value.is_empty()).collect();
        let mut sources = Sources { args, profile: profile(&environment)?, environment };

        let default = || vec![(String::new(), endpoint::DEFAULT.to_owned())];
        let given = sources.setting("endpoints", endpoints)?.unwrap_or_else(default);
        let own = sources.in_profile("endpoints", endpoints)?.unwrap_or_else(default);
        if !given.iter().all(|(_, address)| own.iter().any(|(_, other)| address == other)) {
            sources.profile.retain(|name, _| !CREDENTIALS.contains(&name));
        }
        let has_scheme = |wanted| given.iter().any(|(scheme, _)| scheme == wanted);
        let [ca, certificate, key] = ["cafile", "cert", "cert_key"].map(|name| sources.setting(name, path));
        let tls = Tls { ca: ca?, certificate: certificate?, key: key? };
        if tls.key.is_some() && tls.certificate.is_none() {
            return Err(Failure::invalid(format!(
                "{} is set without cert; set both",
                args.dialect.spell("cert_key")
            )));
        }
        let tls = Some(tls).filter(|tls| *tls != Tls::default() || has_scheme("https"));
        if tls.is_some() && has_scheme("http") {
            return Err(Failure::invalid(
                "an endpoint starts with http:// although TLS is enabled; remove the prefix",
            ));
        }
        let options = Options {
            call_timeout: args.timeout("timeout")?.unwrap_or(Options::default().call_timeout),
            allow_plaintext: sources.flag("allow_plaintext")?,
            token: sources.token()?,
            tls,
            ..Options::default()
        };
        Ok(Self {
            endpoints: given.into_iter().map(|(_, address)| address).collect(),
            options,
            forward: sources.flag("forward")?,
            connect_timeout: args.timeout("connect_timeout")?.unwrap_or(Duration::from_secs(10)),
        })
    }
}

impl Sources<'_> {
    fn setting<T>(&self, name: &str, read: impl Fn(Arg) -> Result<T>) -> Result<Option<T>> {
        match self.args.optional(name, &read)? {
            None => self.inherited(name, read),
            given => Ok(given),
        }
    }

    fn inherited<T>(&self, name: &str, read: impl Fn(Arg) -> Result<T>) -> Result<Option<T>> {
        let variable = format!("FLOTILLA_{}", name.to_uppercase());
        match self.environment.get(&variable) {
            Some(text) => read(Arg::new(self.args.dialect, &variable, &text.as_str().into())).map(Some),
            None => self.in_profile(name, read),
        }
    }

    fn in_profile<T>(&self, name: &str, read: impl Fn(Arg) -> Result<T>) -> Result<Option<T>> {
        let text = |value: &toml::Value| {
            Value::Text(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
        };
        let convert = |value: &toml::Value| {
            value.as_array().map_or_else(|| text(value), |items| Value::list(items.iter().map(text)))
        };
        let read = |value| read(Arg::new(self.args.dialect, &format!("{name} in the profile"), &value));
        self.profile.get(name).map(convert).map(read).transpose()
    }

    fn flag(&self, name: &str) -> Result<bool> {
        let parse = |arg: Arg| match arg.string()?.trim().to_lowercase().as_str() {
            "true" | "1" => Ok(true),
            "false" | "0" => Ok(false),
            _ => Err(arg.invalid("true, 1, false or 0")),
        };
        match self.args.optional(name, |arg| arg.flag())? {
            Some(given) => Ok(given),
            None => Ok(self.inherited(name, parse)? == Some(true)),
        }
    }

    fn token(&self) -> Result<Option<Token>> {
        // The error must not show the value.
        let text =
            |arg: Arg| arg.string().map_err(|_| Failure::new(Failure::WRONG_TYPE, "token is not a string"));
        Ok(match (self.args.optional("token", text)?, self.args.optional("token_file", path)?) {
            (Some(_), Some(_)) => {
                let file = self.args.dialect.spell("token_file");
                return Err(Failure::invalid(format!("both token and {file} are set, expected only one")));
            }
            (Some(text), None) => Some(Token::Text(text)),
            (None, Some(file)) => Some(Token::File(file)),
            (None, None) => match self.environment.get("FLOTILLA_TOKEN") {
                Some(text) => Some(Token::Text(text.clone())),
                None => self.in_profile("token_file", path)?.map(Token::File),
            },
        })
    }
}

/// The file is read again later, so its path must not depend on the working directory.
fn path(arg: Arg) -> Result<PathBuf> {
    let text = arg.text()?;
    if text.contains("-----BEGIN")
        || (is_token_instead_of_path(Path::new(&text)) && !Path::new(&text).exists())
    {
        return Err(Failure::invalid(format!(
            "{} is a token or PEM text, expected the path of a file",
            arg.name
        )));
    }
    std::path::absolute(text).map_err(|error| arg.invalid(format!("a path: {error}")))
}

/// Returns the scheme and the `host:port` of each endpoint.
fn endpoints(arg: Arg) -> Result<Vec<(String, String)>> {
    let typed = match arg.value {
        Value::Text(text) => text.replace(',', " ").split_whitespace().map(str::to_owned).collect(),
        _ => arg.list(|item| item.text())?,
    };
    let parse = |text: String| {
        let (scheme, rest) = text.split_once("://").unwrap_or(("", &text));
        let mut address = rest.strip_suffix('/').unwrap_or(rest).to_owned();
        if !address.contains(':') || address.ends_with(']') {
            address += ":7401";
        }
        let is_valid = ["", "http", "https"].contains(&scheme) && endpoint::check(&address).is_ok();
        if is_valid && rest.parse::<u32>().is_err() {
            return Ok((scheme.to_owned(), address));
        }
        let expected = "HOST:PORT or https://HOST:PORT, with a port from 1 to 65535";
        Err(Arg::new(Dialect::Python, "endpoint", &text.as_str().into()).invalid(expected))
    };
    if typed.is_empty() {
        Err(arg.invalid("at least one HOST:PORT"))
    } else {
        typed.into_iter().map(parse).collect()
    }
}

/// The CLI's current profile does not apply, because switching it must not redirect applications.
fn profile(environment: &HashMap<String, String>) -> Result<toml::Table> {
    let Some(name) = environment.get("FLOTILLA_PROFILE") else { return Ok(toml::Table::new()) };
    let home = || {
        environment
            .get("HOME")
            .map(PathBuf::from)
            .or_else(std::env::home_dir)
            .unwrap_or_default()
            .join(".config")
    };
    let file =
        environment.get("XDG_CONFIG_HOME").map_or_else(home, PathBuf::from).join("flotilla/config.toml");
    let shown = file.display();
    let unreadable =
        |why| Failure::invalid(format!("cannot read the file for FLOTILLA_PROFILE {shown}: {why}"));
    let content: toml::Table = toml::from_str(&FileKind::CONFIG.read_text(&file).map_err(unreadable)?)
        .map_err(|error| Failure::invalid(format!("{shown} is not valid TOML: {}", error.message())))?;
    let found = content.get("profiles").and_then(|profiles| profiles.get(name)?.as_table()).cloned();
    found.ok_or_else(|| {
        Failure::invalid(format!(
            "FLOTILLA_PROFILE is {name:?}, expected a profile in {shown}; see `flotilla profile list`"
        ))
    })
}
