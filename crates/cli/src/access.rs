//! `flotilla access`: what principals may do.

pub(crate) mod checks;
mod import;
mod kafka_dump;
pub mod password;

use crate::args::OutputArgument;
use crate::confirm::{ChangeArgs, EFFECT};
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use crate::warnings;
use clap::{Args, Subcommand};
use flotilla_client::admin::Change;
use flotilla_input::access::{principals, remaining, review};
use flotilla_types::access::{Acl, AclChanges, AclOperations, Effect, Verdict};
use flotilla_types::{Permission, ResourcePattern};
use serde_json::{Value, json};

/// `flotilla access`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Grant a principal operations on a resource, in addition to its existing ACLs
    #[command(after_help = GRANT_EXAMPLES)]
    Grant(NewAcl),
    /// Deny a principal operations on a resource, regardless of the ACLs that allow them
    #[command(after_help = DENY_EXAMPLES)]
    Deny(NewAcl),
    /// Revoke a principal's operations on a resource
    ///
    /// A native operation also revokes the similar ones of Kafka: read revokes kafka:read. Prints a warning for each ACL that still allows one of the operations.
    Revoke {
        /// Principal, exactly as it appears in the ACL
        principal: String,
        /// Comma-separated operations to revoke, or 'all'
        #[arg(value_parser = revoked)]
        operations: AclOperations,
        /// Resource, exactly as it appears in the ACL
        #[arg(value_parser = resource)]
        resource: ResourcePattern,
        /// Remove the operations from the deny ACL instead
        #[arg(long)]
        deny: bool,
        #[command(flatten)]
        options: ChangeArgs,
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
        /// Operation: read, write, create, delete, alter, describe, admin, or a permission such as alter_configs
        #[arg(value_parser = operation)]
        operation: Permission,
        /// Resource: cluster, topic:NAME, group:NAME, subject:NAME or transactional_id:NAME
        #[arg(value_parser = resource)]
        resource: ResourcePattern,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// List the ACLs that differ from their meaning in Kafka
    Review {
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Add all ACLs of a file in one commit, or none
    Import {
        /// Output of `flotilla access list -o json`, or '-' for stdin
        file: String,
        /// Remove exactly these operations instead of adding them
        #[arg(long)]
        remove: bool,
        #[command(flatten)]
        options: ChangeArgs,
    },
    /// Manage the passwords of Kafka clients
    #[command(subcommand)]
    Password(password::Command),
}

/// The arguments of `grant` and `deny`.
#[derive(Debug, Args)]
pub struct NewAcl {
    /// Principal of a token, password or certificate, or '*' for all authenticated principals
    principal: String,
    /// Comma-separated operations: read, write, create, delete, alter, describe, admin, or one of Kafka such as kafka:read
    #[arg(value_parser = operations)]
    operations: AclOperations,
    /// Resource: cluster, topic:NAME, group:NAME, subject:NAME or transactional_id:NAME. A trailing '*' matches a prefix
    #[arg(value_parser = resource)]
    resource: ResourcePattern,
    /// Remove the other operations of this ACL in the same commit
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    options: ChangeArgs,
}

const DENY_EXAMPLES: &str = "Examples:
  flotilla access deny billing read topic:orders.secret
  # Deny every operation on every resource
  flotilla access deny contractor admin cluster";

const GRANT_EXAMPLES: &str = "Examples:
  flotilla access grant billing read 'topic:orders.*'
  flotilla access grant billing read group:billing
  flotilla access grant shop write,create 'topic:orders.*'
  # Allow every operation on every resource
  flotilla access grant operations admin cluster";

fn operation(text: &str) -> Result<Permission, String> {
    text.parse()
}

fn operations(text: &str) -> Result<AclOperations, String> {
    let operations: AclOperations = text.parse()?;
    if operations.is_empty() { Err("expected at least one operation".to_owned()) } else { Ok(operations) }
}

fn revoked(text: &str) -> Result<AclOperations, String> {
    if text.eq_ignore_ascii_case("all") { Ok(AclOperations::NATIVE) } else { operations(text) }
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
        Column::new("denied", "denied operations"),
    ],
};

pub(crate) const FINDING: Shape = Shape {
    what: "a problem of an ACL",
    columns: &[
        Column::new("acl", "principal, operations and resource"),
        Column::new("problem", "the permissions that differ"),
        Column::new("remedy", "command that removes the difference"),
    ],
};

