//! Finds a trace: at the nodes, or at Jaeger; by its id, or by a record of it.

use crate::exit::Failed;
use crate::jaeger::Jaeger;
use crate::session::Session;
use crate::stop::check_readable;
use flotilla_client::admin::{KeptTrace, NodeTrace, TraceSpan};
use flotilla_client::{Client, ConsumerOptions, Isolation, OffsetQuery, OutOfRange, Position};
use flotilla_input::trace_target::{RecordPosition, Target};
use flotilla_types::format::rfc3339;
use flotilla_types::trace::{Carried, TRACEPARENT, TraceId};
use std::collections::HashSet;
use std::time::Duration;

/// A record whose trace is looked up in its headers is read within this.
const READ_WITHIN: Duration = Duration::from_secs(5);

/// A trace that was found.
#[derive(Debug)]
pub struct Found {
    /// Its id.
    pub trace: TraceId,
    /// Its spans by their starts, at least one.
    pub spans: Vec<TraceSpan>,
    /// What each node said, if nodes were asked.
    pub nodes: Vec<NodeTrace>,
    /// Where its spans are from, if it was not the nodes.
    pub jaeger: Option<Jaeger>,
}

/// Finds what is asked for.
pub async fn find(session: &Session, target: &Target, jaeger: Option<Jaeger>) -> Result<Found, Failed> {
    match (target, jaeger) {
        // Jaeger alone is asked: the cluster may be gone.
        (Target::Trace(trace), Some(jaeger)) => at_jaeger(session, *trace, jaeger).await,
        (Target::Trace(trace), None) => {
            let kept = session.connect(false).await?.admin().trace(*trace).await?;
            at_nodes(*trace, kept)
        }
        (Target::Record(place), jaeger) => {
            let client = session.connect(false).await?;
            let admin = client.admin();
            let of_append =
                admin.trace_of_record(place.topic.as_str(), place.partition, place.offset).await?;
            let (trace, kept) = match of_append.trace {
                Some(trace) => (trace, Some(of_append)),
                None => (of_record(&client, place, &of_append.nodes).await?, None),
            };
            match (jaeger, kept) {
                (Some(jaeger), _) => at_jaeger(session, trace, jaeger).await,
                (None, Some(kept)) => at_nodes(trace, kept),
                (None, None) => at_nodes(trace, admin.trace(trace).await?),
            }
        }
    }
}

async fn at_jaeger(session: &Session, trace: TraceId, jaeger: Jaeger) -> Result<Found, Failed> {
    let (_, options) = session.settings()?;
    let spans = jaeger.trace(trace, options.call_timeout).await?;
    if spans.is_empty() {
        let hint = "spans reach Jaeger after a few seconds, and only for sampled, slow and failed requests; \
                    use --jaeger '' to query the nodes instead";
        return Err(Failed::NotFound(format!("trace {trace} was not found in Jaeger at {jaeger}"))
            .hinted(hint.to_owned()));
    }
    Ok(Found { trace, spans, nodes: Vec::new(), jaeger: Some(jaeger) })
}

fn at_nodes(trace: TraceId, kept: KeptTrace) -> Result<Found, Failed> {
    if kept.spans.is_empty() {
        let message = format!("trace {trace} was not found on any reachable node{}", answered(&kept.nodes));
        return Err(Failed::NotFound(message).hinted(why_unknown(&kept.nodes)));
    }
    Ok(Found { trace, spans: kept.spans, nodes: kept.nodes, jaeger: None })
}

/// The trace that a record itself says it belongs to.
async fn of_record(client: &Client, place: &RecordPosition, nodes: &[NodeTrace]) -> Result<TraceId, Failed> {
    read_header(client, place).await?.map_err(|why| {
        let message =
            format!("no reachable node has a trace for record {place}{}, and {why}", answered(nodes));
        Failed::NotFound(message).hinted(why_unknown(nodes))
    })
}

/// Reads a record for its `traceparent`; the inner error is what is in the way.
async fn read_header(client: &Client, place: &RecordPosition) -> Result<Result<TraceId, String>, Failed> {
    let (admin, topic) = (client.admin(), place.topic.as_str());
    let listed = async |query| {
        let isolation = Isolation::ReadUncommitted;
        let listed = admin.partition_offset(topic, place.partition, query, isolation).await?;
        Ok::<_, Failed>(listed.offset)
    };
    let end = listed(OffsetQuery::Latest).await?;
    if place.offset >= end {
        let message = format!("record {place} does not exist yet: the partition's end offset is {end}");
        return Err(Failed::NotFound(message));
    }
    let start = listed(OffsetQuery::Earliest).await?;
    if place.offset < start {
        return Ok(Err(format!("the record was deleted: the partition starts at offset {start}")));
    }
    // As little as can be, its batch and the next: what is fetched is delivered, and its traces say so.
    let options = ConsumerOptions {
        prefetch_bytes: 1,
        prefetch_records: 1,
        partition_bytes: 1,
        isolation: Isolation::ReadUncommitted,
        out_of_range: OutOfRange::Fail,
        ..ConsumerOptions::default()
    };
    let mut consumer = client.consumer(options);
    consumer.assign(topic, place.partition, Position::Offset(place.offset))?;
    let records = consumer.poll_up_to(1, READ_WITHIN).await?;
    if records.is_empty() {
        check_readable(&consumer.trouble())?;
    }
    let Some(record) = records.first().filter(|record| record.offset == place.offset) else {
        return Ok(Err("there is no record at that offset (it may be a transaction marker)".to_owned()));
    };
    let header = record.headers.iter().find(|header| header.key == TRACEPARENT);
    Ok(match header.map(|header| Carried::read(&header.value)) {
        Some(Carried::Context(context)) => Ok(context.trace),
        Some(Carried::Malformed) => Err(format!("the record's {TRACEPARENT} header is malformed")),
        Some(Carried::Absent) | None => Err(format!("the record has no {TRACEPARENT} header")),
    })
}

