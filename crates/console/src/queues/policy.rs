//! A queue group's policy and settings.

use crate::ui::{self, Tone};
use flotilla_broker::queue::{Backoff, Policy, QueueGroup, QueueSummary};
use flotilla_types::{Selector, duration, shell};
use maud::{Markup, html};
use std::time::Duration;

pub(super) fn panels(group: &QueueGroup, known: &[&QueueSummary]) -> Markup {
    let command =
        ui::command(&shell::command("queue describe", &[], &[("--group", Some(group.group.as_str()))]));
    ui::columns(html! {
        (ui::panel("Delivery", delivery(group, known.iter().any(|summary| summary.is_throttled))).footer(&command))
        (ui::panel("Retries", retries(&group.policy)).footer(&command))
    })
}

fn delivery(group: &QueueGroup, is_throttled: bool) -> Markup {
    let QueueGroup { policy, settings, .. } = group;
    let filter = settings.filter.as_deref().map(|filter| html! { code { (ui::text(filter)) } });
    let rate = settings.max_rate.map(
        |rate| html! { (rate.to_string()) @if is_throttled { " " (ui::badge(Tone::Info, "Throttling")) } },
    );
    let canary = settings.canary.map(|share| html! { (share.to_string()) });
    let selector = |selector: &Selector| html! { code { (ui::text(&selector.to_string())) } };
    let tenants = settings.fair_by.as_ref().map(|tenant| {
        html! {
            (selector(tenant))
            @if let Some(limit) = settings.max_in_flight_per_tenant { ", each with at most " (limit) " in flight per partition" }
        }
    });
    let priority = settings.priority_by.as_ref().map(selector);
    let optional = [
        ("Filter", filter),
        ("Rate limit", rate),
        ("Canary share", canary),
        ("Priority", priority),
        ("Tenants", tenants),
    ];
    ui::properties(html! {
        @for (name, value) in optional {
            (ui::property(name, value.unwrap_or_else(|| html! { span.muted { "None" } })))
        }
        (ui::property("Order", if policy.order_by_key { "By key" } else { "Unordered" }))
        (ui::property("Max in flight", format!("{} per partition", ui::number(policy.max_in_flight.into()))))
    })
}

fn retries(policy: &Policy) -> Markup {
    let time = |ms| duration::format(Duration::from_millis(ms));
    let Backoff { initial_ms, max_ms, multiplier, jitter } = policy.backoff;
    let backoff =
        format!("{} to {}, multiplier {multiplier}, jitter {jitter}", time(initial_ms), time(max_ms));
    let topic = policy.dead_letter_topic.as_ref().map_or("One per source topic", |topic| topic.as_str());
    ui::properties(html! {
        (ui::property("Lease", time(policy.lease_ms)))
        (ui::property("Max deliveries", policy.max_deliveries))
        (ui::property("Backoff", backoff))
        (ui::property("Dead-letter topic", topic))
        (ui::property("Dead letters contain", if policy.copy_value { "A copy of the record" } else { "A reference to the record" }))
    })
}
