//! Retrieval of the spans that nodes retain for a trace. Each node stores its own spans, so all nodes are
//! queried.
//!
//! The calls are methods of [`Admin`].

use super::{Admin, Node, cluster};
use crate::call::at;
use crate::connection::Lane;
use crate::error::{Error, Result};
use flotilla_proto::convert::timestamp_from_wire;
use flotilla_proto::v1;
use flotilla_proto::v1::get_trace_request::Of;
use flotilla_types::trace::{SpanId, SpanKind, TraceEvent, TraceId, TraceSpan};
use flotilla_types::{NodeId, Offset, PartitionId, Reason, TimestampMs};
use std::collections::HashSet;
use std::time::Duration;

/// A node that is connected and has not answered by then is given up; the others' spans are returned nevertheless.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// The span of the request that appended a record.
const PRODUCE: &str = "flotilla.v1.Log/Produce";

/// The spans of a trace, collected from the nodes that responded.
#[derive(Clone, Debug)]
pub struct KeptTrace {
    /// The trace ID, or `None` if the query was for a record and no node knows its trace.
    pub trace: Option<TraceId>,
    /// The spans, deduplicated and sorted by start time.
    pub spans: Vec<TraceSpan>,
    /// The result from each node of the cluster, sorted by node ID.
    pub nodes: Vec<NodeTrace>,
}

/// The result of querying one node.
#[derive(Clone, Debug)]
pub struct NodeTrace {
    /// The node ID.
    pub node: NodeId,
    /// The address that was queried. Empty if the node's address is unknown.
    pub endpoint: String,
    /// The node's response, or the error if the query failed.
    pub answer: Result<NodeKept>,
}

/// A summary of the spans that one node retains for a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeKept {
    /// The number of spans.
    pub spans: usize,
    /// Spans from before this time, in milliseconds since the Unix epoch, may have been evicted. `None` if
    /// the node has not evicted any.
    pub since: Option<TimestampMs>,
}

impl Admin {
    /// Collects the spans of a trace from all nodes, with a timeout of 5 s per node. The spans of unreachable
    /// nodes are omitted. Fails only if no node responds.
    pub async fn trace(&self, trace: TraceId) -> Result<KeptTrace> {
        let nodes = self.cluster().await?.nodes;
        let answers = self.ask_all(nodes, &Of::TraceId(trace.to_string())).await?;
        Ok(merge(Some(trace), answers))
    }

    /// Like [`Self::trace`], for the request that appended a record. The node that was the leader at the time
    /// must still retain the trace. Otherwise the result has no trace ID and no spans.
    pub async fn trace_of_record(
        &self,
        topic: &str,
        partition: PartitionId,
        offset: Offset,
    ) -> Result<KeptTrace> {
        let at = v1::RecordPosition {
            topic: topic.to_owned(),
            partition: partition.get() as i32,
            offset: offset.get() as i64,
        };
        let mut nodes = self.cluster().await?.nodes;
        let answers = self.ask_all(nodes.clone(), &Of::Record(at)).await?;
        let Some(trace) = newest(&answers) else { return Ok(merge(None, answers)) };
        // The partition's leader of that time knows the record's trace; other nodes find their spans by its
        // id. Nodes that did not answer just now are not asked again.
        let away: Vec<NodeAnswer> = answers.into_iter().filter(|node| node.answer.is_err()).collect();
        nodes.retain(|node| away.iter().all(|away| away.node != node.node));
        let mut answers = self.ask_all(nodes, &Of::TraceId(trace.to_string())).await?;
        answers.extend(away);
        Ok(merge(Some(trace), answers))
    }

    async fn ask_all(&self, nodes: Vec<Node>, of: &Of) -> Result<Vec<NodeAnswer>> {
        let each = nodes.into_iter().map(|node| self.ask(node, of.clone()));
        let answers = futures::future::join_all(each).await;
        if answers.iter().any(|node| node.answer.is_ok()) {
            return Ok(answers);
        }
        let failed = answers.into_iter().find_map(|node| node.answer.err());
        Err(failed
            .unwrap_or_else(|| Error::retriable(Reason::LeaderNotAvailable, "the cluster has no nodes")))
    }