/// The nodes that did not answer, for the end of a sentence.
fn answered(nodes: &[NodeTrace]) -> String {
    let away: Vec<_> = nodes.iter().filter_map(away).collect();
    if away.is_empty() { String::new() } else { format!(" ({})", away.join("; ")) }
}

fn away(node: &NodeTrace) -> Option<String> {
    let error = node.answer.as_ref().err()?;
    Some(match node.endpoint.as_str() {
        "" => format!("node {} could not be queried: {}", node.node, error.message()),
        endpoint => format!("node {} at {endpoint} could not be queried: {}", node.node, error.message()),
    })
}

fn why_unknown(nodes: &[NodeTrace]) -> String {
    let since: Vec<_> = nodes
        .iter()
        .filter_map(|node| Some((node.node, node.answer.as_ref().ok()?.since?)))
        .map(|(node, since)| format!("node {node} since {}", rfc3339(since)))
        .collect();
    let since = if since.is_empty() { "none evicted yet".to_owned() } else { since.join(", ") };
    format!(
        "nodes record requests that the client samples, slow and failed requests, and a fraction of the rest \
         (the topic's trace_sample_ratio, or telemetry.traces.sample_ratio); each node keeps its latest \
         telemetry.traces.ring_spans spans ({since}); use --jaeger URL to query older traces"
    )
}

impl Found {
    /// Why spans may be missing.
    pub fn notes(&self) -> Vec<String> {
        let mut notes: Vec<String> = self.nodes.iter().filter_map(away).collect();
        let first = self.spans.iter().map(|span| span.start).min().unwrap_or(0);
        for node in &self.nodes {
            let since = node.answer.as_ref().ok().and_then(|kept| kept.since);
            if let Some(since) = since.filter(|since| i128::from(*since) * 1_000_000 > i128::from(first)) {
                notes.push(format!(
                    "node {} has evicted spans older than {}: some may be missing",
                    node.node,
                    rfc3339(since)
                ));
            }
        }
        let known: HashSet<_> = self.spans.iter().map(|span| span.span).collect();
        let parents: HashSet<_> = self.spans.iter().filter_map(|span| span.parent).collect();
        let missing = parents.difference(&known).count();
        if missing > 0 {
            let spans = if missing == 1 {
                "1 parent span is".to_owned()
            } else {
                format!("{missing} parent spans are")
            };
            notes.push(match &self.jaeger {
                None => format!(
                    "{spans} missing: clients export their spans to a collector, not to the nodes \
                     (use --jaeger URL)"
                ),
                Some(_) => format!("{spans} missing: not exported, dropped, or not yet received by Jaeger"),
            });
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::testing::{TEN, produced, span, trace};
    use flotilla_client::admin::NodeKept;
    use flotilla_types::NodeId;
    use flotilla_types::TimestampMs;

    fn node(id: u32, spans: usize, since: Option<TimestampMs>) -> NodeTrace {
        let answer = Ok(NodeKept { spans, since });
        NodeTrace { node: NodeId(id), endpoint: format!("n{id}:7401"), answer }
    }

    fn found(spans: Vec<TraceSpan>, nodes: Vec<NodeTrace>) -> Found {
        Found { trace: trace(), spans, nodes, jaeger: None }
    }

    #[test]
    fn a_whole_trace_needs_no_notes() {
        let whole = found(vec![span(1, 0, "a", "x", (0, 1))], vec![node(1, 1, None), node(2, 0, None)]);
        assert_eq!(whole.notes(), [""; 0]);
    }

    #[test]
    fn what_may_be_missing_is_told() {
        let ten = (TEN / 1_000_000) as TimestampMs;
        let nodes = vec![node(1, 9, Some(ten - 1)), node(2, 2, Some(ten + 1_500)), node(3, 3, None)];
        assert_eq!(
            found(produced(), nodes).notes(),
            [
                "node 2 has evicted spans older than 2026-11-01T10:00:01.5Z: some may be missing",
                "2 parent spans are missing: clients export their spans to a collector, not to the nodes \
                 (use --jaeger URL)",
            ]
        );
        let at_jaeger = Found {
            jaeger: Some(Jaeger::parse("http://j:16686").unwrap()),
            ..found(vec![span(2, 1, "a", "x", (0, 1))], Vec::new())
        };
        assert_eq!(
            at_jaeger.notes(),
            ["1 parent span is missing: not exported, dropped, or not yet received by Jaeger"]
        );
    }

    #[test]
    fn an_unknown_trace_says_what_is_recorded_and_since_when() {
        let kept = |nodes| KeptTrace { trace: Some(trace()), spans: Vec::new(), nodes };
        let unknown = at_nodes(trace(), kept(vec![node(1, 0, None), node(2, 0, Some(0))])).unwrap_err();
        assert_eq!(unknown.code(), 3);
        assert_eq!(
            unknown.to_string(),
            "trace 4bf92f3577b34da6a3ce929d0e0e4736 was not found on any reachable node"
        );
        let Failed::Hinted { hint, .. } = unknown else { panic!("it says what to do") };
        assert!(hint.contains("(node 2 since 1970-01-01T00:00:00Z)"), "{hint}");
        assert!(hint.contains("telemetry.traces.sample_ratio") && hint.contains("--jaeger URL"), "{hint}");
        let young = at_nodes(trace(), kept(vec![node(1, 0, None)])).unwrap_err();
        let Failed::Hinted { hint, .. } = young else { panic!("it says what to do") };
        assert!(hint.contains("(none evicted yet)"), "{hint}");
    }
}
