//! A cluster in this process: real sockets and gRPC, a log in memory that follows the contract's sequence
//! rules, and faults by script. Each node has a runtime of its own, so that killing one is abrupt.

#![allow(
    dead_code,
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "shared by test binaries, each of which uses a part; tests may unwrap and spawn"
)]

pub mod groups;
pub mod queue;
mod records;
mod services;
pub mod transactions;

use flotilla_proto::convert::errors::to_wire;
use flotilla_proto::convert::records::{batch_from_wire, fetched_to_wire};
use flotilla_proto::v1;
use flotilla_types::offset::batch_end;
use flotilla_types::{Batch, Failure, LeaderHint, NodeId, Offset, Reason, Term};
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

pub const TOPIC: &str = "orders";

/// Longest wait for anything that must happen.
pub const PROGRESS: Duration = Duration::from_secs(120);

/// What happens to one batch instead of the usual.
#[derive(Clone, Debug)]
pub enum Fault {
    /// Answered so; nothing is stored.
    Refuse(Failure),
    /// Answered with errors of single records.
    RefuseRecords(Failure, Vec<(u32, Failure)>),
    /// Stored, then the stream breaks.
    StoreAndBreak,
    /// Not stored, and the stream breaks.
    Break,
    /// Stored; no answer ever.
    StoreAndSwallow,
    /// Not stored; no answer ever.
    Swallow,
    /// Stored; the answer says that the outcome is unknown.
    StoreOutcomeUnknown,
    /// Not stored; the answer says that the outcome is unknown.
    OutcomeUnknown,
    /// Handled as usual, later.
    Delay(Duration),
}

#[derive(Debug, Default)]
pub struct Producer {
    pub epoch: i64,
    pub next: i64,
    /// Base sequence, count, base offset.
    pub last: VecDeque<(i64, i64, u64)>,
}

#[derive(Debug, Default)]
pub struct Partition {
    /// Node index; `None` = an election is under way.
    pub leader: Option<usize>,
    pub term: u64,
    pub log_start: u64,
    pub next_offset: u64,
    pub batches: Vec<(u64, u64, Batch)>,
    pub producers: HashMap<i64, Producer>,
    /// First offset of each producer's open transaction.
    pub open: HashMap<i64, u64>,
    /// Producers and epochs whose batches are filtered.
    pub aborted: HashSet<(i64, i64)>,
    /// Every fetch is answered so.
    pub fetches_always: Option<Failure>,
    /// Whether the topic has a deduplication window.
    pub deduplicates: bool,
    /// Records with this value are refused.
    pub invalid_value: Option<&'static str>,
    /// Larger batches are refused.
    pub max_batch_bytes: Option<usize>,
    /// Whether the node declares gaps to sparse fetches, and fails other fetches at the first gap.
    pub declares_gaps: bool,
    /// Whether the node treats every fetch as if `sparse` were unset.
    pub ignores_sparse: bool,
    /// A fetch that starts below this offset is reported as compacted.
    pub compacted_below: u64,
    /// The end that `ListOffsets` returns instead of the current one.
    pub listed_end: Option<u64>,
}

/// A span that a node keeps.
#[derive(Clone, Debug)]
pub struct KeptSpan {
    /// Node index.
    pub node: usize,
    pub span: v1::TraceSpan,
    /// Of the first partition: the record whose append it is of.
    pub offset: Option<i64>,
}

