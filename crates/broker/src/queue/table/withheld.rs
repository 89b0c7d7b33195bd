//! Counts the ready jobs that `max_in_flight_per_tenant` withholds, without reading the parked ones.
//!
//! The table knows which tenants have a line of parked jobs, but not its length, so it assumes that each line can fill its
//! tenant's limit. The result is therefore a lower bound, and a job that can run is never reported as withheld.

use super::lines::Extent;
use super::{Source, State, Table};
use flotilla_types::TimestampMs;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, Default)]
pub(in crate::queue) struct Withheld {
    /// The ready records of the table that exceed their tenant's limit.
    in_table: u64,
    /// The number of parked jobs that the limits still admit. `None` without a limit, or if the lines are too many to know.
    parked_capacity: Option<u64>,
}

impl Withheld {
    /// The number of withheld jobs, given the number of ready ones that are parked.
    pub fn total(self, parked: u64) -> u64 {
        self.in_table + self.parked_capacity.map_or(0, |capacity| parked.saturating_sub(capacity))
    }
}

impl Table {
    /// Visits every record, if the group has a limit.
    pub fn withheld(&self, now: TimestampMs) -> Withheld {
        let Some(limit) = self.tenant_max() else { return Withheld::default() };
        let mut ready = BTreeMap::<u64, u64>::new();
        for entry in self.entries.values().filter(|entry| entry.is_seen && !entry.is_expired(now)) {
            if matches!(entry.state, State::Ready(_) | State::Surplus) {
                *ready.entry(entry.fields.tenant).or_default() += 1;
            }
        }
        let capacity = |tenant: u64| u64::from(limit.saturating_sub(self.leases_of(tenant)));
        let unused = |tenant: u64| capacity(tenant).saturating_sub(ready.get(&tenant).copied().unwrap_or(0));
        let with_line: BTreeSet<u64> = self.lines.iter().flat_map(|of| of.starts.keys().copied()).collect();
        let knows_lines = self.lines.iter().all(|of| of.extent == Extent::Few);
        Withheld {
            in_table: ready.iter().map(|(tenant, jobs)| jobs.saturating_sub(capacity(*tenant))).sum(),
            parked_capacity: knows_lines.then(|| with_line.into_iter().map(unused).sum()),
        }
    }

    /// The read with which a new leader learns the lines, so that the count is right although no worker has run.
    pub fn lines_for_depth(&self) -> Option<Source> {
        self.tenant_max().and_then(|_| self.lines_to_count())
    }
}