    async fn ask(&self, node: Node, of: Of) -> NodeAnswer {
        let client = self.inner();
        let timeout = client.options.call_timeout.min(NODE_TIMEOUT);
        let answer = if node.endpoint.is_empty() {
            let message = format!("the address of node {} is unknown", node.node);
            Err(Error::retriable(Reason::LeaderNotAvailable, message))
        } else {
            let request = v1::GetTraceRequest { of: Some(of) };
            let call = |channel| {
                let request = request.clone();
                async move { cluster(channel).get_trace(request).await }
            };
            at(client, &node.endpoint, Lane::Control, timeout, None, call).await
        };
        let answer = answer.and_then(|response| {
            if !client.pool.is_forwarding() || response.node_id == node.node.get() as i32 {
                return Ok(response);
            }
            let message = format!("the spans of node {} require a direct connection, or Jaeger", node.node);
            Err(Error::retriable(Reason::LeaderNotAvailable, message))
        });
        NodeAnswer { node: node.node, endpoint: node.endpoint, answer }
    }
}

/// What one node answered.
struct NodeAnswer {
    node: NodeId,
    endpoint: String,
    answer: Result<v1::GetTraceResponse>,
}

/// Of the traces that nodes name for one record, the one whose append began last: a node may remember a record
/// of an earlier topic of the same name.
fn newest(answers: &[NodeAnswer]) -> Option<TraceId> {
    let named = answers.iter().filter_map(|node| node.answer.as_ref().ok()).filter_map(|answer| {
        let appends = answer.spans.iter().filter(|span| span.name == PRODUCE && !span.failed);
        Some((appends.map(|span| span.start_unix_ns).max(), TraceId::parse(&answer.trace_id)?))
    });
    named.max().map(|(_, trace)| trace)
}

fn merge(trace: Option<TraceId>, answers: Vec<NodeAnswer>) -> KeptTrace {
    let (mut spans, mut nodes, mut known) = (Vec::new(), Vec::new(), HashSet::new());
    for NodeAnswer { node, endpoint, answer } in answers {
        let answer = answer.map(|answer| {
            let own: Vec<_> = answer.spans.into_iter().filter_map(span_from_wire).collect();
            let kept = NodeKept {
                spans: own.len(),
                since: answer.kept_since.and_then(|at| timestamp_from_wire("kept_since", at).ok()),
            };
            spans.extend(own.into_iter().filter(|span| trace == Some(span.trace) && known.insert(span.span)));
            kept
        });
        nodes.push(NodeTrace { node, endpoint, answer });
    }
    spans.sort_by_key(|span| (span.start, std::cmp::Reverse(span.end), span.span));
    nodes.sort_by_key(|node| node.node);
    KeptTrace { trace, spans, nodes }
}

/// `None` if its ids are invalid.
fn span_from_wire(wire: v1::TraceSpan) -> Option<TraceSpan> {
    use v1::trace_span::Kind;
    let kind = match wire.kind() {
        Kind::Unspecified => None,
        Kind::Internal => Some(SpanKind::Internal),
        Kind::Server => Some(SpanKind::Server),
        Kind::Client => Some(SpanKind::Client),
        Kind::Producer => Some(SpanKind::Producer),
        Kind::Consumer => Some(SpanKind::Consumer),
    };
    let event = |event: v1::trace_span::SpanEvent| TraceEvent {
        name: event.name,
        time: event.time_unix_ns,
        attributes: attributes(event.attributes),
    };
    let link = |link: &v1::trace_span::SpanLink| {
        Some((TraceId::parse(&link.trace_id)?, SpanId::parse(&link.span_id)?))
    };
    Some(TraceSpan {
        trace: TraceId::parse(&wire.trace_id)?,
        span: SpanId::parse(&wire.span_id)?,
        parent: SpanId::parse(&wire.parent_span_id),
        name: wire.name,
        kind,
        service: wire.service,
        start: wire.start_unix_ns,
        end: wire.end_unix_ns.max(wire.start_unix_ns),
        attributes: attributes(wire.attributes),
        events: wire.events.into_iter().map(event).collect(),
        links: wire.links.iter().filter_map(link).collect(),
        failed: wire.failed,
        status_message: wire.status_message,
    })
}