/// The scripted progress streams, and the calls that requested them.
#[derive(Debug, Default)]
pub struct Moves {
    pub streams: VecDeque<Vec<Result<v1::MoveProgress, tonic::Status>>>,
    /// The method and the node index of each call.
    pub calls: Vec<(&'static str, usize)>,
    pub watched: Vec<v1::WatchMovesRequest>,
}

#[derive(Debug)]
pub struct Cluster {
    pub id: Mutex<String>,
    pub endpoints: Vec<String>,
    /// The addresses in metadata and leader hints, if they are not `endpoints`.
    pub advertised: Mutex<Vec<String>>,
    pub traces: Mutex<Vec<KeptSpan>>,
    pub partitions: Mutex<Vec<Partition>>,
    /// The topic's id in metadata. Locked after the partitions.
    pub topic_id: Mutex<String>,
    pub faults: Mutex<VecDeque<Fault>>,
    pub changed: watch::Sender<u64>,
    /// The next fetches bring nothing, and the caller is to pause for so long, as one ahead of its quota.
    pub pauses: Mutex<VecDeque<Duration>>,
    /// Batches wait for so long, one after the other, as those of a producer that is ahead of its quota.
    pub delay: Mutex<Duration>,
    /// Bytes that fetches have brought.
    pub fetched_bytes: std::sync::atomic::AtomicUsize,
    /// Nodes that keep silent about metadata changes.
    pub watch_is_silent: std::sync::atomic::AtomicBool,
    /// Nodes that are cut off from the cluster, and so name no controller.
    pub isolated: Mutex<HashSet<usize>>,
    /// The metadata epoch, and the nodes that are not in the cluster. Those respond without metadata.
    pub membership: Mutex<(i64, HashSet<usize>)>,
    /// The node of each `GetMetadata` request.
    pub metadata_requests: Mutex<Vec<usize>>,
    /// The node of each watch that has sent its first message.
    pub metadata_watches: Mutex<Vec<usize>>,
    /// The only node that implements `GetFeatures`.
    pub upgraded: Mutex<Option<usize>>,
    /// The number of further `GetTopic` requests that get no response.
    pub hung_lookups: Mutex<usize>,
    /// The settings that `GetTopic` returns.
    pub topic_config: Mutex<Option<v1::TopicConfig>>,
    pub moves: Mutex<Moves>,
    pub group: Mutex<groups::Group>,
    pub transactions: Mutex<transactions::Transactions>,
    /// Locked after the partitions.
    pub queue: Mutex<queue::Queue>,
    /// Calls, and the `traceparent` that came with each; empty = none.
    pub heard: Mutex<Vec<(&'static str, String)>>,
}

/// A running cluster. Dropping it kills all nodes.
pub struct Mock {
    pub cluster: Arc<Cluster>,
    runtimes: Vec<Option<tokio::runtime::Runtime>>,
}

impl Mock {
    /// Partition `p` is led by node `p % nodes`.
    pub fn start(nodes: usize, partitions: usize) -> Self {
        let listeners: Vec<std::net::TcpListener> =
            (0..nodes).map(|_| std::net::TcpListener::bind("127.0.0.1:0").unwrap()).collect();
        let endpoints = listeners.iter().map(|l| l.local_addr().unwrap().to_string()).collect();
        let partitions = (0..partitions)
            .map(|p| Partition { leader: Some(p % nodes), term: 1, ..Partition::default() })
            .collect();
        let cluster = Arc::new(Cluster {
            id: Mutex::new("mock".to_owned()),
            endpoints,
            advertised: Mutex::default(),
            traces: Mutex::default(),
            partitions: Mutex::new(partitions),
            topic_id: Mutex::new(groups::TOPIC_ID.to_owned()),
            faults: Mutex::default(),
            changed: watch::Sender::new(1),
            pauses: Mutex::default(),
            delay: Mutex::default(),
            fetched_bytes: Default::default(),
            upgraded: Mutex::default(),
            watch_is_silent: Default::default(),
            isolated: Mutex::default(),
            membership: Mutex::new((1, HashSet::new())),
            metadata_requests: Mutex::default(),
            metadata_watches: Mutex::default(),
            hung_lookups: Mutex::default(),
            topic_config: Mutex::default(),
            moves: Mutex::default(),
            group: Mutex::default(),
            transactions: Mutex::default(),
            queue: Mutex::default(),
            heard: Mutex::default(),
        });
        let runtimes = listeners
            .into_iter()
            .enumerate()
            .map(|(node, listener)| Some(services::serve(Arc::clone(&cluster), node, listener)))
            .collect();
        Self { cluster, runtimes }
    }

