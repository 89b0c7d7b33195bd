//! The age of a group's oldest job. It starts when the job is due, so that a delay is not reported as lateness.

use crate::memory::IfFull;
use crate::queue::QueueManager;
use crate::queue::partition::read_queue;
use crate::queue::types::timeline::Run;
use flotilla_machine::queue::{Queue, Record};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, Offset, TimestampMs, record};
use std::collections::BTreeMap;
use std::time::Duration;

/// The size of one read, and the number of reads after which the age is unknown unless a due job was found.
const READ_BYTES: usize = 64 << 10;
const READS_MAX: usize = 16;

impl QueueManager {
    /// The range starts at the first unsettled record. Without delays, no record is read.
    #[crate::boxed]
    pub(in crate::queue) async fn oldest_age(
        &self,
        shard: &Shard,
        group: &GroupId,
        range: Run,
    ) -> Option<Duration> {
        let ((mut from, end), now, mut skipped) = (range, self.clock.wall(), BTreeMap::new());
        let is_moved = read_queue(shard, group, |state| state.record(from).and_then(Record::due).is_some())?;
        let survey = (from < end).then(|| self.survey_of(shard, group)).flatten();
        let Some(survey) = survey.filter(|survey| is_moved || survey.lock().has_delays) else {
            return self.log.age_of(shard, from, end).await;
        };
        skipped.extend(survey.lock().delays(now));
        skipped.extend(survey.lock().gaps());
        let moved =
            read_queue(shard, group, |state| state.records_between(from, end).filter_map(Record::due).min())?;
        let mut oldest = moved.map_or(now, |due| due.min(now));
        let age = |due: TimestampMs| Some(Duration::from_millis(now.abs_diff(due)));
        for _ in 0..READS_MAX {
            from = read_queue(shard, group, |state| next_candidate(state, &skipped, from))?;
            if from >= shard.progress().last_stable {
                return age(oldest).max(self.log.age_of(shard, from, end).await);
            }
            let (batches, next) =
                self.log.reader.read_records(shard, from, READ_BYTES, IfFull::Wait.after(true)).await.ok()?;
            for batch in batches {
                // No later record can be due before it was appended.
                if batch.append_time >= oldest {
                    return age(oldest);
                }
                read_queue(shard, group, |state| {
                    for offset in
                        batch.offsets(from).filter(|offset| skip(state, &skipped, *offset) == *offset)
                    {
                        let deliver_at = batch
                            .record(offset)
                            .and_then(|bytes| record::Parts::read(&bytes).ok()?.deliver_at_ms);
                        oldest = oldest.min(batch.append_time.max(deliver_at.unwrap_or(0)));
                    }
                })?;
            }
            from = next;
        }
        age(oldest).filter(|age| !age.is_zero())
    }
}

/// The first unsettled record whose due time only the log has.
fn next_candidate(state: &Queue, skipped: &BTreeMap<Offset, Offset>, mut offset: Offset) -> Offset {
    loop {
        match skip(state, skipped, offset) {
            next if next == offset => return offset,
            next => offset = next,
        }
    }
}

/// Returns a later offset unless this one is a candidate.
fn skip(state: &Queue, skipped: &BTreeMap<Offset, Offset>, offset: Offset) -> Offset {
    let own = if state.record(offset).and_then(Record::due).is_some() {
        offset.next()
    } else {
        state.next_open(offset)
    };
    skipped.range(..=offset).next_back().map_or(own, |(_, end)| own.max(*end))
}
