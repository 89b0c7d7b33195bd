//! `flotilla access password`: the SCRAM passwords of Kafka clients.

use super::{checks, kafka_dump};
use crate::args::{OutputArgument, path};
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use crate::warnings;
use clap::Subcommand;
use flotilla_input::access::remaining::{Removed, after_removal};
use flotilla_types::scram::Mechanism;
use serde_json::{Value, json};
use std::fs::File;
use std::io::{BufReader, IsTerminal, Read};

const PASSWORD_MAX_BYTES: usize = 4_096;

/// `flotilla access password`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Set a principal's password, which is read from stdin
    ///
    /// One trailing line break is removed. Existing connections stay open; to close them, delete the password first.
    #[command(after_help = SET_EXAMPLES)]
    Set {
        /// Principal, which Kafka clients send as the user name
        principal: String,
        /// Set only the password for SCRAM-SHA-256 or SCRAM-SHA-512, instead of both
        #[arg(long, value_parser = mechanism)]
        mechanism: Option<Mechanism>,
    },
    /// Delete a principal's password and close the connections that use it
    Delete {
        /// Principal of the password
        principal: String,
        /// Delete only the password for SCRAM-SHA-256 or SCRAM-SHA-512, instead of both
        #[arg(long, value_parser = mechanism)]
        mechanism: Option<Mechanism>,
    },
    /// List the principals that have a password
    List {
        /// List only the passwords of this principal
        #[arg(long, value_name = "NAME")]
        principal: Option<String>,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Import the SCRAM credentials of a Kafka cluster, so that its users keep their passwords
    ///
    /// The last record of each user and mechanism applies, and replaces an existing password. No password is deleted.
    /// Invalid input changes nothing.
    #[command(after_help = IMPORT_EXAMPLES)]
    Import {
        /// Output of `kafka-dump-log.sh --cluster-metadata-decoder`, or '-' for stdin
        file: String,
        #[command(flatten)]
        output: OutputArgument,
    },
}

const SET_EXAMPLES: &str = "Examples:
  flotilla access password set billing < billing.password";

const IMPORT_EXAMPLES: &str = "Examples:
  flotilla access password import metadata.txt";

pub(crate) const PASSWORD: Shape = Shape {
    what: "a password",
    columns: &[
        Column::new("principal", "principal that the password authenticates"),
        Column::new("mechanism", "SCRAM-SHA-256 or SCRAM-SHA-512"),
        Column::new("iterations", "number of hash iterations"),
    ],
};

fn mechanism(text: &str) -> Result<Mechanism, String> {
    let named = Mechanism::ALL.into_iter().find(|mechanism| mechanism.name().eq_ignore_ascii_case(text));
    named.ok_or_else(|| "expected SCRAM-SHA-256 or SCRAM-SHA-512".to_owned())
}

fn row(principal: &str, mechanism: Mechanism, iterations: u32) -> Value {
    json!({ "principal": principal, "mechanism": mechanism.name(), "iterations": iterations })
}