    pub fn endpoints(&self) -> Vec<String> {
        self.cluster.endpoints.clone()
    }

    /// Ends a node and all its connections at once.
    pub fn kill(&mut self, node: usize) {
        if let Some(runtime) = self.runtimes[node].take() {
            runtime.shutdown_background();
        }
    }

    /// A node hangs as if its process were stopped, until what is returned is dropped: connections to it are
    /// made and kept, and nothing is answered, not even pings.
    pub fn pause(&self, node: usize) -> std::sync::mpsc::Sender<()> {
        let (resume, resumed) = std::sync::mpsc::channel::<()>();
        let (stops, stopped) = std::sync::mpsc::channel();
        let runtime = self.runtimes[node].as_ref().expect("the node runs");
        // It has one thread.
        runtime.spawn(async move {
            let _ = stops.send(());
            let _ = resumed.recv();
        });
        stopped.recv().expect("the node runs");
        resume
    }

    /// Returns the node of the watch with this number, counted from 1.
    pub async fn wait_for_watch(&self, count: usize) -> usize {
        flotilla_testkit::eventually("a metadata watch", || {
            self.cluster.metadata_watches.lock().get(count - 1).copied()
        })
        .await
    }

    pub fn script(&self, faults: impl IntoIterator<Item = Fault>) {
        self.cluster.faults.lock().extend(faults);
    }

    pub fn clear_script(&self) {
        self.cluster.faults.lock().clear();
    }

    /// Makes exactly these nodes the members of the cluster.
    pub fn set_members(&self, members: &[usize]) {
        {
            let mut membership = self.cluster.membership.lock();
            membership.0 += 1;
            membership.1 = (0..self.runtimes.len()).filter(|node| !members.contains(node)).collect();
        }
        self.cluster.changed.send_modify(|epoch| *epoch += 1);
    }

    /// Another leadership.
    pub fn lead(&self, partition: usize, leader: Option<usize>) {
        {
            let mut partitions = self.cluster.partitions.lock();
            partitions[partition].leader = leader;
            partitions[partition].term += 1;
        }
        self.cluster.changed.send_modify(|epoch| *epoch += 1);
    }

    /// A forced recovery that loses the records from `end` on, which must be a batch boundary.
    pub fn recover(&self, partition: usize, end: u64) {
        self.with_partition(partition, |partition| {
            partition.batches.retain(|(base, ..)| *base < end);
            partition.next_offset = end;
            partition.term = Term(partition.term).after_recovery().get();
            partition.producers.retain(|_, producer| {
                producer.last.retain(|(_, _, base)| *base < end);
                producer.next = producer.last.back().map_or(0, |(sequence, count, _)| sequence + count);
                producer.next > 0
            });
        });
        self.cluster.changed.send_modify(|epoch| *epoch += 1);
    }

    /// The contexts that came with calls of this name.
    pub fn heard(&self, call: &str) -> Vec<String> {
        let heard = self.cluster.heard.lock();
        heard.iter().filter(|(name, _)| *name == call).map(|(_, context)| context.clone()).collect()
    }

    /// The headers of all records of a partition, in offset order.
    pub fn headers(&self, partition: usize) -> Vec<Vec<(String, String)>> {
        let partitions = self.cluster.partitions.lock();
        partitions[partition].batches.iter().flat_map(|(_, _, batch)| headers_of(batch)).collect()
    }

    /// Values of a partition, in offset order.
    pub fn values(&self, partition: usize) -> Vec<String> {
        let partitions = self.cluster.partitions.lock();
        let mut values = Vec::new();
        for (_, _, batch) in &partitions[partition].batches {
            values.extend(values_of(batch));
        }
        values
    }

