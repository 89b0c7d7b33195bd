//! Derives the [`Fields`] of a job from its record and the group's settings.

use super::State;
use crate::queue::types::batch::DecodedBatch;
use crate::queue::types::error::Error;
use crate::queue::types::request::PRIORITY_MAX;
use flotilla_machine::queue::Settings;
use flotilla_machine::queue::parked::Fields;
use flotilla_types::trace::Carried;
use flotilla_types::{Offset, PartitionId, record};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The priority of a record without a valid one.
const DEFAULT_PRIORITY: u8 = 4;
/// Makes the canary share independent of other hashes of the key. All nodes must use the same value.
const CANARY_SEED: u64 = 1;
/// If the log time is further ahead of the clock, the clock has been set back, and the timers are computed again.
const AHEAD_MAX_MS: i64 = 10_000;

/// Everything that the fields depend on besides the record.
#[derive(Debug)]
pub(in crate::queue) struct Deriver {
    pub settings: Settings,
    is_ranked: bool,
    partition: PartitionId,
    pub layout: u32,
}

impl State {
    pub fn deriver(&self, partition: PartitionId) -> Deriver {
        let (settings, is_ranked) = (self.table.settings().clone(), self.table.is_ranked());
        Deriver { settings, is_ranked, partition, layout: self.backlog.layout }
    }

    /// Whether the log time has been reset since the jobs were parked.
    pub fn has_stale_layout(&self) -> Result<bool, Error> {
        Ok(self.backlog.is_loaded
            && self.replica.has_parked_jobs()?
            && self.current_layout()? != self.backlog.layout)
    }

    /// A hash of everything that decides a job's fields, its place, and whether the filter excludes it.
    pub(super) fn current_layout(&self) -> Result<u32, Error> {
        let shift = self.read(|queue| queue.parking().shift())?;
        let (is_ahead, table) = (self.replica.log_time_ahead(self.now) > AHEAD_MAX_MS, &self.table);
        let Settings { filter, priority_by, fair_by, .. } = table.settings();
        // Redundant, but part of the hash that stored jobs have.
        let has_priority = priority_by.is_some();
        let [priority_by, fair_by] =
            [priority_by, fair_by].map(|of| of.as_ref().map(ToString::to_string).unwrap_or_default());
        let (by_key, filter) = (table.policy().order_by_key, filter.as_deref().unwrap_or_default());
        Ok(xxh3_64(
            format!("{by_key} {has_priority} {shift} {is_ahead}\0{priority_by}\0{fair_by}\0{filter}")
                .as_bytes(),
        ) as u32)
    }
}

impl Deriver {
    /// `None` if the record is unreadable.
    pub fn fields(&self, batch: &DecodedBatch, offset: Offset) -> Option<Fields> {
        let record = batch.record(offset)?;
        let parts = record::Parts::read(&record).ok()?;
        let trace = parts.traceparent.and_then(|header| Carried::read(header).context());
        let (priority, tenant) = if self.is_ranked { self.class(&record) } else { (0, 0) };
        Some(Fields {
            key: parts.key.map(xxh3_64),
            message_id: record::find_message_id(&record).ok().flatten().map(xxh3_64),
            appended_at: batch.append_time,
            deliver_at: parts.deliver_at_ms,
            expire_at: parts.expire_at_ms,
            trace: trace.filter(|context| context.sampled),
            priority,
            tenant,
            // Records with the same key are on the same side. A record without a key is assigned by its position.
            canary_hash: match parts.key {
                Some(key) => xxh3_64_with_seed(key, CANARY_SEED),
                None => xxh3_64_with_seed(&offset.get().to_le_bytes(), self.partition.get().into()),
            },
            size: record.len() as u32,
            layout: self.layout,
        })
    }

    /// The priority and the tenant. Records without a tenant share one.
    fn class(&self, record: &[u8]) -> (u8, u64) {
        let priority = self.settings.priority_by.as_ref().and_then(|selector| selector.find(record));
        let tenant = self.settings.fair_by.as_ref().and_then(|selector| selector.find(record));
        let priority = priority.and_then(|text| std::str::from_utf8(text).ok()?.trim().parse::<i128>().ok());
        let priority = priority.map_or(DEFAULT_PRIORITY, |number| number.clamp(0, PRIORITY_MAX.into()) as u8);
        (priority, tenant.map_or(0, xxh3_64))
    }
}
