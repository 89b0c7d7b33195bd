//! The spans of what is read: `receive`, `process`, `commit` and `ack`.

mod settling;

use super::{Around, Tracing};
use crate::error::{Error, Result};
use crate::record::{ConsumedRecord, RecordTimes};
use flotilla_proto::v1;
use flotilla_types::trace::{
    CONVERSATION_ID, Carried, LINKS_MAX, SpanIds, SpanKind, TRACEPARENT, TraceContext,
};
use flotilla_types::{Monotonic, Offset, PartitionId, TopicName};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a reader knows of the traces of its records.
#[derive(Debug)]
pub(crate) struct Trail {
    tracing: Tracing,
    group: Option<String>,
    /// Of each partition the last record that was processed and is not committed, and the span of that.
    processed: Mutex<BTreeMap<(TopicName, PartitionId), (Offset, TraceContext)>>,
}

/// The state behind [`ConsumedRecord::times`] and [`ConsumedRecord::process`]. To construct a record with
/// times, convert a [`RecordTimes`].
#[derive(Clone, Debug, Default)]
pub struct Received {
    pub(crate) times: RecordTimes,
    pub(crate) schema_id: Option<i32>,
    /// `None` if tracing is disabled.
    way: Option<Arc<Way>>,
}

impl Received {
    /// Creates the state of a record that is not traced.
    pub fn new(times: RecordTimes, schema_id: Option<i32>) -> Self {
        Self { times, schema_id, way: None }
    }
}

impl From<RecordTimes> for Received {
    fn from(times: RecordTimes) -> Self {
        Self::new(times, None)
    }
}

#[derive(Debug)]
struct Way {
    trail: Arc<Trail>,
    /// The fetch that brought it, if that was sampled.
    receive: Option<TraceContext>,
    /// That fetch, until its records are delivered to the application.
    prefetch: Mutex<Option<Box<Around>>>,
}

/// The messaging conventions allow no `receive` span for records that were only prefetched. Their fetch is recorded as
/// a plain call, so that the node's span has a parent.
impl Drop for Way {
    fn drop(&mut self) {
        if let Some(around) = self.prefetch.get_mut().take() {
            self.trail.tracing.called(*around, None);
        }
    }
}

/// Tracing state is ignored when records are compared.
impl PartialEq for Received {
    fn eq(&self, other: &Self) -> bool {
        self.times == other.times && self.schema_id == other.schema_id
    }
}

impl Eq for Received {}

impl Trail {
    /// `None` where nothing is recorded.
    pub(crate) fn new(tracing: &Tracing, group: Option<&str>) -> Option<Arc<Self>> {
        let (tracing, group) = (tracing.clone(), group.map(str::to_owned));
        (tracing.is_on() && !tracing.relays)
            .then(|| Arc::new(Self { tracing, group, processed: Mutex::default() }))
    }

    /// A fetch begins.
    pub(crate) fn receive(&self) -> Option<Box<Around>> {
        self.tracing.around(None)
    }

    /// The answer to a fetch is there. Its records may wait until they are unpacked.
    pub(crate) fn answered(&self, around: &mut Around) {
        self.tracing.answered(around);
    }

    /// The records of a fetch are unpacked, and know how they came.
    pub(crate) fn received(
        self: &Arc<Self>,
        around: Option<Box<Around>>,
        (topic, partition): (&TopicName, PartitionId),
        outcome: Result<&mut Vec<ConsumedRecord>, &Error>,
    ) {
        match outcome {
            Ok(records) if !records.is_empty() => {
                let receive = around.as_ref().map(|around| around.context());
                let way = Arc::new(Way { trail: Arc::clone(self), receive, prefetch: Mutex::new(around) });
                records.iter_mut().for_each(|record| record.received.way = Some(Arc::clone(&way)));
            }
            outcome => {
                if let Some(around) = around {
                    self.record_receive(*around, (topic, partition), &[], outcome.err());
                }
            }
        }
    }

