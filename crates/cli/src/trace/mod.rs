//! `flotilla trace`: where a request spent its time, drawn span by span.
//!
//! [`mod@find`] gathers spans from the nodes or from Jaeger, [`flotilla_types::trace::tree`] puts them in order, [`mod@draw`] draws them.

pub mod draw;
pub mod find;
#[cfg(test)]
pub(crate) mod testing;

use crate::args::OutputArgument;
use crate::exit::Failed;
use crate::jaeger::Jaeger;
use crate::output::{Column, Output, Shape, timestamp};
use crate::session::Session;
use clap::Args;
use draw::{Canvas, WIDTH, draw};
use find::{Found, find};
use flotilla_client::admin::TraceSpan;
use flotilla_input::trace_target::Target;
use serde_json::{Value, json};
use std::io::{BufWriter, IsTerminal, Write};

const EXAMPLES: &str = "Nodes keep only their own most recent spans. A collector such as Jaeger also stores client \
spans, and retains them longer. The default output is a waterfall chart; -o wide, csv and jsonl print one row \
per span.

Markers in the chart:
  ✗  the span failed
  ?  the parent span is missing
  ~  the start time was adjusted for clock skew between two processes

Examples:
  flotilla trace 4bf92f3577b34da6a3ce929d0e0e4736
  flotilla trace 4bf92f3577b34da6a3ce929d0e0e4736 -o json
  # Show the request that appended a record, with span attributes
  flotilla trace orders/0@42 -v
  # Read the trace from Jaeger
  flotilla trace orders/0@42 --jaeger http://127.0.0.1:16686";

/// `flotilla trace`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct Arguments {
    /// Trace id, or TOPIC/PARTITION@OFFSET for the trace of the request that appended that record
    #[arg(value_name = "TRACE", value_parser = Target::parse)]
    target: Target,
    /// Also print the id, attributes, events and links of each span
    #[arg(short = 'v', long)]
    verbose: bool,
    /// Query Jaeger at this URL instead of the nodes, such as http://host:16686. Overrides FLOTILLA_JAEGER and the
    /// profile; an empty value queries the nodes
    #[arg(long, value_name = "URL")]
    jaeger: Option<String>,
    #[command(flatten)]
    pub output: OutputArgument,
}

pub(crate) const SPAN: Shape = Shape {
    what: "a span (JSON contains the trace, its spans and each node's response)",
    columns: &[
        Column::new("name", "span name"),
        Column::new("service", "service that recorded the span"),
        Column::new("start_us", "start time in microseconds, relative to the first span"),
        Column::new("duration_us", "duration in microseconds"),
        Column::new("failed", "whether the span failed"),
        Column::wide("status_message", "error message of a failed span"),
        Column::wide("kind", "INTERNAL, SERVER, CLIENT, PRODUCER or CONSUMER"),
        Column::wide("span_id", "span id"),
        Column::wide("parent_span_id", "id of the parent span; empty for a root span"),
        Column::wide("start_unix_ns", "start time in Unix nanoseconds, by the service's clock"),
        Column::wide("end_unix_ns", "end time in Unix nanoseconds, by the service's clock"),
        Column::wide("attributes", "span attributes"),
        Column::wide("events", "span events"),
        Column::wide("links", "links to related spans other than the parent"),
    ],
};

/// Runs the command.
pub async fn run(session: &Session, arguments: Arguments) -> Result<(), Failed> {
    let printer = arguments.output.printer(&SPAN)?;
    let jaeger = session.jaeger(arguments.jaeger.as_deref())?.map(|url| Jaeger::parse(&url)).transpose()?;
    let found = find(session, &arguments.target, jaeger).await?;
    let notes = found.notes();
    match printer.format {
        Output::Table => {
            let mut out = BufWriter::new(std::io::stdout().lock());
            draw(found.trace, &found.spans, canvas(arguments.verbose), &mut out)?;
            for note in &notes {
                writeln!(out, "note: {}", crate::escape::printable(note))?;
            }
            return Ok(out.flush()?);
        }
        Output::Json | Output::Yaml => printer.one(whole(&found, &notes))?,
        _ => {
            printer.list(rows(&found.spans))?;
            for note in &notes {
                eprintln!("note: {note}");
            }
        }
    }
    Ok(())
}

/// As wide as the terminal, and coloured there, unless `NO_COLOR` is set.
fn canvas(verbose: bool) -> Canvas {
    let is_terminal = std::io::stdout().is_terminal();
    let size = if is_terminal { terminal_size::terminal_size() } else { None };
    let no_colour = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    Canvas {
        width: size.map_or(WIDTH, |(width, _)| usize::from(width.0)),
        colours: is_terminal && !no_colour,
        verbose,
    }
}

