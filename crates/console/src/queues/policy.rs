//! A queue group's policy and settings.

use crate::ui::{self, Tone};
use flotilla_broker::queue::{Backoff, QueueGroup, QueueSummary};
use flotilla_types::queue_settings::Setting;
use flotilla_types::{duration, shell};
use maud::{Markup, html};
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) fn panels(group: &QueueGroup, known: &[&QueueSummary]) -> Markup {
    let command =
        ui::command(&shell::command("queue describe", &[], &[("--group", Some(group.group.as_str()))]));
    ui::columns(html! {
        (ui::panel("Delivery", delivery(group, known.iter().any(|summary| summary.is_throttled))).footer(&command))
        (ui::panel("Retries", retries(group)).footer(&command))
    })
}

fn delivery(group: &QueueGroup, is_throttled: bool) -> Markup {
    let QueueGroup { policy, settings, .. } = group;
    let values: BTreeMap<String, String> = settings.texts().collect();
    ui::properties(html! {
        @for setting in Setting::all() {
            (ui::property(&label(setting.name), html! {
                span title=(setting.description) {
                    @if let Some(value) = values.get(setting.name) { code { (ui::text(value)) } }
                    @else { span.muted { (setting.default) } }
                }
                @if is_throttled && setting.name == Setting::MaxRate(None).name() { " " (ui::badge(Tone::Info, "Throttling")) }
            }))
        }
        (ui::property("Order", if policy.order_by_key { "By key" } else { "Unordered" }))
        (ui::property("Max in flight", format!("{} per partition", ui::number(policy.max_in_flight.into()))))
    })
}

/// `max_rate` becomes `Max rate`.
pub(super) fn label(name: &str) -> String {
    let mut label = name.replace('_', " ");
    label[..1].make_ascii_uppercase();
    label
}

fn retries(group: &QueueGroup) -> Markup {
    let QueueGroup { policy, settings, .. } = group;
    let is_unlimited = settings.unlimited_attempts == Some(true);
    let time = |ms| duration::format(Duration::from_millis(ms));
    let Backoff { initial_ms, max_ms, multiplier, jitter } = policy.backoff;
    let backoff =
        format!("{} to {}, multiplier {multiplier}, jitter {jitter}", time(initial_ms), time(max_ms));
    let topic = policy.dead_letter_topic.as_ref().map_or("One per source topic", |topic| topic.as_str());
    ui::properties(html! {
        (ui::property("Lease", time(policy.lease_ms)))
        (ui::property("Max attempts", if is_unlimited { "Unlimited".to_owned() } else { policy.max_deliveries.to_string() }))
        (ui::property("Backoff", backoff))
        (ui::property("Dead-letter topic", topic))
        (ui::property("Dead letters contain", if policy.copy_value { "A copy of the record" } else { "A reference to the record" }))
    })
}
