//! Scans the log ahead of delivery and adds the unsettled records to the lease table.

use crate::fetch::Isolation;
use crate::queue::QueueManager;
use crate::queue::partition::{QueuePartition, in_cluster_time};
use crate::queue::table::{Class, RecordFields};
use crate::queue::types::batch::DecodedBatch;
use crate::queue::types::error::Error;
use crate::queue::types::excluded::Excluded;
use crate::queue::types::request::{PRIORITY_MAX, Side};
use crate::queue::types::timeline::Run;
use flotilla_machine::queue::{Cause, End, Queue, Record, Settings, Settlement, limits_results};
use flotilla_types::trace::Carried;
use flotilla_types::{LogIndex, Offset, Share, record};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The size of one read from the log.
const SCAN_BYTES: usize = 256 << 10;
/// The first read of a scan takes this many records of a large batch. That usually suffices, and each costs memory per group.
const FIRST_RECORDS: usize = 1024;
/// The maximum number of reads per request, so that a long run of settled or delayed records is scanned in steps.
const ROUNDS_MAX: usize = 16;
/// The limit for a ranked table that has kept up so far, so that an urgent record at the end of a burst is delivered first.
const BURST_ROUNDS_MAX: usize = 256;
/// The limit on the reads that refill classes before they are empty.
const EARLY_REFILLS_MAX: usize = 4;
/// The priority of a record without a valid one.
const DEFAULT_PRIORITY: u8 = 4;
/// The memory of the lease tables is divided again whenever one grows past a multiple of this many records.
const SHARE_EVERY: usize = 16_384;
/// Makes the canary share independent of other hashes of the key. All nodes must use the same value.
const CANARY_SEED: u64 = 1;

/// A record's offset, the fields read from it, and its replicated state.
type Found = (Offset, RecordFields, Record);

impl QueueManager {
    /// Scans until `wanted` records are ready or none are left.
    pub(in crate::queue) async fn scan_ahead(
        &self,
        queue: &Arc<QueuePartition>,
        (side, wanted): (Side, usize),
    ) -> Result<(), Error> {
        // An update may have been applied after its request timed out.
        if queue.has_stale_settings() {
            queue.rebuild_table()?;
        }
        for round in 0..=ROUNDS_MAX {
            let refill = queue.table.lock().start_refill();
            let Some(refill) = refill.filter(|refill| refill.is_empty || round < EARLY_REFILLS_MAX) else {
                break;
            };
            if round == ROUNDS_MAX {
                queue.notify();
            } else {
                self.scan_once(queue, refill.from, usize::MAX).await?;
            }
        }
        let rounds = queue.start_scan(side);
        for round in 0..rounds {
            let cursor = queue.table.lock().scan_from(side, wanted);
            let Some(cursor) = cursor else { return Ok(()) };
            let batch_records = if round == 0 && rounds > 1 { FIRST_RECORDS } else { usize::MAX };
            if !self.scan_once(queue, cursor, batch_records).await? {
                queue.table.lock().is_behind = false;
                return Ok(());
            }
            if round >= ROUNDS_MAX {
                tokio::task::yield_now().await;
            }
        }
        // The scan is incomplete, so make the worker retry immediately.
        queue.notify();
        Ok(())
    }

    /// Reads the log once, from the first unsettled record at `position` or later. Returns whether there may be more.
    async fn scan_once(
        &self,
        queue: &Arc<QueuePartition>,
        position: Offset,
        batch_records: usize,
    ) -> Result<bool, Error> {
        let progress = queue.shard.progress();
        let bound = crate::fetch::bound(Isolation::ReadCommitted, &progress);
        let (from, pieces) = queue.read_state(|state| (state.next_open(position), state.pieces()))?;
        let from = from.max(progress.log_start);
        if from >= bound {
            queue.table.lock().add_read((position, bound), |_| ());
            return Ok(false);
        }
        if queue.limits_gaps() && !queue.table.lock().may_scan(from, pieces) {
            return Ok(false);
        }
        let (mut batches, mut end) = self.log.read_records(&queue.shard, from, SCAN_BYTES).await?;
        if let Some(part) = batches.first().map(|first| Arc::clone(first).limit(from, batch_records))
            && part.end < batches[0].end
        {
            (end, batches) = (part.end, vec![part]);
        }
        if end <= from {
            return Ok(false);
        }
        let settings = queue.table.lock().settings().clone();
        let excluded = self.log.find_excluded(settings.clone(), from, &batches).await?;
        // Settle undeliverable records first: once the cursor has passed them, they are not scanned again.
        queue.skip_excluded(&excluded).await?;
        let (records, left_over) = queue.read_fields((from, end), &batches, &settings, &excluded)?;
        queue.settle_all(left_over).await?;
        let before = queue.table.lock().records();
        queue.learn(records, (position, end))?;
        let after = queue.table.lock().records();
        if after / SHARE_EVERY > before / SHARE_EVERY {
            self.local.share_memory(self.config.queues.table_bytes.get());
        }
        Ok(true)
    }
}

impl QueuePartition {
    /// Whether the partition would refuse the acknowledgements that leave too many gaps.
    pub(super) fn limits_gaps(&self) -> bool {
        limits_results(self.shard.read(flotilla_machine::Shard::level))
    }

    /// Returns the number of reads that a scan may use.
    fn start_scan(&self, side: Side) -> usize {
        let now = self.now();
        let mut table = self.table.lock();
        let was_behind = std::mem::replace(&mut table.is_behind, true);
        match table.is_ranked() {
            true if !was_behind => BURST_ROUNDS_MAX,
            // A backlog with few keys never has enough ready records. The search for other keys must not delay them.
            false if table.has_spilled() && table.has_ready(side, now) => 1,
            _ => ROUNDS_MAX,
        }
    }

