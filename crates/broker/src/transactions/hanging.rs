//! Aborts hanging transactions: they are open in a partition or a group, but their coordinator will never end them.
//!
//! Only a forced recovery leaves such transactions: a write that was in flight arrives after it, or a partition that it
//! skipped becomes available again.

use super::lead::GetTransaction;
use super::open::{Open, TransactionKey};
use super::request::State;
use super::{Transaction, TransactionCoordinator};
use crate::forward::Component;
use flotilla_machine::transactions::Decision;
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, Reason, ShardId, Term, TransactionalId};
use futures::StreamExt;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The coordinator is queried for transactions that two consecutive scans find.
const SCAN_INTERVAL: Duration = Duration::from_secs(5);
const QUERIES_IN_FLIGHT: usize = 16;

/// Where a transaction is open, among the shards that this node leads.
#[derive(Debug, Default)]
struct Participants {
    partitions: Vec<ShardId>,
    groups: Vec<GroupId>,
}

impl TransactionCoordinator {
    pub(crate) async fn run_hanging_scans(self: Arc<Self>) {
        let mut previous = BTreeSet::new();
        loop {
            tokio::time::sleep(SCAN_INTERVAL).await;
            let mut open = self.open_after_recovery();
            let current = open.keys().cloned().collect();
            open.retain(|key, _| previous.contains(key));
            previous = current;
            let checks = futures::stream::iter(open);
            let check = |(key, participants): (TransactionKey, Participants)| {
                self.abort_if_hanging(key, participants)
            };
            checks.for_each_concurrent(QUERIES_IN_FLIGHT, check).await;
        }
    }

    /// The open transactions whose shard or coordinator has ever been forced.
    fn open_after_recovery(&self) -> BTreeMap<TransactionKey, Participants> {
        let (routes, mut open) = (self.routes(), BTreeMap::<TransactionKey, Participants>::new());
        let is_recovered = |term: Term| term.era() > 0;
        let recovered: BTreeSet<ShardId> = routes
            .placed()
            .filter(|placed| placed.leader.is_some_and(|(_, term)| is_recovered(term)))
            .map(|placed| placed.shard)
            .collect();
        if recovered.is_empty() {
            return open;
        }
        let coordinators = routes.coordinators.len() as u32;
        for shard in routes.placed().filter_map(|placed| self.led(placed.shard)) {
            let is_affected = |id: &TransactionalId| {
                recovered.contains(&shard.id())
                    || id
                        .coordinator(coordinators)
                        .is_some_and(|coordinator| recovered.contains(&coordinator))
            };
            let found = shard.read(|state| Open::list(shard.id(), state));
            for Open { key, group, .. } in found.into_iter().filter(|found| is_affected(&found.key.id)) {
                let participants = open.entry(key).or_default();
                match group {
                    Some(group) => participants.groups.push(group),
                    None => participants.partitions.push(shard.id()),
                }
            }
        }
        open
    }

    /// A transaction that has ended normally since the scan already has its markers, and further ones have no effect.
    async fn abort_if_hanging(&self, key: TransactionKey, participants: Participants) {
        let is_hanging = match self.call(GetTransaction { id: key.id.clone() }).await {
            Ok(known) => is_abandoned(&known, &key),
            Err(error) => error.describe().reason == Reason::NotFound,
        };
        if !is_hanging || !self.open_after_recovery().contains_key(&key) {
            return;
        }
        let TransactionKey { id, producer, epoch } = key;
        tracing::warn!(%id, %producer, %epoch, "aborting a transaction that a forced recovery left open");
        let decision = Decision { producer, epoch, commit: false };
        // The next scan finds the participants in which this fails.
        tokio::join!(
            self.tell_partitions(decision, participants.partitions),
            self.tell_groups(decision, participants.groups)
        );
    }
}

/// Whether the coordinator will send no marker for `open`. A decision increments the epoch before its markers are sent.
fn is_abandoned(known: &Transaction, open: &TransactionKey) -> bool {
    let is_ending = matches!(known.state, State::PrepareCommit | State::PrepareAbort);
    known.producer != open.producer || known.epoch > if is_ending { open.epoch.next() } else { open.epoch }
}