pub(super) async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::Set { principal, mechanism } => {
            checks::reject_token(&principal)?;
            let password = read_password()?;
            let admin = session.client().await?.admin();
            let existing = admin.passwords(Some(&principal)).await.unwrap_or_default();
            warnings::of_unreachable(&admin.set_password(&principal, mechanism, &password).await?);
            if existing.iter().any(|old| mechanism.is_none_or(|changed| changed == old.mechanism)) {
                warnings::warn(
                    "connections that used the previous password can stay open; `flotilla access password delete` closes them",
                );
            }
            if let Some(old) =
                existing.iter().find(|old| mechanism.is_some_and(|changed| changed != old.mechanism))
            {
                let plain = if old.mechanism == Mechanism::Sha512 { " and PLAIN" } else { "" };
                warnings::warn(&format!(
                    "the password for {}{plain} is unchanged; omit --mechanism to replace it too",
                    old.mechanism.name()
                ));
            }
            checks::token_principal(&admin, &principal).await;
            Ok(())
        }
        Command::Delete { principal, mechanism } => {
            checks::reject_token(&principal)?;
            let admin = session.client().await?.admin();
            let before = checks::credentials_before_change(&admin).await;
            warnings::of_unreachable(&admin.delete_password(&principal, mechanism).await?);
            warnings::warn_all(after_removal(
                &before,
                &principal,
                Removed::Password(mechanism),
                session.clock.wall(),
            ));
            checks::anonymous_access(&admin).await;
            Ok(())
        }
        Command::List { principal, output } => {
            let printer = output.printer(&PASSWORD)?;
            principal.as_deref().map_or(Ok(()), checks::reject_token)?;
            let admin = session.client().await?.admin();
            let passwords = admin.passwords(principal.as_deref()).await?;
            printer.list(
                passwords.iter().map(|one| row(&one.principal, one.mechanism, one.iterations)).collect(),
            )
        }
        Command::Import { file, output } => {
            let printer = output.printer(&PASSWORD)?;
            let credentials = read_dump(&file)?;
            let admin = session.client().await?.admin();
            let (mut rows, mut unreached) = (Vec::new(), Vec::new());
            for ((principal, mechanism), credential) in &credentials {
                let imported = admin.import_password(principal, *mechanism, credential).await;
                if imported.is_err() && !rows.is_empty() {
                    let (done, total) = (rows.len(), credentials.len());
                    warnings::warn(&format!(
                        "imported only {done} of {total} passwords; run the command again"
                    ));
                }
                unreached.extend(imported?);
                rows.push(row(principal, *mechanism, credential.iterations));
            }
            unreached.sort_unstable();
            unreached.dedup();
            warnings::of_unreachable(&unreached);
            printer.list(rows)
        }
    }
}

fn read_dump(file: &str) -> Result<kafka_dump::Credentials, Failed> {
    let (name, credentials) = if file == "-" {
        ("stdin", kafka_dump::read(std::io::stdin().lock()))
    } else {
        let opened = File::open(path(file)).map_err(|error| Failed::NotFound(format!("{file}: {error}")))?;
        (file, kafka_dump::read(BufReader::new(opened)))
    };
    credentials.map_err(|why| Failed::Input(format!("{name}: {why}; no changes were made")))
}

fn read_password() -> Result<String, Failed> {
    let (stdin, mut bytes) = (std::io::stdin(), Vec::new());
    if stdin.is_terminal() {
        bytes = crate::secret_prompt::read("Password: ")?;
    } else {
        // Enough to detect a longer password in UTF-16, with a byte order mark and a line break.
        stdin.lock().take(2 * PASSWORD_MAX_BYTES as u64 + 8).read_to_end(&mut bytes)?;
    }
    parse_password(&bytes).map_err(|why| Failed::Input(format!("the password on stdin {why}")))
}

/// An error never quotes the input.
fn parse_password(input: &[u8]) -> Result<String, String> {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(input);
    let text: &str = &text;
    let password = text.strip_suffix("\r\n").or_else(|| text.strip_suffix('\n')).unwrap_or(text);
    if password.len() > PASSWORD_MAX_BYTES {
        Err(format!("exceeds the limit of {PASSWORD_MAX_BYTES} bytes"))
    } else if is_malformed || password.contains('\0') {
        Err(format!("is not {} text", encoding.name()))
    } else if password.is_empty() {
        Err("is empty".to_owned())
    } else {
        Ok(password.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_byte_order_mark_and_one_line_break_are_removed() {
        for (input, expected) in [
            ("secret", "secret"),
            ("secret\n", "secret"),
            ("\u{feff}secret\r\n", "secret"),
            (" s\u{e9}cret \n\n", " s\u{e9}cret \n"),
        ] {
            assert_eq!(parse_password(input.as_bytes()).as_deref(), Ok(expected));
        }
        assert_eq!(parse_password(b"\xff\xfes\0\r\0\n\0").as_deref(), Ok("s"));
    }

    #[test]
    fn an_unusable_password_is_refused_without_quoting_it() {
        let long = "s".repeat(PASSWORD_MAX_BYTES + 1);
        let cases: [(&[u8], &str); 5] = [
            (b"", "is empty"),
            (b"\r\n", "is empty"),
            (b"secret\xff", "is not UTF-8 text"),
            (b"s\0e\0", "is not UTF-8 text"),
            (long.as_bytes(), "exceeds the limit of 4096 bytes"),
        ];
        for (input, expected) in cases {
            assert_eq!(parse_password(input).unwrap_err(), expected);
        }
    }
}
