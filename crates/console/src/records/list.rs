//! The Records tab: one page of a selection.

use super::selection::{PAGE_RECORDS, SINCE_PARTITIONS_MAX, Selection, first_page, newest_page};
use super::{export, follow, notices, table, toolbar};
use crate::error::Error;
use crate::params::Params;
use crate::request::Request;
use crate::response::Response;
use crate::ui::{self, Icon, Tone};
use crate::url::Url;
use crate::{record_view, topic_page};
use flotilla_broker::browse::{Cursor, Direction, Page};
use flotilla_types::format::size;
use flotilla_types::plural::{counted, counted_as};
use flotilla_types::shell;
use maud::{Markup, Render, html};

pub(crate) async fn show(request: &Request) -> Result<Response, Error> {
    let topic = topic_page::load(request)?;
    let is_following = request.params.optional::<bool>("follow")?.unwrap_or_default();
    let content = match Selection::parse(request, &topic) {
        Ok(selection) if is_following => follow::load(request, selection, topic.id).await?,
        Ok(selection) => load(request, selection).await?,
        // Shown below the form, which keeps the input.
        Err(error) => error.render(),
    };
    let body = html! { (toolbar::render(&request.params, &topic, is_following)) (content) };
    Ok(topic_page::page(request, &topic, topic_page::RECORDS, body).into())
}

async fn load(request: &Request, selection: Selection) -> Result<Markup, Error> {
    let mut page = request.broker.browse(&request.context, &selection.query).await?;
    if selection.order != selection.query.direction {
        page.records.reverse();
    }
    let rows = table::rows(request, &selection.query.topic, page.records.clone()).await?;
    let params = selection.pinned(&request.params, &page);
    Ok(Listing { selection, page, params }.panel(rows))
}

struct Listing {
    selection: Selection,
    page: Page,
    params: Params,
}

impl Listing {
    fn panel(&self, rows: Markup) -> Markup {
        let Self { selection, page, params } = self;
        let is_search = selection.query.is_search();
        let body = html! {
            @if let Some(next) = page.next.filter(|_| is_search) { (self.progress(next)) }
            @if page.records.is_empty() { (self.empty()) } @else { (table::render(rows)) }
        };
        let count = page.records.len();
        let count =
            if is_search { counted_as(count as u64, "match", "matches") } else { counted(count, "record") };
        let is_tail = selection.order == Direction::Older && !is_search;
        let offset = if is_tail { format!("-{PAGE_RECORDS}:end") } else { ":end".to_owned() };
        let panel = ui::panel("Records", body)
            .note(html! { (count) (notices::pending(&selection.query.topic, page)) })
            .actions(self.actions())
            .footer(html! { (ui::command(&selection.command(params, &offset, None))) (self.paging()) });
        html! { (notices::render(selection, page)) div.records { (panel) } }
    }

    fn actions(&self) -> Markup {
        let orders =
            [("Newest first", "newest", Direction::Older), ("Oldest first", "oldest", Direction::Newer)];
        let orders = orders.map(|(label, name, order)| {
            (label, first_page(&self.params).with("order", name).to_string(), order == self.selection.order)
        });
        html! {
            (ui::segments("Order", &orders))
            @if self.selection.query.partitions.len() <= SINCE_PARTITIONS_MAX {
                a.button href=(newest_page(&self.params).with("follow", true)) { (Icon::Play) "Follow" }
            }
            (export::menu(&self.params, &self.page.records))
        }
    }

    /// The adjacent page, if there can be one.
    fn link(&self, direction: Direction) -> Option<Url> {
        let query = &self.selection.query;
        let (name, edge) =
            if direction == Direction::Older { ("before", query.after) } else { ("after", query.before) };
        let cursor = self.page.next.filter(|_| direction == query.direction).or(edge)?;
        Some(first_page(&self.params).with(name, cursor))
    }

    fn paging(&self) -> Markup {
        let mut links = [("Newer", self.link(Direction::Newer)), ("Older", self.link(Direction::Older))];
        if self.selection.order == Direction::Newer {
            links.reverse();
        }
        html! {
            @if links.iter().any(|(_, url)| url.is_some()) {
                div.pagination.inline {
                    @for ((label, url), relation) in links.iter().zip(["prev", "next"]) {
                        @if let Some(url) = url {
                            a.button href=(url) rel=(relation) { (label) }
                        } @else {
                            button.button disabled { (label) }
                        }
                    }
                }
            }
        }
    }

    fn progress(&self, next: Cursor) -> Markup {
        let ranges = self.page.extents.values().map(|extent| &extent.selected);
        let total: u64 = ranges.map(|range| range.end.get() - range.start.get()).sum();
        let fraction = (total.saturating_sub(self.page.remaining) as f64 / total.max(1) as f64).min(0.99);
        let caption = format!("About {:.0}% of {} offsets searched", fraction * 100.0, ui::number(total));
        html! {
            div.search-progress.inline {
                (ui::meter("Search progress", fraction, Tone::Info, caption))
                span.muted {
                    "This step scanned " (size(self.page.scanned_bytes as u64)) " and stopped at " (record_view::time(next.time))
                }
                @if let Some(url) = self.link(self.selection.query.direction) { a.button href=(url) { "Continue" } }
            }
        }
    }

    fn empty(&self) -> Markup {
        let (query, page) = (&self.selection.query, &self.page);
        let stored = || page.extents.values().map(|extent| &extent.visible).filter(|range| !range.is_empty());
        let offsets = stored().map(|range| range.start).min().zip(stored().map(|range| range.end).max());
        match offsets {
            _ if page.next.is_some() => {
                ui::empty("No records in this step", "The next page continues the scan.")
            }
            _ if !page.unavailable.is_empty() => {
                ui::empty("No records available", "Reload the page to try again.")
            }
            None if page.extents.values().any(|extent| extent.visible.end < extent.high_watermark) => {
                ui::empty(
                    "No committed records",
                    "Set the isolation to Uncommitted to include open transactions.",
                )
            }
            None if page.extents.values().any(|extent| extent.visible.start.get() > 0) => {
                ui::empty("No records retained", "Retention or a trim has deleted the earlier records.")
            }
            None => {
                ui::empty("No records", ui::command(&shell::command("produce", &[query.topic.as_str()], &[])))
            }
            Some(_) if query.after.or(query.before).is_some() => {
                ui::empty("No more records", "This is the end of the selection.")
            }
            Some(_) if query.is_search() => {
                ui::empty("No matching records", "The whole selection was searched.")
            }
            Some(_)
                if !query.read_uncommitted
                    && page.extents.values().any(|extent| !extent.selected.is_empty()) =>
            {
                ui::empty(
                    "Only aborted records in this range",
                    "Set the isolation to Uncommitted to include aborted transactions.",
                )
            }
            Some((start, end)) => ui::empty(
                "No records in this range",
                format!("The stored offsets are {start} to {}.", end.get() - 1),
            ),
        }
    }
}
