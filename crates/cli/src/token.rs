//! `flotilla token`: what programs show to say who calls.

use crate::access::checks;
use crate::args::{OutputArgument, duration, positive_duration};
use crate::confirm::confirm;
use crate::exit::Failed;
use crate::output::{Column, Output, Printer, Shape, timestamp};
use crate::session::Session;
use crate::warnings;
use clap::Subcommand;
use flotilla_client::admin::{NewToken, TokenInfo};
use flotilla_input::access::remaining::{Removed, after_removal};
use flotilla_types::token::looks_like_jwt;
use flotilla_types::{Token, TokenId};
use serde_json::{Value, json};
use std::fs::{File, Permissions};
use std::io::Write;
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

/// `flotilla token`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a token for a principal and print it
    ///
    /// The cluster stores only a hash of the token, so it cannot be shown again.
    #[command(after_help = CREATE_EXAMPLES)]
    Create {
        /// Principal that the token authenticates, such as billing
        principal: String,
        /// Lifetime of the token, such as 90d [default: valid until revoked]
        #[arg(long, value_parser = positive_duration, value_name = "TIME")]
        lifetime: Option<Duration>,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// List tokens without their secrets
    ///
    /// Expired and revoked tokens remain in the list for 30 days.
    List {
        /// List only the tokens of this principal
        #[arg(long, value_name = "NAME")]
        principal: Option<String>,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Replace a token with a new one and print the new token
    Rotate {
        /// Id of the token to replace
        token_id: String,
        /// Time that the old token remains valid, so that clients can switch to the new one
        #[arg(long, value_parser = duration, value_name = "TIME", default_value = "1d")]
        overlap: Duration,
        /// Lifetime of the new token, such as 90d [default: the lifetime of the old token]
        #[arg(long, value_parser = positive_duration, value_name = "TIME")]
        lifetime: Option<Duration>,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Revoke a token immediately
    Revoke {
        /// Id of the token to revoke
        token_id: String,
        /// Do not prompt for confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Generate a token for the auth.admin_token_file of new nodes, without contacting a cluster
    Generate,
}

const CREATE_EXAMPLES: &str = "Examples:
  # Save a new token in a file that only you can read
  flotilla token create billing > billing.token
  # Authenticate with the token
  flotilla topic list --token-file billing.token";

const ID: Column = Column::new("token_id", "token id, which is the public part of the token");
const PRINCIPAL: Column = Column::new("principal", "principal that the token authenticates");
const CREATED: Column = Column::new("create_time", "creation time");
const EXPIRES: Column = Column::new("expire_time", "expiry time; empty if the token is valid until revoked");
const REVOKED: Column =
    Column::new("revoke_time", "revocation time, which is in the future during a rotation's overlap");
const SECRET: Column = Column::new("secret", "the complete token; -o table prints only this field");

pub(crate) const TOKEN: Shape =
    Shape { what: "a token", columns: &[ID, PRINCIPAL, CREATED, EXPIRES, REVOKED] };
pub(crate) const NEW: Shape =
    Shape { what: "a new token", columns: &[ID, PRINCIPAL, CREATED, EXPIRES, SECRET] };

fn row(token: &TokenInfo) -> Value {
    json!({
        "token_id": token.token_id,
        "principal": token.principal,
        "create_time": timestamp(Some(token.create_time)),
        "expire_time": timestamp(token.expire_time),
        "revoke_time": timestamp(token.revoke_time),
    })
}

/// A token's id as it was typed. Whoever pastes the whole token means its id, and an error does not repeat a secret.
fn id(typed: &str) -> Result<String, Failed> {
    let typed = typed.trim();
    if looks_like_jwt(typed) {
        let remedy = "remove the principal's ACLs with `flotilla access revoke`";
        return Err(Failed::Usage(format!("an OpenID token stays valid until it expires; {remedy}")));
    }
    let id = TokenId::parse(typed).or_else(|| Token::parse(typed).map(|token| token.id()));
    id.map(|id| id.to_string()).ok_or_else(|| {
        let shown = if typed.len() > 20 { "the value".to_owned() } else { format!("{typed:?}") };
        let expected = "expected 16 hex digits; `flotilla token list` shows the ids";
        Failed::Usage(format!("{shown} is not a valid token id, {expected}"))
    })
}

/// The narrow table is the token alone, for a file or a variable.
fn print_new(printer: Printer, made: &NewToken) -> Result<(), Failed> {
    if printer.format == Output::Table {
        return print_secret(&made.secret);
    }
    protect_output();
    let mut row = row(&made.token);
    row["secret"] = json!(made.secret);
    printer.one(row)
}

fn print_secret(secret: &str) -> Result<(), Failed> {
    protect_output();
    Ok(writeln!(std::io::stdout().lock(), "{secret}")?)
}

/// Makes a new file on stdout private, because a shell usually creates it readable by all users. A failure is ignored: the
/// token exists already, and cannot be shown again.
fn protect_output() {
    let Ok(file) = std::io::stdout().as_fd().try_clone_to_owned().map(File::from) else { return };
    if let Ok(metadata) = file.metadata()
        && metadata.is_file()
        && metadata.len() == 0
        && metadata.permissions().mode() & 0o004 != 0
    {
        file.set_permissions(Permissions::from_mode(0o600)).ok();
    }
}

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::Create { principal, lifetime, output } => {
            let printer = output.printer(&NEW)?;
            checks::reject_token(&principal)?;
            let admin = session.client().await?.admin();
            print_new(printer, &admin.create_token(&principal, lifetime).await?)?;
            checks::token_principal(&admin, &principal).await;
            Ok(())
        }
        Command::List { principal, output } => {
            let printer = output.printer(&TOKEN)?;
            principal.as_deref().map_or(Ok(()), checks::reject_token)?;
            let admin = session.client().await?.admin();
            let tokens = admin.tokens(principal.as_deref()).await?;
            if let Some(principal) = principal.filter(|_| tokens.is_empty()) {
                checks::principal(&admin, &principal).await;
            }
            printer.list(tokens.iter().map(row).collect())
        }
        Command::Rotate { token_id, overlap, lifetime, output } => {
            let printer = output.printer(&NEW)?;
            let token_id = id(&token_id)?;
            let admin = session.client().await?.admin();
            print_new(printer, &admin.rotate_token(&token_id, overlap, lifetime).await?)
        }
        Command::Revoke { token_id, yes } => {
            let token_id = id(&token_id)?;
            confirm(&format!("revoke token {token_id} immediately"), yes)?;
            let admin = session.client().await?.admin();
            let before = checks::credentials_before_change(&admin).await;
            let (revoked, unreached) = admin.revoke_token(&token_id).await?;
            warnings::warn_all(after_removal(
                &before,
                &revoked.principal,
                Removed::Token(&revoked.token_id),
                session.clock.wall(),
            ));
            checks::anonymous_access(&admin).await;
            warnings::of_unreachable(&unreached);
            Ok(())
        }
        Command::Generate => print_secret(Token::random().reveal()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_named_by_its_id_or_by_itself_and_no_secret_is_repeated() {
        let token = Token::random();
        for typed in [token.id().to_string(), format!(" {}\n", token.reveal())] {
            assert_eq!(id(&typed).unwrap(), token.id().to_string());
        }
        assert!(id("billing").unwrap_err().to_string().starts_with("\"billing\" is not a valid token id"));
        let cut = &token.reveal()[..60];
        assert!(!id(cut).unwrap_err().to_string().contains(&cut[..20]));
    }
}
