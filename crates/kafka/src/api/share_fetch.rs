//! ShareFetch: applies a share consumer's acknowledgements, and then leases records to it.

use crate::api::Decoded;
use crate::call::{Call, Handler, Reply};
use crate::errors::{Code, Error, Scope};
use crate::guard::Kind::{Array, Fixed, Structs, Text};
use crate::guard::{Field, field};
use crate::ids;
use crate::output::Output;
use crate::share::{self, ACKNOWLEDGEMENT_BATCH, Batches, Identity, Key, Session};
use bytes::{BufMut, Bytes};
use flotilla_broker::queue::Room;
use flotilla_broker::queue::share::{Acquired, SharePartition};
use flotilla_types::record::kafka;
use kafka_protocol::messages::share_fetch_response::{
    AcquiredRecords, PartitionData, ShareFetchableTopicResponse,
};
use kafka_protocol::messages::{ShareFetchRequest, ShareFetchResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(super) const LAYOUT: &[Field] = &[
    field("group_id", Text),
    field("member_id", Text),
    field("share_session_epoch", Fixed(4)),
    field("max_wait_ms", Fixed(4)),
    field("min_bytes", Fixed(4)),
    field("max_bytes", Fixed(4)),
    field("max_records", Fixed(4)),
    field("batch_size", Fixed(4)),
    field("share_acquire_mode", Fixed(1)).since(2),
    field("is_renew_ack", Fixed(1)).since(2),
    field("topics", Structs(TOPIC)),
    field("forgotten_topics_data", Structs(FORGOTTEN_TOPIC)),
];
const TOPIC: &[Field] = &[field("topic_id", Fixed(16)), field("partitions", Structs(PARTITION))];
const PARTITION: &[Field] =
    &[field("partition_index", Fixed(4)), field("acknowledgement_batches", Structs(ACKNOWLEDGEMENT_BATCH))];
const FORGOTTEN_TOPIC: &[Field] = &[field("topic_id", Fixed(16)), field("partitions", Array(&Fixed(4)))];

/// Clients open a refused session again without a backoff.
const REFUSAL_DELAY: Duration = Duration::from_millis(500);

struct ShareFetch {
    request: ShareFetchRequest,
    /// The request only renews leases, and expects no records.
    is_renewal: bool,
}

/// The results of one partition.
#[derive(Default)]
struct Fetched {
    acknowledged: Option<Result<(), Error>>,
    acquired: Option<Result<Acquired, Error>>,
}

/// No response exceeds `max_records`, which satisfies both acquire modes.
pub(super) fn decode(body: &mut Bytes, version: i16) -> Decoded {
    let (request, [_acquire_mode, is_renewal]) = share::decode(body, version, 6 * size_of::<i32>())?;
    Ok(Box::new(ShareFetch { request, is_renewal: is_renewal != 0 }))
}

impl Handler for ShareFetch {
    async fn handle(self, mut call: Call<'_>) -> Reply {
        let mut response = ShareFetchResponse::default();
        match self.fetch(&mut call).await {
            Ok((lease_ms, partitions)) => {
                response.acquisition_lock_timeout_ms = lease_ms as i32;
                for (topic, partitions) in share::by_topic(partitions) {
                    let partitions = partitions
                        .into_iter()
                        .map(|(index, fetched)| encode_partition(&mut call, index, fetched));
                    response.responses.push(
                        ShareFetchableTopicResponse::default()
                            .with_topic_id(topic)
                            .with_partitions(partitions.collect()),
                    );
                }
            }
            Err(error) => {
                (response.error_code, response.error_message) = share::status(&mut call, Err(error));
            }
        }
        response.throttle_time_ms = call.throttle_ms();
        let body =
            Output::encoded(&response, share::BASE_VERSION).map(|output| output.with_records(call.service));
        call.respond_with(body)
    }
}

impl ShareFetch {
    /// Returns the lease duration and the results.
    async fn fetch(&self, call: &mut Call<'_>) -> Result<(u64, BTreeMap<Key, Fetched>), Error> {
        let (request, epoch) = (&self.request, self.request.share_session_epoch);
        let acknowledgements = self.acknowledgements();
        if epoch == share::OPEN && acknowledgements.iter().any(|(_, batches)| !batches.is_empty()) {
            return Err(Error::new(
                Code::InvalidRequest,
                "a request that opens a session cannot acknowledge records",
            ));
        }
        let identity = Identity {
            group: request.group_id.as_ref().map(|id| id.as_str()),
            member: request.member_id.as_deref(),
            epoch,
        };
        let shared = call.share_session;
        let mut slot = shared.lock().await;
        let session = Session::select(call, &mut slot, &identity).await?;
        let mut results: BTreeMap<Key, Fetched> = BTreeMap::new();
        let mut partitions = BTreeSet::new();
        for (key, _) in &acknowledgements {
            let found = share::partition(call, *key).map(|partition| partitions.insert(partition));
            results.entry(*key).or_default().acquired = found.err().map(Err);
        }
        let added = session.inner.add(partitions);
        for (key, result) in session.acknowledge(call, acknowledgements, epoch == share::CLOSE).await {
            results.entry(key).or_default().acknowledged = Some(result);
        }
        if let Err(failure) = added {
            // After the error of a single partition, the client would not add it again.
            Session::close(&mut slot).await;
            tokio::select! {
                () = tokio::time::sleep(REFUSAL_DELAY) => {}
                () = call.closing() => {}
            }
            return Err(Error { code: Code::ShareSessionLimitReached, failure: Box::new(failure) });
        }
        let forgotten = request
            .forgotten_topics_data
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)));
        let forgotten: BTreeSet<Key> = forgotten.collect();
        if !forgotten.is_empty() {
            let cluster = call.service.broker.cluster();
            session
                .inner
                .forget(&|partition: &SharePartition| forgotten.contains(&share::key(cluster, partition)))
                .await;
        }
        if epoch != share::CLOSE && !self.is_renewal && request.max_records > 0 {
            let bytes = request.max_bytes.max(1) as usize;
            let room = Room { records: request.max_records as usize, bytes };
            let (acquired, throttle) = tokio::select! {
                biased;
                fetched = session.inner.fetch(&call.context, room, ids::millis(request.max_wait_ms)) => fetched,
                () = call.closing() => Default::default(),
            };
            call.throttle = call.throttle.max(throttle);
            for (partition, result) in acquired {
                let result = result.map_err(|failure| Scope::Read.failure(failure));
                results.entry(share::key(call.service.broker.cluster(), &partition)).or_default().acquired =
                    Some(result);
            }
        }
        let lease_ms = session.inner.lease_ms();
        if epoch == share::CLOSE {
            Session::close(&mut slot).await;
        }
        Ok((lease_ms, results))
    }

    /// Every listed partition, with its acknowledgements.
    fn acknowledgements(&self) -> Vec<(Key, Batches<'_>)> {
        let mut all = Vec::new();
        for topic in &self.request.topics {
            for partition in &topic.partitions {
                let batches = partition.acknowledgement_batches.iter();
                let batches = batches
                    .map(|batch| (batch.first_offset, batch.last_offset, &batch.acknowledge_types[..]));
                all.push(((topic.topic_id, partition.partition_index), batches.collect()));
            }
        }
        all
    }
}

