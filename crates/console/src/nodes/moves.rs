//! The replica moves in progress.

use crate::cancel_move::CancelMove;
use crate::error::Error;
use crate::ui::{self, Column, Tone};
use flotilla_broker::admin;
use flotilla_broker::membership::{MoveCause, MoveDescription, MoveList};
use flotilla_types::NodeId;
use flotilla_types::format::{elapsed, size};
use flotilla_types::plural::counted;
use maud::{Markup, Render, html};

const MOVES_SHOWN: usize = 20;
/// The last column is omitted if the user cannot cancel moves.
const COLUMNS: [Column; 6] = [
    Column::text("Partition"),
    Column::text("Progress"),
    Column::text("Nodes"),
    Column::text("Cause"),
    Column::text("Status"),
    Column::number("Action"),
];

pub(crate) fn panel(list: Result<&MoveList, &admin::Error>, may_cancel: bool) -> Markup {
    let panel = |body: Markup| ui::panel("Replica moves", body).footer(ui::command("flotilla cluster moves"));
    let list = match list {
        Ok(list) => list,
        Err(error) => return panel(Error::of_read(error).render()).render(),
    };
    if list.moves.is_empty() {
        let balancer = match (list.balancer.is_enabled, list.balancer.paused_for) {
            (false, _) => "off",
            (true, Some(_)) => "paused",
            (true, None) => "on",
        };
        return panel(html! { p.muted { "No replicas are moving. The balancer is " (balancer) "." } })
            .render();
    }
    let rows = html! { @for shard in list.moves.iter().take(MOVES_SHOWN) { (row(shard, may_cancel)) } };
    let note = html! {
        @if list.moves.len() > MOVES_SHOWN { "First " (MOVES_SHOWN) " of " }
        (counted(list.total, "move")) ", " (size(list.remaining_bytes)) " left to copy"
    };
    let columns = &COLUMNS[..COLUMNS.len() - usize::from(!may_cancel)];
    panel(ui::table("Replica moves", columns, rows)).note(note).render()
}

/// The moves of a dry run.
pub(super) fn planned(moves: &[MoveDescription]) -> Markup {
    let columns =
        [Column::text("Partition"), Column::text("Nodes"), Column::text("Cause"), Column::number("Size")];
    let rows = html! {
        @for shard in moves.iter().take(MOVES_SHOWN) {
            tr {
                th scope="row" { (ui::text(&shard_name(shard))) }
                td { span.muted { (node_list(&shard.from)) " → " } (node_list(&shard.to)) }
                td { (ui::tag(cause(shard.cause))) }
                td.number { (size(shard.bytes)) }
            }
        }
    };
    html! {
        (ui::table("Planned moves", &columns, rows))
        @if moves.len() > MOVES_SHOWN { p { "The table shows the first " (MOVES_SHOWN) "." } }
    }
}

fn shard_name(shard: &MoveDescription) -> String {
    match &shard.partition {
        Some((topic, partition)) => format!("{topic}/{partition}"),
        None => format!("coordinator {}", shard.shard),
    }
}

fn row(shard: &MoveDescription, may_cancel: bool) -> Markup {
    let name = shard_name(shard);
    let fraction = shard.copied_bytes as f64 / shard.bytes as f64;
    let copied = format!("{} of {}", size(shard.copied_bytes), size(shard.bytes));
    html! {
        tr data-key=(name) {
            th scope="row" { (ui::text(&name)) }
            td {
                @if shard.bytes > 0 { (ui::meter(&format!("Progress of {name}"), fraction, Tone::Info, &copied)) }
                @else { (ui::missing()) }
            }
            td { span.muted { (node_list(&shard.from)) " → " } (node_list(&shard.to)) }
            td { (ui::tag(cause(shard.cause))) }
            td.wrap { (ui::text(&status(shard))) }
            @if may_cancel {
                td.number {
                    @if let Some((topic, partition)) = shard.partition.as_ref().filter(|_| is_cancellable(shard.cause)) {
                        a href=(CancelMove::url(topic, *partition)) aria-label={ "Cancel the move of " (name) } { "Cancel" }
                    }
                }
            }
        }
    }
}

fn status(shard: &MoveDescription) -> String {
    match (&shard.waiting, shard.time_left()) {
        (Some(reason), _) => reason.clone(),
        (None, Some(left)) => {
            format!("{}/s, {} left", size(shard.bytes_per_second), elapsed(left.as_nanos() as i128))
        }
        (None, None) => "in progress".to_owned(),
    }
}

fn node_list(nodes: &[NodeId]) -> String {
    let ids: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    if ids.is_empty() { "none".to_owned() } else { ids.join(", ") }
}

fn is_cancellable(cause: MoveCause) -> bool {
    !matches!(cause, MoveCause::Drain | MoveCause::ReplicationFactor | MoveCause::Cancel | MoveCause::Healing)
}

fn cause(cause: MoveCause) -> &'static str {
    match cause {
        MoveCause::ReplicationFactor => "replication factor",
        MoveCause::Cancel => "cancelled",
        MoveCause::NodeDown => "node down",
        MoveCause::DiskUsage => "disk usage",
        other => other.name(),
    }
}
