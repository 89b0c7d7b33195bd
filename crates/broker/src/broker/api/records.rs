//! Producing and fetching records.

use crate::access::quotas::Used;
use crate::admin;
use crate::broker::Broker;
use crate::broker::needs::topic;
use crate::context::Context;
use crate::fetch::{self, FetchedPartition, Isolation, kafka_offsets, offsets};
use crate::produce::{self, Pending, Permit, ProduceTrace};
use flotilla_types::error::Describe;
use flotilla_types::trace::{Carried, Origin, TraceId, TraceState};
use flotilla_types::{Failure, Permission, TopicName};
use std::time::Duration;

/// The response to a fetch.
#[derive(Debug)]
pub struct Fetched {
    /// One entry per requested partition, in request order.
    pub partitions: Vec<FetchedPartition>,
    /// How long the caller's quota will delay its next fetch.
    pub throttle_time: Duration,
}

#[crate::operations]
impl Broker {
    /// Waits while the caller exceeds its produce or request quota. Call it before reading each batch from a connection.
    /// Returns `false` if the caller's token or certificate is no longer valid.
    #[exempt("it is a step of `produce`")]
    pub async fn ready_to_produce(&self, context: &Context) -> bool {
        for used in [Used::Produced, Used::Requests] {
            self.core.await_quota(context, used).await;
        }
        !self.core.has_token_ended(context)
    }

    /// Starts the trace of a batch that was just received.
    #[exempt("it is a step of `produce`")]
    pub fn start_produce_trace(&self, carried: Carried, state: Option<TraceState>) -> Box<ProduceTrace> {
        self.writer.start_trace(carried, state)
    }

    /// Checks a batch's size against the node's limit, and waits for memory for at most the request's `timeout`.
    /// Zero selects the node's default.
    #[exempt("it is a step of `produce`")]
    pub async fn admit(&self, bytes: usize, timeout: Duration) -> Result<Permit, produce::Error> {
        self.writer.admit(bytes, timeout).await
    }

    /// Proposes a batch, whose position in the partition is fixed when this returns. Call it sequentially for the batches
    /// of one connection. Requires `write` on the topic, and on the transactional id if there is one.
    ///
    /// Charges the batch's bytes and one request to the caller's quota, even if the batch is rejected.
    #[expect(clippy::async_yields_async, reason = "the caller awaits the outcome separately")]
    #[gate(each = "write on the topic and on the transactional id", recheck = each, quota = Produced)]
    pub async fn produce(&self, context: &Context, request: produce::Request, permit: Permit) -> Pending {
        let throttle_time = self.charge_batch(context, request.body.len());
        if request.has_jobs
            && let Err(error) = self.check_job_batch(context, &request).await
        {
            return self.writer.reject(error).with_throttle_time(throttle_time);
        }
        self.writer.produce(context, request, permit).await.with_throttle_time(throttle_time)
    }

    pub(super) fn charge_batch(&self, context: &Context, bytes: usize) -> Duration {
        let for_bytes = self.core.charge(context, Used::Produced, bytes as u64);
        for_bytes.max(self.core.charge(context, Used::Requests, 1))
    }

    /// Produces and traces one record, on any node. Charges its bytes to the caller's quota on this node.
    #[gate(needs = [topic(Permission::Write, name)], recheck = each, quota = Produced)]
    pub async fn send_record(
        &self,
        context: &Context,
        name: &TopicName,
        record: &produce::NewRecord,
    ) -> Result<produce::Sent, admin::Error> {
        let begun = self.core.tracer.begin_as(record.parent(), Origin::Event);
        self.gateway.send_traced(context, name, record.clone(), begun).await
    }

    /// Records a batch's latency and spans. Call it when the response is sent. Returns the trace id if spans were recorded.
    #[exempt("it is a step of `produce`")]
    pub fn record_produce_span(
        &self,
        trace: &ProduceTrace,
        outcome: Result<&produce::Answer, &Failure>,
    ) -> Option<TraceId> {
        self.writer.record_produce_span(trace, outcome)
    }