fn attributes(wire: Vec<v1::trace_span::Attribute>) -> Vec<(String, String)> {
    wire.into_iter().map(|attribute| (attribute.key, attribute.value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
    const OTHER: &str = "4bf92f3577b34da6a3ce929d0e0e4737";

    fn span(trace: &str, id: u64, start: u64) -> v1::TraceSpan {
        v1::TraceSpan {
            trace_id: trace.to_owned(),
            span_id: format!("{id:016x}"),
            name: PRODUCE.to_owned(),
            service: format!("flotilla-node-{id}"),
            start_unix_ns: start,
            end_unix_ns: start + 10,
            ..Default::default()
        }
    }

    fn answers(node: u32, trace: &str, spans: Vec<v1::TraceSpan>) -> NodeAnswer {
        let answer = v1::GetTraceResponse { trace_id: trace.to_owned(), spans, ..Default::default() };
        NodeAnswer { node: NodeId(node), endpoint: format!("node-{node}:7401"), answer: Ok(answer) }
    }

    fn away(node: u32) -> NodeAnswer {
        let answer = Err(Error::retriable(Reason::LeaderNotAvailable, "cannot connect"));
        NodeAnswer { node: NodeId(node), endpoint: format!("node-{node}:7401"), answer }
    }

    #[test]
    fn spans_of_all_nodes_come_once_and_by_their_starts() {
        let nonsense = v1::TraceSpan { span_id: "x".to_owned(), ..span(TRACE, 9, 1) };
        let kept = merge(
            TraceId::parse(TRACE),
            vec![
                answers(3, TRACE, vec![span(TRACE, 3, 30), span(TRACE, 1, 10)]),
                away(2),
                answers(1, TRACE, vec![span(TRACE, 1, 10), nonsense, span(OTHER, 4, 1), span(TRACE, 5, 5)]),
            ],
        );
        let ids: Vec<u64> = kept.spans.iter().map(|span| span.span.get()).collect();
        assert_eq!(ids, [5, 1, 3]);
        let nodes: Vec<_> = kept
            .nodes
            .iter()
            .map(|n| (n.node.get(), n.answer.as_ref().ok().map(|kept| kept.spans)))
            .collect();
        assert_eq!(nodes, [(1, Some(3)), (2, None), (3, Some(2))]);
    }

    #[test]
    fn a_span_reads_as_it_was_sent() {
        use v1::trace_span::{Attribute, Kind, SpanEvent, SpanLink};
        let attribute = |key: &str| Attribute { key: key.to_owned(), value: "7".to_owned() };
        let link = SpanLink { trace_id: OTHER.to_owned(), span_id: "00f067aa0ba902b7".to_owned() };
        let wire = v1::TraceSpan {
            parent_span_id: "00f067aa0ba902b7".to_owned(),
            kind: Kind::Server.into(),
            end_unix_ns: 3,
            attributes: vec![attribute("a")],
            events: vec![SpanEvent {
                name: "read".to_owned(),
                time_unix_ns: 6,
                attributes: vec![attribute("b")],
            }],
            links: vec![link, SpanLink::default()],
            failed: true,
            status_message: "crc".to_owned(),
            ..span(TRACE, 1, 5)
        };
        let read = span_from_wire(wire).unwrap();
        let parent = SpanId::parse("00f067aa0ba902b7").unwrap();
        assert_eq!((read.parent, read.kind), (Some(parent), Some(SpanKind::Server)));
        assert_eq!((read.start, read.end), (5, 5), "no span ends before it starts");
        assert_eq!(read.attributes, [("a".to_owned(), "7".to_owned())]);
        assert_eq!((read.events[0].name.as_str(), read.events[0].time), ("read", 6));
        assert_eq!(read.events[0].attributes, [("b".to_owned(), "7".to_owned())]);
        assert_eq!(read.links, [(TraceId::parse(OTHER).unwrap(), parent)], "what is no link is left out");
        assert!(read.failed && read.status_message == "crc");
    }

    #[test]
    fn of_two_traces_of_one_record_the_newest_counts() {
        let failed = v1::TraceSpan { failed: true, ..span(TRACE, 7, 90) };
        let both = [
            answers(1, TRACE, vec![span(TRACE, 1, 10), failed]),
            answers(2, OTHER, vec![span(OTHER, 2, 20)]),
            answers(3, "", Vec::new()),
            away(4),
        ];
        assert_eq!(newest(&both), TraceId::parse(OTHER));
        assert_eq!(newest(&[answers(1, "", Vec::new())]), None);
    }
}
