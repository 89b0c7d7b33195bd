//! The span of what settles a record of a queue: `ack`.

use super::{Trail, Way};
use crate::error::Result;
use crate::record::ConsumedRecord;
use crate::traces::Around;
use flotilla_types::trace::TraceContext;
use flotilla_types::{PartitionId, TopicName};
use parking_lot::Mutex;
use std::sync::Arc;

impl Trail {
    /// Records came by themselves, without a fetch.
    pub(crate) fn came<'a>(self: &Arc<Self>, records: impl Iterator<Item = &'a mut ConsumedRecord>) {
        let way = Arc::new(Way { trail: Arc::clone(self), receive: None, prefetch: Mutex::default() });
        records.for_each(|record| record.received.way = Some(Arc::clone(&way)));
    }

    /// A settlement begins: a child of the record's processing, if that is sampled.
    pub(crate) fn settle(&self, processed: Option<TraceContext>) -> Option<Box<Around>> {
        self.tracing.around(Some(processed?))
    }

    /// A settlement was answered; `what` is the outcome it asked for.
    pub(crate) fn settled(
        &self,
        around: Around,
        (topic, partition): &(TopicName, PartitionId),
        what: &'static str,
        outcome: Result<()>,
    ) -> Result<()> {
        let trace = around.trace();
        self.tracing.end(around, format!("ack {topic}"), outcome.as_ref().err(), |span| {
            span.with("messaging.operation.name", "ack")
                .with("messaging.operation.type", "settle")
                .with("messaging.destination.name", topic.to_string())
                .with("messaging.destination.partition.id", partition.to_string())
                .with("messaging.flotilla.outcome", what)
                .with_some("messaging.consumer.group.name", self.group.clone())
        });
        outcome.map_err(|error| error.traced(Some(trace)))
    }
}
