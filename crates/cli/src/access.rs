//! `flotilla access`: what principals may do.

pub(crate) mod checks;
mod kafka_dump;
pub mod password;

use crate::args::OutputArgument;
use crate::exit::{Failed, is_not_found};
use crate::output::{Column, Shape};
use crate::session::Session;
use crate::warnings;
use clap::Subcommand;
use flotilla_client::admin::AccessRule;
use flotilla_input::access::principals;
use flotilla_types::{Operation, Operations, ResourcePattern};
use serde_json::{Value, json};

/// `flotilla access`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Grant a principal operations on a resource, in addition to its existing ACLs
    #[command(after_help = GRANT_EXAMPLES)]
    Grant {
        /// Principal of a token, password or certificate, or '*' for all authenticated principals
        principal: String,
        /// Comma-separated operations: read, write, create, delete, alter, describe, admin
        #[arg(value_parser = operations)]
        operations: Operations,
        /// Resource: cluster, topic:NAME, group:NAME, subject:NAME or transactional_id:NAME. A trailing '*' matches a prefix
        #[arg(value_parser = resource)]
        resource: ResourcePattern,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Revoke a principal's operations on a resource
    ///
    /// Prints a warning for each ACL that still allows one of the operations.
    Revoke {
        /// Principal, exactly as it appears in the ACL
        principal: String,
        /// Comma-separated operations to revoke, or 'all'
        #[arg(value_parser = revoked)]
        operations: Operations,
        /// Resource, exactly as it appears in the ACL
        #[arg(value_parser = resource)]
        resource: ResourcePattern,
    },
    /// List ACLs
    List {
        /// List only the ACLs of this principal
        #[arg(long, value_name = "NAME")]
        principal: Option<String>,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Check whether an operation is allowed and print the matching ACL (exit code 4 if denied)
    Check {
        /// Principal to check
        principal: String,
        /// Operation: read, write, create, delete, alter, describe or admin
        #[arg(value_parser = operation)]
        operation: Operation,
        /// Resource: cluster, topic:NAME, group:NAME, subject:NAME or transactional_id:NAME
        #[arg(value_parser = resource)]
        resource: ResourcePattern,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Manage the passwords of Kafka clients
    #[command(subcommand)]
    Password(password::Command),
}

const GRANT_EXAMPLES: &str = "Examples:
  flotilla access grant billing read 'topic:orders.*'
  flotilla access grant billing read group:billing
  flotilla access grant shop write,create 'topic:orders.*'
  # Allow every operation on every resource
  flotilla access grant operations admin cluster";

fn operation(text: &str) -> Result<Operation, String> {
    text.parse()
}

fn operations(text: &str) -> Result<Operations, String> {
    let operations: Operations = text.parse()?;
    if operations.is_empty() { Err("expected at least one operation".to_owned()) } else { Ok(operations) }
}

fn revoked(text: &str) -> Result<Operations, String> {
    if text.eq_ignore_ascii_case("all") { Ok(Operation::ALL.into_iter().collect()) } else { operations(text) }
}

fn resource(text: &str) -> Result<ResourcePattern, String> {
    text.parse()
}

pub(crate) const RULE: Shape = Shape {
    what: "an ACL",
    columns: &[
        Column::new("principal", "principal name, or * for all authenticated principals"),
        Column::new("operations", "allowed operations"),
        Column::new("resource", "resource or resource prefix that the ACL applies to"),
    ],
};

fn row(rule: &AccessRule) -> Value {
    let operations: Vec<&str> = rule.operations.each().map(Operation::name).collect();
    json!({
        "principal": rule.principal, "operations": operations, "resource": rule.resource.to_string(),
    })
}

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::Password(command) => password::run(session, command).await,
        Command::Grant { principal, operations, resource, output } => {
            let printer = output.printer(&RULE)?;
            checks::reject_token(&principal)?;
            let admin = session.client().await?.admin();
            let rule = AccessRule { principal, resource, operations };
            printer.one(row(&admin.grant(&rule).await?))?;
            checks::principal(&admin, &rule.principal).await;
            checks::resource(&admin, &rule).await;
            Ok(())
        }
        Command::Revoke { principal, operations, resource } => {
            let admin = session.client().await?.admin();
            let rule = AccessRule { principal, resource, operations };
            let before = checks::before_change("remaining ACLs", admin.access_rules(None)).await;
            // An ACL that was granted to a token by mistake can be removed.
            if before.iter().all(|existing| existing.principal != rule.principal) {
                checks::reject_token(&rule.principal)?;
            }
            let result = admin.revoke(&rule).await;
            if result.as_ref().err().is_none_or(is_not_found) {
                checks::remaining_acls(&before, &rule);
                if result.is_err() {
                    checks::principal(&admin, &rule.principal).await;
                }
                checks::anonymous_access(&admin).await;
            }
            warnings::of_unreachable(&result?);
            Ok(())
        }
        Command::List { principal, output } => {
            let printer = output.printer(&RULE)?;
            principal.as_deref().map_or(Ok(()), checks::reject_token)?;
            let admin = session.client().await?.admin();
            let rules = admin.access_rules(principal.as_deref()).await?;
            if let Some(principal) = principal.filter(|_| rules.is_empty()) {
                checks::principal(&admin, &principal).await;
            }
            printer.list(rules.iter().map(row).collect())
        }
        Command::Check { principal, operation, resource, output } => {
            let printer = output.printer(&RULE)?;
            checks::reject_token(&principal)?;
            let admin = session.client().await?.admin();
            match admin.check_access(&principal, operation, &resource).await? {
                Some(rule) => printer.one(row(&rule)),
                None => {
                    let denied = Failed::NotAllowed(format!(
                        "{principal} is not authorized to {operation} {resource}"
                    ));
                    Err(match principals::misspelling(&principal) {
                        Some(hint) => denied.hinted(hint),
                        None => denied,
                    })
                }
            }
        }
    }
}
