//! Reads batches from a partition's Raft log through its index rows.

use super::Error;
use super::source::{BatchSource, ReadRequest, Stored};
use super::tail::FetchedBatch;
use flotilla_machine::Command;
use flotilla_store::{LogRow, ReadError, Store};
use flotilla_types::{IndexRow, LogIndex, Offset, ShardId};
use std::collections::HashMap;

/// Index rows in the first scan: a few large batches fill a response.
const ROWS_FIRST: usize = 16;
/// Most index rows in one read.
const ROWS_MAX: usize = 512;

/// The Raft log as a source of batches. Entries are never rewritten, so it declares no gaps.
pub(super) struct RaftLog;

impl BatchSource for RaftLog {
    /// Reads index rows and their entries, and verifies that they agree and that each checksum matches.
    fn read(&self, store: &dyn Store, request: ReadRequest) -> Result<Stored, Error> {
        let ReadRequest { shard, from, .. } = request;
        let floor = store.index_floor(shard, from)?.filter(|row| row.end_offset() > from);
        let start = floor.map_or(from, |row| row.base_offset);
        let mut rows = store.index_range(shard, start, ROWS_FIRST)?;
        let mut next_weight = clip(&mut rows, request);
        if rows.len() == ROWS_FIRST {
            // In one go, because a purge between two reads would look like a hole.
            rows = store.index_range(shard, start, ROWS_MAX)?;
            next_weight = clip(&mut rows, request);
        }
        let (Some(first), Some(last)) = (rows.first(), rows.last()) else {
            return Ok(Stored { next_weight, ..Stored::default() });
        };
        let mut entries = entries(store, shard, first.log_index, last.log_index)?;
        let corrupt = |at: Offset, why: &str| Error::Corrupt { shard, at, why: why.to_owned() };
        let mut batches = Vec::with_capacity(rows.len());
        for rows in rows.chunk_by(|row, next| row.log_index == next.log_index) {
            // A trim may have taken it between the two reads: what follows is then gone as well.
            let Some(entry) = entries.remove(&rows[0].log_index) else {
                next_weight = usize::MAX;
                break;
            };
            let command = Command::decode(&entry.header).ok();
            let mut stored = command.iter().flat_map(|command| command.batches(entry.payload.len())).zip(0..);
            for row in rows {
                let Some(((append, body), _)) = stored.find(|(_, position)| row.position == *position) else {
                    return Err(corrupt(row.base_offset, "the index points to an entry that is not a batch"));
                };
                if append.batch.record_count != row.record_count || entry.id.term != row.term {
                    return Err(corrupt(row.base_offset, "the index and the entry differ"));
                }
                let body = entry.payload.slice(body);
                if !append.batch.verify(&body) {
                    return Err(corrupt(row.base_offset, "the batch's checksum does not match"));
                }
                batches.push(FetchedBatch::new(row, append.batch, body));
            }
        }
        Ok(Stored { batches, next_weight, ..Stored::default() })
    }
}

/// The index row of the batch that contains `offset`, or of the next batch if `offset` is in a gap.
pub(crate) fn index_row_from(
    store: &dyn Store,
    shard: ShardId,
    offset: Offset,
) -> Result<Option<IndexRow>, ReadError> {
    match store.index_floor(shard, offset)?.filter(|row| row.end_offset() > offset) {
        Some(row) => Ok(Some(row)),
        None => Ok(store.index_range(shard, offset, 1)?.pop()),
    }
}

/// Keeps the rows within the request's limits. Returns the weight of the next one if it does not fit.
fn clip(rows: &mut Vec<IndexRow>, request: ReadRequest) -> usize {
    let weight = |row: &IndexRow| row.body_bytes as usize + flotilla_types::BatchHeader::ENCODED_LEN + 24;
    let (kept, next_weight) = request.fitting(rows.iter().map(|row| (row.end_offset(), weight(row))));
    rows.truncate(kept);
    next_weight
}

/// The entries from `first` to `last` that have not been purged.
fn entries(
    store: &dyn Store,
    shard: ShardId,
    first: LogIndex,
    last: LogIndex,
) -> Result<HashMap<LogIndex, LogRow>, Error> {
    let mut found = HashMap::new();
    let mut next = first;
    while next <= last {
        let rows = store.log(shard, next..last.next(), flotilla_types::limits::BATCH_MAX_BYTES)?;
        let Some(end) = rows.last() else { break };
        next = end.id.index.next();
        found.extend(rows.into_iter().map(|row| (row.id.index, row)));
    }
    Ok(found)
}
