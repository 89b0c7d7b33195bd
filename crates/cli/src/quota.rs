//! `flotilla quota`: how much principals may use a second.

use crate::access::checks;
use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use clap::{Args, Subcommand};
use flotilla_input::access::remaining;
use flotilla_types::Quota;
use flotilla_types::bytesize::ByteSize;
use serde_json::{Value, json};

/// `flotilla quota`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Set a principal's rate limits, which apply per node. Omitted limits are unlimited
    #[command(after_help = SET_EXAMPLES)]
    Set {
        /// Principal of a token or certificate, or '*' for every principal without its own quota
        principal: String,
        #[command(flatten)]
        limits: Limits,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// List quotas
    List {
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Remove a principal's quota
    Remove {
        /// Principal whose quota to remove
        principal: String,
    },
}

const SET_EXAMPLES: &str = "Examples:
  flotilla quota set billing --produce 10MiB --fetch 50MiB
  flotilla quota set '*' --requests 1000";

/// How much, at least one of them.
#[derive(Clone, Copy, Debug, Args)]
#[group(required = true, multiple = true)]
pub struct Limits {
    /// Maximum bytes produced per second, such as 10MiB
    #[arg(long, value_parser = size, value_name = "SIZE")]
    produce: Option<ByteSize>,
    /// Maximum bytes fetched per second, such as 50MiB
    #[arg(long, value_parser = size, value_name = "SIZE")]
    fetch: Option<ByteSize>,
    /// Maximum requests per second. Each produced batch counts as a request
    #[arg(long, value_name = "N", value_parser = flotilla_input::rate::requests)]
    requests: Option<u32>,
}

impl Limits {
    fn quota(self) -> Quota {
        let bytes = |size: Option<ByteSize>| size.map_or(0, |size| size.0);
        Quota {
            produce_bytes: bytes(self.produce),
            fetch_bytes: bytes(self.fetch),
            requests: self.requests.map_or(0, u64::from),
        }
    }
}

fn size(text: &str) -> Result<ByteSize, String> {
    let size = ByteSize(flotilla_input::rate::bytes(text)?);
    if size.0 == 0 {
        Err("expected a size greater than 0; use `flotilla quota remove` to remove a quota".to_owned())
    } else {
        Ok(size)
    }
}

pub(crate) const QUOTA: Shape = Shape {
    what: "a principal's quota, which applies per node",
    columns: &[
        Column::new("principal", "principal name, or * for every principal without its own quota"),
        Column::new("produce_bytes_per_second", "maximum bytes produced per second; empty if unlimited"),
        Column::new("fetch_bytes_per_second", "maximum bytes fetched per second; empty if unlimited"),
        Column::new(
            "requests_per_second",
            "maximum requests and produced batches per second; empty if unlimited",
        ),
    ],
};

fn row(principal: &str, quota: Quota) -> Value {
    let limit = |limit: u64| (limit > 0).then_some(limit);
    json!({
        "principal": principal,
        "produce_bytes_per_second": limit(quota.produce_bytes),
        "fetch_bytes_per_second": limit(quota.fetch_bytes),
        "requests_per_second": limit(quota.requests),
    })
}

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        Command::Set { principal, limits, output } => {
            let printer = output.printer(&QUOTA)?;
            checks::reject_token(&principal)?;
            let admin = session.client().await?.admin();
            let before = checks::before_change("overlapping quotas", admin.quotas()).await;
            admin.set_quota(&principal, limits.quota()).await?;
            crate::warnings::warn_all(remaining::after_quota_change(
                &before,
                &principal,
                Some(limits.quota()),
            ));
            checks::principal(&admin, &principal).await;
            checks::anonymous_access(&admin).await;
            printer.one(row(&principal, limits.quota()))
        }
        Command::List { output } => {
            let printer = output.printer(&QUOTA)?;
            let admin = session.client().await?.admin();
            let quotas = admin.quotas().await?;
            printer.list(quotas.iter().map(|(principal, quota)| row(principal, *quota)).collect())
        }
        Command::Remove { principal } => {
            let admin = session.client().await?.admin();
            let before = admin.quotas().await?;
            let exists = before.iter().any(|(name, _)| *name == principal);
            if exists {
                admin.set_quota(&principal, Quota::default()).await?;
            } else {
                checks::reject_token(&principal)?;
            }
            crate::warnings::warn_all(remaining::after_quota_change(&before, &principal, None));
            if !exists {
                checks::principal(&admin, &principal).await;
                return Err(Failed::NotFound(format!("no quota is set for principal {principal}")));
            }
            Ok(())
        }
    }
}
