//! The state of a `Log.Consume` stream: positions, credit, and batches that wait for credit.

use crate::grpc::credit::Credit;
use crate::grpc::fetch_wire::{fetched_to_wire, isolation, partition_from_wire};
use flotilla_broker::fetch::{self, FetchPartition, FetchedBatch, FetchedPartition, Isolation};
use flotilla_filter::Filter;
use flotilla_proto::convert::{self, Invalid};
use flotilla_proto::v1;
use flotilla_proto::v1::consume_request::{Open, Request, Seek};
use flotilla_proto::v1::consume_response::{Keepalive, Response};
use flotilla_types::{PartitionId, TopicName, limits};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

pub(super) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// What the stream does when it has no response to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Checks the permissions and positions after `Open` or `Seek`.
    Validate,
    Fetch,
    /// There is no credit or no active partition. Repeats the validation for each keepalive.
    Idle,
}

type Key = (TopicName, PartitionId);

pub(super) struct Subscription {
    isolation: Isolation,
    sparse: bool,
    filter: Option<Filter>,
    partitions: BTreeMap<Key, Partition>,
    credit: Credit,
    /// What remains to be sent of the last fetch.
    pending: VecDeque<FetchedPartition>,
    seek_count: u64,
    is_validated: bool,
    /// Whether the last fetch reached the end of all active partitions.
    is_at_end: bool,
    /// Whether the next fetch is a long poll. Otherwise it returns at once, to report the end of the log promptly.
    waits: bool,
    is_keepalive_due: bool,
}

struct Partition {
    /// Its offset is the first that has not been sent.
    request: FetchPartition,
    is_paused: bool,
    /// The watermarks for keepalives.
    status: v1::FetchedPartition,
}

impl Subscription {
    pub fn new(open: Open, filter: Option<Filter>) -> Result<Self, Invalid> {
        if !open.group_id.is_empty() || !open.member_id.is_empty() || open.member_epoch != 0 {
            let why =
                "is reserved, as are member_id and member_epoch; leave them unset and use Groups.Heartbeat";
            return Err(Invalid::new("open.group_id", why));
        }
        let mut credit = Credit::default();
        credit.add(open.credit.unwrap_or_default())?;
        Ok(Self {
            isolation: isolation(open.isolation_level)?,
            sparse: open.sparse,
            filter,
            partitions: partitions_from_wire(open.partitions)?,
            credit,
            pending: VecDeque::new(),
            seek_count: 0,
            is_validated: false,
            is_at_end: false,
            waits: false,
            is_keepalive_due: false,
        })
    }

    /// Applies a message after the first.
    pub fn apply(&mut self, message: v1::ConsumeRequest) -> Result<(), Invalid> {
        match message.request {
            Some(Request::Credit(credit)) => self.credit.add(credit),
            Some(Request::Seek(seek)) => self.seek(seek),
            Some(Request::Open(_)) => Err(Invalid::new("open", "was sent twice")),
            None => Err(Invalid::missing("request")),
        }
    }

    fn seek(&mut self, seek: Seek) -> Result<(), Invalid> {
        for removed in seek.removed {
            self.partitions
                .remove(&(convert::topic_name(&removed.topic)?, convert::partition_id(removed.partition)?));
        }
        for (key, partition) in partitions_from_wire(seek.partitions)? {
            self.partitions
                .insert(key, Partition { is_paused: partition.request.max_bytes == 0, ..partition });
        }
        self.pending.clear();
        self.seek_count += 1;
        (self.is_validated, self.is_keepalive_due) = (false, false);
        Ok(())
    }

    pub fn step(&self) -> Step {
        if !self.is_validated {
            Step::Validate
        } else if self.credit.is_available() && self.partitions.values().any(|partition| !partition.is_paused)
        {
            Step::Fetch
        } else {
            Step::Idle
        }
    }

    /// The request for the current step.
    pub fn request(&self) -> fetch::Request {
        let is_fetch = self.step() == Step::Fetch;
        let partitions = self.partitions.values().filter(|partition| !(is_fetch && partition.is_paused));
        let bytes = self.credit.remaining().map(|(_, bytes)| bytes);
        fetch::Request {
            partitions: partitions.map(|partition| partition.request.clone()).collect(),
            min_bytes: 1,
            max_bytes: bytes.unwrap_or(usize::MAX).min(limits::RESPONSE_MAX_BYTES),
            max_wait: if self.waits { KEEPALIVE_INTERVAL } else { Duration::ZERO },
            isolation: self.isolation,
            sparse: self.sparse,
            filter: self.filter.clone(),
            max_records: None,
            local_nodes: Vec::new(),
        }
    }

