//! The spans that the nodes retain. Like `GetTrace`, these calls require permission to describe the cluster.

use crate::access::Denied;
use crate::broker::Broker;
use crate::context::Context;
use crate::monitor::{MissingNodes, RecentTraces, RecordLocation, TraceList, TraceSpans};
use crate::span_ring::Ring;
use flotilla_types::trace::{TraceId, TraceSpan};
use flotilla_types::{Operation, Resource};

impl Broker {
    /// The spans of this node. The caller must check [`Broker::permit_cluster`] before it reveals them.
    pub fn span_ring(&self) -> &Ring {
        &self.monitor.spans
    }

    /// The trace of the request that appended a record, if a node retains it.
    #[crate::boxed]
    pub async fn find_append(
        &self,
        context: &Context,
        record: &RecordLocation,
    ) -> Result<(Option<TraceId>, MissingNodes), Denied> {
        self.permit_cluster(context)?;
        Ok(self.monitor.find_append(record).await)
    }

    /// The spans of `traces` on all nodes. With `record`, omits the deliveries and settlements of its topic's other records.
    #[crate::boxed]
    pub async fn trace_spans(
        &self,
        context: &Context,
        traces: &[TraceId],
        record: Option<&RecordLocation>,
    ) -> Result<TraceSpans, Denied> {
        self.permit_cluster(context)?;
        Ok(self.monitor.trace_spans(traces, record).await)
    }

    /// Up to 100 traces from all nodes, filtered by the caller's ACLs.
    #[crate::boxed]
    pub async fn recent_traces(&self, context: &Context, list: TraceList) -> Result<RecentTraces, Denied> {
        self.permit_cluster(context)?;
        let mut recent = self.monitor.recent_traces(list).await;
        recent.spans.retain(|span| self.may_list(context, span));
        Ok(recent)
    }

    /// An error message can quote the request or a schema, so a failed span requires more than `describe`.
    fn may_list(&self, context: &Context, span: &TraceSpan) -> bool {
        let attribute =
            |key: &str| span.attributes.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str());
        let topic = attribute("messaging.destination.name");
        let is_request = attribute("rpc.method").or(attribute("http.route")).is_some();
        let needs = [
            (if span.failed { Operation::Read } else { Operation::Describe }, topic.map(Resource::topic)),
            (Operation::Describe, attribute("messaging.consumer.group.name").map(Resource::group)),
            (
                Operation::Describe,
                attribute("messaging.flotilla.transactional_id").map(Resource::transactional_id),
            ),
            (Operation::Admin, (span.failed && is_request && topic.is_none()).then_some(Resource::CLUSTER)),
        ];
        needs.into_iter().all(|(operation, resource)| {
            resource.is_none_or(|resource| self.may(context, operation, &resource))
        })
    }
}
