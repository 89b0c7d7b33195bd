//! `flotilla cert`: an authority, and certificates of nodes and clients, for those who have none.

use crate::args::{OutputArgument, path};
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use clap::{Args, Subcommand};
use flotilla_tls::issue::{Authority, Issued, days};
use flotilla_types::TimestampMs;
use serde_json::json;
use std::path::PathBuf;

/// `flotilla cert`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a CA certificate (ca.crt) and its private key (ca.key)
    ///
    /// Distribute ca.crt to all nodes and clients. Keep ca.key secret.
    Ca {
        /// Validity period in days
        #[arg(long, value_name = "DAYS", default_value_t = 3650, value_parser = clap::value_parser!(u32).range(1..=DAYS_MAX))]
        days: u32,
        #[command(flatten)]
        place: Place,
    },
    /// Create a node certificate (NAME.crt and NAME.key), signed by the CA in --dir
    Node {
        /// Base name of the files, such as node-1
        name: String,
        /// Host names and IP addresses that clients and other nodes connect to, without ports. localhost is always
        /// included
        #[arg(required = true, value_name = "HOST")]
        hosts: Vec<String>,
        /// Validity period in days
        #[arg(long, value_name = "DAYS", default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=DAYS_MAX))]
        days: u32,
        #[command(flatten)]
        place: Place,
    },
    /// Create a client certificate (NAME.crt and NAME.key), signed by the CA in --dir
    Client {
        /// Principal name and base name of the files, such as billing
        name: String,
        /// Validity period in days
        #[arg(long, value_name = "DAYS", default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=DAYS_MAX))]
        days: u32,
        #[command(flatten)]
        place: Place,
    },
}

/// A hundred years.
const DAYS_MAX: i64 = 36_500;

/// Where files go.
#[derive(Clone, Debug, Args)]
pub struct Place {
    /// Directory of the CA and of the new files
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    /// Overwrite existing files
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    output: OutputArgument,
}

impl Command {
    fn place(&self) -> &Place {
        match self {
            Self::Ca { place, .. } | Self::Node { place, .. } | Self::Client { place, .. } => place,
        }
    }
}

pub(crate) const SHAPE: Shape = Shape {
    what: "a certificate",
    columns: &[
        Column::new("certificate", "path of the certificate file"),
        Column::new("key", "path of the private key file, which only its owner can read"),
        Column::new("days", "validity period in days"),
    ],
};

/// Runs the command.
pub fn run(session: &Session, command: Command) -> Result<(), Failed> {
    let printer = command.place().output.printer(&SHAPE)?;
    let place = Place { dir: path(&command.place().dir), ..command.place().clone() };
    if let Command::Node { name, .. } | Command::Client { name, .. } = &command {
        check_name(name)?;
    }
    let now = session.clock.wall();
    let (name, issued, lasts) = match command {
        Command::Ca { days: lasts, .. } => {
            let authority = Authority::new(days(now, lasts)).map_err(Failed::Other)?;
            ("ca".to_owned(), authority.own().clone(), lasts)
        }
        Command::Node { name, hosts, days: lasts, .. } => {
            let issued = authority(&place, now, lasts)?.node(&name, &hosts).map_err(Failed::Usage)?;
            (name, issued, lasts)
        }
        Command::Client { name, days: lasts, .. } => {
            let issued = authority(&place, now, lasts)?.client(&name).map_err(Failed::Usage)?;
            (name, issued, lasts)
        }
    };
    let [certificate, key] = save(&place, &name, &issued)?.map(|path| path.display().to_string());
    let saved = json!({ "certificate": certificate, "key": key, "days": lasts });
    printer.one(saved)
}

/// The one in the directory.
fn authority(place: &Place, now: TimestampMs, lasts: u32) -> Result<Authority, Failed> {
    let [certificate, key] = ["ca.crt", "ca.key"].map(|name| place.dir.join(name));
    if !key.exists() {
        let why = format!("{} does not exist", key.display());
        return Err(Failed::NotFound(why).hinted(
            "create a CA with `flotilla cert ca`, or set --dir to the directory of an existing CA".to_owned(),
        ));
    }
    Authority::read(&certificate, &key, days(now, lasts)).map_err(|error| Failed::Input(error.to_string()))
}

/// Refuses a name that is none for files, and the authority's: its key would be lost.
fn check_name(name: &str) -> Result<(), Failed> {
    if name.is_empty() || name.starts_with('.') || name.contains(['/', '\\']) {
        return Err(Failed::Usage(format!("{name:?} is not a valid file name")));
    }
    if name.eq_ignore_ascii_case("ca") {
        return Err(Failed::Usage(format!("{name:?} is reserved for the CA's files; use another name")));
    }
    Ok(())
}

fn save(place: &Place, name: &str, issued: &Issued) -> Result<[PathBuf; 2], Failed> {
    issued.save(&place.dir, name, place.force).map_err(|error| {
        let there = error.kind() == std::io::ErrorKind::AlreadyExists;
        let failed = Failed::Io(error);
        if there { failed.hinted("use --force to overwrite it".to_owned()) } else { failed }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_authority_is_not_overwritten_by_what_it_signs() {
        for name in ["node-1", "ca-1", "billing"] {
            assert!(check_name(name).is_ok(), "{name}");
        }
        for name in ["ca", "CA", "", ".hidden", "a/b", "a\\b"] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }
}
