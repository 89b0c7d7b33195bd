//! Divides the time of one record into stages, from its admission to its settlement by one group.

use super::span::{self, GROUP, NANOS_PER_MS};
use crate::{trace_link, ui};
use flotilla_broker::telemetry::span_ring::PRODUCE;
use flotilla_input::trace_target::RecordPosition;
use flotilla_types::format::elapsed;
use flotilla_types::trace::TraceSpan;
use maud::{Markup, Render, html};

struct Stage {
    /// In lowercase, it also selects the color.
    label: &'static str,
    description: &'static str,
    nanos: i128,
}

/// Follows `record`, or else the first record of the trace. Without `group`, it follows the first delivery.
pub(super) fn panel(spans: &[TraceSpan], record: Option<&RecordPosition>, group: Option<&str>) -> Markup {
    let Some(record) = record.cloned().or_else(|| spans.iter().find_map(span::position)) else {
        return Markup::default();
    };
    let own: Vec<_> = spans.iter().filter(|entry| span::covers(entry, &record)).collect();
    let delivery = own
        .iter()
        .copied()
        .filter(|entry| {
            span::is_delivery(entry) && (group.is_none() || span::attribute(entry, GROUP) == group)
        })
        .min_by_key(|entry| entry.end);
    let append = own.iter().find(|entry| entry.name == PRODUCE);
    let mut stages = append.map(|append| append_stages(append, spans)).unwrap_or_default();
    if let Some(delivery) = delivery {
        stages.extend(delivery_stages(delivery, &own));
    }
    if stages.is_empty() {
        return Markup::default();
    }
    let note = html! {
        a href=(trace_link::url(&record)) { (record.to_string()) }
        @match delivery.map(|delivery| span::attribute(delivery, GROUP)) {
            Some(Some(group)) => { " in group " (ui::text(group)) }
            Some(None) => { " until its first delivery" }
            None => { " has no recorded delivery" }
        }
    };
    ui::panel("Time by stage", chart(&stages)).note(note).render()
}

fn append_stages(append: &TraceSpan, spans: &[TraceSpan]) -> Vec<Stage> {
    let (mut stages, mut start) = (Vec::new(), append.start);
    for (name, label, description) in [
        ("admit", "Admission", "routing and validation"),
        ("raft commit", "Replication", "until a quorum had it"),
        ("apply", "Apply", "updating the partition"),
    ] {
        let Some(child) = spans.iter().find(|child| child.parent == Some(append.span) && child.name == name)
        else {
            break;
        };
        stages.push(Stage { label, description, nanos: child.end.saturating_sub(start).into() });
        start = child.end;
    }
    stages
}

/// `own` has the spans of the record, ordered by start time.
fn delivery_stages(delivery: &TraceSpan, own: &[&TraceSpan]) -> Vec<Stage> {
    // The span has no duration if the node no longer knew the time of the commit.
    let estimate =
        i128::from(span::number(delivery, "messaging.flotilla.queue_ms").unwrap_or(0)) * NANOS_PER_MS;
    let last = |operation: &str| {
        own.iter().copied().rfind(|entry| {
            span::operation(entry) == operation
                && span::attribute(entry, GROUP) == span::attribute(delivery, GROUP)
        })
    };
    let settlement = [last("ack"), last("dead-letter")].into_iter().flatten().max_by_key(|entry| entry.end);
    let nanos = span::duration(delivery).max(estimate);
    let mut stages = vec![Stage { label: "Waiting", description: "in the log", nanos }];
    if let Some(settlement) = settlement {
        let is_rejection =
            |ack: &&TraceSpan| span::attribute(ack, "messaging.flotilla.outcome") == Some("reject");
        let start = last("ack").filter(is_rejection).unwrap_or(settlement).start;
        let nanos = start.saturating_sub(delivery.end).into();
        stages.push(Stage { label: "Processing", description: "including retries", nanos });
        let description =
            if span::operation(settlement) == "ack" { "storing the outcome" } else { "dead-lettering" };
        stages.push(Stage {
            label: "Settlement",
            description,
            nanos: settlement.end.saturating_sub(start).into(),
        });
    }
    stages
}

fn chart(stages: &[Stage]) -> Markup {
    let sum = |stages: &[Stage]| stages.iter().map(|stage| stage.nanos).sum::<i128>();
    let percent = |nanos: i128| nanos as f64 * 100.0 / sum(stages).max(1) as f64;
    let class = |stage: &Stage| format!("stage-{}", stage.label.to_lowercase());
    html! {
        svg.depth-bar aria-hidden="true" {
            @for (index, stage) in stages.iter().enumerate() {
                rect class=(class(stage)) height="100%" x=(format!("{:.2}%", percent(sum(&stages[..index]))))
                    width=(format!("{:.2}%", percent(stage.nanos))) {}
            }
        }
        dl.depth-legend {
            @for stage in stages {
                div class=(class(stage)) {
                    dt { (stage.label) }
                    dd { span.depth-count { (elapsed(stage.nanos)) } " " span.detail { (format!("{:.1}%", percent(stage.nanos))) } }
                    dd.detail { (stage.description) }
                }
            }
        }
    }
}
