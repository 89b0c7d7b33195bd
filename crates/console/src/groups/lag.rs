//! The table of a consumer group's partitions: owners, offsets and lag.

use super::consumer::{self, Partition, member_name};
use crate::error::Error;
use crate::group_page::{self, DETAIL, GROUP, LAG};
use crate::listing::{Listing, SortKey};
use crate::request::Request;
use crate::response::Response;
use crate::ui::{self, Column, Tone};
use crate::{partial, topic_page};
use flotilla_broker::AnyGroup;
use flotilla_broker::groups::{Group, Position};
use flotilla_types::{Permission, shell};
use maud::{Markup, html};

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    Ok(match group_page::load(request).await? {
        AnyGroup::Consumer(group) => {
            group_page::consumer_page(request, &group, LAG, body(request, &group)?).into()
        }
        AnyGroup::Queue(queue) => Response::Redirect(group_page::url(DETAIL, &queue.group)),
    })
}

fn body(request: &Request, group: &Group) -> Result<Markup, Error> {
    let keys: [SortKey<Partition<'_>>; 4] = [
        ("partition", |a, b| {
            (&a.position.topic, a.position.partition).cmp(&(&b.position.topic, b.position.partition))
        }),
        ("lag", |a, b| a.position.lag.cmp(&b.position.lag)),
        ("time", |a, b| a.position.time_lag.cmp(&b.position.time_lag)),
        ("owner", |a, b| a.owner.map(member_name).cmp(&b.owner.map(member_name))),
    ];
    let listing = Listing::new(request, &keys)?;
    let partitions = consumer::partitions(group);
    let (shown, pagination) =
        listing.page(partitions.iter().filter(|row| listing.matches(|| search_text(row))).collect());
    let most = group.positions.iter().filter_map(|position| position.lag).max().unwrap_or(0);
    let columns = [
        listing.sortable(Column::text("Partition"), "partition"),
        listing.sortable(Column::number("Lag"), "-lag"),
        listing.sortable(Column::number("Time lag"), "-time"),
        Column::number("Committed"),
        Column::number("End offset"),
        Column::number("Next record"),
        listing.sortable(Column::text("Owner"), "owner"),
    ];
    let content = if partitions.is_empty() {
        ui::empty(
            "No partitions",
            "The group has no committed offsets, and no member subscribes to an existing topic.",
        )
    } else if shown.is_empty() {
        ui::empty(
            "No matching partitions",
            html! { a href=(group_page::url(LAG, &group.id)) { "Show all partitions" } },
        )
    } else {
        ui::table(
            "Partitions",
            &columns,
            html! { @for partition in shown { (row(request, partition, most)) } },
        )
    };
    let command = shell::command("group lag", &[group.id.as_str()], &[]);
    let panel = ui::panel("Partitions", content).footer(html! { (ui::command(&command)) (pagination) });
    Ok(html! {
        (ui::live("summary", consumer::summary(group)))
        (listing.search(LAG, "Search partitions and owners", &[GROUP]))
        (ui::live("partitions", html! { (panel) }))
    })
}

fn search_text(partition: &Partition<'_>) -> String {
    let [owner, target] =
        [partition.owner, partition.target].map(|member| member.map_or("", |member| member.id.as_str()));
    format!("{} {} {owner} {target}", partition.name(), partition.ownership())
}

fn row(request: &Request, partition: &Partition<'_>, most: u64) -> Markup {
    let (position, name) = (partition.position, partition.name());
    let offset =
        |offset: Option<u64>| html! { @if let Some(offset) = offset { (offset) } @else { (ui::missing()) } };
    let lost = consumer::lost(position);
    html! {
        tr data-key=(name) {
            th scope="row" { (topic_page::partition_link(request, &position.topic, position.partition)) }
            td.number.lag {
                @if let Some(lag) = position.lag {
                    (ui::meter("Share of the largest lag", lag as f64 / most as f64, Tone::Neutral, ui::number(lag)))
                } @else { (ui::badge(Tone::Danger, "Unavailable")) }
            }
            td.number { (partial::age(position.time_lag, false)) }
            td.number {
                @if lost > 0 { (ui::badge(Tone::Danger, &format!("{} lost", ui::number(lost)))) " " }
                (offset(position.committed))
            }
            td.number { (offset(position.end)) }
            td.number { (next_record(request, position)) }
            td {
                @if let Some(owner) = partition.owner {
                    (member_name(owner))
                    @if partition.is_moving() { " " (ui::badge(Tone::Warning, "Revoking")) }
                } @else { span.muted { "Unassigned" } }
                @if let Some(target) = partition.target.filter(|_| partition.is_moving()) {
                    div.detail { "awaited by " (member_name(target)) }
                }
            }
        }
    }
}

/// Links to the records from this offset on, because the record at the offset may be aborted.
fn next_record(request: &Request, position: &Position) -> Markup {
    let Some(offset) = consumer::next_offset(position).filter(|_| position.lag != Some(0)) else {
        return ui::missing();
    };
    let url = topic_page::url(topic_page::RECORDS, &position.topic)
        .with("partition", position.partition)
        .with("offset", offset);
    html! { @if topic_page::may(request, Permission::Read, &position.topic) { a href=(url) { (offset) } } @else { (offset) } }
}
