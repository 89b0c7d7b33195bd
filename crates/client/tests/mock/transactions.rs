//! The mock's transaction coordinator: the contract's rules (KIP-98, KIP-890) for transactional ids, with
//! faults by script. Decisions are carried out at once. It asserts what clients must never do.
//!
//! Locks: partitions, then transactions; the group's alone.

use super::groups::{GroupFault, status};
use super::{Cluster, Partition, TOPIC, refused};
use flotilla_proto::v1;
use flotilla_proto::v1::add_to_transaction_request::Item;
use flotilla_proto::v1::transaction::State;
use flotilla_proto::v1::transactions_server::Transactions as Service;
use flotilla_types::{Failure, Reason};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use tonic::{Request, Response, Status};

/// What one transactional id has come to.
#[derive(Clone, Debug)]
pub struct Txn {
    pub id: i64,
    pub epoch: i64,
    pub state: State,
    pub partitions: BTreeSet<i32>,
    /// Offsets that wait for the decision.
    pub offsets: BTreeMap<i32, i64>,
    /// The epoch that the present holder was given when it took over.
    pub held_since: i64,
    /// The last end: under which epoch, how, and whether the coordinator did it itself.
    pub last_end: Option<(i64, bool, bool)>,
    /// So many first batches are told that the last transaction is not carried out yet.
    pub concurrent: usize,
}

/// All transactional ids.
#[derive(Debug, Default)]
pub struct Transactions {
    pub ids: BTreeMap<String, Txn>,
    pub next_id: i64,
    pub init_faults: VecDeque<GroupFault>,
    pub add_faults: VecDeque<GroupFault>,
    pub end_faults: VecDeque<GroupFault>,
    /// Every call about an end: epoch and wish.
    pub ends: Vec<(i64, bool)>,
    pub inits: usize,
    /// Producers without transactions.
    pub plain: usize,
    pub down: bool,
}

type Done<T> = Result<T, Failure>;

fn fenced() -> Failure {
    Failure::new(Reason::ProducerFenced, "another holder has taken the id over")
}

impl Transactions {
    fn init(&mut self, request: &v1::InitProducerRequest, partitions: &mut [Partition]) -> Done<(i64, i64)> {
        self.next_id += 1;
        let Some(tid) = &request.transactional_id else {
            self.plain += 1;
            return Ok((self.next_id, 0));
        };
        self.inits += 1;
        let id = self.next_id;
        let txn = self.ids.entry(tid.clone()).or_insert_with(|| Txn {
            id,
            epoch: -1,
            state: State::Empty,
            partitions: BTreeSet::new(),
            offsets: BTreeMap::new(),
            held_since: 0,
            last_end: None,
            concurrent: 0,
        });
        if let (Some(id), Some(epoch)) = (request.producer_id, request.producer_epoch) {
            let own = epoch == txn.epoch || (epoch + 1 == txn.epoch && epoch >= txn.held_since);
            if id != txn.id || !own {
                return Err(fenced());
            }
            if txn.state == State::Ongoing {
                txn.finish(false, true, partitions);
            }
            txn.epoch += 1;
        } else {
            if txn.state == State::Ongoing {
                txn.finish(false, true, partitions);
            }
            txn.epoch += 1;
            txn.held_since = txn.epoch;
        }
        txn.state = State::Empty;
        Ok((txn.id, txn.epoch))
    }

    fn check(&mut self, context: &v1::TransactionContext) -> Done<&mut Txn> {
        let txn = self.ids.get_mut(&context.transactional_id);
        let txn = txn.ok_or_else(|| Failure::new(Reason::InvalidTxnState, "the id is unknown"))?;
        if context.producer_id != txn.id || context.producer_epoch < txn.held_since {
            return Err(fenced());
        }
        Ok(txn)
    }