    /// What a reader at read-committed sees.
    pub fn committed(&self, partition: usize) -> Vec<String> {
        self.with_partition(partition, |p| {
            let stable = p.stable();
            let seen = |(base, _, batch): &&(u64, u64, Batch)| *base < stable && !p.is_aborted(batch);
            p.batches.iter().filter(seen).flat_map(|(_, _, batch)| values_of(batch)).collect()
        })
    }

    pub fn with_transactions<T>(&self, act: impl FnOnce(&mut transactions::Transactions) -> T) -> T {
        act(&mut self.cluster.transactions.lock())
    }

    /// The coordinator aborts an id's open transaction by itself.
    pub fn time_out(&self, id: &str) {
        let mut partitions = self.cluster.partitions.lock();
        self.cluster.transactions.lock().time_out(id, &mut partitions);
        self.cluster.queue.lock().end_transaction(false);
    }

    pub fn with_group<T>(&self, act: impl FnOnce(&mut groups::Group) -> T) -> T {
        act(&mut self.cluster.group.lock())
    }

    pub fn with_queue<T>(&self, act: impl FnOnce(&mut queue::Queue) -> T) -> T {
        act(&mut self.cluster.queue.lock())
    }

    pub fn with_partition<T>(&self, partition: usize, act: impl FnOnce(&mut Partition) -> T) -> T {
        act(&mut self.cluster.partitions.lock()[partition])
    }
}

impl Drop for Mock {
    fn drop(&mut self) {
        (0..self.runtimes.len()).for_each(|node| self.kill(node));
    }
}

fn headers_of(batch: &Batch) -> Vec<Vec<(String, String)>> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let of = |r: v1::Record| r.headers.into_iter().map(|h| (h.key, text(&h.value))).collect();
    records_of(batch).into_iter().map(of).collect()
}

fn records_of(batch: &Batch) -> Vec<v1::Record> {
    let mut raw = Vec::new();
    flotilla_types::compression::decompress(batch.header.compression, &batch.body, &mut raw).unwrap();
    let records: v1::Records = prost::Message::decode(&raw[..]).unwrap();
    records.records
}

fn last_offset_delta(batch: &Batch) -> Option<u32> {
    records_of(batch).pop()?.offset_delta.map(|delta| delta as u32)
}

pub fn values_of(batch: &Batch) -> Vec<String> {
    let text = |r: v1::Record| String::from_utf8(r.value.unwrap_or_default().to_vec()).unwrap();
    records_of(batch).into_iter().map(text).collect()
}

/// What became of one request.
pub enum Handled {
    Answer(Box<v1::ProduceResponse>),
    Silence,
    Break,
    Later(Duration),
}

impl Cluster {
    /// A call came.
    pub fn hear<T>(&self, call: &'static str, request: &tonic::Request<T>) {
        let traceparent =
            request.metadata().get("traceparent").map(|value| value.to_str().unwrap().to_owned());
        self.heard.lock().push((call, traceparent.unwrap_or_default()));
    }

    fn address(&self, node: usize) -> String {
        self.advertised.lock().get(node).unwrap_or(&self.endpoints[node]).clone()
    }

    pub fn hint(&self, partition: &Partition) -> Option<LeaderHint> {
        partition.leader.map(|node| LeaderHint {
            node: NodeId(node as u32 + 1),
            endpoint: self.address(node),
            term: Term(partition.term),
        })
    }

    pub fn leader_of(&self, partition: i32) -> Option<v1::Leader> {
        let partitions = self.partitions.lock();
        let hint = self.hint(&partitions[partition as usize]);
        hint.as_ref().map(flotilla_proto::convert::errors::leader_to_wire)
    }

    pub fn not_leader(&self, partition: &Partition) -> Failure {
        Failure::new(Reason::NotLeader, "not the leader").leader(self.hint(partition))
    }

