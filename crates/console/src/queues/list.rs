//! The list of all queues.

use super::create::Create;
use super::job::error_preview;
use crate::action::Action;
use crate::error::Error;
use crate::group_page::{self, DEAD_LETTERS, DETAIL, JOBS, QUEUES};
use crate::listing::{Listing, SortKey};
use crate::partial;
use crate::request::Request;
use crate::response::Response;
use crate::topic_page;
use crate::ui::{self, Column, Page, Tone};
use flotilla_broker::ListQueues;
use flotilla_broker::monitor::{QueueOverview, QueueOverviews};
use flotilla_types::{Permission, TimestampMs};
use maud::{Markup, Render, html};

const KEYS: [SortKey<QueueOverview>; 6] = [
    ("name", |a, b| a.group.cmp(&b.group)),
    ("waiting", |a, b| a.jobs.waiting.cmp(&b.jobs.waiting)),
    ("retrying", |a, b| a.jobs.retrying.cmp(&b.jobs.retrying)),
    ("dead", |a, b| a.dead.cmp(&b.dead)),
    ("completed", |a, b| a.completed_per_minute.total_cmp(&b.completed_per_minute)),
    ("failed", |a, b| a.failed_per_minute.total_cmp(&b.failed_per_minute)),
];

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let (listing, all) = (Listing::new(request, &KEYS)?, load(request).await?);
    let body = html! {
        (ui::live("totals", figures(&all)))
        (listing.search(QUEUES, "Search names, topics, states and errors", &[]))
        (ui::live("queues", panel(request, &listing, &all)))
    };
    let create =
        html! { @if !request.is_read_only { a.button.primary href=(Create::PATH) { "Create queue" } } };
    Ok(Page::new("Queues", body).actions(create).into())
}

async fn load(request: &Request) -> Result<QueueOverviews, Error> {
    let page =
        |after| request.broker.list_queues(&request.context, ListQueues { after, ..ListQueues::default() });
    let mut all = page(None).await?;
    while all.next.is_some() {
        let next = page(all.next).await?;
        all.queues.extend(next.queues);
        all.missing.extend(next.missing);
        all.next = next.next;
    }
    Ok(all)
}

fn figures(all: &QueueOverviews) -> Markup {
    let is_partial = all.queues.iter().any(|queue| queue.is_partial);
    let sum =
        |count: fn(&QueueOverview) -> u64| partial::count(all.queues.iter().map(count).sum(), is_partial);
    let failing = all.queues.iter().filter(|queue| queue.status.is_failing(all.now)).count() as u64;
    ui::stats(html! {
        (ui::stat("Queues", ui::number(all.queues.len() as u64)))
        (ui::stat("Failing", ui::number(failing)).tone(if failing > 0 { Tone::Danger } else { Tone::Neutral }))
        (ui::stat("Depth", sum(|queue| queue.jobs.total())).unit("jobs"))
        (ui::stat("Running", sum(|queue| queue.jobs.running)).unit("jobs"))
    })
}

fn panel(request: &Request, listing: &Listing<'_, QueueOverview>, all: &QueueOverviews) -> Markup {
    let matching = all.queues.iter().filter(|queue| listing.matches(|| search_text(queue, all.now)));
    let (shown, pagination) = listing.page(matching.collect());
    let columns = [
        listing.sortable(Column::text("Queue"), "name"),
        Column::text("State"),
        listing.sortable(Column::number("Waiting"), "-waiting"),
        Column::number("Delayed"),
        Column::number("Running"),
        listing.sortable(Column::number("Retrying"), "-retrying"),
        listing.sortable(Column::number("Dead"), "-dead"),
        listing.sortable(Column::number("Done/min"), "-completed"),
        listing.sortable(Column::number("Failed/min"), "-failed"),
        Column::number("Workers"),
        Column::text("Last error"),
    ];
    let body = html! {
        @if all.queues.iter().any(|queue| queue.is_partial) {
            (partial::incomplete(&all.missing, "The counts omit the partitions that were not reported."))
        }
        @if !shown.is_empty() {
            (ui::table("Queues", &columns, html! { @for queue in shown { (row(request, queue, all.now)) } }))
        } @else if all.queues.is_empty() {
            (ui::empty("No queues", "Create one, or start a worker. A queue appears here if you may describe its group."))
        } @else {
            (ui::empty("No matching queues", "Change or clear the search."))
        }
    };
    ui::panel("Queues", body).footer(html! { (ui::command("flotilla queue list")) (pagination) }).render()
}

fn search_text(queue: &QueueOverview, now: TimestampMs) -> String {
    let topics = queue.topics.iter().map(flotilla_types::TopicName::as_str);
    let state = group_page::state(queue.status, true, now).1;
    topics.chain([queue.group.as_str(), state, &queue.last_error]).collect::<Vec<_>>().join(" ")
}

fn row(request: &Request, queue: &QueueOverview, now: TimestampMs) -> Markup {
    let ((tone, label), jobs) = (group_page::state(queue.status, true, now), queue.jobs);
    let may_read = queue.topics.iter().any(|topic| topic_page::may(request, Permission::Read, topic));
    let in_state = |state: &str| may_read.then(|| group_page::url(JOBS, &queue.group).with("state", state));
    let may_list = may_read && group_page::may(request, Permission::Read, &queue.group);
    let counts = [
        (jobs.waiting, in_state("waiting")),
        (jobs.delayed, in_state("delayed")),
        (jobs.running, in_state("running")),
        (jobs.retrying, in_state("retrying")),
        // It includes expired jobs, and those whose records were deleted.
        (queue.dead, may_list.then(|| group_page::url(DEAD_LETTERS, &queue.group))),
    ];
    html! {
        tr data-key=(queue.group.as_str()) {
            th scope="row" {
                a href=(group_page::url(DETAIL, &queue.group)) { (ui::text(queue.group.as_str())) }
                @if queue.topics.iter().any(|topic| topic.as_str() != queue.group.as_str()) {
                    div.detail { (group_page::topic_links(request, queue.topics.iter())) }
                }
            }
            td { (ui::badge(tone, label)) }
            @for (count, list) in counts {
                td.number.muted[count == 0] {
                    @if let Some(list) = list.filter(|_| count > 0) {
                        a href=(list) { (partial::count(count, queue.is_partial)) }
                    } @else { (partial::count(count, queue.is_partial)) }
                }
            }
            @for rate in [queue.completed_per_minute, queue.failed_per_minute] {
                td.number.muted[rate == 0.0] { (ui::number(rate.ceil() as u64)) }
            }
            td.number { (ui::number(queue.status.members)) }
            td.record-value { (error_preview(&queue.last_error)) }
        }
    }
}