    /// Takes the result of the current step.
    pub fn complete(&mut self, results: Vec<FetchedPartition>) {
        let step = self.step();
        // Batches that have waited for a whole idle step are read again later, which frees their memory.
        self.pending.clear();
        let mut is_at_end = true;
        for mut result in results {
            let key = key_of(&result);
            let Some(partition) = self.partitions.get_mut(&key) else { continue };
            let batches = std::mem::take(&mut result.batches);
            if result.error.is_some() || result.diverging_offset.is_some() {
                result.next_offset = result.diverging_offset.unwrap_or(partition.request.offset);
                self.partitions.remove(&key);
                self.pending.push_front(result);
                continue;
            }
            is_at_end &= match self.isolation {
                Isolation::ReadCommitted => {
                    result.next_offset >= result.last_stable.min(result.high_watermark)
                }
                Isolation::ReadUncommitted => result.next_offset >= result.high_watermark,
            };
            partition.status = fetched_to_wire(result.clone());
            if result.next_offset > partition.request.offset {
                self.pending.push_back(FetchedPartition { batches, ..result });
            }
        }
        if step == Step::Fetch {
            let is_idle = self.pending.is_empty();
            self.is_keepalive_due = (is_at_end && !self.is_at_end) || (is_idle && self.waits);
            // A fetch that is throttled by a quota returns nothing, although there are records.
            (self.is_at_end, self.waits) = (is_at_end, is_at_end || is_idle);
        } else {
            (self.is_validated, self.is_at_end, self.waits) = (true, false, false);
            self.is_keepalive_due = self.step() == Step::Idle;
        }
    }

    pub fn take_response(&mut self) -> Option<v1::ConsumeResponse> {
        let response = if self.pending.is_empty() {
            std::mem::take(&mut self.is_keepalive_due).then(|| Response::Keepalive(self.keepalive()))?
        } else {
            Response::Batch(fetched_to_wire(self.take_batches()?))
        };
        Some(v1::ConsumeResponse { response: Some(response), seek_count: self.seek_count })
    }

    /// Takes as much of the next pending partition as the credit allows, and advances its position. The remainder goes to
    /// the end of the queue, so that partitions share scarce credit.
    fn take_batches(&mut self) -> Option<FetchedPartition> {
        if !self.pending.front()?.batches.is_empty() && !self.credit.is_available() {
            return None;
        }
        let mut result = self.pending.pop_front()?;
        let covered = result.batches.iter().take_while(|batch| try_spend(&mut self.credit, batch)).count();
        let remainder = result.batches.split_off(covered);
        if let Some(last) = result.batches.last().filter(|_| !remainder.is_empty()) {
            self.pending.push_back(FetchedPartition { batches: remainder, ..result.clone() });
            result.next_offset = last.end_offset();
        }
        if let Some(partition) = self.partitions.get_mut(&key_of(&result)) {
            partition.request.offset = result.next_offset;
            partition.request.last_fetched_epoch = Some(result.leader_epoch);
        }
        Some(result)
    }

    fn keepalive(&self) -> Keepalive {
        Keepalive { positions: self.partitions.values().map(|partition| partition.status.clone()).collect() }
    }
}

fn key_of(result: &FetchedPartition) -> Key {
    (result.topic.clone(), result.partition)
}

fn partitions_from_wire(wire: Vec<v1::FetchPartition>) -> Result<BTreeMap<Key, Partition>, Invalid> {
    let mut partitions = BTreeMap::new();
    for request in wire {
        let request = partition_from_wire(request)?;
        let key = (request.topic.clone(), request.partition);
        let partition = Partition { request, is_paused: false, status: v1::FetchedPartition::default() };
        if let Some(Partition { request, .. }) = partitions.insert(key, partition) {
            return Err(Invalid::new(
                "partitions",
                format!("contains {}/{} twice", request.topic, request.partition),
            ));
        }
    }
    Ok(partitions)
}

/// Returns `false` if the batch has to wait.
fn try_spend(credit: &mut Credit, batch: &FetchedBatch) -> bool {
    let is_available = credit.is_available();
    if is_available {
        credit.spend(batch.header.record_count as usize, batch.body.len());
    }
    is_available
}
