//! The spans that the nodes retain. These calls require `describe` on the cluster, and apply the ACLs of the topic, the group
//! and the transaction to each span.

use crate::access::Denied;
use crate::broker::Broker;
use crate::broker::needs::cluster;
use crate::context::Context;
use crate::monitor::{MissingNodes, RecentTraces, RecordLocation, TraceList, TraceSpans};
use crate::telemetry::span_ring::{Ring, value_text};
use flotilla_types::trace::{CONVERSATION_ID, Span, SpanStatus, TraceId, TraceSpan};
use flotilla_types::{Permission, Resource};

/// The attributes whose values come from a record or from the worker that processed it.
const RECORD_ATTRIBUTES: [&str; 2] = [CONVERSATION_ID, "messaging.flotilla.reason"];

/// The name of these spans continues with a partition, and they have no attribute for its topic.
const MARKER_SPAN: &str = "write marker";

/// How much of a span a caller may see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Visibility {
    Hidden,
    /// Without [`RECORD_ATTRIBUTES`] and the error message.
    Redacted,
    Full,
}

#[crate::operations]
impl Broker {
    /// The spans of this node. Use [`Broker::local_trace`] for those that a caller may see.
    #[exempt("it concerns this node, not a caller")]
    pub fn span_ring(&self) -> &Ring {
        &self.monitor.spans
    }

    /// The trace of the request that appended a record on this node.
    #[exempt("a caller receives only the spans that `local_trace` permits")]
    pub fn local_append(&self, record: &RecordLocation) -> Option<TraceId> {
        self.monitor.local_append(record).map(|(_, trace)| trace)
    }

    /// This node's spans of a trace.
    #[gate(needs = [cluster(Permission::Describe)])]
    pub fn local_trace(&self, context: &Context, trace: TraceId) -> Result<Vec<Span>, Denied> {
        let visible = self.span_ring().trace(trace).into_iter().filter_map(|span| {
            let failed = matches!(span.status, SpanStatus::Error(_));
            let visibility = self.visibility(context, failed, &|key| span.attribute(key).map(value_text));
            let mut span = Span::clone(&span);
            if visibility == Visibility::Redacted {
                span.attributes.retain(|(key, _)| !RECORD_ATTRIBUTES.contains(key));
                if self.names_hidden_topic(context, &span.name) {
                    span.name = MARKER_SPAN.into();
                }
                if failed {
                    span.status = SpanStatus::Error(String::new());
                }
            }
            (visibility != Visibility::Hidden).then_some(span)
        });
        Ok(visible.collect())
    }

    /// The trace of the request that appended a record, if a node retains it and the caller may describe the topic.
    #[gate(needs = [cluster(Permission::Describe)])]
    pub async fn find_append(
        &self,
        context: &Context,
        record: &RecordLocation,
    ) -> Result<(Option<TraceId>, MissingNodes), Denied> {
        if !self.may(context, Permission::Describe, &Resource::topic(record.topic.as_str())) {
            return Ok((None, MissingNodes::new()));
        }
        Ok(self.monitor.find_append(record).await)
    }

    /// The spans of `traces` on all nodes. With `record`, omits the deliveries and settlements of its topic's other records.
    #[gate(needs = [cluster(Permission::Describe)])]
    pub async fn trace_spans(
        &self,
        context: &Context,
        traces: &[TraceId],
        record: Option<&RecordLocation>,
    ) -> Result<TraceSpans, Denied> {
        let mut collected = self.monitor.trace_spans(traces, record).await;
        collected.spans.retain_mut(|span| self.redact(context, span));
        Ok(collected)
    }

    /// Up to 100 traces from all nodes.
    #[gate(needs = [cluster(Permission::Describe)])]
    pub async fn recent_traces(&self, context: &Context, list: TraceList) -> Result<RecentTraces, Denied> {
        let mut recent = self.monitor.recent_traces(list).await;
        recent.spans.retain_mut(|span| self.redact(context, span));
        Ok(recent)
    }

    /// Removes what the caller may not see. Returns false if that is the whole span.
    fn redact(&self, context: &Context, span: &mut TraceSpan) -> bool {
        let attribute =
            |key: &str| span.attributes.iter().find(|(name, _)| name == key).map(|(_, value)| value.clone());
        let visibility = self.visibility(context, span.failed, &attribute);
        if visibility == Visibility::Redacted {
            span.attributes.retain(|(key, _)| !RECORD_ATTRIBUTES.contains(&key.as_str()));
            span.status_message.clear();
            if self.names_hidden_topic(context, &span.name) {
                MARKER_SPAN.clone_into(&mut span.name);
            }
        }
        visibility != Visibility::Hidden
    }

    fn names_hidden_topic(&self, context: &Context, span_name: &str) -> bool {
        span_name.starts_with(MARKER_SPAN) && !self.may(context, Permission::Describe, &Resource::topics(""))
    }

    fn visibility(
        &self,
        context: &Context,
        failed: bool,
        attribute: &dyn Fn(&str) -> Option<String>,
    ) -> Visibility {
        if self.core.sees_all(context) {
            return Visibility::Full;
        }
        let topic = attribute("messaging.destination.name");
        let group = attribute("messaging.consumer.group.name");
        let transaction = attribute("messaging.flotilla.transactional_id");
        let resources = [
            topic.as_deref().map(Resource::topic),
            group.as_deref().map(Resource::group),
            transaction.as_deref().map(Resource::transactional_id),
        ];
        if !resources.iter().flatten().all(|resource| self.may(context, Permission::Describe, resource)) {
            return Visibility::Hidden;
        }
        // An error message can quote the request or a schema. Without a topic, it can be about any resource.
        let may_read = match &topic {
            Some(topic) => self.may(context, Permission::Read, &Resource::topic(topic)),
            None => self.may(context, Permission::Admin, &Resource::CLUSTER),
        };
        let is_request = attribute("rpc.method").or_else(|| attribute("http.route")).is_some();
        if may_read {
            Visibility::Full
        } else if failed && (is_request || topic.is_some()) {
            Visibility::Hidden
        } else {
            Visibility::Redacted
        }
    }
}
