//! Stores plain records. The node is an idempotent producer on behalf of the caller.
//!
//! Its producer IDs (see `identities`) are random instead of allocated, so sends continue without a controller.

mod identities;
mod plan;

pub(super) use identities::Identities;

use super::{DEADLINE_MARGIN, Gateway, Rejected, failed, without_redirect};
use crate::access::quotas::Used;
use crate::admin::Error;
use crate::context::{Context, Traced, traced};
use crate::forward::RequestError;
use crate::produce::{self, NewRecord, Sent};
use crate::routes::TopicRoute;
use flotilla_types::error::Describe;
use flotilla_types::trace::{Begun, Carried, SpanKind};
use flotilla_types::{Failure, Monotonic, Offset, PartitionId, Reason, TopicName};
use futures::StreamExt;
use plan::Plan;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a batch waits for its partition to have a leader.
const RETRY_TIME: Duration = Duration::from_secs(10);
/// A longer throttle time fails the request.
const THROTTLE_MAX: Duration = Duration::from_secs(5);
/// The partitions of one request that are written at the same time.
const CONCURRENT_PARTITIONS: usize = 256;

/// The offset of a record, by its index in the request, and whether it is a duplicate.
type Stored = (usize, Offset, bool);

impl Gateway {
    /// Returns one result per record. An invalid request stores nothing.
    #[crate::boxed]
    pub async fn send_records(
        &self,
        context: &Context,
        name: &TopicName,
        records: &[NewRecord],
    ) -> Result<Vec<Sent>, Error> {
        let (core, topic) = (&self.core, self.find_topic(name).await?);
        let trace = context.trace.as_ref().map(|call| call.context());
        let [headers, _] = context.trace_headers(records.len(), core.config.store_baggage);
        let mut plan = Plan::new(self, &topic, records, &headers)?;
        core.require_quota(context, Used::Produced, THROTTLE_MAX).await.map_err(Error::remote)?;
        core.charge(context, Used::Produced, plan.bytes() as u64);
        let now = core.clock.monotonic();
        let timeout = context.remaining(now, core.config.produce_timeout).saturating_sub(DEADLINE_MARGIN);
        let _reservation = self.reserve(plan.bytes(), timeout).await.map_err(failed)?;
        self.validate(&plan).await?;
        let earlier = self.queues.find_in_earlier_partitions(&topic, records).await;
        let earlier = earlier.map_err(|error| Error::remote(without_redirect(error.describe())))?;
        plan.omit(|index| earlier.contains_key(&index));
        let carried = context.carried.map_or(Carried::Absent, Carried::Context);
        let writes: Vec<_> = plan
            .batches
            .iter()
            .map(|(partition, batches)| {
                self.send_partition(context, &plan, *partition, batches, carried, now.plus(timeout))
            })
            .collect();
        let outcomes: Vec<_> =
            futures::stream::iter(writes).buffer_unordered(CONCURRENT_PARTITIONS).collect().await;
        let (mut results, mut failures) = (BTreeMap::new(), Vec::new());
        let trace = trace.map(|context| context.trace);
        for (index, (partition, offset)) in earlier {
            results.insert(index, Sent { partition, offset, is_duplicate: true, trace });
        }
        for (partition, stored, failure) in outcomes {
            let sent =
                |(index, offset, is_duplicate)| (index, Sent { partition, offset, is_duplicate, trace });
            results.extend(stored.into_iter().map(sent));
            failures.extend(failure);
        }
        if let Some(first) = failures.first() {
            let outcome_unknown =
                !results.is_empty() || failures.iter().any(|failure| failure.outcome_unknown);
            let mut failure = without_redirect(Failure { outcome_unknown, ..first.clone() });
            if !results.is_empty() {
                failure.message = format!(
                    "{}; {} of {} records were stored",
                    failure.message,
                    results.len(),
                    records.len()
                );
            }
            return Err(Error::remote(failure));
        }
        for (repeat, first) in &plan.repeats {
            results.insert(*repeat, Sent { is_duplicate: true, ..results[first] });
        }
        Ok(results.into_values().collect())
    }

    /// Stores a record that originates in the cluster. If it is sampled, a `send` span is its creation context.
    pub async fn send_traced(
        &self,
        context: &Context,
        name: &TopicName,
        record: NewRecord,
        begun: Option<Begun>,
    ) -> Result<Sent, Error> {
        let (core, started) = (&self.core, self.core.clock.monotonic());
        let (trace, records) = (begun.map(Traced::new), [record]);
        let context = Context { trace: trace.clone(), ..context.clone() };
        let result = traced(trace, self.send_records(&context, name, &records)).await.map(|sent| sent[0]);
        if let Some(begun) = begun {
            let span = core
                .span(
                    format!("send {name}"),
                    SpanKind::Producer,
                    begun.place,
                    (started, core.clock.monotonic()),
                )
                .with("messaging.operation.name", "send")
                .with("messaging.destination.name", name.to_string());
            core.tracer.record(match result.as_ref().map_err(Error::describe) {
                Ok(sent) => span
                    .with("messaging.destination.partition.id", sent.partition.to_string())
                    .with("messaging.flotilla.offset", sent.offset.get()),
                Err(failure) => span.failed(failure.reason.name(), failure.message),
            });
        }
        result
    }

