//! `flotilla cluster`.

pub(crate) mod balance;
pub(crate) mod move_partition;
pub(crate) mod moves;
pub(crate) mod nodes;
mod partition_name;
pub(crate) mod recover;
pub(crate) mod reset_time;
pub(crate) mod retire;
pub(crate) mod scrub;
pub(crate) mod upgrade;

use crate::args::{OutputArgument, node_id, positive_duration};
use crate::existence::require;
use crate::exit::Failed;
use crate::output::{Column, Output, Printer, Shape};
use crate::partitions::{PARTITION, partition_row};
use crate::session::Session;
use crate::stdout;
use clap::{Args, Subcommand};
use flotilla_client::admin::{Health, HealthStatus};
use flotilla_client::{Client, PartitionFilter};
use flotilla_types::plural::counted;
use flotilla_types::{NodeId, Reason};
use partition_name::PartitionName;
use serde_json::json;
use std::io::IsTerminal;
use std::time::Duration;

/// `flotilla cluster`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Check the health of the cluster (exit code 10 if unhealthy)
    Health(HealthArguments),
    /// List the nodes of the cluster
    ///
    /// The state and load of the nodes require describe on the cluster. They are empty without that permission.
    Nodes(nodes::Arguments),
    /// List partitions with their leaders and replicas
    Partitions {
        /// List only partitions without a leader
        #[arg(long, conflicts_with_all = ["under_replicated", "node"])]
        leaderless: bool,
        /// List only partitions with a missing, unreachable or lagging replica
        #[arg(long, conflicts_with = "node")]
        under_replicated: bool,
        /// List only partitions with a replica on this node
        #[arg(long, value_name = "N", value_parser = node_id())]
        node: Option<u32>,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Transfer the leadership of a partition to another replica
    TransferLeader {
        #[command(flatten)]
        name: PartitionName,
        /// Id of the new leader [default: chosen by the cluster]
        #[arg(long, value_name = "NODE", value_parser = node_id())]
        to: Option<u32>,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Move the replicas of a partition to other nodes
    ///
    /// The partition stays available while it moves, and is then pinned to its nodes. Ctrl-C ends only the progress
    /// display; `flotilla cluster moves --cancel` reverts the move.
    #[command(after_help = move_partition::EXAMPLES)]
    Move(move_partition::Arguments),
    /// List or cancel the moves of replicas
    ///
    /// The list includes healing, and the shards that a drain has yet to move. A cancelled move returns to its previous
    /// nodes. Cancelling one of the balancer's moves pauses the balancer.
    #[command(after_help = moves::EXAMPLES)]
    Moves(moves::Arguments),
    /// Show or change the balancer's state and the rate of moves
    ///
    /// The balancer moves replicas away from nodes that are down and from full disks, spreads them over racks, and evens
    /// out replica counts and bytes.
    #[command(after_help = balance::EXAMPLES)]
    Balance(balance::Arguments),
    /// Show, hold or finalize the feature level during a rolling upgrade
    Upgrade(upgrade::Arguments),
    /// Reset log time to the cluster time after an incorrect clock has advanced it
    ResetTime(reset_time::Arguments),
    /// Verify stored data and repair damaged entries (exit code 10 if damage remains)
    Scrub(scrub::Arguments),
    /// Plan or apply a forced recovery after the loss of a majority (can lose data)
    ///
    /// This is the last resort if the data of the lost nodes cannot be restored. Without --apply, the command changes
    /// nothing: it prints what may be lost, and the command that applies the plan.
    #[command(after_help = recover::EXAMPLES)]
    Recover(recover::Arguments),
    /// Make the cluster read-only and write its last restore point, so that another site can take over
    ///
    /// The command first writes a restore point, and changes nothing if that fails. Once the cluster is read-only, it
    /// completes the last point by itself; run the command again to wait for it.
    #[command(after_help = retire::EXAMPLES)]
    Retire(retire::RetireArguments),
    /// Make a retired cluster writable again
    Resume(retire::ResumeArguments),
}

/// `flotilla cluster health`.
#[derive(Debug, Args)]
pub struct HealthArguments {
    /// Repeat the check every second
    #[arg(long)]
    watch: bool,
    /// Wait until the cluster is healthy
    #[arg(long)]
    exit_when_healthy: bool,
    /// Ignore the groups, schedules and restored topics of applications, for which maintenance need not wait
    #[arg(long)]
    cluster_only: bool,
    /// Stop after this time, with exit code 10 if the cluster is then unhealthy, or degraded with --exit-when-healthy
    #[arg(long, value_parser = positive_duration, value_name = "TIME")]
    timeout: Option<Duration>,
    #[command(flatten)]
    output: OutputArgument,
}

pub(crate) const HEALTH: Shape = Shape {
    what: "a health check (JSON contains the cluster status and its checks)",
    columns: &[
        Column::new("name", "name of the check"),
        Column::new("status", "HEALTHY, DEGRADED or UNHEALTHY"),
        Column::new("detail", "human-readable explanation"),
        Column::wide("partitions", "affected partitions"),
    ],
};

/// How often a watch looks.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    match command {
        // With --exit-when-healthy, an early exit with 0 would report a healthy cluster.
        Command::Health(arguments) if arguments.watch && !arguments.exit_when_healthy => {
            stdout::while_open(health(session, &arguments)).await
        }
        Command::Health(arguments) => health(session, &arguments).await,
        Command::ResetTime(arguments) => reset_time::run(session, &arguments).await,
        Command::Scrub(arguments) => scrub::run(session, &arguments).await,
        Command::Recover(arguments) => recover::run(session, &arguments).await,
        Command::Retire(arguments) => retire::retire(session, &arguments).await,
        Command::Resume(arguments) => retire::resume(session, &arguments).await,
        Command::Upgrade(arguments) => upgrade::run(session, arguments).await,
        Command::Nodes(arguments) => nodes::run(session, &arguments).await,
        Command::Move(arguments) => move_partition::run(session, &arguments).await,
        Command::Moves(arguments) => moves::run(session, &arguments).await,
        Command::Balance(arguments) => balance::run(session, &arguments).await,
        Command::Partitions { leaderless, under_replicated, node, output } => {
            let printer = output.printer(&PARTITION)?;
            let filter = match node {
                Some(node) => PartitionFilter::OnNode(NodeId(node)),
                None if leaderless => PartitionFilter::Leaderless,
                None if under_replicated => PartitionFilter::UnderReplicated,
                None => PartitionFilter::All,
            };
            let admin = session.client().await?.admin();
            let partitions = admin.partitions(filter).await?;
            if let Some(node) = node.filter(|_| partitions.is_empty())
                && let Some(nodes) = require(|| admin.list_nodes()).await?
                && nodes.iter().all(|listed| listed.node.node != NodeId(node))
            {
                return Err(Failed::NotFound(format!("node {node} does not exist")));
            }
            printer.list(partitions.iter().map(partition_row).collect())
        }
        Command::TransferLeader { name, to, output } => {
            let printer = output.printer(&PARTITION)?;
            let (topic, partition) = name.resolve()?;
            let admin = session.client().await?.admin();
            let state = admin.transfer_leadership(&topic, partition, to.map(NodeId)).await?;
            printer.one(partition_row(&state))
        }
    }
}