    fn end(&mut self, request: &v1::EndTransactionRequest, partitions: &mut [Partition]) -> Done<Ended> {
        let context = request.transaction.clone().unwrap();
        let epoch = context.producer_epoch;
        self.ends.push((epoch, request.commit));
        let txn = self.check(&context)?;
        if epoch + 1 == txn.epoch
            && let Some((ended, commit, by_itself)) = txn.last_end
            && ended == epoch
        {
            return match (commit == request.commit, by_itself) {
                (true, false) => Ok((txn.id, txn.epoch, BTreeMap::new())),
                (_, true) => Err(Failure::new(Reason::TransactionTimedOut, "it was open for too long")),
                (false, false) => Err(Failure::new(Reason::InvalidTxnState, "it ended the other way")),
            };
        }
        if epoch != txn.epoch {
            let message = format!("epoch {epoch}, the producer is at {}", txn.epoch);
            return Err(Failure::new(Reason::InvalidProducerEpoch, message));
        }
        if txn.state != State::Ongoing {
            return Err(Failure::new(Reason::InvalidTxnState, "nothing is open"));
        }
        let offsets = txn.finish(request.commit, false, partitions);
        Ok((txn.id, txn.epoch, offsets))
    }

    /// The coordinator's own timeout, or an operator.
    pub fn time_out(&mut self, tid: &str, partitions: &mut [Partition]) {
        let txn = self.ids.get_mut(tid).unwrap();
        assert_eq!(txn.state, State::Ongoing);
        txn.finish(false, true, partitions);
    }
}

/// Id, next epoch, and offsets that take effect.
type Ended = (i64, i64, BTreeMap<i32, i64>);

impl Txn {
    fn finish(&mut self, commit: bool, by_itself: bool, partitions: &mut [Partition]) -> BTreeMap<i32, i64> {
        for partition in std::mem::take(&mut self.partitions) {
            partitions[partition as usize].mark(self.id, self.epoch, commit);
        }
        self.last_end = Some((self.epoch, commit, by_itself));
        self.state = if commit { State::CompleteCommit } else { State::CompleteAbort };
        self.epoch += 1;
        let offsets = std::mem::take(&mut self.offsets);
        if commit { offsets } else { BTreeMap::new() }
    }
}

impl Partition {
    fn mark(&mut self, id: i64, epoch: i64, commit: bool) {
        self.open.remove(&id);
        if !commit {
            self.aborted.insert((id, epoch));
        }
        let producer = self.producers.entry(id).or_default();
        (producer.epoch, producer.next) = (epoch + 1, 0);
        producer.last.clear();
    }

    /// The end of what is decided.
    pub fn stable(&self) -> u64 {
        self.open.values().copied().min().unwrap_or(self.next_offset)
    }
}

impl Cluster {
    /// Appends by the contract's rules, those of transactions first.
    pub fn append(
        &self,
        number: i32,
        partition: &mut Partition,
        request: &v1::ProduceRequest,
    ) -> v1::ProduceResponse {
        let batch = request.batch.as_ref().unwrap();
        assert_eq!(batch.transactional, request.transactional_id.is_some(), "both or neither");
        let Some(tid) = &request.transactional_id else { return partition.append(request) };
        let (id, epoch) = (batch.producer_id.unwrap(), batch.producer_epoch.unwrap());
        let mut transactions = self.transactions.lock();
        let refuse = |reason| refused(request, &Failure::new(reason, format!("epoch {epoch}")), &[]);
        let Some(txn) = transactions.ids.get_mut(tid).filter(|txn| txn.id == id) else {
            return refuse(Reason::InvalidTxnState);
        };
        if epoch != txn.epoch {
            return refuse(Reason::InvalidProducerEpoch);
        }
        if txn.concurrent > 0 {
            txn.concurrent -= 1;
            return refuse(Reason::ConcurrentTransactions);
        }
        let answer = partition.append(request);
        if answer.error.is_none() {
            txn.state = State::Ongoing;
            txn.partitions.insert(number);
            partition.open.entry(id).or_insert(answer.base_offset as u64);
        }
        answer
    }
}

