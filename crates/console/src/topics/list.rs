//! The list of topics.

use super::create::Create;
use super::totals::{Health, Totals};
use crate::action::Action;
use crate::error::Error;
use crate::listing::{Listing, SortKey};
use crate::request::Request;
use crate::response::Response;
use crate::topic_page::{self, LIST, PARTITIONS};
use crate::ui::{self, Column, Page};
use flotilla_broker::routes::TopicRoute;
use flotilla_types::{Permission, Resource, dead_letter, duration};
use maud::{Markup, Render, html};
use std::sync::Arc;

const LABELS_SHOWN: usize = 3;

const SHOW: &str = "show";
type Filter = fn(&Row) -> bool;
/// The value of [`SHOW`], its label, and the topics that it selects.
const FILTERS: [(&str, &str, Filter); 4] = [
    ("all", "All", |_| true),
    ("regular", "Regular", |row| !row.has_dead_letters()),
    ("dead-letters", "Dead letters", Row::has_dead_letters),
    ("unhealthy", "Unhealthy", |row| row.totals.health != Health::Healthy),
];
const KEYS: [SortKey<Row>; 5] = [
    ("name", |a, b| a.topic.name.cmp(&b.topic.name)),
    ("health", |a, b| a.totals.health.cmp(&b.totals.health)),
    ("records", |a, b| a.totals.records.cmp(&b.totals.records)),
    ("size", |a, b| a.totals.bytes.cmp(&b.totals.bytes)),
    ("partitions", |a, b| a.totals.partitions.cmp(&b.totals.partitions)),
];

struct Row {
    topic: Arc<TopicRoute>,
    totals: Totals,
}

impl Row {
    fn has_dead_letters(&self) -> bool {
        self.topic.labels.contains_key(dead_letter::LABEL)
    }

    fn labels(&self) -> Vec<String> {
        self.topic.labels.iter().map(|(key, value)| format!("{key}={value}")).collect()
    }
}

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let listing = Listing::new(request, &KEYS)?;
    let filter = request.params.choice(SHOW, &FILTERS.map(|(name, _, filter)| (name, filter)))?;
    let states = request.broker.topic_states(&request.context).await?;
    let totals = Totals::of(&states.topics);
    let rows: Vec<Row> = states
        .topics
        .iter()
        .map(|state| Row { topic: Arc::clone(&state.route), totals: Totals::of([state]) })
        .collect();
    let summary = html! {
        (ui::stats(html! { (ui::stat("Topics", ui::number(rows.len() as u64))) (totals.figures()) }))
        (totals.warning(&states.missing))
    };
    let body = html! {
        (ui::live("totals", summary))
        (listing.search(LIST, "Search names and labels", &[SHOW]))
        (ui::live("topics", panel(request, &listing, &rows, filter)))
    };
    // The permission depends on the new topic's name.
    let actions =
        html! { @if !request.is_read_only { a.button.primary href=(Create::PATH) { (Create::TITLE) } } };
    Ok(Page::new("Topics", body).actions(actions).into())
}

fn panel(request: &Request, listing: &Listing<'_, Row>, rows: &[Row], filter: Filter) -> Markup {
    let matching = rows.iter().filter(|row| {
        filter(row) && listing.matches(|| format!("{} {}", row.topic.name, row.labels().join(" ")))
    });
    let (shown, pagination) = listing.page(matching.collect());
    let columns = [
        listing.sortable(Column::text("Topic"), "name"),
        listing.sortable(Column::text("Health"), "-health"),
        listing.sortable(Column::number("Records"), "-records"),
        listing.sortable(Column::number("Size"), "-size"),
        listing.sortable(Column::number("Partitions"), "-partitions"),
        Column::number("Replicas"),
        Column::number("Retention"),
    ];
    let body = if rows.is_empty() {
        ui::empty("No topics", "Topics appear here if you may describe them.")
    } else if shown.is_empty() {
        ui::empty("No matching topics", html! { a href=(LIST) { "Show all topics" } })
    } else {
        ui::table("Topics", &columns, html! { @for row in shown { (table_row(request, row)) } })
    };
    ui::panel("Topics", body)
        .actions(listing.filter("Topics to show", SHOW, &FILTERS.map(|(name, label, _)| (name, label))))
        .footer(html! { (ui::command("flotilla topic list")) (pagination) })
        .render()
}

fn table_row(request: &Request, row: &Row) -> Markup {
    let (Row { topic, totals }, labels) = (row, row.labels());
    let shows_settings = request.broker.may(
        &request.context,
        Permission::DescribeConfigs,
        &Resource::topic(topic.name.as_str()),
    );
    html! {
        tr data-key=(topic.name.as_str()) {
            th scope="row" {
                div.tagged {
                    a href=(topic_page::first_tab(request, &topic.name)) { (ui::text(topic.name.as_str())) }
                    @for label in labels.iter().take(LABELS_SHOWN) { (ui::tag(ui::text(label))) }
                    @if labels.len() > LABELS_SHOWN { span.detail { "+" (labels.len() - LABELS_SHOWN) } }
                }
            }
            td { a.badge-link href=(topic_page::url(PARTITIONS, &topic.name)) { (totals.health.badge()) } }
            td.number { (totals.record_count()) }
            td.number { (totals.size()) }
            td.number { (ui::number(totals.partitions)) }
            td.number { (topic_page::replication_factor(topic)) }
            td.number { @if shows_settings { (topic.resolved.retention.map_or_else(|| "unlimited".to_owned(), duration::format)) } }
        }
    }
}
