//! `flotilla.v1.Transactions`: identities of producers, transactions and their ends.

use crate::grpc::call::Changes;
use crate::grpc::groups::wire;
use crate::grpc::size;
use crate::grpc::{Api, count, queue};
use flotilla_broker::transactions::{
    Error, Holder, InitProducer, ListTransactions, Transaction, TransactionOffsets, TransactionPage,
    TransactionState,
};
use flotilla_broker::{Context, admin, forward};
use flotilla_proto::convert::{Invalid, duration_from_wire, duration_to_wire, errors, timestamp_to_wire};
use flotilla_proto::v1;
use flotilla_proto::v1::add_to_transaction_request::Item;
use flotilla_proto::v1::transaction::State;
use flotilla_proto::v1::transactions_server::Transactions;
use flotilla_types::error::Describe;
use flotilla_types::{ProducerEpoch, ProducerId, TransactionalId};
use tonic::{Request, Response, Status};
use xxhash_rust::xxh3::xxh3_128;

/// Longest `request_id`, in bytes.
const REQUEST_ID_MAX: usize = 128;

#[flotilla_macros::service]
impl Transactions for Api {
    async fn init_producer(
        &self,
        request: Request<v1::InitProducerRequest>,
    ) -> Result<Response<v1::InitProducerResponse>, Status> {
        let (context, init) = self.calls.accept("InitProducer", request, init)?;
        let work = async {
            let given = match init {
                Init::Plain(claim) => self.broker.init_producer(&context, claim).await,
                // One kind of error for both.
                Init::Transactional(init) => match self.broker.init_transactional(&context, init).await {
                    Ok(given) => Ok(given),
                    Err(error) => Err(admin::Error::from(forward::Error::Remote(Box::new(error.describe())))),
                },
            };
            given.map(|(id, epoch)| v1::InitProducerResponse {
                producer_id: id.get() as i64,
                producer_epoch: epoch.get() as i64,
            })
        };
        self.calls.unary("InitProducer", &context, Changes::State, work).await
    }

    async fn add_to_transaction(
        &self,
        request: Request<v1::AddToTransactionRequest>,
    ) -> Result<Response<v1::AddToTransactionResponse>, Status> {
        let context = self.calls.context(&request);
        let v1::AddToTransactionRequest { transaction, item } = request.into_inner();
        let offsets = match item {
            Some(Item::Offsets(offsets)) => Ok(offsets),
            Some(Item::Settlements(request)) => {
                return self.add_settlements(&context, transaction, request).await;
            }
            None => Err(Invalid::missing("item")),
        };
        let add = offsets.and_then(|offsets| {
            Ok(TransactionOffsets { holder: holder(transaction)?, offsets: wire::commit(offsets)? })
        });
        let add = self.calls.checked("AddToTransaction", &context, add)?;
        let work = async {
            let errors = self.broker.add_offsets(&context, add).await?;
            let errors = errors.into_iter().map(wire::failure_to_wire).collect();
            Ok::<_, Error>(v1::AddToTransactionResponse { errors, results: Vec::new() })
        };
        self.calls.unary("AddToTransaction", &context, Changes::State, work).await.map(size::fit_response)
    }

    async fn end_transaction(
        &self,
        request: Request<v1::EndTransactionRequest>,
    ) -> Result<Response<v1::EndTransactionResponse>, Status> {
        let (context, (holder, commit)) = self
            .calls
            .accept("EndTransaction", request, |wire| Ok((holder(wire.transaction)?, wire.commit)))?;
        let work = async {
            let (id, epoch) = self.broker.end_transaction(&context, holder, commit).await?;
            Ok::<_, Error>(v1::EndTransactionResponse {
                producer_id: id.get() as i64,
                producer_epoch: epoch.get() as i64,
            })
        };
        self.calls.unary("EndTransaction", &context, Changes::State, work).await
    }

    async fn list_transactions(
        &self,
        request: Request<v1::ListTransactionsRequest>,
    ) -> Result<Response<v1::ListTransactionsResponse>, Status> {
        let (context, list) = self.calls.accept("ListTransactions", request, |wire| {
            let page_size = count("page_size", wire.page_size)?;
            Ok(ListTransactions { filter: wire.filter, page_size, page_token: wire.page_token })
        })?;
        let work = async {
            let TransactionPage { transactions, next_page_token } =
                self.broker.list_transactions(&context, list).await?;
            let transactions = transactions.into_iter().map(to_wire).collect();
            Ok::<_, Error>(v1::ListTransactionsResponse { transactions, next_page_token })
        };
        self.calls.unary("ListTransactions", &context, Changes::Nothing, work).await.map(size::fit_response)
    }

    async fn get_transaction(
        &self,
        request: Request<v1::GetTransactionRequest>,
    ) -> Result<Response<v1::Transaction>, Status> {
        let (context, id) =
            self.calls.accept("GetTransaction", request, |wire| id(&wire.transactional_id))?;
        let work = async { self.broker.get_transaction(&context, id).await.map(to_wire) };
        self.calls.unary("GetTransaction", &context, Changes::Nothing, work).await
    }

    async fn abort_transaction(
        &self,
        request: Request<v1::AbortTransactionRequest>,
    ) -> Result<Response<v1::Transaction>, Status> {
        let (context, (id, only)) = self.calls.accept("AbortTransaction", request, abort)?;
        let work = async { self.broker.abort_transaction(&context, id, only).await.map(to_wire) };
        self.calls.unary("AbortTransaction", &context, Changes::State, work).await
    }
}