type Answer<T> = Result<Response<T>, Status>;

/// What a fault does to a call: whether it is carried out, and whether it is answered.
pub(super) async fn suffer(fault: Option<GroupFault>) -> Result<bool, Status> {
    match fault {
        None => Ok(true),
        Some(GroupFault::DoAndLose) => Ok(false),
        Some(GroupFault::Refuse(failure)) => Err(status(&failure)),
        Some(GroupFault::RefuseLate(after, failure)) => {
            tokio::time::sleep(after).await;
            Err(status(&failure))
        }
        Some(GroupFault::Lose | GroupFault::HoldUp) => Err(Status::unavailable("connection reset")),
        Some(GroupFault::Hang) => std::future::pending().await,
    }
}

fn answered<T>(answer: bool, message: T) -> Answer<T> {
    if answer { Ok(Response::new(message)) } else { Err(Status::unavailable("connection reset")) }
}

impl super::services::Node {
    fn up(&self) -> Result<(), Status> {
        let down = self.cluster.transactions.lock().down;
        if down { Err(status(&Failure::new(Reason::CoordinatorLoading, "no leader now"))) } else { Ok(()) }
    }
}

#[async_trait::async_trait]
impl Service for super::services::Node {
    async fn init_producer(
        &self,
        request: Request<v1::InitProducerRequest>,
    ) -> Answer<v1::InitProducerResponse> {
        self.up()?;
        let request = request.into_inner();
        let transactional = request.transactional_id.is_some();
        let fault = self.cluster.transactions.lock().init_faults.pop_front().filter(|_| transactional);
        let answer = suffer(fault).await?;
        let was_open = {
            let transactions = self.cluster.transactions.lock();
            let known = request.transactional_id.as_ref().and_then(|id| transactions.ids.get(id));
            known.is_some_and(|txn| txn.state == State::Ongoing)
        };
        let (producer_id, producer_epoch) = {
            let mut partitions = self.cluster.partitions.lock();
            let done = self.cluster.transactions.lock().init(&request, &mut partitions);
            done.map_err(|failure| status(&failure))?
        };
        if was_open {
            self.cluster.group.lock().pending.clear();
            self.cluster.queue.lock().end_transaction(false);
        }
        answered(answer, v1::InitProducerResponse { producer_id, producer_epoch })
    }

    async fn add_to_transaction(
        &self,
        request: Request<v1::AddToTransactionRequest>,
    ) -> Answer<v1::AddToTransactionResponse> {
        self.up()?;
        self.cluster.hear("add_to_transaction", &request);
        let request = request.into_inner();
        let context = request.transaction.unwrap();
        let fault = self.cluster.transactions.lock().add_faults.pop_front();
        let answer = suffer(fault).await?;
        {
            let mut transactions = self.cluster.transactions.lock();
            let txn = transactions.check(&context).map_err(|failure| status(&failure))?;
            if context.producer_epoch != txn.epoch {
                return Err(status(&Failure::new(Reason::InvalidProducerEpoch, "an old epoch")));
            }
        }
        let offsets = match request.item.unwrap() {
            Item::Offsets(offsets) => offsets,
            Item::Settlements(request) => {
                self.cluster.transactions.lock().check(&context).unwrap().state = State::Ongoing;
                let mut queue = self.cluster.queue.lock();
                let results = request.settlements.into_iter().map(|one| queue.stage(one)).collect();
                return answered(answer, v1::AddToTransactionResponse { errors: Vec::new(), results });
            }
        };
        let ends: Vec<u64> = self.cluster.partitions.lock().iter().map(|p| p.next_offset).collect();
        let errors = {
            let mut group = self.cluster.group.lock();
            let errors = group.check(&offsets, &ends).map_err(|failure| status(&failure))?;
            if errors.is_empty() {
                group.pending.extend(offsets.offsets.iter().map(|offset| offset.partition));
            }
            errors
        };
        if errors.is_empty() {
            let mut transactions = self.cluster.transactions.lock();
            let txn = transactions.ids.get_mut(&context.transactional_id).unwrap();
            txn.state = State::Ongoing;
            txn.offsets.extend(offsets.offsets.iter().map(|o| (o.partition, o.committed_offset)));
        }
        answered(answer, v1::AddToTransactionResponse { errors, results: Vec::new() })
    }