fn whole(found: &Found, notes: &[String]) -> Value {
    let nodes = found.nodes.iter().map(|node| {
        let kept = node.answer.as_ref().ok();
        json!({
            "node_id": node.node,
            "endpoint": node.endpoint,
            "spans": kept.map(|kept| kept.spans),
            "kept_since": timestamp(kept.and_then(|kept| kept.since)),
            "error": node.answer.as_ref().err().map(|error| error.message()),
        })
    });
    json!({
        "trace_id": found.trace.to_string(),
        "correlation_ids": flotilla_types::trace::correlation_ids(&found.spans),
        "spans": rows(&found.spans),
        "nodes": nodes.collect::<Vec<_>>(),
        "jaeger": found.jaeger.as_ref().map(ToString::to_string),
        "notes": notes,
    })
}

fn rows(spans: &[TraceSpan]) -> Vec<Value> {
    let first = spans.iter().map(|span| span.start).min().unwrap_or(0);
    spans.iter().map(|span| row(span, first)).collect()
}

fn row(span: &TraceSpan, first: u64) -> Value {
    let named = |attributes: &[(String, String)]| {
        attributes.iter().map(|(key, value)| (key.clone(), json!(value))).collect::<serde_json::Map<_, _>>()
    };
    let micros = |nanos: u64| nanos as f64 / 1_000.0;
    let events = span.events.iter().map(|event| {
        json!({ "name": event.name, "time_unix_ns": event.time, "attributes": named(&event.attributes) })
    });
    let links = span
        .links
        .iter()
        .map(|(trace, span)| json!({ "trace_id": trace.to_string(), "span_id": span.to_string() }));
    json!({
        "span_id": span.span.to_string(),
        "parent_span_id": span.parent.map(|parent| parent.to_string()),
        "name": span.name,
        "kind": span.kind.map(|kind| format!("{kind:?}").to_uppercase()),
        "service": span.service,
        "start_us": micros(span.start - first),
        "duration_us": micros(span.end - span.start),
        "start_unix_ns": span.start,
        "end_unix_ns": span.end,
        "attributes": named(&span.attributes),
        "events": events.collect::<Vec<_>>(),
        "links": links.collect::<Vec<_>>(),
        "failed": span.failed,
        "status_message": span.status_message,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_client::admin::{NodeKept, NodeTrace, TraceEvent};
    use flotilla_types::NodeId;
    use testing::{TEN, id, produced, span, trace};

    #[test]
    fn a_span_has_every_column_and_exact_times() {
        let told = |key: &str, value: &str| vec![(key.to_owned(), value.to_owned())];
        let event = TraceEvent { name: "read".to_owned(), time: TEN, attributes: told("bytes", "7") };
        let span = TraceSpan {
            attributes: told("messaging.flotilla.offset", "42"),
            events: vec![event],
            links: vec![(trace(), id(9))],
            ..span(2, 1, "flotilla-node-1", "raft fsync", (100, 350))
        };
        let printed = row(&span, TEN);
        for column in SPAN.columns {
            assert!(printed.get(column.field).is_some(), "{} is missing", column.field);
        }
        assert_eq!((&printed["start_us"], &printed["duration_us"]), (&json!(100.0), &json!(250.0)));
        assert_eq!(printed["start_unix_ns"], json!(1_793_527_200_000_100_000u64));
        assert_eq!((&printed["span_id"], &printed["kind"]), (&json!("0000000000000002"), &json!("INTERNAL")));
        assert_eq!(printed["attributes"]["messaging.flotilla.offset"], "42");
        assert_eq!(printed["events"][0]["attributes"]["bytes"], "7");
        assert_eq!(printed["links"][0]["span_id"], "0000000000000009");
    }

    #[test]
    fn the_whole_says_what_each_node_said() {
        let node = |id, answer| NodeTrace { node: NodeId(id), endpoint: format!("n{id}:7401"), answer };
        let kept = NodeKept { spans: 14, since: Some((TEN / 1_000_000) as i64) };
        let found = Found { trace: trace(), spans: produced(), nodes: vec![node(1, Ok(kept))], jaeger: None };
        let printed = whole(&found, &found.notes());
        assert_eq!(printed["trace_id"], "4bf92f3577b34da6a3ce929d0e0e4736");
        assert_eq!(printed["spans"].as_array().map(Vec::len), Some(14));
        let told = &printed["nodes"][0];
        assert_eq!((&told["node_id"], &told["spans"], &told["error"]), (&json!(1), &json!(14), &Value::Null));
        assert_eq!(told["kept_since"], "2026-11-01T10:00:00Z");
        assert_eq!(printed["notes"].as_array().map(Vec::len), Some(1));
    }
}
