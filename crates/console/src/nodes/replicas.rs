//! The partitions that have a replica on one node.

use crate::error::Error;
use crate::listing::{Listing, SortKey};
use crate::node_page::{self, DETAIL, NODE};
use crate::request::Request;
use crate::topic_page::{self, PARTITIONS};
use crate::topics::partitions::replica;
use crate::topics::totals::Health;
use crate::ui::{self, Column};
use flotilla_broker::monitor::TopicStates;
use flotilla_broker::partitions::PartitionState;
use flotilla_types::NodeId;
use flotilla_types::format::size;
use maud::{Markup, Render, html};

const SHOW: &str = "show";
type Filter = fn(&PartitionState, NodeId) -> bool;
const FILTERS: [(&str, &str, Filter); 3] = [
    ("all", "All", |_, _| true),
    ("leaders", "Leaders", |state, node| leader(state) == Some(node)),
    ("unhealthy", "Unhealthy", |state, _| Health::of(state) != Health::Healthy),
];
const KEYS: [SortKey<PartitionState>; 3] = [
    ("partition", |a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition))),
    ("health", |a, b| Health::of(a).cmp(&Health::of(b))),
    ("size", |a, b| a.size_bytes.cmp(&b.size_bytes)),
];

pub(super) fn section(request: &Request, node: NodeId, states: &TopicStates) -> Result<Markup, Error> {
    let listing = Listing::new(request, &KEYS)?;
    let filter = request.params.choice(SHOW, &FILTERS.map(|(name, _, filter)| (name, filter)))?;
    let selected = states.topics.iter().flat_map(|topic| &topic.partitions).filter(|state| {
        state.replicas.iter().any(|member| member.node == node)
            && filter(state, node)
            && listing.matches(|| name(state))
    });
    let (shown, pagination) = listing.page(selected.collect());
    let mut columns = vec![
        listing.sortable(Column::text("Partition"), "partition"),
        listing.sortable(Column::text("Health"), "-health"),
        Column::text("Leader"),
        Column::text("Replicas"),
        listing.sortable(Column::number("Size"), "-size"),
    ];
    columns.extend(node_page::action_column(request));
    let content = if shown.is_empty() {
        ui::empty("No matching partitions", "Partitions appear here if you may describe their topic.")
    } else {
        ui::table("Partitions", &columns, html! { @for state in shown { (row(request, node, state)) } })
    };
    let panel = ui::panel("Partitions", content)
        .actions(listing.filter("Partitions to show", SHOW, &FILTERS.map(|(name, label, _)| (name, label))))
        .footer(html! { (ui::command(&format!("flotilla cluster partitions --node {node}"))) (pagination) });
    Ok(
        html! { (listing.search(DETAIL, "Search partitions", &[NODE, SHOW])) (ui::live("replicas", panel.render())) },
    )
}

fn row(request: &Request, node: NodeId, state: &PartitionState) -> Markup {
    let led_by = match leader(state) {
        Some(other) if other != node => node_page::link(request, other),
        Some(_) => html! { "Node " (node.get()) },
        None => ui::missing(),
    };
    html! {
        tr data-key=(name(state)) {
            th scope="row" { a href=(topic_page::url(PARTITIONS, &state.topic)) { (ui::text(&name(state))) } }
            td { (Health::of(state).badge()) }
            td { (led_by) }
            td { div.inline { @for member in &state.replicas { (replica(member)) } } }
            td.number { @if state.known { (size(state.size_bytes)) } @else { (ui::missing()) } }
            (node_page::action_cell(request, state))
        }
    }
}

fn leader(state: &PartitionState) -> Option<NodeId> {
    state.leader.filter(|_| !state.is_leaderless())
}

fn name(state: &PartitionState) -> String {
    format!("{}/{}", state.topic, state.partition)
}
