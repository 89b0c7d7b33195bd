//! `flotilla quota`: rate limits of principals and Kafka client IDs.

use crate::access::checks;
use crate::args::OutputArgument;
use crate::confirm::{ChangeArgs, EFFECT};
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use clap::{Args, Subcommand};
use flotilla_client::admin::Change;
use flotilla_input::access::remaining;
use flotilla_input::quota::{self, Limit};
use flotilla_types::quota::{QuotaChange, QuotaEntity, QuotaLimits};
use serde_json::{Value, json};

/// `flotilla quota`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Set rate limits, which apply per node. Omitted limits keep their values, and are inherited in a new quota
    #[command(after_help = SET_EXAMPLES)]
    Set {
        #[command(flatten)]
        entity: Entity,
        #[command(flatten)]
        limits: Limits,
        #[command(flatten)]
        options: ChangeArgs,
    },
    /// List quotas
    List {
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Remove a quota
    Remove {
        #[command(flatten)]
        entity: Entity,
        #[command(flatten)]
        options: ChangeArgs,
    },
}

const SET_EXAMPLES: &str = "Examples:
  flotilla quota set billing --produce 10MiB --fetch 50MiB
  flotilla quota set '*' --requests 1000
  flotilla quota set reports --produce unlimited --requests inherit
  flotilla quota set --client-id backfill --produce 1MiB";

/// The clients that a quota applies to.
#[derive(Debug, Args)]
pub struct Entity {
    /// Principal of a token or certificate, or '*' for every principal without its own limit
    #[arg(required_unless_present = "client_id")]
    principal: Option<String>,
    /// Client ID of Kafka clients, or '*' for each client ID
    #[arg(long, value_name = "ID", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    client_id: Option<String>,
}

impl From<Entity> for QuotaEntity {
    fn from(Entity { principal, client_id }: Entity) -> Self {
        Self { principal: principal.unwrap_or_default(), client_id: client_id.unwrap_or_default() }
    }
}

/// How much, at least one of them.
#[derive(Clone, Copy, Debug, Args)]
#[group(required = true, multiple = true)]
pub struct Limits {
    /// Maximum bytes produced per second, such as 10MiB, or `inherit` or `unlimited`
    #[arg(long, value_parser = quota::bytes, value_name = "SIZE")]
    produce: Option<Limit>,
    /// Maximum bytes fetched per second, such as 50MiB, or `inherit` or `unlimited`
    #[arg(long, value_parser = quota::bytes, value_name = "SIZE")]
    fetch: Option<Limit>,
    /// Maximum requests per second, or `inherit` or `unlimited`. Each produced batch counts as a request
    #[arg(long, value_name = "N", value_parser = quota::requests)]
    requests: Option<Limit>,
}

pub(crate) const QUOTA: Shape = Shape {
    what: "a quota, which applies per node",
    columns: &[
        Column::new(
            "principal",
            "principal name, or * for every principal without its own limit; empty for a client ID alone",
        ),
        Column::new(
            "produce_bytes_per_second",
            "maximum bytes produced per second; empty if unlimited or inherited",
        ),
        Column::new(
            "fetch_bytes_per_second",
            "maximum bytes fetched per second; empty if unlimited or inherited",
        ),
        Column::new(
            "requests_per_second",
            "maximum requests and produced batches per second; empty if unlimited or inherited",
        ),
        Column::new(
            "client_id",
            "Kafka client ID, or * for each one; empty for all clients of the principal",
        ),
        Column::new("inherited", "limits that come from a less specific quota"),
    ],
};

fn row(entity: &QuotaEntity, limits: QuotaLimits) -> Value {
    let [produce, fetch, requests] = limits.each().map(|limit| limit.filter(|rate| *rate > 0));
    let inherited = quota::NAMES.into_iter().zip(limits.each()).filter(|(_, limit)| limit.is_none());
    json!({
        "principal": entity.principal,
        "produce_bytes_per_second": produce,
        "fetch_bytes_per_second": fetch,
        "requests_per_second": requests,
        "client_id": (!entity.client_id.is_empty()).then_some(&entity.client_id),
        "inherited": inherited.map(|(name, _)| name).collect::<Vec<_>>(),
    })
}

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::Set { entity, limits, options } => {
            let (printer, entity) = (options.output.printer(&QUOTA)?, QuotaEntity::from(entity));
            reject_tokens(&entity)?;
            let given = [limits.produce, limits.fetch, limits.requests];
            let (limits, kept) = (quota::limits(&entity, given), given.map(|limit| limit.is_none()));
            let change = QuotaChange { entity: entity.clone(), limits, kept };
            let admin = session.client().await?.admin();
            let before = checks::before_change("overlapping quotas", admin.quota_entries()).await;
            let stored = before.iter().find(|(other, _)| *other == entity).map(|(_, limits)| *limits);
            let limits = change.apply(stored.unwrap_or_default());
            let changed = options.apply(&admin, &Change::Quota(change)).await?;
            crate::warnings::warn_all(remaining::after_quota_change(&before, &entity, limits));
            if !entity.principal.is_empty() {
                checks::principal(&admin, &entity.principal).await;
                checks::anonymous_access(&admin).await;
            }
            printer.changed(row(&entity, limits), &changed.effects)
        }
        Command::List { output } => {
            let printer = output.printer(&QUOTA)?;
            let quotas = session.client().await?.admin().quota_entries().await?;
            printer.list(quotas.iter().map(|(entity, limits)| row(entity, *limits)).collect())
        }
        Command::Remove { entity, options } => {
            let (printer, entity) = (options.output.printer(&EFFECT)?, QuotaEntity::from(entity));
            let (admin, none) = (session.client().await?.admin(), QuotaLimits::default());
            let before = admin.quota_entries().await?;
            let warn = || crate::warnings::warn_all(remaining::after_quota_change(&before, &entity, none));
            if before.iter().any(|(other, _)| *other == entity) {
                let changed = options
                    .apply(&admin, &Change::Quota(QuotaChange::replacing(entity.clone(), none)))
                    .await?;
                warn();
                return printer.effects(&changed.effects);
            }
            reject_tokens(&entity)?;
            warn();
            if entity.principal.is_empty() {
                return Err(Failed::NotFound(format!("no quota is set for {entity}")));
            }
            checks::principal(&admin, &entity.principal).await;
            Err(Failed::NotFound(format!("no quota is set for principal {entity}")))
        }
    }
}

fn reject_tokens(entity: &QuotaEntity) -> Result<(), Failed> {
    checks::reject_token(&entity.principal)?;
    checks::reject_token(&entity.client_id)
}
