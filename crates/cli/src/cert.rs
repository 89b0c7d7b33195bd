//! `flotilla cert`: an authority, and certificates of nodes and clients, for those who have none.

use crate::args::{OutputArgument, path};
use crate::exit::Failed;
use crate::output::{Column, Shape, timestamp};
use crate::session::Session;
use crate::warnings::warn;
use clap::{Args, Subcommand};
use flotilla_input::principal_mapping::MappingRules;
use flotilla_tls::CertificateInfo;
use flotilla_tls::issue::{Authority, Issued, days};
use flotilla_types::TimestampMs;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// `flotilla cert`.
#[derive(Debug, Subcommand)]
pub enum Command {
    #[command(flatten)]
    Create(Create),
    /// Show the principal, host names, issuer and validity period of each certificate in a PEM file
    ///
    /// The principal is the name to use in `flotilla access grant`. The certificates are not verified.
    Show {
        /// PEM file with one or more certificates
        #[arg(value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
        file: PathBuf,
        /// Show the principal on nodes that have this value as auth.principal_mapping_rules
        #[arg(long, value_name = "RULES")]
        mapping_rules: Option<MappingRules>,
        #[command(flatten)]
        output: OutputArgument,
    },
}

/// The subcommands that create a certificate.
#[derive(Debug, Subcommand)]
pub enum Create {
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

impl Create {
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

pub(crate) const DETAILS: Shape = Shape {
    what: "a certificate in the file",
    columns: &[
        Column::new("principal", "principal of a client that authenticates with it; empty if it names none"),
        Column::new("names", "host names and IP addresses that it is valid for"),
        Column::new("issuer", "subject of the CA that signed it"),
        Column::new("not_before", "start of the validity period"),
        Column::new("not_after", "end of the validity period"),
        Column::new("status", "current, expired or not_yet_valid, by the clock of this host"),
        Column::wide("subject", "distinguished name"),
        Column::wide("ca", "whether it is a CA certificate"),
        Column::wide("usages", "extended key usages for TLS: server, client"),
        Column::wide("key_type", "algorithm of the public key, with its curve or size"),
        Column::wide("signature_algorithm", "algorithm with which the issuer signed it"),
    ],
};

/// Runs the command.
pub fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::Create(command) => create(session, command),
        Command::Show { file, mapping_rules, output } => output.printer(&DETAILS)?.list(details(
            &path(&file),
            &mapping_rules.unwrap_or_default(),
            session.clock.wall(),
        )?),
    }
}

fn details(file: &Path, rules: &MappingRules, now: TimestampMs) -> Result<Vec<Value>, Failed> {
    let (certificates, warnings) =
        CertificateInfo::read(file).map_err(|error| Failed::Input(error.to_string()))?;
    for warning in warnings {
        warn(&warning.to_string());
    }
    let time = |seconds: u64| match timestamp(Some(seconds as i64 * 1000)) {
        // RFC 5280 uses this date for "no expiry". It is just beyond the range of timestamps.
        Value::Null => json!("9999-12-31T23:59:59Z"),
        time => time,
    };
    let row = |info: &CertificateInfo| {
        let status = match (now / 1000) as u64 {
            now if now > info.not_after => "expired",
            now if now < info.not_before => "not_yet_valid",
            _ => "current",
        };
        let mapped = info.principal.as_deref().map(|subject| rules.apply(subject));
        if let Some(Err(why)) = &mapped
            && !info.is_ca
        {
            warn(why);
        }
        json!({
            "principal": mapped.and_then(Result::ok), "names": info.names, "issuer": info.issuer,
            "not_before": time(info.not_before), "not_after": time(info.not_after), "status": status,
            "subject": info.subject, "ca": info.is_ca, "usages": info.usages, "key_type": info.key_type(),
            "signature_algorithm": info.signature_algorithm,
        })
    };
    Ok(certificates.iter().map(row).collect())
}

fn create(session: &Session, command: Create) -> Result<(), Failed> {
    let printer = command.place().output.printer(&SHAPE)?;
    let place = Place { dir: path(&command.place().dir), ..command.place().clone() };
    if let Create::Node { name, .. } | Create::Client { name, .. } = &command {
        check_name(name)?;
    }
    let now = session.clock.wall();
    let (name, issued, lasts) = match command {
        Create::Ca { days: lasts, .. } => {
            let authority = Authority::new(days(now, lasts)).map_err(Failed::Other)?;
            ("ca".to_owned(), authority.own().clone(), lasts)
        }
        Create::Node { name, hosts, days: lasts, .. } => {
            let issued = authority(&place, now, lasts)?.node(&name, &hosts).map_err(Failed::Usage)?;
            (name, issued, lasts)
        }
        Create::Client { name, days: lasts, .. } => {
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
    let (cas, _) = CertificateInfo::read(&certificate).map_err(|error| Failed::Input(error.to_string()))?;
    // The margin of a day avoids a warning when both are created with the same --days.
    if cas.iter().all(|ca| ca.not_after < days(now, lasts - 1).end) {
        let file = certificate.display();
        warn(&format!("{file} expires before the new certificate; most clients reject both from then on"));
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
    fn show_lists_every_certificate_of_a_file() {
        let ca = Authority::new(0..86_400).unwrap().lasting(60..120);
        let node = ca.node("a, b", &["*.example.org".to_owned()]).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, [node.certificate.trim_end(), &node.key, &ca.own().certificate].concat())
            .unwrap();
        for (now, status) in [(0, "not_yet_valid"), (120_000, "current"), (121_000, "expired")] {
            let rows = details(file.path(), &MappingRules::default(), now).unwrap();
            let expected = json!({
                "principal": r"CN=a\, b", "names": ["*.example.org", "localhost", "127.0.0.1", "::1"],
                "issuer": "CN=Flotilla CA", "not_before": "1970-01-01T00:01:00Z", "not_after": "1970-01-01T00:02:00Z",
                "status": status, "subject": r"CN=a\, b", "ca": false, "usages": ["server", "client"],
                "key_type": "ECDSA P-256", "signature_algorithm": "ECDSA with SHA-256",
            });
            assert_eq!((rows.len(), &rows[0], &rows[1]["ca"]), (2, &expected, &json!(true)));
        }
    }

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
