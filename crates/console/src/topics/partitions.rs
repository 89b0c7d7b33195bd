//! The partitions of a topic: leaders, replicas, offsets and sizes.

use super::totals::{Health, Totals, at_most, records};
use crate::error::Error;
use crate::listing::{Listing, SortKey};
use crate::node_page;
use crate::request::Request;
use crate::response::Response;
use crate::topic_page::{self, PARTITIONS, RECORDS};
use crate::ui::{self, Column, Tone};
use flotilla_broker::partitions::{PartitionState, Replica, Role};
use flotilla_types::format::{elapsed, size};
use flotilla_types::{Permission, shell};
use maud::{Markup, html};

const SHOW: &str = "show";
const KEYS: [SortKey<PartitionState>; 5] = [
    ("partition", |a, b| a.partition.cmp(&b.partition)),
    ("health", |a, b| Health::of(a).cmp(&Health::of(b))),
    ("leader", |a, b| a.leader.cmp(&b.leader)),
    ("records", |a, b| records(a).cmp(&records(b))),
    ("size", |a, b| a.size_bytes.cmp(&b.size_bytes)),
];

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let topic = topic_page::load(request)?;
    let listing = Listing::new(request, &KEYS)?;
    let shows_all = request.params.choice(SHOW, &[("all", true), ("unhealthy", false)])?;
    let states = request.broker.topic_states(&request.context).await?;
    let state = states.topics.iter().find(|state| state.route.id == topic.id);
    let partitions = state.map(|state| state.partitions.as_slice()).unwrap_or_default();
    let totals = Totals::of(state);
    let selected = partitions.iter().filter(|state| shows_all || Health::of(state) != Health::Healthy);
    let (shown, pagination) = listing.page(selected.collect());
    let content = if shown.is_empty() {
        ui::empty("No unhealthy partitions", "Every partition has a leader, and its replicas are in sync.")
    } else {
        let may_read = topic_page::may(request, Permission::Read, &topic.name);
        let columns: Vec<Column> =
            columns(&listing).into_iter().chain(node_page::action_column(request)).collect();
        let is_compacted = topic.resolved.cleanup.is_compacted();
        let rows = html! { @for state in shown { (row(request, state, may_read, is_compacted)) } };
        ui::table("Partitions", &columns, rows)
    };
    let command = shell::command("topic describe", &[topic.name.as_str()], &[("--partitions", None)]);
    let panel = ui::panel("Partitions", content)
        .actions(listing.filter("Partitions to show", SHOW, &[("all", "All"), ("unhealthy", "Unhealthy")]))
        .footer(html! { (ui::command(&command)) (pagination) });
    let body = html! { (ui::stats(totals.figures())) (totals.warning(&states.missing)) (panel) };
    Ok(topic_page::page(request, &topic, PARTITIONS, ui::live("partitions", body)).into())
}

fn columns(listing: &Listing<'_, PartitionState>) -> [Column; 8] {
    [
        listing.sortable(Column::text("Partition"), "partition"),
        listing.sortable(Column::text("Health"), "-health"),
        listing.sortable(Column::text("Leader"), "leader"),
        Column::text("Replicas"),
        Column::number("Start offset"),
        Column::number("End offset"),
        listing.sortable(Column::number("Records"), "-records"),
        listing.sortable(Column::number("Size"), "-size"),
    ]
}

fn row(request: &Request, state: &PartitionState, may_read: bool, is_compacted: bool) -> Markup {
    let number = state.partition.get();
    let known = |value: String| html! { @if state.known { (value) } @else { (ui::missing()) } };
    html! {
        tr data-key=(number) {
            th scope="row" {
                @if may_read {
                    a href=(topic_page::url(RECORDS, &state.topic).with("partition", number)) { "Partition " (number) }
                } @else { "Partition " (number) }
            }
            td { (Health::of(state).badge()) }
            td {
                @if let Some(leader) = state.leader.filter(|_| !state.is_leaderless()) { (node_page::link(request, leader)) }
                @else { (ui::missing()) }
            }
            td { div.inline { @for member in &state.replicas { (replica(member)) } } }
            td.number { (known(state.log_start.to_string())) }
            td.number {
                (known(state.high_watermark.to_string()))
                @if state.last_stable < state.high_watermark {
                    div.detail { a href=(crate::transactions::of_topic(&state.topic)) { "open transaction" } " at " (state.last_stable.get()) }
                }
            }
            td.number {
                @if is_compacted && state.known && records(state) > 0 { (at_most(records(state))) }
                @else { (known(ui::number(records(state)))) }
            }
            td.number { (known(size(state.size_bytes))) }
            (node_page::action_cell(request, state))
        }
    }
}

/// The node's ID, and the reason if the replica is not in sync.
pub(crate) fn replica(replica: &Replica) -> Markup {
    let (tone, state) = match replica.role {
        _ if !replica.online => (Tone::Danger, "offline".to_owned()),
        Role::Missing => (Tone::Warning, "missing".to_owned()),
        Role::Learner => (Tone::Info, "copying".to_owned()),
        _ if !replica.is_in_sync() => {
            (Tone::Warning, format!("behind by {}", elapsed(replica.lag.as_nanos() as i128)))
        }
        Role::Leader | Role::Follower => return ui::tag(replica.node.get()),
    };
    ui::badge(tone, &format!("{} {state}", replica.node))
}
