//! `flotilla cluster balance`.

use super::moves::{MOVE, row};
use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::output::{Column, Shape};
use crate::session::Session;
use crate::warnings::warn;
use clap::{Args, ValueEnum};
use flotilla_client::admin::{Balancer, BalancerUpdate};
use flotilla_types::bytesize::ByteSize;
use flotilla_types::duration;
use serde_json::{Value, json};
use std::time::Duration;

pub(super) const EXAMPLES: &str = "Examples:
  # Show the moves that the balancer would start
  flotilla cluster balance --dry-run
  flotilla cluster balance off
  flotilla cluster balance on --rate 200MiB";

/// `flotilla cluster balance`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// Switch the balancer on or off. Running moves continue
    #[arg(value_enum)]
    state: Option<State>,
    /// Bytes per second that each node receives for all moves and for healing, such as 200MiB. 0 means no limit
    #[arg(long, value_name = "SIZE", value_parser = flotilla_input::rate::bytes)]
    rate: Option<u64>,
    /// List the moves that the balancer would start if it were on, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgument,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum State {
    /// Start moves, and end a pause after a cancellation
    On,
    /// Start no further moves
    Off,
}

pub(crate) const BALANCER: Shape = Shape {
    what: "the balancer's settings",
    columns: &[
        Column::new("enabled", "whether the balancer is switched on"),
        Column::new("paused_for", "how much longer it is paused after a cancelled move"),
        Column::new("rate", "size that each node receives per second, or unlimited"),
        Column::wide("bytes_per_second", "the same in bytes; 0 means no limit"),
    ],
};

/// Runs the command.
pub async fn run(session: &Session, arguments: &Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(if arguments.dry_run { &MOVE } else { &BALANCER })?;
    let admin = session.client().await?.admin();
    let mut update = BalancerUpdate::default();
    (update.enabled, update.bytes_per_second) =
        (arguments.state.map(|state| state == State::On), arguments.rate);
    if arguments.dry_run {
        let plan = admin.update_balancer(update, true).await?;
        plan.warnings.iter().for_each(|warning| warn(warning));
        return printer.list(plan.moves.iter().map(row).collect());
    }
    // Showing the settings requires only `describe`.
    let balancer = if update == BalancerUpdate::default() {
        admin.list_moves().await?.balancer
    } else {
        admin.update_balancer(update, false).await?.balancer
    };
    printer.one(settings_row(&balancer))
}

fn settings_row(balancer: &Balancer) -> Value {
    let rate = match balancer.bytes_per_second {
        0 => "unlimited".to_owned(),
        rate => ByteSize(rate).to_string(),
    };
    let paused_for =
        balancer.paused_for.map(|pause| duration::format(Duration::from_secs(pause.as_secs().max(1))));
    json!({
        "enabled": balancer.is_enabled, "paused_for": paused_for, "rate": rate,
        "bytes_per_second": balancer.bytes_per_second,
    })
}
