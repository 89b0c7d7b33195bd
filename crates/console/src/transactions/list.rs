//! The open transactions, oldest first.

use super::view::{self, View};
use super::{DETAIL, ID, LIST};
use crate::error::Error;
use crate::group_page::{self, GROUP};
use crate::listing::{Listing, SortKey};
use crate::partial;
use crate::request::Request;
use crate::response::Response;
use crate::topic_page::TOPIC;
use crate::ui::{self, Column, Page, Tone};
use crate::url::Url;
use flotilla_broker::transactions::Transaction;
use flotilla_types::plural::counted;
use flotilla_types::{GroupId, TopicName, duration, shell};
use maud::{Markup, html};
use std::collections::BTreeSet;

/// The age of a transaction is highlighted after this fraction of its timeout.
const WARNING_FRACTION: f64 = 0.5;

struct Row<'a> {
    transaction: &'a Transaction,
    blocked_records: u64,
    blocked_groups: BTreeSet<&'a GroupId>,
    included_groups: BTreeSet<&'a GroupId>,
    topics: BTreeSet<&'a TopicName>,
}

impl<'a> Row<'a> {
    const KEYS: [SortKey<Self>; 3] = [
        ("start", |a, b| a.transaction.started_at.cmp(&b.transaction.started_at)),
        ("id", |a, b| a.transaction.id.cmp(&b.transaction.id)),
        ("blocked", |a, b| a.blocked_records.cmp(&b.blocked_records)),
    ];

    fn new(view: &'a View, transaction: &'a Transaction) -> Self {
        Self {
            transaction,
            blocked_records: view.blocked_records(&transaction.id),
            blocked_groups: view.blocked_groups(&transaction.id),
            included_groups: view::included_groups(transaction),
            topics: view::topics(transaction),
        }
    }

    fn search_text(&self) -> String {
        let mut words = vec![self.transaction.id.as_str()];
        words.extend(self.topics.iter().map(|topic| topic.as_str()));
        words.extend(self.blocked_groups.union(&self.included_groups).map(|group| group.as_str()));
        words.join(" ")
    }
}

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let topic = request.params.optional_with(TOPIC, TopicName::new)?;
    let group = request.params.optional_with(GROUP, GroupId::new)?;
    let view = View::load(request, None).await?;
    let listing = Listing::new(request, &Row::KEYS)?;
    let rows: Vec<_> =
        view.open.transactions.values().map(|transaction| Row::new(&view, transaction)).collect();
    let matching = rows.iter().filter(|row| {
        topic.as_ref().is_none_or(|topic| row.topics.contains(topic))
            && group
                .as_ref()
                .is_none_or(|group| row.blocked_groups.contains(group) || row.included_groups.contains(group))
            && listing.matches(|| row.search_text())
    });
    let (shown, pagination) = listing.page(matching.collect());
    let content = if rows.is_empty() {
        ui::empty(
            "No open transactions",
            "A transaction appears here from its first write until it ends, if you may describe its ID.",
        )
    } else if shown.is_empty() {
        ui::empty("No matching transactions", html! { a href=(LIST) { "Show all transactions" } })
    } else {
        let rows = html! { @for row in shown { (table_row(request, row, view.open.is_partial)) } };
        ui::table("Open transactions", &columns(&listing), rows)
    };
    let mut options = vec![("--state", Some("ongoing"))];
    options.extend(topic.as_ref().map(|topic| ("--topic", Some(topic.as_str()))));
    let scope = html! {
        @if let Some(topic) = &topic { "in topic " (topic.as_str()) " · " }
        @if let Some(group) = &group { "that affect group " (group.as_str()) " · " }
        @if topic.is_some() || group.is_some() { a href=(LIST) { "Show all" } }
    };
    let panel = ui::panel("Open transactions", content)
        .note(scope)
        .footer(html! { (ui::command(&shell::command("txn list", &[], &options))) (pagination) });
    let body = html! {
        (listing.search(LIST, "Search IDs, topics and groups", &[TOPIC, GROUP]))
        (ui::live("transactions", html! { (view.warning()) (panel) }))
    };
    let summary =
        "Queues and read-committed consumers cannot read past the first record of an open transaction";
    Ok(Page::new("Transactions", body).summary(summary).into())
}

fn columns(listing: &Listing<'_, Row<'_>>) -> [Column; 6] {
    [
        listing.sortable(Column::text("Transactional ID"), "id"),
        Column::text("State"),
        listing.sortable(Column::text("Started"), "start"),
        Column::text("Topics"),
        listing.sortable(Column::number("Blocked records"), "-blocked"),
        Column::text("Blocked groups"),
    ]
}

fn table_row(request: &Request, row: &Row<'_>, is_partial: bool) -> Markup {
    let (transaction, now) = (row.transaction, request.clock.wall());
    let age_ms = transaction.started_at.map_or(0, |start| now.saturating_sub(start));
    let fraction = age_ms as f64 / transaction.timeout.as_millis() as f64;
    let tone = if fraction < WARNING_FRACTION { Tone::Info } else { Tone::Warning };
    html! {
        tr data-key=(transaction.id.as_str()) {
            th scope="row" { a href=(Url::new(DETAIL).with(ID, &transaction.id)) { (ui::text(transaction.id.as_str())) } }
            td { (view::badge(transaction.state)) }
            td {
                (ui::meter("Elapsed part of the timeout", fraction, tone, html! { (view::age(transaction, now)) " ago" }))
                div.detail { "timeout " (duration::format(transaction.timeout)) }
            }
            td.names {
                (group_page::topic_links(request, row.topics.iter().copied()))
                div.detail {
                    (counted(transaction.partitions.len(), "partition"))
                    @if !row.included_groups.is_empty() { " · commits for " (view::group_links(request, &row.included_groups)) }
                }
            }
            td.number { (partial::count(row.blocked_records, is_partial)) }
            td.names { (view::group_links(request, &row.blocked_groups)) }
        }
    }
}