    /// Checks a record as its leader would, without storing it.
    pub(crate) async fn validate_record(&self, topic: &TopicRoute, record: NewRecord) -> Result<(), Error> {
        let records = [record];
        let plan = Plan::new(self, topic, &records, &[])?;
        for partition in plan.batches.keys() {
            let checked = self.writer.validate(plan.request(*partition, &[0]), topic).await;
            checked.map_err(|error| Error::remote(describe(error.into(), &[0])))?;
        }
        Ok(())
    }

    /// Checks all batches before the first is stored. A single batch is left to its leader.
    async fn validate(&self, plan: &Plan<'_>) -> Result<(), Error> {
        let settings = &plan.topic.resolved;
        let has_bounds = plan.topic.kafka.max_before_ms.or(plan.topic.kafka.max_after_ms).is_some();
        let has_rules = settings.schema_subject || settings.cleanup.is_compacted() || has_bounds;
        if !(has_rules || plan.has_queue_times()) || plan.batches.values().map(Vec::len).sum::<usize>() == 1 {
            return Ok(());
        }
        for (partition, batches) in &plan.batches {
            for indexes in batches {
                let checked = self.writer.validate(plan.request(*partition, indexes), plan.topic).await;
                checked.map_err(|error| Error::remote(describe(error.into(), indexes)))?;
            }
        }
        Ok(())
    }

    /// Stores the batches in order, until one fails.
    async fn send_partition(
        &self,
        context: &Context,
        plan: &Plan<'_>,
        partition: PartitionId,
        batches: &[Vec<usize>],
        carried: Carried,
        deadline: Monotonic,
    ) -> (PartitionId, Vec<Stored>, Option<Failure>) {
        let identity =
            self.identities.acquire(&self.core, plan.topic.partitions[partition.get() as usize].shard).await;
        let mut stored = Vec::new();
        for batch in batches {
            let mut indexes = batch.clone();
            while !indexes.is_empty() {
                let timeout = deadline.since(self.core.clock.monotonic());
                if timeout.is_zero() {
                    return (partition, stored, Some(Rejected::from(produce::Error::TooLate).failure));
                }
                let mut request = produce::Request { timeout, ..plan.request(partition, &indexes) };
                request.header.producer = Some(identity.next_stamp());
                match self.append(context, request, carried, timeout.min(RETRY_TIME)).await {
                    Ok(answer) => {
                        let offsets = (answer.base_offset.get()..).map(Offset);
                        stored.extend(
                            indexes
                                .drain(..)
                                .zip(offsets)
                                .map(|(index, offset)| (index, offset, answer.duplicate)),
                        );
                    }
                    // The batch is refused as a whole if only some of its message IDs are known.
                    Err(rejected) => {
                        let known = known_offsets(&rejected, &indexes);
                        if known.is_empty() {
                            return (partition, stored, Some(describe(rejected, &indexes)));
                        }
                        indexes.retain(|index| !known.contains_key(index));
                        stored.extend(known.into_iter().map(|(index, offset)| (index, offset, true)));
                    }
                }
            }
        }
        (partition, stored, None)
    }
}

/// The offsets of the records whose message IDs are stored, by index in the request.
fn known_offsets(rejected: &Rejected, indexes: &[usize]) -> BTreeMap<usize, Offset> {
    let known = rejected.records.iter().filter(|record| record.failure.reason == Reason::AlreadyExists);
    known
        .filter_map(|record| {
            let (_, offset) = record.failure.metadata.iter().find(|(key, _)| *key == "offset")?;
            Some((*indexes.get(record.index as usize)?, Offset(offset.parse().ok()?)))
        })
        .collect()
}

/// Names an invalid record by its index in the request instead of in its batch.
fn describe(rejected: Rejected, indexes: &[usize]) -> Failure {
    let first = rejected.records.into_iter().next();
    let Some((index, failure)) =
        first.and_then(|record| Some((*indexes.get(record.index as usize)?, record.failure)))
    else {
        return rejected.failure;
    };
    let (message, outcome_unknown) =
        (format!("record {index}: {}", failure.message), rejected.failure.outcome_unknown);
    Failure { message, outcome_unknown, ..failure }.with("record", index)
}
