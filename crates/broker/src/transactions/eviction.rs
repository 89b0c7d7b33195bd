//! Evicts the longest idle transactional ids from a full coordinator.
//!
//! An evicted id no longer records which producers it has fenced. They still cannot write, because a new holder gets a new
//! producer id, and because a producer that tries to continue with an unknown id is refused while ids are being evicted.

use super::lead::look;
use super::{Error, TransactionCoordinator};
use crate::core::reserve::Table;
use crate::forward::RequestError;
use flotilla_machine::producers::IDLE_MS;
use flotilla_machine::transactions::{Answer, Command, State, Transactions};
use flotilla_raft::Shard;
use flotilla_types::{Action, Failure, Reason, ResourceClass, TimestampMs, TransactionalId};

/// One of this many ids is evicted at once.
const EVICTED_DIVISOR: usize = 50;
/// Eviction counts as active until one of this many places is free. Only expiry frees so many, and by then each evicted id
/// would have expired too.
const ACTIVE_DIVISOR: usize = 10;
/// The log time can advance until the eviction is applied, which extends it to ids that were used slightly later.
const MARGIN_MS: i64 = 10_000;

impl TransactionCoordinator {
    /// Prepares the initialization of a producer. `is_claim` is set if it continues with an identity that it already has.
    pub(super) async fn admit_id(
        &self,
        shard: &Shard,
        id: &TransactionalId,
        is_claim: bool,
    ) -> Result<(), Error> {
        self.adopt_level(shard);
        let ids_max = self.config.transactions.ids_max as usize;
        let limit = self.reserve().capacity(ids_max);
        let (is_known, count) = look(shard, |all| (all.get(id).is_some(), all.len()))?;
        let reserve = (limit * self.config.reserve_percent as usize).div_ceil(100);
        if !is_known && !is_claim && count + reserve >= limit {
            let admitted = look(shard, |all| {
                let evictable = evictable(all, self.clock.wall()).take(reserve + 1).count();
                // A full table is reported below.
                if evictable > reserve || all.len() - evictable >= limit {
                    Ok(())
                } else {
                    id_table(all, all.len() - evictable, ids_max).admit(id.as_str(), &self.reserve())
                }
            });
            admitted?.map_err(Error::remote)?;
        }
        if is_known || count < limit - limit / ACTIVE_DIVISOR {
            return Ok(());
        }
        if is_claim {
            self.confirmed(id, shard).await?;
            if look(shard, |all| all.get(id).is_none())? {
                let message = format!(
                    "transactional id {id} was evicted while it was idle, and another producer may have used it since; \
                     start a new producer"
                );
                return Err(Error::remote(Failure::new(Reason::ProducerFenced, message)));
            }
        }
        // Starts early, so that concurrent requests do not reach the limit of the state machine.
        let batch = limit.div_ceil(EVICTED_DIVISOR);
        if count + batch > limit {
            self.evict_ids(shard, id, batch).await?;
        }
        if look(shard, Transactions::len)? < limit {
            return Ok(());
        }
        let message = format!(
            "transactional ids would exceed the limit of {ids_max} per coordinator (broker.transactions.ids_max), and none \
             can be evicted yet; reuse ids, or retry in 5 minutes"
        );
        Err(Error::remote(Failure::new(Reason::QuotaExceeded, message).action(Action::Fail)))
    }

    async fn evict_ids(&self, shard: &Shard, id: &TransactionalId, count: usize) -> Result<(), Error> {
        let Some(now) = self.cluster_clock.deletion_time() else { return Ok(()) };
        let log_time = shard.read(flotilla_machine::Shard::log_time).map_or(now, |time| time.max(now));
        let Some(cutoff) = look(shard, |all| cutoff(all, count, log_time))? else { return Ok(()) };
        let retention_ms = log_time.saturating_sub(cutoff).max(0).unsigned_abs();
        if let Answer::Forgotten { ids, .. } =
            self.rule(id, shard, Command::Forget { retention_ms, now }).await?
        {
            self.metrics.transactional_ids_evicted.inc_by(u64::from(ids));
        }
        Ok(())
    }
}

/// `used` excludes the ids that can be evicted.
pub(crate) fn id_table(all: &Transactions, used: usize, max: usize) -> Table<'_> {
    Table::new("transactional_ids", used, max, all.iter().map(|(id, _)| (id.as_str(), 1)))
        .with_class(Some(ResourceClass::TransactionalId))
}

/// The idle ids that may be evicted, oldest first, as the times since which they are idle. They end before the first id
/// whose producer may still retry a commit: that producer could not learn that its records are stored.
pub(crate) fn evictable(all: &Transactions, now: TimestampMs) -> impl Iterator<Item = TimestampMs> {
    all.idle().map_while(move |(since, of)| (!is_protected(since, of.state(), now)).then_some(since))
}

fn is_protected(since: TimestampMs, state: State, now: TimestampMs) -> bool {
    state == State::CompleteCommit && now.saturating_sub(since) < IDLE_MS
}

/// The time before which up to `count` evictable ids were last used.
fn cutoff(all: &Transactions, count: usize, now: TimestampMs) -> Option<TimestampMs> {
    let last = evictable(all, now).take(count).last()?;
    let mut near = all.idle().take_while(|(since, _)| *since <= last + MARGIN_MS);
    let protected = near.find(|(since, of)| is_protected(*since, of.state(), now));
    let cutoff = protected.map_or(last + 1, |(since, _)| since - MARGIN_MS);
    all.next_idle().filter(|oldest| *oldest < cutoff).map(|_| cutoff)
}