    /// Reads the fields of the unsettled records. Also returns settlements for the undeliverable offsets between `from`
    /// and `end`: gaps, such as records of aborted transactions, and unreadable records.
    fn read_fields(
        &self,
        (from, end): (Offset, Offset),
        batches: &[Arc<DecodedBatch>],
        settings: &Settings,
        excluded: &Excluded,
    ) -> Result<(Vec<Found>, Vec<Settlement>), Error> {
        let by_key = self.table.lock().policy().order_by_key;
        let (share, clamps) = (settings.canary, self.clamps_priorities.load(Ordering::Relaxed));
        let mut left_over = Vec::new();
        let mut next = from;
        let mut read = Vec::new();
        for batch in batches {
            for offset in batch.offsets(from) {
                if next < offset {
                    left_over.push(Settlement::Finish { from: next, to: offset });
                }
                next = offset.next();
                let is_canary =
                    |key: Option<&[u8]>| share.is_some_and(|share| self.is_in_share(share, key, offset));
                read.push((
                    offset,
                    batch
                        .record(offset)
                        .and_then(|record| fields(&record, by_key, (settings, clamps), is_canary)),
                ));
            }
        }
        if next < end {
            left_over.push(Settlement::Finish { from: next, to: end });
        }
        let open = self.read_state(|state| {
            let with_state = |(offset, fields)| Some((offset, fields, open_record(state, offset)?));
            read.into_iter().filter_map(with_state).collect::<Vec<_>>()
        })?;
        let mut found = Vec::with_capacity(open.len());
        for (offset, fields, record) in open {
            match fields {
                Some(fields) => {
                    let is_excluded = excluded.contains(offset);
                    found.push((offset, RecordFields { is_excluded, ..fields }, record));
                }
                None => left_over.push(dead((offset, record.since), Cause::InvalidRecord)),
            }
        }
        Ok((found, left_over))
    }

    /// Records with the same key are on the same side. A record without a key is assigned by its position.
    fn is_in_share(&self, share: Share, key: Option<&[u8]>, offset: Offset) -> bool {
        share.includes(match key {
            Some(key) => xxh3_64_with_seed(key, CANARY_SEED),
            None => xxh3_64_with_seed(&offset.get().to_le_bytes(), self.place.partition.get().into()),
        })
    }

    pub(in crate::queue) fn learn(&self, records: Vec<Found>, read: Run) -> Result<(), Error> {
        let now = self.now();
        let mut table = self.table.lock();
        // Workers may have settled some records since they were read. Later settlements will find them in the table.
        let records = self.read_state(|state| {
            let as_now = |(offset, fields, _)| Some((offset, fields, open_record(state, offset)?));
            records.into_iter().filter_map(as_now).collect::<Vec<Found>>()
        })?;
        let ahead = self.log_time_ahead(now);
        table.add_read(read, |table| {
            for (offset, mut fields, record) in records {
                if record.is_replayed {
                    (fields.deliver_at, fields.expire_at, fields.is_excluded) = (None, None, false);
                }
                fields.deliver_at.take_if(|_| record.due().is_some());
                table.learn(offset, fields, &in_cluster_time(record, ahead), now);
            }
        });
        Ok(())
    }
}

/// The replicated state of a record, or `None` if it must not be delivered.
fn open_record(state: &Queue, offset: Offset) -> Option<Record> {
    let record = state.record(offset).cloned().unwrap_or_default();
    (!state.is_settled(offset) && record.dead.is_none()).then_some(record)
}

pub(in crate::queue) fn dead((offset, since): (Offset, LogIndex), cause: Cause) -> Settlement {
    let how = End::Rejected { cause, reason: String::new(), delivered_at: None };
    Settlement::End { offset, since, how }
}

/// The fields that affect a record's delivery, or `None` if the record is unreadable.
fn fields(
    record: &[u8],
    by_key: bool,
    (settings, clamps): (&Settings, bool),
    is_canary: impl Fn(Option<&[u8]>) -> bool,
) -> Option<RecordFields> {
    let parts = record::Parts::read(record).ok()?;
    let trace = parts.traceparent.and_then(|header| Carried::read(header).context());
    Some(RecordFields {
        key: parts.key.filter(|_| by_key).map(xxh3_64),
        deliver_at: parts.deliver_at_ms,
        expire_at: parts.expire_at_ms,
        trace: trace.filter(|context| context.sampled),
        is_excluded: false,
        is_canary: is_canary(parts.key),
        class: if by_key { Class::default() } else { class(record, settings, clamps) },
    })
}

/// Records without a tenant share one. Unless it `clamps`, a priority out of range is invalid.
fn class(record: &[u8], settings: &Settings, clamps: bool) -> Class {
    let priority = settings.priority_by.as_ref().and_then(|selector| selector.find(record));
    let tenant = settings.fair_by.as_ref().and_then(|selector| selector.find(record));
    let priority = priority.and_then(|text| std::str::from_utf8(text).ok()?.trim().parse::<i128>().ok());
    let priority = priority.filter(|number| clamps || (0..=PRIORITY_MAX.into()).contains(number));
    let priority = priority.map_or(DEFAULT_PRIORITY, |number| number.clamp(0, PRIORITY_MAX.into()) as u8);
    Class { tenant: tenant.map_or(0, xxh3_64), priority }
}