    /// Records the `receive` span of a fetch when the application starts to read its records.
    pub(crate) fn delivered(records: &[ConsumedRecord]) {
        if let Some(first) = records.first()
            && let Some(way) = &first.received.way
            && let Some(around) = way.prefetch.lock().take()
        {
            way.trail.record_receive(*around, (&first.topic, first.partition), records, None);
        }
    }

    fn record_receive(
        &self,
        mut around: Around,
        (topic, partition): (&TopicName, PartitionId),
        records: &[ConsumedRecord],
        failed: Option<&Error>,
    ) {
        let mut links: Vec<TraceContext> = Vec::new();
        for context in records.iter().filter_map(|record| creation(record).context()) {
            if links.len() < LINKS_MAX && !links.contains(&context) {
                links.push(context);
            }
        }
        around.link(links);
        self.tracing.end(around, format!("receive {topic}"), failed, |span| {
            span.with("messaging.operation.name", "receive")
                .with("messaging.operation.type", "receive")
                .with("messaging.destination.name", topic.to_string())
                .with("messaging.destination.partition.id", partition.to_string())
                .with("messaging.batch.message_count", records.len())
                .with_some("messaging.consumer.group.name", self.group.clone())
        });
    }

    /// An offset commit begins: a child of the processing that it settles, else of `parent`, else by chance.
    pub(crate) fn commit<'a>(
        &self,
        parent: Option<TraceContext>,
        offsets: impl IntoIterator<Item = (&'a (TopicName, PartitionId), Offset)>,
    ) -> Option<Box<Around>> {
        let settled: Vec<TraceContext> = {
            let mut processed = self.processed.lock();
            let mut settles = |(key, next): (&(TopicName, PartitionId), Offset)| {
                let (_, context) = processed.get(key).copied().filter(|(offset, _)| *offset < next)?;
                processed.remove(key);
                Some(context)
            };
            offsets.into_iter().filter_map(&mut settles).collect()
        };
        let parent = parent.or_else(|| settled.first().copied());
        let mut around = self.tracing.around(parent)?;
        around.link(settled.into_iter().filter(|context| Some(*context) != parent).take(LINKS_MAX));
        Some(around)
    }

    /// An offset commit is over: what was asked failed, or single partitions of it did, or nothing.
    pub(crate) fn committed<'a, T>(
        &self,
        around: Option<Box<Around>>,
        keys: impl Iterator<Item = &'a (TopicName, PartitionId)>,
        answer: Result<T>,
        refused: impl Fn(&T) -> &Vec<v1::PartitionError>,
    ) -> Result<T> {
        let Some(around) = around else { return answer };
        let keys: Vec<_> = keys.collect();
        let trace = around.trace();
        let single =
            answer.as_ref().ok().and_then(|answer| refused(answer).iter().find_map(|e| e.error.clone()));
        let single = single.map(Error::from_wire);
        let topic = keys.first().map_or("", |(topic, _)| topic.as_str());
        let one_topic = keys.iter().all(|(other, _)| other.as_str() == topic);
        let partition = keys.first().filter(|_| keys.len() == 1).map(|(_, partition)| partition.to_string());
        let failed = answer.as_ref().err().or(single.as_ref());
        self.tracing.end(*around, format!("commit {topic}"), failed, |span| {
            span.with("messaging.operation.name", "commit")
                .with("messaging.operation.type", "settle")
                .with_some("messaging.destination.name", one_topic.then(|| topic.to_owned()))
                .with_some("messaging.destination.partition.id", partition)
                .with_some("messaging.consumer.group.name", self.group.clone())
        });
        answer.map_err(|error| error.traced(Some(trace)))
    }
}

/// The context that a record was created in.
fn creation(record: &ConsumedRecord) -> Carried {
    let header = record.headers.iter().find(|header| header.key == TRACEPARENT);
    header.map_or(Carried::Absent, |header| Carried::read(&header.value))
}