    pub fn handle(&self, node: usize, request: &v1::ProduceRequest, faulty: bool) -> Handled {
        let mut partitions = self.partitions.lock();
        let number = request.partition;
        let known = usize::try_from(request.partition).ok().and_then(|p| partitions.get_mut(p));
        let refuse = |failure: &Failure| Handled::Answer(Box::new(refused(request, failure, &[])));
        let Some(partition) = known.filter(|_| request.topic == TOPIC) else {
            return refuse(&Failure::new(Reason::UnknownTopicOrPartition, "unknown"));
        };
        if partition.leader != Some(node) {
            return refuse(&self.not_leader(partition));
        }
        if let Some(refusal) = self.queue.lock().names.check_jobs(request) {
            return Handled::Answer(Box::new(refusal));
        }
        let fault = if faulty { self.faults.lock().pop_front() } else { None };
        let unknown = Failure::new(Reason::RequestTimedOut, "no outcome in time").outcome_unknown();
        match fault {
            None => Handled::Answer(Box::new(self.append(number, partition, request))),
            Some(Fault::Delay(time)) => Handled::Later(time),
            Some(Fault::Refuse(failure)) => refuse(&failure),
            Some(Fault::RefuseRecords(failure, records)) => {
                Handled::Answer(Box::new(refused(request, &failure, &records)))
            }
            Some(Fault::Break) => Handled::Break,
            Some(Fault::Swallow) => Handled::Silence,
            Some(Fault::OutcomeUnknown) => refuse(&unknown),
            Some(Fault::StoreAndBreak) => {
                self.append(number, partition, request);
                Handled::Break
            }
            Some(Fault::StoreAndSwallow) => {
                self.append(number, partition, request);
                Handled::Silence
            }
            Some(Fault::StoreOutcomeUnknown) => {
                self.append(number, partition, request);
                refuse(&unknown)
            }
        }
    }

    pub fn fetch(&self, node: usize, request: &v1::FetchRequest) -> v1::FetchedPartition {
        let asked = &request.partitions[0];
        let committed = request.isolation_level != v1::IsolationLevel::ReadUncommitted as i32;
        let partitions = self.partitions.lock();
        let mut answer = v1::FetchedPartition {
            topic: asked.topic.clone(),
            partition: asked.partition,
            ..Default::default()
        };
        let Some(partition) = usize::try_from(asked.partition).ok().and_then(|p| partitions.get(p)) else {
            answer.error = Some(to_wire(&Failure::new(Reason::UnknownTopicOrPartition, "unknown")));
            return answer;
        };
        let offset = asked.fetch_offset as u64;
        answer.high_watermark = partition.next_offset as i64;
        answer.last_stable_offset = partition.stable() as i64;
        answer.log_start_offset = partition.log_start as i64;
        answer.next_offset = asked.fetch_offset;
        if asked.topic_id.as_ref().is_some_and(|id| *id != *self.topic_id.lock()) {
            answer.error = Some(to_wire(&Failure::new(Reason::UnknownTopicOrPartition, "another topic id")));
        } else if let Some(refusal) = &partition.fetches_always {
            answer.error = Some(to_wire(refusal));
        } else if partition.leader != Some(node) {
            answer.error = Some(to_wire(&self.not_leader(partition)));
        } else if let Some(diverging) = partition.diverging_offset(asked) {
            (answer.diverging_offset, answer.next_offset) = (Some(diverging), diverging);
        } else if offset < partition.log_start || offset > partition.next_offset {
            let message =
                format!("offset {offset} is not in {}..{}", partition.log_start, partition.next_offset);
            answer.error = Some(to_wire(&Failure::new(Reason::OffsetOutOfRange, message)));
        } else {
            let mut bytes = 0;
            answer.compacted = offset < partition.compacted_below;
            answer.sparse = partition.declares_gaps && request.sparse && !partition.ignores_sparse;
            let stops_at_gap = partition.declares_gaps && !answer.sparse;
            for (base, term, batch) in &partition.batches {
                let last_delta = if partition.declares_gaps { last_offset_delta(batch) } else { None };
                let end = batch_end(Offset(*base), batch.header.record_count, last_delta).get();
                if end <= offset || bytes >= partition_max_bytes(asked) {
                    continue;
                }
                if stops_at_gap && (*base > answer.next_offset as u64 || last_delta.is_some()) {
                    break;
                }
                if committed && *base >= partition.stable() {
                    break;
                }
                if committed && partition.is_aborted(batch) {
                    answer.next_offset = end as i64;
                    continue;
                }
                bytes += batch.body.len();
                let wire = fetched_to_wire(Offset(*base), Term(*term), &batch.header, batch.body.clone());
                answer.batches.push(wire);
                answer.next_offset = end as i64;
            }
            if answer.sparse && bytes < partition_max_bytes(asked) {
                answer.next_offset = answer.high_watermark;
            }
            if stops_at_gap && answer.batches.is_empty() && offset < partition.next_offset {
                let failure = Failure::new(Reason::UnsupportedVersion, "gap").with("offset", offset);
                answer.error = Some(to_wire(&failure));
            }
            self.fetched_bytes.fetch_add(bytes, std::sync::atomic::Ordering::Relaxed);
        }
        answer.leader_epoch = answer.error.is_none().then_some(partition.term as i64);
        answer
    }

