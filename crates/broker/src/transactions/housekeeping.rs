//! What a coordinator's leader does now and then: it counts open transactions and forgets idle ids.

use super::TransactionCoordinator;
use super::lead::look;
use crate::core::clock::retention_from_log_time;
use flotilla_machine::transactions::{Answer as Decided, Command};
use flotilla_types::{ShardId, TransactionalId};

impl TransactionCoordinator {
    /// Ids that were idle for long go.
    pub(crate) async fn forget_idle_ids(&self) {
        let retention_ms = self.config.transactions.id_expiry.as_millis() as u64;
        let led: Vec<ShardId> = self.local.state.lock().led.keys().copied().collect();
        for shard in led {
            let Some(coordinator) = self.led(shard) else { continue };
            let Some(now) = self.cluster_clock.deletion_time() else { return };
            let oldest = look(&coordinator, |transactions| transactions.next_idle()).ok().flatten();
            if oldest.is_none_or(|since| since >= now.saturating_sub_unsigned(retention_ms)) {
                continue;
            }
            let log_time = coordinator.read(flotilla_machine::Shard::log_time);
            let retention_ms = retention_from_log_time(retention_ms, log_time, now);
            let nobody = TransactionalId::new("idle").expect("it follows the rule of names");
            loop {
                match self.rule(&nobody, &coordinator, Command::Forget { retention_ms, now }).await {
                    Ok(Decided::Forgotten { ids, more }) => {
                        tracing::info!(%shard, ids, "deleted expired transactional ids");
                        if !more {
                            break;
                        }
                    }
                    other => {
                        let other =
                            other.map_or_else(|error| error.to_string(), |_| "unexpected outcome".to_owned());
                        tracing::warn!(%shard, %other, "cannot delete expired transactional ids yet");
                        break;
                    }
                }
            }
        }
    }

    /// Counts what is open, and how far it holds readers back.
    pub(super) fn measure_transactions(&self) {
        let now = self.clock.wall();
        let led: Vec<ShardId> = self.local.state.lock().led.keys().copied().collect();
        let (mut ids, mut open, mut ending, mut oldest) = (0, 0, 0, None::<i64>);
        for shard in led.iter().filter_map(|id| self.led(*id)) {
            let looked = look(&shard, |transactions| {
                let first = transactions.ongoing().chain(transactions.ending());
                let first = first.filter_map(|(_, found)| found.started_at()).min();
                (transactions.len(), transactions.ongoing().count(), transactions.ending().count(), first)
            });
            let Ok((all, ongoing, prepared, first)) = looked else { continue };
            ids += all as i64;
            open += ongoing as i64;
            ending += prepared as i64;
            oldest = oldest.into_iter().chain(first).min();
        }
        let age = oldest.map_or(0, |since| now.saturating_sub(since).max(0) / 1000);
        self.metrics.transactional_ids.set(ids);
        self.metrics.transactions_open.set(open);
        self.metrics.transactions_ending.set(ending);
        self.metrics.transaction_oldest_age_seconds.set(age);
        let Ok(serving) = self.serving() else { return };
        let led = serving.host.shards().into_iter().filter(|s| s.id().is_partition());
        let distance = led.filter(|shard| shard.leadership().can_serve()).map(|shard| {
            let now = shard.progress();
            crate::core::skipped_offsets(&shard, now.last_stable)
                .count_between(now.last_stable.get(), now.high_watermark.get())
        });
        self.metrics.stable_offset_distance.set(distance.max().unwrap_or(0) as i64);
    }
}
