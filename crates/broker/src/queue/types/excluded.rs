//! Evaluates a filter on decoded batches, and caches compiled filters.

use super::batch::DecodedBatch;
use super::run::{Run, push_run};
use flotilla_filter::Filter;
use flotilla_types::{Monotonic, Offset};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A compiled filter is dropped after this long without use.
const CACHE_IDLE: Duration = Duration::from_secs(60);

/// The compiled filters of a node, by text, with the time of their last use.
#[derive(Debug, Default)]
pub(in crate::queue) struct FilterCache(Mutex<BTreeMap<String, (Filter, Monotonic)>>);

impl FilterCache {
    pub fn compile(&self, text: String, now: Monotonic) -> Result<Filter, flotilla_filter::Error> {
        let cached = self.0.lock().get(&text).map(|(filter, _)| filter.clone());
        let filter = cached.map_or_else(|| Filter::parse(&text), Ok)?;
        self.0.lock().insert(text, (filter.clone(), now));
        Ok(filter)
    }

    pub fn evict_idle(&self, now: Monotonic) {
        self.0.lock().retain(|_, (_, used)| now.since(*used) < CACHE_IDLE);
    }
}

/// Records that do not match a filter.
#[derive(Debug, Default)]
pub(in crate::queue) struct Excluded {
    /// Identifies the filter. `None` if the group has none.
    pub filter_hash: Option<u64>,
    /// In log order.
    pub runs: Vec<Run>,
}

impl Excluded {
    pub fn contains(&self, offset: Offset) -> bool {
        let position = self.runs.partition_point(|(_, to)| *to <= offset);
        self.runs.get(position).is_some_and(|(from, _)| *from <= offset)
    }
}

/// The records from `from` on that `is_selected` accepts.
pub(in crate::queue) fn runs_where(
    from: Offset,
    batches: &[Arc<DecodedBatch>],
    is_selected: impl Fn(&DecodedBatch, Offset) -> bool,
) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::new();
    for batch in batches {
        for offset in batch.offsets(from).filter(|offset| is_selected(batch, *offset)) {
            push_run(&mut runs, (offset, offset.next()));
        }
    }
    runs
}
