//! Data that is incomplete because a node did not report it.

use crate::ui::{self, Tone};
use flotilla_broker::monitor::{MissingNodes, NodeFailure};
use flotilla_types::format::elapsed;
use maud::{Markup, html};
use std::time::Duration;

pub(crate) fn incomplete(missing: &MissingNodes, consequence: &str) -> Markup {
    let body = html! {
        @for (node, failure) in missing {
            "Node " (node.get())
            @match failure {
                NodeFailure::NoResponse => { " did not respond. " }
                NodeFailure::NeedsUpgrade => { " needs an upgrade to report this data. " }
            }
        }
        (consequence)
    };
    let markers = html! {
        @for (node, failure) in missing {
            @if matches!(failure, NodeFailure::NoResponse) { span hidden data-timeout={ "node-" (node.get()) } {} }
        }
    };
    ui::notice(Tone::Warning, "Partial data", html! { (body) (markers) })
}

pub(crate) fn count(value: u64, is_lower_bound: bool) -> Markup {
    amount(value, is_lower_bound, ui::number)
}

pub(crate) fn age(age: Option<Duration>, is_lower_bound: bool) -> Markup {
    age.map_or_else(ui::missing, |age| {
        amount(age.as_nanos() as u64, is_lower_bound, |nanos| elapsed(nanos.into()))
    })
}

/// A value that may be a lower bound. A lower bound of zero is shown as unknown.
pub(crate) fn amount(value: u64, is_lower_bound: bool, format: fn(u64) -> String) -> Markup {
    match (value, is_lower_bound) {
        (0, true) => ui::missing(),
        _ => html! { @if is_lower_bound { "≥ " } (format(value)) },
    }
}
