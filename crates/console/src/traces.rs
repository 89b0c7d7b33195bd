//! Traces from the spans that the nodes retain: a list of recent ones, and the waterfall of a trace or a record.
//!
//! The lists are filtered by the user's ACLs, because an error message can quote another user's request. Spans are labelled
//! by node, because nodes can share a service name, and skew is corrected only between different labels.

mod detail;
mod find;
mod list;
mod notices;
mod scale;
mod span;
mod stages;
mod waterfall;

use crate::route::{Route, Section};
use crate::{trace_link, ui};

pub(crate) const SECTION: Section = Section {
    label: "Traces",
    icon: ui::Icon::Traces,
    key: 'r',
    describes_cluster: true,
    routes: &[
        Route::get(trace_link::LIST, |request| Box::pin(list::show(request))),
        Route::get(trace_link::PATH, |request| Box::pin(detail::show(request))),
    ],
};
