//! What a node does for the transactional ids of the coordinators that it leads.

use super::routing::Coordinator;
use super::{Error, GroupSettlements, Holder, InitProducer, Transaction, TransactionCoordinator};
use crate::config::Config;
use crate::context::current;
use crate::forward::{self, RequestError, Retry, Wire, declare_request};
use crate::routes::Routes;
use flotilla_machine::transactions::{
    self as rules, Answer as Decided, Cause, Command, Init, Participant, Refusal, Transactions as Rules,
};
use flotilla_machine::{Command as Entry, Outcome as Applied};
use flotilla_raft::{ProposeError, Shard};
use flotilla_types::error::Describe;
use flotilla_types::{
    Failure, GroupId, NodeId, PartitionId, ProducerEpoch, ProducerId, Reason, ShardId, TopicId,
    TransactionalId, duration, limits,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Producer {
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
}

// With a request id, a retry gets the same response. Without a claim, it takes over from the first attempt.
declare_request! {
    type InitProducer;
    wire: Wire::transaction("Init", "Producer"),
    leader: Coordinator = |request| Coordinator::of(&request.id),
    retry: |request| if request.request != 0 || request.claim.is_none() { Retry::Safe } else { Retry::Never },
    handle: |request, transactions: &TransactionCoordinator, time_left| -> Producer {
        let init = |shard| transactions.init_once(shard, &request);
        transactions.after_previous(&request.id, time_left, init).await
    }
}

declare_request! {
    /// Adds partitions and groups to a transaction, before anything is stored in them.
    struct JoinTransaction {
        holder: Holder,
        partitions: Vec<(ShardId, TopicId, PartitionId)>,
        groups: Vec<GroupId>,
    }
    wire: Wire::transaction("Join", "Joined"),
    leader: Coordinator = |request| Coordinator::of(&request.holder.id),
    retry: |_| Retry::Safe,
    handle: |request, transactions: &TransactionCoordinator, time_left| -> () {
        let join = |shard| transactions.join_once(shard, &request);
        transactions.after_previous(&request.holder.id, time_left, join).await
    }
}

declare_request! {
    /// Commits or aborts. A retry may be refused although the first attempt succeeded, because another producer
    /// may have taken the id over since.
    struct EndTransaction { holder: Holder, commit: bool }
    wire: Wire::transaction("End", "Producer"),
    leader: Coordinator = |request| Coordinator::of(&request.holder.id),
    retry: |_| Retry::InDoubt,
    handle: |request, transactions: &TransactionCoordinator| -> Producer {
        transactions.end_here(request.holder, request.commit).await
    }
}

declare_request! {
    struct GetTransaction { id: TransactionalId }
    wire: Wire::transaction("Get", "Transaction"),
    leader: Coordinator = |request| Coordinator::of(&request.id),
    retry: |_| Retry::Safe,
    handle: |request, transactions: &TransactionCoordinator| -> Transaction {
        transactions.describe_here(&request.id).await
    }
}

declare_request! {
    /// An operator's abort. Without an epoch, a retry could abort the producer's next transaction.
    struct AbortTransaction {
        id: TransactionalId,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        only: Option<(ProducerId, ProducerEpoch)>,
    }
    wire: Wire::transaction("Abort", "Transaction"),
    leader: Coordinator = |request| Coordinator::of(&request.id),
    retry: |_| Retry::Never,
    handle: |request, transactions: &TransactionCoordinator| -> Transaction {
        let shard = transactions.transaction_coordinator(&request.id)?;
        let (id, now) = (request.id.clone(), transactions.clock.wall());
        let command = match request.only {
            Some((producer, epoch)) => Command::AbortEpoch { id, producer, epoch, now },
            None => Command::Abort { id, now },
        };
        transactions.rule(&request.id, &shard, command).await?;
        transactions.shown(&shard, &request.id)
    }
}

impl TransactionCoordinator {
    /// Gives the id to the caller. Refuses while its last transaction is being ended.
    async fn init_once(&self, shard: Arc<Shard>, init: &InitProducer) -> Result<Producer, Error> {
        let InitProducer { id, timeout, claim, request } = init;
        let timeout_ms = check_timeout(*timeout, &self.config)?;
        self.admit_id(&shard, id, claim.is_some()).await?;
        let known = look(&shard, |transactions| transactions.get(id).is_some())?;
        let fresh = if known { None } else { Some(self.admin.next_producer_id().await?) };
        let now = self.clock.wall();
        let init = Init { id: id.clone(), timeout_ms, claim: *claim, request: *request, fresh, now };
        match self.rule(id, &shard, Command::Init(Box::new(init))).await? {
            Decided::Producer { producer, epoch } => Ok(Producer { producer, epoch }),
            _ => Err(Error::unexpected("initializing a producer")),
        }
    }

    pub(super) async fn join_once(&self, shard: Arc<Shard>, join: &JoinTransaction) -> Result<(), Error> {
        let JoinTransaction { holder: Holder { id, producer, epoch }, partitions, groups } = join;
        let (producer, epoch) = (*producer, *epoch);
        // What is known to have joined was decided by a majority: it will be told the end.
        let known = groups.is_empty()
            && look(&shard, |transactions| {
                partitions.iter().all(|(shard, ..)| transactions.joined(id, producer, epoch, *shard))
            })?;
        if known {
            shard.confirm_leadership().await.map_err(|error| self.transaction_away(id, error))?;
            return Ok(());
        }
        let one = |(shard, topic, partition): &(ShardId, TopicId, PartitionId)| Participant {
            shard: *shard,
            topic: *topic,
            partition: *partition,
        };
        let command = Command::Join {
            id: id.clone(),
            producer,
            epoch,
            partitions: partitions.iter().map(one).collect(),
            groups: groups.iter().cloned().collect(),
            now: self.clock.wall(),
        };
        match self.rule(id, &shard, command).await? {
            Decided::Joined => Ok(()),
            _ => Err(Error::unexpected("joining a transaction")),
        }
    }

    pub(super) async fn end_here(&self, holder: Holder, commit: bool) -> Result<Producer, Error> {
        let Holder { id, producer, epoch } = holder;
        let shard = self.transaction_coordinator(&id)?;
        let command = Command::End { id: id.clone(), producer, epoch, commit, now: self.clock.wall() };
        if let Some(call) = current() {
            call.note("messaging.flotilla.transactional_id", id.to_string());
            call.note("messaging.flotilla.committed", commit);
            // The markers are written in the same trace.
            self.local.ends(&id, epoch, call.context());
        }
        match self.rule(&id, &shard, command).await? {
            // Markers are written next; the id's next transaction waits for them.
            Decided::Ended { producer, epoch: next, .. } => {
                // The state machine accepts an abort after the timeout as a retry, which would hide the timeout.
                let timeout_ms = look(&shard, |transactions| {
                    let found = transactions.get(&id)?;
                    let has_timed_out = found.epoch() == next && found.ended_by() == Some(Cause::TimedOut);
                    has_timed_out.then_some(found.timeout_ms())
                })?;
                match timeout_ms.filter(|_| !commit) {
                    Some(timeout_ms) => {
                        Err(Error::Rules(Box::new(Refusal::TimedOut { id, epoch, timeout_ms })))
                    }
                    None => Ok(Producer { producer, epoch: next }),
                }
            }
            _ => Err(Error::unexpected("ending a transaction")),
        }
    }

    /// Runs `step` once the id's previous transaction has ended, or when most of `patience` is used up.
    pub(super) async fn after_previous<T, F>(
        &self,
        id: &TransactionalId,
        patience: Duration,
        step: impl Fn(Arc<Shard>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let begun = self.clock.monotonic();
        // The caller must hear before its own patience is over.
        let left = || (patience * 3 / 4).saturating_sub(self.clock.monotonic().since(begun));
        loop {
            let mut offer = None;
            while offer.is_none() && !left().is_zero() {
                let mut waiter = self.local.waiters.register(id);
                let shard = self.transaction_coordinator(id)?;
                let is_ending = |of: &rules::Transaction| of.state().is_ending();
                if !look(&shard, |transactions| transactions.get(id).is_some_and(is_ending))? {
                    break;
                }
                offer = tokio::time::timeout(left().min(LOOK_AGAIN), waiter.woken()).await.ok().flatten();
            }
            let shard = self.transaction_coordinator(id)?;
            match step(shard).await {
                Err(error) if error.is_concurrent() && !left().is_zero() => {}
                result => return result,
            }
        }
    }

    /// The coordinator of an id, which must be led here.
    pub(crate) fn transaction_coordinator(&self, id: &TransactionalId) -> Result<Arc<Shard>, Error> {
        let coordinators = self.routes().coordinators.len() as u32;
        let shard = id.coordinator(coordinators).and_then(|shard| self.led(shard));
        shard.ok_or_else(|| self.transaction_elsewhere(id))
    }

    fn transaction_elsewhere(&self, id: &TransactionalId) -> Error {
        let routes = self.routes();
        let shard = id.coordinator(routes.coordinators.len() as u32);
        let placed = routes.coordinators.iter().find(|placed| Some(placed.shard) == shard);
        let leader = placed.and_then(|placed| placed.leader).filter(|(node, _)| *node != self.info.id);
        Error::NotCoordinator { id: id.clone(), leader: routes.hint(leader) }
    }

    /// Everything that was committed anywhere is applied here from now on.
    pub(super) async fn confirmed(&self, id: &TransactionalId, shard: &Shard) -> Result<(), Error> {
        match tokio::time::timeout(self.config.forward_timeout, shard.read_barrier()).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(self.transaction_away(id, error)),
            Err(_) => {
                let why = "a majority of its replicas did not respond in time".to_owned();
                Err(Error::Loading { id: id.clone(), why })
            }
        }
    }

    /// Like [`Self::confirmed`], but without a round trip while the lease is valid. The leader responds only after it has
    /// applied a command, so its state includes everything that a producer can have observed.
    pub(super) async fn confirm_lease(&self, id: &TransactionalId, shard: &Shard) -> Result<(), Error> {
        if shard.has_lease() { Ok(()) } else { self.confirmed(id, shard).await }
    }

    /// Proposes and waits for the answer.
    pub(super) async fn rule(
        &self,
        id: &TransactionalId,
        shard: &Shard,
        command: Command,
    ) -> Result<Decided, Error> {
        let name = step(&command);
        let command = self.local.waiters.with_completion(id, command);
        let proposal = self.propose_as(name, shard, Entry::Transaction(command));
        match tokio::time::timeout(self.config.forward_timeout, proposal).await {
            Ok(Ok(Applied::Transaction(outcome))) => {
                outcome.answer.map_err(|refusal: Refusal| Error::Rules(Box::new(refusal)))
            }
            Ok(Ok(_)) => Err(Error::unexpected("a transaction command")),
            Ok(Err(error)) => Err(self.transaction_away(id, error)),
            Err(_) => Err(Error::outcome_unknown("timed out waiting for the result")),
        }
    }

    fn transaction_away(&self, id: &TransactionalId, error: ProposeError) -> Error {
        match error {
            ProposeError::NotLeader { .. } => self.transaction_elsewhere(id),
            error @ ProposeError::OutcomeUnknown { .. } => Error::outcome_unknown(error.to_string()),
            ProposeError::LevelTooLow(error) => Error::remote(error.describe()),
            ProposeError::Frozen => Error::remote(crate::routes::retired_failure()),
            ProposeError::Broken { why } => Error::remote(Failure::new(Reason::StorageFailure, why)),
            error => Error::Loading { id: id.clone(), why: error.to_string() },
        }
    }

    pub(crate) async fn describe_here(&self, id: &TransactionalId) -> Result<Transaction, Error> {
        let shard = self.transaction_coordinator(id)?;
        self.confirmed(id, &shard).await?;
        self.shown(&shard, id)
    }

    fn shown(&self, shard: &Shard, id: &TransactionalId) -> Result<Transaction, Error> {
        let routes = self.routes();
        let shown = look(shard, |transactions| {
            let found = transactions.get(id)?;
            let epoch = ProducerEpoch::from_kafka(found.epoch().to_kafka().unsigned_abs());
            let is_kafka = transactions.kafka_transaction((id, found.producer(), epoch)).is_ok();
            let abort_fences = is_kafka && found.state() == rules::State::Ongoing;
            Some(Transaction { abort_fences, ..show(&routes, self.info.id, id, found) })
        })?;
        shown.ok_or_else(|| Error::NotFound(id.clone()))
    }
}

/// Where there is no news, it looks again all the same.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// Looks at the transactions of a coordinator.
pub(super) fn look<T>(shard: &Shard, look: impl FnOnce(&Rules) -> T) -> Result<T, Error> {
    let looked = shard.read(|state| state.coordinator().map(|coordinator| look(coordinator.transactions())));
    looked.ok_or_else(|| Error::outcome_unknown(format!("shard {} is not a coordinator", shard.id())))
}

/// A transaction as people see it, by the node that decides it.
pub(crate) fn show(
    routes: &Routes,
    coordinator: NodeId,
    id: &TransactionalId,
    found: &rules::Transaction,
) -> Transaction {
    let name = |topic: TopicId| routes.topics.by_id(topic);
    let partitions = found.partitions().values().filter_map(|(topic, partition)| {
        // One of a topic that is gone has no name any more.
        name(*topic).map(|route| (route.name.clone(), *partition))
    });
    let mut partitions: Vec<_> = partitions.collect();
    partitions.sort();
    Transaction {
        id: id.clone(),
        producer: found.producer(),
        epoch: found.epoch(),
        state: found.state(),
        started_at: found.started_at(),
        timeout: Duration::from_millis(u64::from(found.timeout_ms())),
        partitions,
        groups: found.groups().iter().cloned().collect(),
        coordinator,
        settlements: count_settlements(found),
        abort_fences: false,
    }
}

fn count_settlements(transaction: &rules::Transaction) -> Vec<GroupSettlements> {
    let mut groups = BTreeMap::new();
    for request in transaction.settlements() {
        let empty = || GroupSettlements { group: request.group.clone(), accepted: 0, unconfirmed: 0 };
        let counts = groups.entry(&request.group).or_insert_with(empty);
        let count = if request.is_confirmed { &mut counts.accepted } else { &mut counts.unconfirmed };
        *count += u64::from(request.count);
    }
    groups.into_values().collect()
}

pub(super) fn check_timeout(requested: Option<Duration>, config: &Config) -> Result<u32, Error> {
    let Some(requested) = requested else { return Ok(limits::TRANSACTION_TIMEOUT_DEFAULT_MS) };
    let (least, most) = (limits::TRANSACTION_TIMEOUT_MIN_MS, config.transactions.timeout_max);
    let is_valid = |ms: &u32| *ms >= least && u128::from(*ms) <= most.as_millis();
    u32::try_from(requested.as_millis()).ok().filter(is_valid).ok_or_else(|| {
        let most = most.as_secs() / 60;
        let expected = format!("expected {least} ms to {most} min (broker.transactions.timeout_max)");
        forward::Error::Invalid { field: "transaction_timeout", value: duration::format(requested), expected }
            .into()
    })
}

/// As its span is named.
const fn step(command: &Command) -> &'static str {
    match command {
        Command::End { .. } | Command::Abort { .. } | Command::AbortEpoch { .. } => "prepare",
        Command::Settled { .. } => "complete",
        Command::Join { .. } | Command::RegisterSettlements(_) => "join transaction",
        Command::ConfirmSettlements { .. } => "confirm settlements",
        _ => "rule transaction",
    }
}
