//! Follows a topic. Each response has the records after the offsets in `since`, and the URL of the next update. The script
//! keeps the earlier rows.
//!
//! A cursor cannot replace these offsets: records become visible out of append order, for example when a transaction commits.

use super::selection::{Selection, check_partition_count, newest_page};
use super::{notices, table};
use crate::error::Error;
use crate::request::Request;
use crate::ui::{self, Icon, Tone};
use flotilla_broker::browse::Direction;
use flotilla_types::TopicId;
use maud::{Markup, html};

/// Updates repeat, so they scan less than a step of a search.
const SCAN_BYTES: usize = 16 << 20;

pub(super) async fn load(
    request: &Request,
    mut selection: Selection,
    topic_id: TopicId,
) -> Result<Markup, Error> {
    check_partition_count(selection.query.partitions.len(), "following")?;
    (selection.query.direction, selection.query.scan_bytes) = (Direction::Older, SCAN_BYTES);
    let mut page = request.broker.browse(&request.context, &selection.query).await?;
    let rows = table::rows(request, &selection.query.topic, std::mem::take(&mut page.records)).await?;

    let list = newest_page(&request.params);
    let since = selection.since(&page, |extent| extent.visible.end.get());
    let update = list.clone().with("follow", true).with("since", since);
    let is_update = request.params.text("since").is_some();
    let is_trimmed = page.extents.values().any(|extent| extent.is_trimmed);
    let rows = html! {
        (rows)
        @if let Some(next) = page.next {
            (gap(html! {
                @if is_update { "Records were skipped here. " } @else { "Older records are not shown. " }
                a href=(list.clone().with("before", next)) { "Browse them" }
            }))
        }
        @if is_trimmed { (gap(html! { "Records were deleted before they could be shown." })) }
    };
    let actions = html! {
        @if is_update && page.next.is_some() { (ui::badge(Tone::Warning, "Skipping records to keep up")) }
        a.button href=(list) { (Icon::Close) "Stop following" }
    };
    let body = html! { (ui::empty("Waiting for records", "New records appear here.")) (table::render(rows)) };
    let panel = ui::panel("Records", body)
        .note(html! { "Newest first" (notices::pending(&selection.query.topic, &page)) })
        .actions(actions)
        .footer(ui::command(&selection.command(&request.params, "end", None)));
    let content = html! { (notices::render(&selection, &page)) div.records data-feed=(update) { (panel) } };
    // If the topic is created again, the offsets are invalid. The script then misses this id, and offers a reload.
    Ok(ui::live(&format!("feed-{topic_id}"), content))
}

fn gap(message: Markup) -> Markup {
    html! { tr.record-gap { td colspan=(table::COLUMNS.len()) { (message) } } }
}
