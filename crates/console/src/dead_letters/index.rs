//! The list of the queues that have dead letters.

use crate::error::Error;
use crate::group_page::{self, DEAD_LETTERS};
use crate::listing::{Listing, SortKey};
use crate::partial;
use crate::request::Request;
use crate::response::Response;
use crate::topic_page::{self, TOPIC};
use crate::ui::{self, Column, Page, Tone};
use flotilla_broker::monitor::LetterCount;
use flotilla_types::Permission;
use maud::{Markup, html};

pub(super) const PATH: &str = "/console/dead-letters";
const KEYS: [SortKey<LetterCount>; 2] =
    [("group", LetterCount::cmp), ("count", |a, b| a.count.cmp(&b.count))];

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let counts = request.broker.letter_counts(&request.context).await?;
    let listing = Listing::new(request, &KEYS)?;
    let matching =
        counts.queues.iter().filter(|queue| listing.matches(|| format!("{} {}", queue.group, queue.topic)));
    let (shown, pagination) = listing.page(matching.collect());
    let columns = [
        listing.sortable(Column::text("Group"), "group"),
        listing.sortable(Column::number("Dead letters"), "-count"),
        Column::text("Source topic"),
        Column::text("Stored in"),
    ];
    let panel = if counts.queues.is_empty() {
        ui::panel(
            "Queues",
            ui::empty(
                "No dead letters",
                "A queue that has some appears here if you may describe its group and topic.",
            ),
        )
    } else if shown.is_empty() {
        ui::panel("Queues", ui::empty("No matching queues", "Change or clear the search."))
    } else {
        let rows = html! { @for queue in shown { (row(request, queue)) } };
        ui::panel("Queues", ui::table("Queues", &columns, rows)).footer(pagination)
    };
    let content = html! {
        @if counts.is_partial { (partial::incomplete(&counts.missing, "Some partitions were not reported, so queues may be missing.")) }
        (panel)
    };
    let body =
        html! { (listing.search(PATH, "Search by group or topic", &[])) (ui::live("queues", content)) };
    let summary = "Records that were rejected, failed too often or expired. They are kept until you replay or purge them.";
    Ok(Page::new("Dead letters", body).summary(summary).into())
}

fn row(request: &Request, queue: &LetterCount) -> Markup {
    let LetterCount { group, topic, stored_in, .. } = queue;
    let may_read = group_page::may(request, Permission::Read, group)
        && topic_page::may(request, Permission::Read, topic);
    let name = ui::text(group.as_str());
    html! {
        tr data-key={ (group.as_str()) " " (topic.as_str()) } {
            th scope="row" {
                @if may_read { a href=(group_page::url(DEAD_LETTERS, group).with(TOPIC, topic)) { (name) } } @else { (name) }
            }
            td.number {
                @if let Some(count) = queue.count {
                    @if !queue.is_exact { "≤ " } (ui::number(count))
                } @else { (ui::badge(Tone::Danger, "Unavailable")) }
            }
            td.wrap { (topic_page::link(request, topic.as_str())) }
            td.wrap.muted { (topic_page::link(request, stored_in.as_str())) @if queue.is_shared { " " (ui::tag("shared")) } }
        }
    }
}
