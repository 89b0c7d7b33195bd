//! `flotilla txn`: open transactions by age, what one holds, and how to abort one.

use crate::args::OutputArgument;
use crate::confirm::confirm;
use crate::existence::require_topics;
use crate::exit::Failed;
use crate::filter::{self, DurationCondition};
use crate::output::{Column, Shape, timestamp};
use crate::session::Session;
use clap::Subcommand;
use flotilla_client::Error;
use flotilla_client::transactions::admin::{TransactionDetails, TransactionState, TransactionStatus};
use flotilla_types::{Reason, TimestampMs, duration as durations};
use serde_json::{Value, json};

/// `flotilla txn`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List transactional ids with their current or last transaction
    #[command(after_help = LIST_EXAMPLES)]
    List {
        /// List only transactions in this state: empty, ongoing, prepare_commit, prepare_abort, complete_commit or
        /// complete_abort
        #[arg(long, value_name = "STATE")]
        state: Option<String>,
        /// List only transactions with records in this topic
        #[arg(long, add = crate::completion::topics())]
        topic: Option<String>,
        /// List only open transactions whose age matches a condition, such as '>5m'
        #[arg(long, value_parser = DurationCondition::parse, value_name = "'>TIME'")]
        age: Option<DurationCondition>,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Describe a transactional id and its current or last transaction
    Describe {
        /// Transactional id
        transactional_id: String,
        #[command(flatten)]
        output: OutputArgument,
    },
    /// Abort an open transaction
    ///
    /// The producer receives TRANSACTION_ABORTABLE and can continue with a new transaction.
    Abort {
        /// Transactional id
        transactional_id: String,
        /// Abort only the transaction of this producer epoch [default: the one that is open when the command starts]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
        epoch: Option<i64>,
        /// Do not prompt for confirmation
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        output: OutputArgument,
    },
}

const LIST_EXAMPLES: &str = "Examples:
  # Find long-running transactions that block read-committed consumers
  flotilla txn list --age '>5m'
  # List all open transactions
  flotilla txn list --state ongoing -o json";

pub(crate) const TRANSACTION: Shape = Shape {
    what: "a transactional id with its current or last transaction",
    columns: &[
        Column::new("transactional_id", "transactional id"),
        Column::new(
            "state",
            "EMPTY, ONGOING, PREPARE_COMMIT, PREPARE_ABORT, COMPLETE_COMMIT or COMPLETE_ABORT",
        ),
        Column::new("age", "age of the open transaction; empty if none is open"),
        Column::new("partitions", "partitions that the transaction has written to or settled records in"),
        Column::new("group_ids", "groups whose offsets are part of the transaction"),
        Column::wide("start_time", "start time of the transaction"),
        Column::wide("timeout", "time after which the coordinator aborts the transaction"),
        Column::wide("producer_id", "id of the current producer"),
        Column::wide("producer_epoch", "epoch of the current producer"),
        Column::wide("coordinator_node_id", "node id of the transaction coordinator"),
        Column::wide("queue_group_ids", "queue groups with settlements in the open transaction"),
        Column::wide("settlements", "queue settlements that take effect on commit"),
        Column::wide("unconfirmed_settlements", "queue settlements that are in progress or have failed"),
    ],
};

/// Runs the command.
pub async fn run(session: &Session, command: Command) -> Result<(), Failed> {
    let (Command::List { output, .. } | Command::Describe { output, .. } | Command::Abort { output, .. }) =
        &command;
    let printer = output.printer(&TRANSACTION)?;
    let admin = session.client().await?.admin();
    let row = |(status, details): &(TransactionStatus, TransactionDetails)| {
        row(status, details, session.clock.wall())
    };
    match command {
        Command::List { state, topic, age, .. } => {
            let filter = filter::expression(state.as_deref(), topic.as_deref(), "age", age);
            let found = admin.transactions_with_details(&filter).await?;
            if found.is_empty() {
                require_topics(&admin, &topic).await?;
            }
            let now = session.clock.wall();
            let old = |(status, _): &&(TransactionStatus, TransactionDetails)| {
                age.is_none_or(|bound| status.age(now).is_some_and(|age| bound.holds(age)))
            };
            printer.list(found.iter().filter(old).map(row).collect())
        }
        Command::Describe { transactional_id, .. } => {
            printer.one(row(&admin.transaction_with_details(&transactional_id).await?))
        }
        Command::Abort { transactional_id, epoch, yes, .. } => {
            let aborted = if yes && epoch.is_none() {
                admin.abort_transaction(&transactional_id).await?
            } else {
                let found = admin.transaction(&transactional_id).await?;
                let epoch = epoch.unwrap_or(found.producer_epoch);
                // Without this check, the abort could affect a transaction that starts during the prompt.
                if (found.state, found.producer_epoch) != (TransactionState::Ongoing, epoch) {
                    let message =
                        format!("the transaction of {transactional_id} in epoch {epoch} is not open");
                    return Err(Error::fatal(Reason::InvalidTxnState, message).into());
                }
                confirm(&format!("abort the open transaction of {transactional_id} in epoch {epoch}"), yes)?;
                admin.abort_transaction_in_epoch(&transactional_id, found.producer_id, epoch).await?
            };
            printer.one(row(&(aborted, TransactionDetails::default())))
        }
    }
}

fn row(status: &TransactionStatus, details: &TransactionDetails, now: TimestampMs) -> Value {
    let partitions = status.partitions.iter().map(|(topic, partition)| format!("{topic}/{partition}"));
    json!({
        "transactional_id": status.transactional_id,
        "state": status.state.name(),
        "age": status.age(now).map(durations::format_age),
        "partitions": partitions.collect::<Vec<_>>(),
        "group_ids": status.groups,
        "start_time": timestamp(status.started_at),
        "timeout": status.timeout.map(durations::format),
        "producer_id": status.producer_id.to_string(),
        "producer_epoch": status.producer_epoch,
        "coordinator_node_id": status.coordinator,
        "queue_group_ids": details.settlements.iter().map(|group| &group.group_id).collect::<Vec<_>>(),
        "settlements": details.settlements.iter().map(|group| group.accepted).sum::<u64>(),
        "unconfirmed_settlements": details.settlements.iter().map(|group| group.unconfirmed).sum::<u64>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn only_what_is_open_has_an_age() {
        let open = TransactionStatus {
            transactional_id: "transfers-1".to_owned(),
            producer_id: 7,
            producer_epoch: 3,
            state: TransactionState::Ongoing,
            started_at: Some(1_000),
            timeout: Some(Duration::from_secs(60)),
            partitions: vec![("orders".to_owned(), flotilla_types::PartitionId(2))],
            groups: Vec::new(),
            coordinator: Some(flotilla_types::NodeId(2)),
        };
        let printed = row(&open, &TransactionDetails::default(), 301_000);
        assert_eq!((&printed["age"], &printed["partitions"]), (&json!("5m"), &json!(["orders/2"])));
        for column in TRANSACTION.columns {
            assert!(printed.get(column.field).is_some(), "{} is missing", column.field);
        }
        let ended = TransactionStatus { state: TransactionState::CompleteCommit, ..open };
        assert_eq!(row(&ended, &TransactionDetails::default(), 301_000)["age"], Value::Null);
    }
}