fn encode_partition(call: &mut Call<'_>, index: i32, fetched: Fetched) -> PartitionData {
    let mut partition = PartitionData::default().with_partition_index(index);
    (partition.current_leader.leader_id, partition.current_leader.leader_epoch) = (-1, -1);
    (partition.acknowledge_error_code, partition.acknowledge_error_message) =
        share::status(call, fetched.acknowledged.unwrap_or(Ok(())));
    let acquired = fetched.acquired.unwrap_or_else(|| Ok(Acquired::default()));
    let encoded = acquired.map(|Acquired { batches, ranges }| {
        let mut records = Vec::with_capacity(batches.iter().map(|batch| batch.weight()).sum());
        for batch in batches {
            records.put_slice(&kafka::prefix(batch.base_offset, ids::epoch(batch.term), batch.body.len()));
            records.put_slice(&batch.body);
        }
        partition.records = Some(call.service.broker.read_memory().track(records.into()));
        partition.acquired_records.extend(ranges.into_iter().map(|(first, last, count)| {
            AcquiredRecords::default()
                .with_first_offset(first.get() as i64)
                .with_last_offset(last.get() as i64)
                .with_delivery_count(i16::try_from(count).unwrap_or(i16::MAX))
        }));
    });
    (partition.error_code, partition.error_message) = share::status(call, encoded);
    partition
}
