//! Data that is incomplete because a node did not report it.

use crate::ui::{self, Tone};
use flotilla_broker::monitor::{MissingNodes, NodeFailure};
use maud::{Markup, html};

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
    ui::notice(Tone::Warning, "Partial data", body)
}

pub(crate) fn count(value: u64, is_lower_bound: bool) -> Markup {
    amount(value, is_lower_bound, ui::number)
}

/// A value that may be a lower bound. A lower bound of zero is shown as unknown.
pub(crate) fn amount(value: u64, is_lower_bound: bool, format: fn(u64) -> String) -> Markup {
    match (value, is_lower_bound) {
        (0, true) => ui::missing(),
        _ => html! { @if is_lower_bound { "≥ " } (format(value)) },
    }
}
