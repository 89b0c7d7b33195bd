//! The list of all groups, or of the groups that read one topic.

use crate::error::Error;
use crate::group_page::{self, DETAIL, LIST};
use crate::listing::{Listing, SortKey};
use crate::partial;
use crate::request::Request;
use crate::response::Response;
use crate::topic_page::{self, TOPIC};
use crate::ui::{self, Column, Page, Tone};
use flotilla_broker::monitor::{GroupLag, GroupLags};
use flotilla_types::{TimestampMs, TopicName, shell};
use maud::{Markup, Render, html};

const TYPE: &str = "type";
/// The value of [`TYPE`], its label, and the value of `is_queue` that it selects.
const TYPES: [(&str, &str, Option<bool>); 3] =
    [("all", "All", None), ("consumer", "Consumer", Some(false)), ("queue", "Queue", Some(true))];
const KEYS: [SortKey<GroupLag>; 4] = [
    ("name", |a, b| a.group.cmp(&b.group)),
    ("state", |a, b| a.status.activity.cmp(&b.status.activity)),
    ("lag", |a, b| a.records.cmp(&b.records)),
    ("time", |a, b| a.age.cmp(&b.age)),
];
const SEARCH_LABEL: &str = "Search names, topics and states";

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let listing = Listing::new(request, &KEYS)?;
    let lags = request.broker.group_lags(&request.context).await?;
    let groups = panel(request, &listing, &lags, None)?;
    let body = html! {
        (ui::live("totals", figures(&lags)))
        (listing.search(LIST, SEARCH_LABEL, &[TYPE]))
        (ui::live("groups", groups))
    };
    Ok(Page::new("Groups", body).into())
}

pub(crate) async fn of_topic(request: &Request) -> Result<Response, Error> {
    let topic = topic_page::load(request)?;
    let listing = Listing::new(request, &KEYS)?;
    let mut lags = request.broker.group_lags(&request.context).await?;
    lags.groups.retain(|lag| lag.topics.contains(&topic.name));
    let groups = panel(request, &listing, &lags, Some(&topic.name))?;
    let body = html! { (listing.search(topic_page::GROUPS, SEARCH_LABEL, &[TOPIC, TYPE])) (ui::live("groups", groups)) };
    Ok(topic_page::page(request, &topic, topic_page::GROUPS, body).into())
}

fn figures(lags: &GroupLags) -> Markup {
    let groups = &lags.groups;
    let is_partial = lags.is_partial || groups.iter().any(|lag| lag.is_partial);
    let queues = groups.iter().filter(|lag| lag.is_queue).count();
    let records = groups.iter().map(|lag| lag.records).fold(0, u64::saturating_add);
    let age = groups.iter().filter_map(|lag| lag.age).max();
    ui::stats(html! {
        (ui::stat("Consumer groups", partial::count((groups.len() - queues) as u64, lags.is_partial)))
        (ui::stat("Queue groups", partial::count(queues as u64, lags.is_partial)))
        (ui::stat("Total lag", partial::count(records, is_partial)).unit("records"))
        (ui::stat("Longest time lag", partial::age(age, is_partial)))
    })
}

fn panel(
    request: &Request,
    listing: &Listing<'_, GroupLag>,
    lags: &GroupLags,
    topic: Option<&TopicName>,
) -> Result<Markup, Error> {
    let is_queue = request.params.choice(TYPE, &TYPES.map(|(name, _, is_queue)| (name, is_queue)))?;
    let now = request.clock.wall();
    let matching = lags.groups.iter().filter(|lag| {
        is_queue.is_none_or(|is_queue| is_queue == lag.is_queue) && listing.matches(|| search_text(lag, now))
    });
    let (shown, pagination) = listing.page(matching.collect());
    let most = shown.iter().map(|lag| lag.records).max().unwrap_or(0);
    let columns = [
        listing.sortable(Column::text("Group"), "name"),
        listing.sortable(Column::text("State"), "-state"),
        listing.sortable(Column::number("Lag"), "-lag"),
        listing.sortable(Column::number("Time lag"), "-time"),
        Column::number("Members"),
        Column::text("Type"),
        Column::text("Topics"),
    ];
    let body = html! {
        @if lags.is_partial {
            (partial::incomplete(&lags.missing, "Some partitions or coordinators were not reported, so groups may be missing."))
        }
        @if !shown.is_empty() {
            (ui::table("Groups", &columns, html! { @for lag in shown {
                (row(lag, most, now, group_page::topic_links(request, lag.topics.iter())))
            } }))
        } @else if !lags.groups.is_empty() {
            (ui::empty("No matching groups", "Change the search or the type."))
        } @else if !lags.is_partial {
            (ui::empty("No groups", "A group appears here after its first consumer or worker starts, if you may describe it."))
        }
    };
    let command = topic.map_or_else(
        || "flotilla group lag".to_owned(),
        |topic| shell::command("group list", &[], &[("--topic", Some(topic.as_str()))]),
    );
    Ok(ui::panel("Groups", body)
        .note(if topic.is_some() { "The lag covers all topics of a group" } else { "" })
        .actions(listing.filter("Type of groups", TYPE, &TYPES.map(|(name, label, _)| (name, label))))
        .footer(html! { (ui::command(&command)) (pagination) })
        .render())
}

fn search_text(lag: &GroupLag, now: TimestampMs) -> String {
    let (_, state) = group_page::state(lag.status, lag.is_queue, now);
    let words: Vec<&str> =
        lag.topics.iter().map(TopicName::as_str).chain([lag.group.as_str(), state]).collect();
    words.join(" ")
}

fn row(lag: &GroupLag, most: u64, now: TimestampMs, topics: impl Render) -> Markup {
    let (tone, label) = group_page::state(lag.status, lag.is_queue, now);
    let (share, records) = (lag.records as f64 / most as f64, partial::count(lag.records, lag.is_partial));
    html! {
        tr data-key=(lag.group.as_str()) {
            th scope="row" { a href=(group_page::url(DETAIL, &lag.group)) { (ui::text(lag.group.as_str())) } }
            td { (ui::badge(tone, label)) }
            td.number.lag { (ui::meter("Share of the largest lag", share, Tone::Neutral, records)) }
            td.number { (partial::age(lag.age, lag.is_partial)) }
            td.number { (ui::number(lag.status.members)) }
            td { (ui::tag(if lag.is_queue { "queue" } else { "consumer" })) }
            td.wrap.muted { (topics) }
        }
    }
}
