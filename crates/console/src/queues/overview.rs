//! The first tab of a queue group: its results, depth, workers and policy.

use super::{canary, depth, partitions, policy, results};
use crate::error::Error;
use crate::group_page::{self, DEAD_LETTERS};
use crate::partial;
use crate::request::Request;
use crate::ui::{self, Tone};
use flotilla_broker::monitor::LetterCounts;
use flotilla_broker::queue::{QueueGroup, QueueSummary};
use flotilla_types::plural::counted;
use flotilla_types::{GroupId, Permission, TimestampMs};
use maud::{Markup, Render, html};
use std::collections::BTreeSet;

pub(crate) async fn body(request: &Request, group: &QueueGroup) -> Result<Markup, Error> {
    let table = partitions::panel(request, group)?;
    let (broker, context, now) = (&request.broker, &request.context, request.clock.wall());
    let (counts, results) =
        tokio::join!(broker.letter_counts(context), broker.queue_results(context, &group.group));
    let (counts, results) = (counts?, results?);
    let known: Vec<&QueueSummary> =
        group.partitions.iter().filter_map(|stats| stats.summary.as_ref().ok()).collect();
    let is_partial = known.len() < group.partitions.len();
    let due = known.iter().map(|summary| summary.depth.available + summary.depth.blocked).sum();
    let wait = known.iter().filter_map(|summary| summary.depth.oldest_age).max().unwrap_or_default();
    let content = html! {
        @if is_partial {
            (partial::incomplete(&counts.missing, "The counts omit the partitions that were not reported."))
        } @else if counts.is_partial {
            (partial::incomplete(&counts.missing, "Only the number of dead letters may be incomplete."))
        }
        (failures(group, &known, now))
        (warnings(group, &known))
        (ui::stats(html! { (figures(group, &known, is_partial)) (dead_letters(request, &group.group, &counts)) }))
        (results::charts(&results, (due, wait), now))
        (results::errors(&group.group, &results.errors, now))
        (depth::panel(&group.group, &known, is_partial))
        (table)
        @if let Some(share) = group.settings.canary { (canary::panel(&group.group, share, &known)) }
        (policy::panels(group, &known))
    };
    Ok(ui::live("queue", content))
}

fn failures(group: &QueueGroup, known: &[&QueueSummary], now: TimestampMs) -> Markup {
    let streak = group.status().streak;
    let Some(last) =
        known.iter().max_by_key(|summary| summary.streak.failed_at()).filter(|_| streak.is_failing(now))
    else {
        return Markup::default();
    };
    let title =
        format!("{} failed, and none has succeeded since", counted(ui::number(streak.failures), "attempt"));
    ui::notice(
        Tone::Danger,
        &title,
        html! { @if !last.last_error.is_empty() { "Last error: " code { (ui::text(&last.last_error)) } } },
    )
}

fn figures(group: &QueueGroup, known: &[&QueueSummary], is_partial: bool) -> Markup {
    let total = known.iter().map(|summary| summary.depth.total()).sum();
    let oldest = known.iter().filter_map(|summary| summary.depth.oldest_age).max();
    let workers = group.status().members;
    let is_pulled = workers == 0 && known.iter().any(|summary| summary.is_polled);
    let detail = if is_pulled { "connected; recently polled" } else { "connected" };
    html! {
        (ui::stat("Depth", partial::count(total, is_partial)).detail(format!("in {}", counted(known.len(), "partition"))))
        (ui::stat("Oldest job", partial::age(oldest, is_partial)).detail("since it became due"))
        (ui::stat("Workers", ui::number(workers)).detail(detail))
    }
}

fn dead_letters(request: &Request, group: &GroupId, counts: &LetterCounts) -> Markup {
    let own = || counts.queues.iter().filter(|queue| queue.group == *group);
    let total: u64 = own().filter_map(|queue| queue.count).sum();
    let is_partial = own().any(|queue| queue.count.is_none());
    let value = html! { @if !is_partial && own().any(|queue| !queue.is_exact) { "≤ " } (partial::count(total, is_partial)) };
    let stat = ui::stat("Dead letters", value).tone(if total > 0 { Tone::Warning } else { Tone::Neutral });
    if total > 0 && group_page::may(request, Permission::Read, group) {
        return stat.detail(html! { a href=(group_page::url(DEAD_LETTERS, group)) { "Inspect" } }).render();
    }
    stat.render()
}

fn warnings(group: &QueueGroup, known: &[&QueueSummary]) -> Markup {
    let dropped: u64 = known.iter().map(|summary| summary.dropped).sum();
    let retained: u64 = known.iter().map(|summary| summary.past_retention).sum();
    let records = |count| counted(ui::number(count), "unsettled record");
    let errors: BTreeSet<&String> =
        known.iter().filter_map(|summary| summary.limiter_error.as_ref()).collect();
    let mut messages: Vec<String> = group.warnings.iter().map(|warning| warning.message.clone()).collect();
    messages
        .extend((dropped > 0).then(|| format!("retention_bytes or a trim has deleted {}", records(dropped))));
    messages.extend(
        (retained > 0).then(|| format!("the group keeps {} beyond the retention time", records(retained))),
    );
    messages.extend(errors.iter().map(|error| format!("the rate limiter is unavailable: {error}")));
    if messages.is_empty() {
        return Markup::default();
    }
    let list = html! { ul { @for message in &messages { li { (ui::text(message)) } } } };
    ui::notice(Tone::Warning, &counted(messages.len(), "warning"), list)
}
