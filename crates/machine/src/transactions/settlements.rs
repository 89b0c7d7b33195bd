//! Keeps a transaction from committing unless the partitions have accepted all of its queue settlements.
//!
//! A request is registered before it is sent to any partition, and confirmed after all of them have accepted it. A
//! refusal, a lost message and a crash in between all leave it unconfirmed. It is identified by a digest of its
//! settlements, so a retry can confirm an earlier attempt.

use super::rules::Sender;
use super::{Answer, Participant, Refusal, Step, Transaction, Transactions, transactional_id};
use crate::encoding::fields;
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::limits::TRANSACTION_GROUPS_MAX;
use flotilla_types::{GroupId, ProducerEpoch, ProducerId, TimestampMs, TransactionalId, WriteSet};
use std::collections::BTreeSet;

/// The maximum number of requests with settlements in one transaction.
pub const SETTLEMENT_REQUESTS_MAX: usize = 10_000;

/// Announces a request with settlements to the coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    pub id: TransactionalId,
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    pub digest: u128,
    pub group: GroupId,
    /// The number of settlements.
    pub count: u32,
    /// The partitions of the settled records.
    pub partitions: Vec<Participant>,
    pub now: TimestampMs,
}

fields!(Registration { id, producer, epoch, digest, group, count, partitions, now });

/// A registered request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettlementRequest {
    pub group: GroupId,
    /// The number of settlements.
    pub count: u32,
    pub is_confirmed: bool,
}

fields!(SettlementRequest { group, count, is_confirmed });

impl Transactions {
    pub(super) fn register_settlements(
        &mut self,
        step: &mut Step<'_>,
        registration: &Registration,
    ) -> Result<Answer, Refusal> {
        let Registration { id, producer, epoch, digest, group, count, partitions, now: _ } = registration;
        let sender = (id, *producer, *epoch);
        let transaction = self.check(sender)?;
        // A delayed duplicate must not revoke the confirmation.
        if transaction.settlements.contains_key(digest) {
            return Ok(Answer::Joined);
        }
        transaction.check_room_for_request(group)?;
        self.join(step, sender, partitions, &BTreeSet::new())?;
        let request = SettlementRequest { group: group.clone(), count: *count, is_confirmed: false };
        self.put_request(step, id, *digest, request);
        Ok(Answer::Joined)
    }

    pub(super) fn confirm_settlements(
        &mut self,
        step: &mut Step<'_>,
        sender: Sender<'_>,
        digest: u128,
    ) -> Result<Answer, Refusal> {
        let (id, transaction) = (sender.0, self.check(sender)?);
        let Some(request) = transaction.settlements.get(&digest).cloned() else {
            let what = "the confirmation of unregistered settlements";
            return Err(Refusal::WrongState { id: id.clone(), state: transaction.state(), what });
        };
        self.put_request(step, id, digest, SettlementRequest { is_confirmed: true, ..request });
        Ok(Answer::Joined)
    }

    fn put_request(
        &mut self,
        step: &mut Step<'_>,
        id: &TransactionalId,
        digest: u128,
        request: SettlementRequest,
    ) {
        if let Some(transaction) = self.all.get_mut(id) {
            row::put(step.changes, RowKind::SettlementRequest, &key(id, digest), &request);
            transaction.settlements.insert(digest, request);
        }
    }

    pub(super) fn settlement_rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        for (id, transaction) in &self.all {
            for (digest, request) in &transaction.settlements {
                out.push(row::row(RowKind::SettlementRequest, &key(id, *digest), request));
            }
        }
    }

    pub(super) fn load_settlement_request(&mut self, row: Row<'_>) -> Result<(), Broken> {
        let (rest, digest) = row.id.split_last_chunk::<16>().ok_or_else(|| row.bad_key())?;
        let id = transactional_id(&row, rest.strip_suffix(&[0]).ok_or_else(|| row.bad_key())?)?;
        let unknown = || Broken::new(format!("state row refers to unknown transactional id {id}"));
        let transaction = self.all.get_mut(&id).ok_or_else(unknown)?;
        transaction.settlements.insert(u128::from_be_bytes(*digest), row.value()?);
        Ok(())
    }
}

impl Transaction {
    fn check_room_for_request(&self, group: &GroupId) -> Result<(), Refusal> {
        if self.settlements.len() >= SETTLEMENT_REQUESTS_MAX {
            let what = "settlement requests of the transaction";
            return Err(Refusal::LimitReached { what, limit: SETTLEMENT_REQUESTS_MAX });
        }
        let groups = || self.settlements().map(|request| &request.group);
        if groups().all(|known| known != group)
            && groups().collect::<BTreeSet<_>>().len() >= TRANSACTION_GROUPS_MAX
        {
            let what = "queue groups of the transaction";
            return Err(Refusal::LimitReached { what, limit: TRANSACTION_GROUPS_MAX });
        }
        Ok(())
    }

    pub(super) fn clear_settlements(&mut self, id: &TransactionalId, changes: &mut WriteSet) {
        for digest in std::mem::take(&mut self.settlements).into_keys() {
            row::delete(changes, RowKind::SettlementRequest, &key(id, digest));
        }
    }
}

fn key(id: &TransactionalId, digest: u128) -> Vec<u8> {
    [id.as_str().as_bytes(), &[0], &digest.to_be_bytes()].concat()
}
