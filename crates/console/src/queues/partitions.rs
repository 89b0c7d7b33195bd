//! The table of a queue group's partitions.

use super::depth::{STATES, bar, by_state};
use crate::error::{Error, read_message};
use crate::listing::{Listing, SortKey};
use crate::request::Request;
use crate::ui::{self, Column, Tone};
use crate::{partial, topic_page};
use flotilla_broker::queue::{Depth, PartitionStats, QueueGroup};
use flotilla_types::shell;
use maud::{Markup, Render, html};

const KEYS: [SortKey<PartitionStats>; 3] = [
    ("partition", |a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition))),
    ("depth", |a, b| depth(a).total().cmp(&depth(b).total())),
    ("age", |a, b| depth(a).oldest_age.cmp(&depth(b).oldest_age)),
];
/// The states after these get a column only while they have records.
const COMMON_STATES: usize = 4;

pub(super) fn panel(request: &Request, group: &QueueGroup) -> Result<Markup, Error> {
    let listing = Listing::new(request, &KEYS)?;
    let (shown, pagination) = listing.page(group.partitions.iter().collect());
    let scale = group.partitions.iter().map(|stats| depth(stats).total()).max().unwrap_or(0);
    let is_used = |state: usize| shown.iter().any(|stats| counts(stats)[state] > 0);
    let states: Vec<usize> =
        (0..STATES.len()).filter(|&state| state < COMMON_STATES || is_used(state)).collect();
    let mut columns = vec![
        listing.sortable(Column::text("Partition"), "partition"),
        listing.sortable(Column::number("Depth"), "-depth"),
    ];
    columns.extend(states.iter().map(|&state| Column::number(STATES[state].0)));
    columns.extend([listing.sortable(Column::number("Oldest"), "-age"), Column::number("Workers")]);
    let table = ui::table(
        "Partitions",
        &columns,
        html! { @for stats in &shown { (row(request, stats, &states, scale)) } },
    );
    let options = [("--group", Some(group.group.as_str())), ("--by", Some("partition"))];
    let footer = html! { (ui::command(&shell::command("queue stats", &[], &options))) (pagination) };
    Ok(ui::panel("Partitions", table).footer(footer).render())
}

fn depth(stats: &PartitionStats) -> Depth {
    stats.summary.as_ref().map(|summary| summary.depth).unwrap_or_default()
}

fn counts(stats: &PartitionStats) -> [u64; 6] {
    stats.summary.as_ref().map(by_state).unwrap_or_default()
}

fn row(request: &Request, stats: &PartitionStats, states: &[usize], scale: u64) -> Markup {
    let (name, counts) = (format!("{}/{}", stats.topic, stats.partition), counts(stats));
    html! {
        tr data-key=(name) {
            th scope="row" { (topic_page::partition_link(request, &stats.topic, stats.partition)) }
            @match &stats.summary {
                Ok(summary) => {
                    td.number.depth-cell { div { (bar(counts, scale)) (ui::number(summary.depth.total())) } }
                    @for &state in states { td.number.muted[counts[state] == 0] { (ui::number(counts[state])) } }
                    td.number { (partial::age(summary.depth.oldest_age, false)) }
                    td.number { (summary.workers) }
                }
                Err(failure) => {
                    td.wrap.muted colspan=(states.len() + 3) { (ui::badge(Tone::Danger, "Unavailable")) " " (ui::text(&read_message(failure))) }
                }
            }
        }
    }
}
