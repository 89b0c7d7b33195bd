//! The connections and requests that the server's limits have recently refused, for this node's report.

use flotilla_types::Monotonic;
use std::collections::BTreeMap;
use std::time::Duration;

/// A cause is forgotten after this long without a refusal.
const WINDOW: Duration = Duration::from_secs(60);

/// The number of refusals and the time of the latest, by cause. The server has a fixed number of causes.
#[derive(Debug, Default)]
pub(crate) struct RecentRefusals(BTreeMap<String, (u64, Monotonic)>);

impl RecentRefusals {
    pub fn add(&mut self, counts: BTreeMap<String, u64>, now: Monotonic) {
        self.0.retain(|_, (_, latest)| now.since(*latest) < WINDOW);
        for (cause, count) in counts {
            let entry = self.0.entry(cause).or_insert((0, now));
            *entry = (entry.0 + count, now);
        }
    }

    pub fn counts(&self, now: Monotonic) -> BTreeMap<String, u64> {
        let recent = self.0.iter().filter(|(_, (_, latest))| now.since(*latest) < WINDOW);
        recent.map(|(cause, (count, _))| (cause.clone(), *count)).collect()
    }
}