    async fn end_transaction(
        &self,
        request: Request<v1::EndTransactionRequest>,
    ) -> Answer<v1::EndTransactionResponse> {
        self.up()?;
        self.cluster.hear("end_transaction", &request);
        let request = request.into_inner();
        let fault = self.cluster.transactions.lock().end_faults.pop_front();
        let answer = suffer(fault).await?;
        let (producer_id, producer_epoch, offsets) = {
            let mut partitions = self.cluster.partitions.lock();
            let done = self.cluster.transactions.lock().end(&request, &mut partitions);
            done.map_err(|failure| status(&failure))?
        };
        {
            let mut group = self.cluster.group.lock();
            group.pending.clear();
            for (partition, offset) in offsets {
                group.offsets.insert(partition, offset);
                group.history.push((partition, offset));
            }
        }
        self.cluster.queue.lock().end_transaction(request.commit);
        answered(answer, v1::EndTransactionResponse { producer_id, producer_epoch })
    }

    async fn list_transactions(
        &self,
        request: Request<v1::ListTransactionsRequest>,
    ) -> Answer<v1::ListTransactionsResponse> {
        let transactions = self.cluster.transactions.lock();
        let page = request.into_inner().page_token;
        let all = transactions.ids.iter().filter(|(id, _)| page.is_empty() || **id > page);
        let first: Vec<v1::Transaction> = all.take(1).map(|(id, txn)| to_wire(id, txn)).collect();
        let last = transactions.ids.keys().next_back();
        let next_page_token = first.last().map(|t| t.transactional_id.clone());
        let next_page_token = next_page_token.filter(|id| Some(id) != last).unwrap_or_default();
        Ok(Response::new(v1::ListTransactionsResponse { transactions: first, next_page_token }))
    }

    async fn get_transaction(&self, request: Request<v1::GetTransactionRequest>) -> Answer<v1::Transaction> {
        let id = request.into_inner().transactional_id;
        let transactions = self.cluster.transactions.lock();
        let txn = transactions.ids.get(&id);
        let txn = txn.ok_or_else(|| status(&Failure::new(Reason::NotFound, "no such id")))?;
        Ok(Response::new(to_wire(&id, txn)))
    }

    async fn abort_transaction(
        &self,
        request: Request<v1::AbortTransactionRequest>,
    ) -> Answer<v1::Transaction> {
        let id = request.into_inner().transactional_id;
        let mut partitions = self.cluster.partitions.lock();
        let mut transactions = self.cluster.transactions.lock();
        transactions.time_out(&id, &mut partitions);
        Ok(Response::new(to_wire(&id, &transactions.ids[&id])))
    }
}

fn to_wire(id: &str, txn: &Txn) -> v1::Transaction {
    let of = |partition: &i32| v1::TopicPartition { topic: TOPIC.to_owned(), partition: *partition };
    v1::Transaction {
        transactional_id: id.to_owned(),
        producer_id: txn.id,
        producer_epoch: txn.epoch,
        state: txn.state as i32,
        start_time: Some(prost_types::Timestamp { seconds: 1_000, nanos: 5_000_000 }),
        timeout: Some(prost_types::Duration { seconds: 60, nanos: 0 }),
        partitions: txn.partitions.iter().map(of).collect(),
        group_ids: Vec::new(),
        coordinator_node_id: 1,
        settlements: Vec::new(),
    }
}
