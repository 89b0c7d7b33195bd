//! The key figures at the top of the overview.

use crate::nodes::members;
use crate::{partial, ui};
use flotilla_broker::membership::NodeDescription;
use flotilla_broker::monitor::GroupLags;
use flotilla_broker::routes::TopicRoute;
use maud::{Markup, html};
use std::sync::Arc;

pub(super) fn figures(
    topics: &[Arc<TopicRoute>],
    nodes: Option<&[NodeDescription]>,
    lags: &GroupLags,
) -> Markup {
    let records = lags.groups.iter().map(|lag| lag.records).fold(0, u64::saturating_add);
    let is_lower_bound = lags.is_partial || lags.groups.iter().any(|lag| lag.is_partial);
    ui::stats(html! {
        @if let Some(nodes) = nodes { (members::online(nodes)) }
        (ui::stat("Topics", ui::number(topics.len() as u64)))
        (ui::stat("Partitions", ui::number(topics.iter().map(|topic| topic.partitions.len() as u64).sum())))
        (ui::stat("Groups", partial::count(lags.groups.len() as u64, lags.is_partial)))
        (ui::stat("Total lag", partial::count(records, is_lower_bound)).unit(if records == 1 { "record" } else { "records" }))
    })
}
