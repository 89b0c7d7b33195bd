//! The workers that pull. They have no stream, so each counts as a worker for a while after its last request.

use flotilla_types::Monotonic;
use std::collections::BTreeMap;
use std::time::Duration;

/// A waiting pull queries the leaders again within half of this time.
const ACTIVE_FOR: Duration = Duration::from_secs(10);
/// Further hosts are not counted.
const HOSTS_MAX: usize = 1_024;

/// The time of the last pull from each host. Ports would count a client without keep-alive once per request.
#[derive(Debug, Default)]
pub(in crate::queue) struct Pullers(BTreeMap<String, Monotonic>);

impl Pullers {
    pub fn record(&mut self, address: &str, now: Monotonic) {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        if let Some(last) = self.0.get_mut(host) {
            *last = now;
        } else if self.count(now) < HOSTS_MAX {
            self.0.insert(host.to_owned(), now);
        }
    }

    pub fn count(&mut self, now: Monotonic) -> usize {
        self.0.retain(|_, last| now.since(*last) < ACTIVE_FOR);
        self.0.len()
    }
}
