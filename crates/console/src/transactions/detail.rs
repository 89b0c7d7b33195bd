//! The current or last transaction of a transactional ID.

use super::abort::Abort;
use super::view::{self, View};
use super::{ID, LIST};
use crate::error::Error;
use crate::listing::{Listing, SortKey};
use crate::request::Request;
use crate::response::Response;
use crate::ui::{self, Column, Page};
use crate::{group_page, partial, topic_page};
use flotilla_broker::transactions::{Transaction, TransactionState};
use flotilla_types::{
    Offset, PartitionId, Permission, Resource, TopicName, TransactionalId, duration, shell,
};
use maud::{Markup, Render, html};
use std::collections::BTreeSet;
use std::iter::once;
use std::ops::Range;

type Partition = (TopicName, PartitionId);
const KEYS: [SortKey<Partition>; 1] = [("partition", Ord::cmp)];

pub(super) async fn show(request: &Request) -> Result<Response, Error> {
    let id = request.params.required_with(ID, TransactionalId::new)?;
    let (transaction, view) =
        futures::future::try_join(view::describe(request, &id), View::load(request, Some(&id))).await?;
    let (shown, pagination) = Listing::new(request, &KEYS)?.page(transaction.partitions.iter().collect());
    let command = shell::command("txn describe", &[id.as_str()], &[("--output", Some("wide"))]);
    let panel = ui::panel("Partitions", partitions(request, &view, &id, &shown))
        .footer(html! { (ui::command(&command)) (pagination) });
    let body = html! {
        @if transaction.started_at.is_some() { (figures(request, &view, &transaction)) (view.warning()) }
        (panel)
        @if !view::included_groups(&transaction).is_empty() { (groups(request, &transaction)) }
    };
    let may_abort = !request.is_read_only
        && transaction.state == TransactionState::Ongoing
        && request.broker.may(&request.context, Permission::Alter, &Resource::transactional_id(id.as_str()));
    let actions = html! { @if may_abort { a.button href=(Abort::url(&transaction)) { "Abort" } } };
    let Transaction { producer, epoch, coordinator, .. } = transaction;
    let page = Page::new(id.as_str(), ui::live("transaction", body))
        .crumb("Transactions", LIST)
        .status(view::badge(transaction.state))
        .actions(ui::live("actions", actions))
        .summary(format!("Producer {producer}, epoch {epoch} · coordinated by node {coordinator}"));
    Ok(page.into())
}

fn figures(request: &Request, view: &View, transaction: &Transaction) -> Markup {
    let (id, is_partial) = (&transaction.id, view.open.is_partial);
    ui::stats(html! {
        (ui::stat("Age", view::age(transaction, request.clock.wall())))
        (ui::stat("Timeout", duration::format(transaction.timeout)))
        (ui::stat("Blocked records", partial::count(view.blocked_records(id), is_partial)))
        (ui::stat("Blocked groups", partial::count(view.blocked_groups(id).len() as u64, is_partial || view.readers.is_partial)))
    })
}

fn partitions(request: &Request, view: &View, id: &TransactionalId, shown: &[&Partition]) -> Markup {
    if shown.is_empty() {
        return ui::empty("No partitions", "This ID blocks no records.");
    }
    let columns = [
        Column::text("Topic"),
        Column::number("Partition"),
        Column::number("First offset"),
        Column::number("Blocked records"),
        Column::text("Blocked groups"),
    ];
    let ranges = view.open.blocked.get(id);
    let rows = html! { @for &partition in shown { (row(request, view, partition, ranges.and_then(|all| all.get(partition)))) } };
    ui::table("Partitions", &columns, rows)
}

fn row(request: &Request, view: &View, (topic, number): &Partition, blocked: Option<&Range<u64>>) -> Markup {
    let readers: BTreeSet<_> =
        blocked.and(view.readers.topics.get(topic)).into_iter().flat_map(|groups| groups.keys()).collect();
    let first = |range: &Range<u64>| {
        let url = topic_page::record_url(topic_page::RECORD, topic, *number, Offset(range.start));
        html! { @if topic_page::may(request, Permission::Read, topic) { a href=(url) { (range.start) } } @else { (range.start) } }
    };
    html! {
        tr data-key=(format!("{topic}/{number}")) {
            th.names scope="row" { (group_page::topic_links(request, once(topic))) }
            td.number { (number.get()) }
            td.number { (blocked.map_or_else(ui::missing, first)) }
            td.number { (blocked.map_or_else(ui::missing, |range| ui::number(range.end - range.start).render())) }
            td.names { (view::group_links(request, &readers)) }
        }
    }
}

fn groups(request: &Request, transaction: &Transaction) -> Markup {
    let rows = html! {
        @for group in &transaction.groups {
            tr { th.names scope="row" { (group_page::links(request, once(group))) } td { "Offsets" } }
        }
        @for counts in &transaction.settlements {
            tr {
                th.names scope="row" { (group_page::links(request, once(&counts.group))) }
                td { "Settlements: " (ui::number(counts.accepted)) " accepted, " (ui::number(counts.unconfirmed)) " unconfirmed" }
            }
        }
    };
    ui::panel("Groups", ui::table("Groups", &["Group", "Applied on commit"].map(Column::text), rows)).render()
}
