//! The groups that lag most.

use crate::ui::{self, Column, Tone};
use crate::url::Url;
use crate::{group_page, partial, topic_page};
use flotilla_broker::monitor::{GroupLag, GroupLags};
use flotilla_types::plural::counted;
use maud::{Markup, Render, html};
use std::cmp::Reverse;

pub(super) const TITLE: &str = "Lagging groups";
const GROUPS_SHOWN: usize = 10;
const TOPICS_SHOWN: usize = 2;
const COLUMNS: [Column; 5] = [
    Column::text("Group"),
    Column::number("Records"),
    Column::number("Time"),
    Column::text("Type"),
    Column::text("Topics"),
];

pub(super) const ORDER: &str = "lag";
pub(super) const ORDERS: [(&str, Order); 2] = [("records", Order::Records), ("time", Order::Time)];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Records,
    Time,
}

pub(super) fn panel(lags: &GroupLags, order: Order, url: &Url) -> Markup {
    let mut lagging: Vec<&GroupLag> =
        lags.groups.iter().filter(|lag| lag.records > 0 || lag.is_partial).collect();
    match order {
        Order::Records => lagging.sort_by_key(|lag| Reverse((lag.records, lag.age))),
        Order::Time => lagging.sort_by_key(|lag| Reverse((lag.age, lag.records))),
    }
    let shown = &lagging[..lagging.len().min(GROUPS_SHOWN)];
    let most = shown.iter().map(|lag| lag.records).max().unwrap_or(0);
    let body = html! {
        @if lags.is_partial {
            (partial::incomplete(&lags.missing, "Some partitions or coordinators were not reported, so groups may be missing."))
        }
        @if !shown.is_empty() {
            (ui::table(TITLE, &COLUMNS, html! { @for lag in shown { (row(lag, most)) } }))
        } @else if !lags.groups.is_empty() {
            p.muted { "No lag in " (counted(lags.groups.len(), "group")) "." }
        } @else if !lags.is_partial {
            (ui::empty("No groups", "Consumer groups and queue groups appear here if you may describe them."))
        }
    };
    let all = Url::new(group_page::LIST).with("sort", if order == Order::Records { "-lag" } else { "-time" });
    let mut panel = ui::panel(TITLE, body)
        .footer(html! { (ui::command("flotilla group lag")) a href=(all) { "All groups" } });
    if lagging.len() > shown.len() {
        panel = panel.note(format!("Top {} of {}", shown.len(), lagging.len()));
    }
    if shown.len() > 1 {
        let links = ORDERS.map(|(name, value)| {
            let label = if value == Order::Records { "By records" } else { "By time" };
            (label, url.clone().with(ORDER, name).to_string(), value == order)
        });
        panel = panel.actions(ui::segments("Order of groups", &links));
    }
    panel.render()
}

fn row(lag: &GroupLag, most: u64) -> Markup {
    let kind = if lag.is_queue { "queue" } else { "consumer" };
    let share = lag.records as f64 / most as f64;
    html! {
        tr data-key={ (kind) " " (ui::plain(lag.group.as_str())) } {
            th scope="row" { a href=(group_page::url(group_page::DETAIL, &lag.group)) { (ui::text(lag.group.as_str())) } }
            td.number.lag { (ui::meter("Share of the largest lag", share, Tone::Neutral, partial::count(lag.records, lag.is_partial))) }
            td.number { (partial::age(lag.age, lag.is_partial)) }
            td { (ui::tag(kind)) }
            td.wrap.muted {
                @if lag.topics.is_empty() { (ui::missing()) } @else {
                    @for (index, topic) in lag.topics.iter().take(TOPICS_SHOWN).enumerate() {
                        @if index > 0 { ", " }
                        a href=(topic_page::url(topic_page::PARTITIONS, topic)) { (topic.as_str()) }
                    }
                }
                @if lag.topics.len() > TOPICS_SHOWN { " and " (lag.topics.len() - TOPICS_SHOWN) " more" }
            }
        }
    }
}
