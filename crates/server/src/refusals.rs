//! Reports the connections and requests that the server's limits refuse, in the log and in the health check `refusals`.
//!
//! The peer port listens before the broker exists, so refusals are collected here, and a task passes them on.

use crate::shutdown::{Phase, Phases};
use flotilla_broker::Broker;
use flotilla_types::{Failure, Reason};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The refusals that the broker has not received yet. Cloning shares them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refusals(Arc<Pending>);

#[derive(Debug, Default)]
struct Pending {
    counts: Mutex<BTreeMap<String, u64>>,
    added: Notify,
}

impl Refusals {
    /// Records a refusal, and returns the client's error. `cause` names the setting, and must not depend on the request: that
    /// bounds the counts, and lets the log omit repeated lines. `from` is for a limit that applies to one address.
    pub fn record(&self, cause: String, from: Option<IpAddr>) -> Failure {
        let from = from.map(tracing::field::display);
        tracing::warn!(from, "refused a connection or request: {cause}");
        let message = format!("{cause}; retry later, or raise the setting");
        *self.0.counts.lock().entry(cause).or_default() += 1;
        self.0.added.notify_one();
        Failure::new(Reason::Overloaded, message).retry_after(RETRY_AFTER)
    }

    /// Passes the refusals to the broker until the node closes.
    pub async fn run(self, broker: Arc<Broker>, phases: Phases) {
        loop {
            tokio::select! {
                () = phases.reached(Phase::Closing) => return,
                () = self.0.added.notified() => {}
            }
            let counts = std::mem::take(&mut *self.0.counts.lock());
            broker.add_refusals(counts);
        }
    }
}