/// A deny has its own field, so that a script that reads only `operations` never takes it for an allow.
fn row(acl: &Acl) -> Value {
    let names = |effect: Effect| if acl.effect == effect { acl.operations.names() } else { Vec::new() };
    json!({
        "principal": acl.principal, "operations": names(Effect::Allow), "resource": acl.resource.to_string(),
        "denied": names(Effect::Deny),
    })
}

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::Password(command) => password::run(session, command).await,
        Command::Grant(new) => add(session, new, Effect::Allow).await,
        Command::Deny(new) => add(session, new, Effect::Deny).await,
        Command::Revoke { principal, operations, resource, deny, options } => {
            let effect = if deny { Effect::Deny } else { Effect::Allow };
            revoke(session, Acl { principal, resource, effect, operations }, options).await
        }
        Command::Review { output } => {
            let printer = output.printer(&FINDING)?;
            printer.list(findings(session).await?)
        }
        Command::Import { file, remove, options } => {
            let printer = options.output.printer(&RULE)?;
            let acls = import::read(&file)?;
            let rows: Vec<Value> = acls.iter().map(row).collect();
            let changes = if remove { AclChanges::removing(acls) } else { AclChanges::adding(acls) };
            let admin = session.client().await?.admin();
            let changed = options.apply(&admin, &Change::Acls(changes.clone())).await?;
            warnings::of_unreachable(&changed.unreached_nodes);
            printer.changed_list(rows, &changed.effects)?;
            checks::added(&admin, &changes.add).await;
            Ok(())
        }
        Command::List { principal, output } => {
            let printer = output.printer(&RULE)?;
            principal.as_deref().map_or(Ok(()), checks::reject_token)?;
            let admin = session.client().await?.admin();
            let rules = admin.acls(principal.as_deref()).await?.acls;
            if let Some(principal) = principal.filter(|_| rules.is_empty()) {
                checks::principal(&admin, &principal).await;
            }
            printer.list(rules.iter().map(row).collect())
        }
        Command::Check { principal, operation, resource, output } => {
            let printer = output.printer(&RULE)?;
            checks::reject_token(&principal)?;
            let admin = session.client().await?.admin();
            let denied = format!("{principal} is not authorized to {operation} {resource}");
            let verdict = admin.check_permission(&principal, operation, &resource).await?;
            if verdict == Verdict::NoAcl && operation == Permission::Read {
                checks::dead_letter_sources(&admin, &resource).await;
            }
            match verdict {
                Verdict::Allowed(acl) => printer.one(row(&acl)),
                Verdict::Denied(acl) => {
                    Err(Failed::NotAllowed(format!("{denied}, because of the ACL `{acl}`")))
                }
                Verdict::NoAcl => Err(match principals::misspelling(&principal) {
                    Some(hint) => Failed::NotAllowed(denied).hinted(hint),
                    None => Failed::NotAllowed(denied),
                }),
            }
        }
    }
}

async fn add(session: &Session, new: NewAcl, effect: Effect) -> Result<(), Failed> {
    let NewAcl { principal, operations, resource, replace, options } = new;
    let printer = options.output.printer(&RULE)?;
    checks::reject_token(&principal)?;
    let admin = session.client().await?.admin();
    let acl = Acl { principal, resource, effect, operations };
    let before = checks::acls_before_change(&admin).await;
    let kept = before.iter().find(|existing| !replace && existing.key() == acl.key());
    let others = AclOperations::ALL.without(operations);
    let remove = if replace && !others.is_empty() { vec![acl.with(others)] } else { Vec::new() };
    let changed = options.apply(&admin, &Change::Acls(AclChanges { remove, add: vec![acl.clone()] })).await?;
    warnings::of_unreachable(&changed.unreached_nodes);
    let result = kept.map_or(operations, |kept| kept.operations.and(operations));
    printer.changed(row(&acl.with(result)), &changed.effects)?;
    warnings::warn_all(remaining::after_grant(&before, &acl));
    checks::added(&admin, &[acl]).await;
    Ok(())
}

async fn revoke(session: &Session, acl: Acl, options: ChangeArgs) -> Result<(), Failed> {
    let (printer, admin) = (options.output.printer(&EFFECT)?, session.client().await?.admin());
    let before = admin.acls(None).await?.acls;
    // An ACL that was granted to a token by mistake can be removed.
    if before.iter().all(|existing| existing.principal != acl.principal) {
        checks::reject_token(&acl.principal)?;
    }
    let exists =
        |effect| before.iter().any(|other| other.key() == (acl.principal.as_str(), &acl.resource, effect));
    let change = Change::Acls(AclChanges::removing(vec![acl.with(acl.operations.with_similar())]));
    let changed = if exists(acl.effect) { Some(options.apply(&admin, &change).await?) } else { None };
    warnings::warn_all(remaining::after_revoke(&before, &acl));
    if changed.is_none() {
        if exists(Effect::Deny) {
            warnings::warn("to remove the deny ACL for this resource, add --deny");
        }
        checks::principal(&admin, &acl.principal).await;
    }
    if acl.effect == Effect::Allow {
        checks::dead_letter_access(&admin, &before, &acl).await;
        checks::anonymous_access(&admin).await;
    }
    let kind = if acl.effect == Effect::Deny { "deny ACL" } else { "ACL" };
    let changed = changed
        .ok_or_else(|| Failed::NotFound(format!("{} has no {kind} for {}", acl.principal, acl.resource)))?;
    warnings::of_unreachable(&changed.unreached_nodes);
    printer.effects(&changed.effects)
}

async fn findings(session: &Session) -> Result<Vec<Value>, Failed> {
    let list = session.client().await?.admin().acls(None).await?;
    let differences = list.acls.iter().filter_map(|acl| Some((acl, review::difference_from_kafka(acl)?)));
    let rows = differences.map(|(acl, finding)| {
        json!({"acl": acl.to_string(), "problem": finding.problem, "remedy": finding.remedy})
    });
    Ok(rows.collect())
}