async fn health(session: &Session, arguments: &HealthArguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&HEALTH)?;
    let begun = session.clock.monotonic();
    let again = arguments.watch || arguments.exit_when_healthy;
    let timeout = arguments.timeout;
    let mut client = None;
    loop {
        let left = timeout.map(|timeout| timeout.saturating_sub(session.clock.monotonic().since(begun)));
        // The last of several checks must have time to complete.
        let limit =
            left.map_or(Duration::MAX, |left| if client.is_some() { left.max(LOOK_EVERY) } else { left });
        let looked = tokio::time::timeout(limit, look(session, &mut client, arguments.cluster_only)).await;
        let late = left.is_some_and(|left| left <= LOOK_EVERY);
        let health = match looked {
            Ok(Ok(health)) => health,
            Ok(Err(error)) if is_misconfigured(&error) => return Err(error),
            // The command may be waiting for a cluster that has just been started.
            Ok(Err(error)) if again && !late => {
                if session.shows_progress() {
                    eprintln!("waiting: {error}");
                }
                tokio::time::sleep(LOOK_EVERY).await;
                continue;
            }
            Ok(Err(error)) if again => return Err(Failed::Unhealthy(error.to_string())),
            Ok(Err(error)) => return Err(error),
            Err(_) => {
                return Err(Failed::Unhealthy(format!(
                    "no response within {:?}",
                    timeout.unwrap_or_default()
                )));
            }
        };
        let healthy = health.status == HealthStatus::Healthy;
        let done = !again || late || (arguments.exit_when_healthy && healthy);
        if done || arguments.watch {
            show(printer, &health)?;
        }
        if done {
            let fine =
                if arguments.exit_when_healthy { healthy } else { health.status != HealthStatus::Unhealthy };
            return if fine { Ok(()) } else { Err(unhealthy(&health)) };
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

fn unhealthy(health: &Health) -> Failed {
    let failed = Failed::Unhealthy(format!("cluster is {}", health.status.name()));
    if !health.is_isolated() {
        return failed;
    }
    let hint =
        "no node that responded reaches a majority; start the nodes that are down, or repair the network";
    failed.hinted(hint.to_owned())
}

/// Whether the command's own settings cause the error, so that waiting cannot help.
fn is_misconfigured(failed: &Failed) -> bool {
    match failed {
        Failed::Cluster(error) => error.reason() == Some(Reason::InvalidArgument),
        _ => true,
    }
}

async fn look(session: &Session, client: &mut Option<Client>, cluster_only: bool) -> Result<Health, Failed> {
    let known = match client.take() {
        Some(known) => known,
        None => session.client().await?,
    };
    let admin = client.insert(known).admin();
    Ok(if cluster_only { admin.cluster_health().await } else { admin.health().await }?)
}

fn show(printer: Printer, health: &Health) -> Result<(), Failed> {
    // Scripts may read the rows, so only a terminal gets the summary.
    let folds = printer.format == Output::Table && std::io::stdout().is_terminal();
    let (passed, shown): (Vec<_>, Vec<_>) =
        health.checks.iter().partition(|check| folds && check.status == HealthStatus::Healthy);
    let checks = shown.iter().map(|check| {
        let partitions = check.partitions.iter().map(|(t, p)| json!({ "topic": t, "partition": p }));
        json!({
            "name": check.name, "status": check.status.name(), "detail": check.detail,
            "partitions": partitions.collect::<Vec<_>>(),
        })
    });
    let status = health.status.name();
    if shown.is_empty() && folds {
        stdout::print_result(&format!("{status}\n"))?;
    } else {
        printer.status(status, json!({ "status": status }), "checks", checks.collect())?;
    }
    if passed.is_empty() {
        return Ok(());
    }
    stdout::print_result(&format!("{} passed; -o wide lists them\n", counted(passed.len(), "check")))
}