impl Api {
    async fn add_settlements(
        &self,
        context: &Context,
        transaction: Option<v1::TransactionContext>,
        request: v1::SettleRequest,
    ) -> Result<Response<v1::AddToTransactionResponse>, Status> {
        let converted = holder(transaction).and_then(|holder| {
            let settlements: Result<Vec<_>, _> =
                request.settlements.into_iter().map(queue::wire::settlement).collect();
            Ok((holder, queue::wire::group_id(&request.group_id)?, settlements?))
        });
        let (holder, group, settlements) = self.calls.checked("AddToTransaction", context, converted)?;
        let ids: Vec<_> = settlements.iter().map(|settlement| settlement.id.clone()).collect();
        let work = async {
            self.broker.add_settlements(context, &holder, &group, settlements).await.map(|failures| {
                let results = ids.into_iter().zip(failures).map(|(delivery_id, failure)| v1::SettleResult {
                    cancel_requested: false,
                    delivery_id,
                    error: failure.as_ref().map(errors::to_wire),
                });
                v1::AddToTransactionResponse { errors: Vec::new(), results: results.collect() }
            })
        };
        self.calls.unary("AddToTransaction", context, Changes::State, work).await.map(size::fit_response)
    }
}

enum Init {
    Plain(Option<(ProducerId, ProducerEpoch)>),
    Transactional(InitProducer),
}

fn init(wire: v1::InitProducerRequest) -> Result<Init, Invalid> {
    let claim = claim(wire.producer_id, wire.producer_epoch)?;
    let Some(name) = wire.transactional_id.filter(|id| !id.is_empty()) else {
        return Ok(Init::Plain(claim));
    };
    let timeout = wire.transaction_timeout;
    let timeout = timeout.map(|time| duration_from_wire("transaction_timeout", time)).transpose()?;
    let bytes = wire.request_id.len();
    if bytes > REQUEST_ID_MAX {
        return Err(Invalid::new("request_id", format!("has {bytes} bytes, limit {REQUEST_ID_MAX}")));
    }
    let request = match wire.request_id.as_bytes() {
        [] => 0,
        told => xxh3_128(told).max(1),
    };
    Ok(Init::Transactional(InitProducer { id: id(&name)?, timeout, claim, request }))
}

/// The name of a transactional producer, which follows the rule of names.
pub(super) fn id(name: &str) -> Result<TransactionalId, Invalid> {
    TransactionalId::new(name).map_err(|error| Invalid::new("transactional_id", error.to_string()))
}

fn abort(
    wire: v1::AbortTransactionRequest,
) -> Result<(TransactionalId, Option<(ProducerId, ProducerEpoch)>), Invalid> {
    if wire.transaction.is_none() {
        return Ok((id(&wire.transactional_id)?, None));
    }
    if !wire.transactional_id.is_empty() {
        return Err(Invalid::new("transactional_id", "must be empty if transaction is set"));
    }
    let Holder { id, producer, epoch } = holder(wire.transaction)?;
    Ok((id, Some((producer, epoch))))
}

fn holder(wire: Option<v1::TransactionContext>) -> Result<Holder, Invalid> {
    let wire = wire.ok_or_else(|| Invalid::missing("transaction"))?;
    Ok(Holder {
        id: id(&wire.transactional_id)?,
        producer: ProducerId(count("producer_id", wire.producer_id)?),
        epoch: ProducerEpoch(count("producer_epoch", wire.producer_epoch)?),
    })
}

fn claim(id: Option<i64>, epoch: Option<i64>) -> Result<Option<(ProducerId, ProducerEpoch)>, Invalid> {
    match (id, epoch) {
        (None, None) => Ok(None),
        (Some(id), Some(epoch)) => {
            Ok(Some((ProducerId(count("producer_id", id)?), ProducerEpoch(count("producer_epoch", epoch)?))))
        }
        _ => Err(Invalid::new("producer_id", "and producer_epoch must both be set or both be omitted")),
    }
}

fn to_wire(transaction: Transaction) -> v1::Transaction {
    let state = match transaction.state {
        TransactionState::Empty => State::Empty,
        TransactionState::Ongoing => State::Ongoing,
        TransactionState::PrepareCommit => State::PrepareCommit,
        TransactionState::PrepareAbort => State::PrepareAbort,
        TransactionState::CompleteCommit => State::CompleteCommit,
        TransactionState::CompleteAbort => State::CompleteAbort,
    };
    let partitions = transaction.partitions.into_iter().map(|(topic, partition)| v1::TopicPartition {
        topic: topic.to_string(),
        partition: partition.get() as i32,
    });
    let settlements = transaction.settlements.iter().map(|counts| v1::transaction::Settlements {
        group_id: counts.group.to_string(),
        accepted: counts.accepted as i64,
        unconfirmed: counts.unconfirmed as i64,
    });
    v1::Transaction {
        transactional_id: transaction.id.to_string(),
        producer_id: transaction.producer.get() as i64,
        producer_epoch: transaction.epoch.get() as i64,
        state: state.into(),
        start_time: transaction.started_at.map(timestamp_to_wire),
        timeout: Some(duration_to_wire(transaction.timeout)),
        partitions: partitions.collect(),
        group_ids: transaction.groups.iter().map(ToString::to_string).collect(),
        coordinator_node_id: transaction.coordinator.get() as i32,
        settlements: settlements.collect(),
    }
}