    /// Waits until `min_bytes` are available, a partition has an error, or `max_wait` elapses. Returns no batches while
    /// the caller exceeds its fetch quota, and charges the returned bytes to it, or the scanned bytes if there are more.
    #[gate(needs = request.partitions.iter().map(|of| topic(Permission::Read, &of.topic)),
        recheck = response, quota = Fetched)]
    pub async fn fetch(&self, context: &Context, request: fetch::Request) -> Result<Fetched, fetch::Error> {
        let partitions = if context.forwarding {
            self.reader.check_partition_count(request.partitions.len())?;
            self.gateway.fetch(context, &request).await
        } else {
            self.reader.fetch(context, request).await?
        };
        let throttle_time = self.charge_fetch(context, &partitions);
        Ok(Fetched { partitions, throttle_time })
    }

    /// Like [`Self::fetch`], but returns Kafka batches, takes any number of partitions, and reports every error per
    /// partition. A batch without records stands for a gap that nothing follows. Ignores `sparse` and `filter`.
    /// Charges no quota: pass the partitions that are sent to [`Self::charge_fetch`].
    #[gate(each = "read on each topic", recheck = each, quota = Fetched)]
    pub async fn fetch_kafka(&self, context: &Context, request: fetch::Request) -> Vec<FetchedPartition> {
        let denial = |name: &TopicName| self.topic_denial(context, Permission::Read, name);
        self.reader.fetch_kafka(context, request, denial).await
    }

    /// Looks up offsets by record timestamp or leader epoch, or at either end. Results and errors are in query order.
    #[gate(each = "describe on each topic")]
    pub async fn list_kafka_offsets(
        &self,
        context: &Context,
        queries: Vec<kafka_offsets::Query>,
        isolation: Isolation,
    ) -> Vec<offsets::Found> {
        let denial = |name: &TopicName| self.topic_denial(context, Permission::Describe, name);
        self.reader.list_kafka_offsets(queries, isolation, denial).await
    }

    /// The memory of readers. Returned records count until they are dropped, and a protocol adds what it copies from them.
    #[exempt("it concerns this node, not a caller")]
    pub fn read_memory(&self) -> &crate::memory::ReadMemory {
        &self.core.memory
    }

    fn topic_denial(&self, context: &Context, permission: Permission, name: &TopicName) -> Option<Failure> {
        self.core.permit(context, [topic(permission, name)]).err().map(|denied| denied.describe())
    }

    /// Charges a response to the caller's fetch quota, and returns the throttle time.
    #[exempt("it is a step of `fetch_kafka`")]
    pub fn charge_fetch<'a>(
        &self,
        context: &Context,
        partitions: impl IntoIterator<Item = &'a FetchedPartition>,
    ) -> Duration {
        self.core.charge(context, Used::Fetched, fetched_bytes(partitions) as u64)
    }

    /// Returns the watermarks and errors that [`Self::fetch`] would, without reading batches or waiting for them.
    #[gate(needs = request.partitions.iter().map(|of| topic(Permission::Read, &of.topic)))]
    pub async fn validate_fetch(
        &self,
        context: &Context,
        request: fetch::Request,
    ) -> Result<Vec<FetchedPartition>, fetch::Error> {
        if !context.forwarding {
            return self.reader.validate_fetch(context, request).await;
        }
        self.reader.check_partition_count(request.partitions.len())?;
        Ok(self.gateway.validate_fetch(&request).await)
    }

    /// Looks up the start or end of partitions, or their offset at a timestamp. Results are in query order.
    #[gate(needs = request.queries.iter().map(|of| topic(Permission::Describe, &of.topic)))]
    pub async fn list_offsets(
        &self,
        context: &Context,
        request: offsets::Request,
    ) -> Result<Vec<offsets::Found>, fetch::Error> {
        if !context.forwarding {
            return self.reader.list_offsets(context, request).await;
        }
        self.reader.check_partition_count(request.queries.len())?;
        Ok(self.gateway.list_offsets(&request).await)
    }
}

/// The returned bytes, or the scanned bytes if there are more.
pub(crate) fn fetched_bytes<'a>(partitions: impl IntoIterator<Item = &'a FetchedPartition>) -> usize {
    let (mut returned, mut scanned) = (0usize, 0usize);
    for partition in partitions {
        returned += partition.batches.iter().map(|batch| batch.body.len()).sum::<usize>();
        scanned += partition.scanned_bytes;
    }
    returned.max(scanned)
}