/// A guard for a record that is being processed. Dropping it marks the end of processing.
#[derive(Debug)]
#[must_use = "the span ends as soon as this guard is dropped"]
pub struct Processing(Option<Box<Open>>);

#[derive(Debug)]
struct Open {
    way: Arc<Way>,
    place: SpanIds,
    since: Monotonic,
    key: (TopicName, PartitionId),
    offset: Offset,
    correlation_id: Option<String>,
    attempt: Option<u32>,
    failed: Option<(&'static str, String)>,
}

impl ConsumedRecord {
    /// Starts the record's `process` span, which ends when the returned guard is dropped. Does nothing unless
    /// tracing is enabled and the record's trace is sampled.
    ///
    /// ```no_run
    /// # async fn example(mut consumer: flotilla_client::Consumer, producer: flotilla_client::Producer)
    /// # -> flotilla_client::Result<()> {
    /// use flotilla_client::Record;
    /// let record = consumer.next().await?;
    /// let mut processing = record.process();
    /// match std::str::from_utf8(record.value.as_deref().unwrap_or_default()) {
    ///     // The reply continues the trace of the record.
    ///     Ok(text) => {
    ///         let reply = Record::new(text.to_uppercase()).parent(processing.context());
    ///         producer.send("replies", reply).await?.await?;
    ///     }
    ///     Err(error) => processing.fail("invalid_text", error.to_string()),
    /// }
    /// # Ok(()) }
    /// ```
    pub fn process(&self) -> Processing {
        let Some(way) = &self.received.way else { return Processing(None) };
        let tracing = &way.trail.tracing;
        let context = match creation(self) {
            Carried::Context(context) if context.sampled => context,
            Carried::Malformed => {
                tracing.tracer.malformed();
                return Processing(None);
            }
            Carried::Context(_) | Carried::Absent => return Processing(None),
        };
        Processing(tracing.begin(Some(context)).map(|place| {
            Box::new(Open {
                way: Arc::clone(way),
                place,
                since: tracing.tracer.now(),
                key: (self.topic.clone(), self.partition),
                offset: self.offset,
                correlation_id: self.correlation_id(),
                attempt: None,
                failed: None,
            })
        }))
    }
}

impl Processing {
    /// Returns the context of the `process` span, for use as the parent of downstream calls and records.
    /// `None` if the record is not traced.
    pub fn context(&self) -> Option<TraceContext> {
        self.0.as_ref().map(|open| open.place.context)
    }

    pub(crate) fn set_attempt(&mut self, attempt: u32) {
        if let Some(open) = &mut self.0 {
            open.attempt = Some(attempt);
        }
    }

    /// Marks the processing as failed, with a low-cardinality error type and a human-readable description.
    pub fn fail(&mut self, error_type: &'static str, why: impl Into<String>) {
        if let Some(open) = &mut self.0 {
            open.failed = Some((error_type, why.into()));
        }
    }
}

impl Drop for Processing {
    fn drop(&mut self) {
        let Some(open) = self.0.take() else { return };
        let Open { way, place, since, key, offset, correlation_id, attempt, failed } = *open;
        let (trail, tracing) = (&way.trail, &way.trail.tracing);
        let name = format!("process {}", key.0);
        let span = tracing.span(name, SpanKind::Consumer, place, since, tracing.tracer.now());
        let span = span
            .with("messaging.operation.name", "process")
            .with("messaging.operation.type", "process")
            .with("messaging.destination.name", key.0.to_string())
            .with("messaging.destination.partition.id", key.1.to_string())
            .with("messaging.flotilla.offset", offset.get())
            .with_some("messaging.consumer.group.name", trail.group.clone())
            .with_some("messaging.flotilla.attempt", attempt)
            .with_some(CONVERSATION_ID, correlation_id)
            .linked(way.receive);
        tracing.tracer.record(match failed {
            Some((error_type, why)) => span.failed(error_type, why),
            None => span,
        });
        if trail.group.is_some() {
            trail.processed.lock().insert(key, (offset, place.context));
        }
    }
}