    pub fn metadata(&self, node: usize) -> v1::Metadata {
        let (metadata_epoch, outside) = self.membership.lock().clone();
        if outside.contains(&node) {
            let own =
                v1::Node { node_id: node as i32 + 1, endpoint: self.address(node), ..Default::default() };
            return v1::Metadata {
                cluster_id: self.id.lock().clone(),
                nodes: vec![own],
                ..Default::default()
            };
        }
        let partitions = self.partitions.lock();
        let none = |p: &Partition| v1::Leader { leader_epoch: p.term as i64, ..Default::default() };
        let leader = |p: &Partition| {
            self.hint(p).as_ref().map_or_else(|| none(p), flotilla_proto::convert::errors::leader_to_wire)
        };
        v1::Metadata {
            cluster_id: self.id.lock().clone(),
            controller_node_id: i32::from(!self.isolated.lock().contains(&node)),
            nodes: (0..self.endpoints.len())
                .filter(|node| !outside.contains(node))
                .map(|node| v1::Node {
                    node_id: node as i32 + 1,
                    endpoint: self.address(node),
                    online: true,
                    ..Default::default()
                })
                .collect(),
            topics: vec![v1::metadata::TopicRoute {
                topic: TOPIC.to_owned(),
                topic_id: self.topic_id.lock().clone(),
                leaders: partitions.iter().map(leader).collect(),
                deleted: false,
            }],
            metadata_epoch,
        }
    }
}

pub fn refused(
    request: &v1::ProduceRequest,
    failure: &Failure,
    records: &[(u32, Failure)],
) -> v1::ProduceResponse {
    let record = |(index, failure): &(u32, Failure)| v1::produce_response::RecordError {
        index: *index as i32,
        error: Some(to_wire(failure)),
    };
    v1::ProduceResponse {
        correlation_id: request.correlation_id,
        partition: request.partition,
        error: Some(to_wire(failure)),
        record_errors: records.iter().map(record).collect(),
        ..Default::default()
    }
}

impl Partition {
    fn diverging_offset(&self, request: &v1::FetchPartition) -> Option<i64> {
        let era = Term(request.last_fetched_epoch? as u64).era();
        let first = self.batches.iter().find(|(_, term, _)| Term(*term).era() > era);
        let offset = first.map_or(self.next_offset, |(base, ..)| *base) as i64;
        (era < Term(self.term).era() && request.fetch_offset > offset).then_some(offset)
    }

    fn is_aborted(&self, batch: &Batch) -> bool {
        let Some(stamp) = batch.header.producer else { return false };
        let of = (stamp.id.get() as i64, stamp.epoch.get() as i64);
        batch.header.transactional && self.aborted.contains(&of)
    }

    /// The contract's rules: duplicates get their first offset, everything else must be next in line.
    pub fn append(&mut self, request: &v1::ProduceRequest) -> v1::ProduceResponse {
        let sent = batch_from_wire(request.batch.clone().unwrap()).unwrap();
        let batch = sent.batch;
        assert!(batch.header.verify(&batch.body), "the producer sends a checksum");
        if let Some(limit) = self.max_batch_bytes.filter(|limit| batch.body.len() > *limit) {
            return refused(
                request,
                &Failure::new(Reason::BatchTooLarge, "too large").with("limit", limit),
                &[],
            );
        }
        let Some(stamp) = batch.header.producer else {
            match self.check_records(request, &batch) {
                Err(refusal) => return *refusal,
                Ok(Some(first)) => return answered(request, first, true),
                Ok(None) => {}
            }
            // Without a sequence: whatever comes is stored.
            let base = self.next_offset;
            self.next_offset += u64::from(batch.header.record_count);
            self.batches.push((base, self.term, batch));
            return answered(request, base, false);
        };
        let (id, epoch, sequence) =
            (stamp.id.get() as i64, stamp.epoch.get() as i64, stamp.base_sequence.get() as i64);
        let count = i64::from(batch.header.record_count);
        let why = match self.producers.get(&id) {
            Some(known) => format!("at sequence {sequence} of epoch {epoch}, known {known:?}"),
            None => format!("at sequence {sequence} of epoch {epoch}, unknown"),
        };
        let refuse = |reason| refused(request, &Failure::new(reason, why.clone()), &[]);
        if let Some(expected) = request.expected_offset
            && expected != self.next_offset as i64
        {
            return refuse(Reason::OffsetConflict);
        }
        match self.producers.get(&id) {
            None if sequence != 0 => return refuse(Reason::ProducerStateExpired),
            Some(known) if epoch < known.epoch => return refuse(Reason::InvalidProducerEpoch),
            Some(known) if epoch > known.epoch && sequence != 0 => return refuse(Reason::OutOfOrderSequence),
            Some(known) if epoch == known.epoch && sequence != known.next => {
                let same = known.last.iter().find(|(base, n, _)| *base == sequence && *n == count);
                let Some((_, _, first)) = same else { return refuse(Reason::OutOfOrderSequence) };
                return answered(request, *first, true);
            }
            _ => {}
        }
        let first_copy = match self.check_records(request, &batch) {
            Ok(first_copy) => first_copy,
            Err(refusal) => return *refusal,
        };
        let base = first_copy.unwrap_or(self.next_offset);
        let producer = self.producers.entry(id).or_default();
        if epoch > producer.epoch {
            producer.last.clear();
        }
        producer.epoch = epoch;
        producer.next = sequence + count;
        producer.last.push_back((sequence, count, base));
        if producer.last.len() > 5 {
            producer.last.pop_front();
        }
        if first_copy.is_none() {
            self.batches.push((base, self.term, batch));
            self.next_offset += count as u64;
        }
        answered(request, base, first_copy.is_some())
    }
}

fn answered(request: &v1::ProduceRequest, base: u64, duplicate: bool) -> v1::ProduceResponse {
    v1::ProduceResponse {
        correlation_id: request.correlation_id,
        partition: request.partition,
        base_offset: base as i64,
        log_append_time: 1_000 + base as i64,
        duplicate,
        ..Default::default()
    }
}

/// Like a node, the mock applies a default if the request sets no limit.
fn partition_max_bytes(request: &v1::FetchPartition) -> usize {
    if request.max_bytes == 0 { 1 << 20 } else { request.max_bytes as usize }
}
