//! The state of the leases that are proposed before their records exist. `delivery/ahead` has the rules.

use crate::queue::types::worker::Worker;
use flotilla_machine::queue::Lease;
use flotilla_types::Offset;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::oneshot;

/// A stream that waits with credit.
#[derive(Debug)]
pub(in crate::queue) struct WaitingStream {
    pub worker: Worker,
    pub credit: usize,
}

/// The lease that was proposed behind the latest batch.
#[derive(Debug)]
pub(in crate::queue) struct Ahead {
    pub lease: Arc<Lease>,
    /// The records that no offer has taken yet.
    pub unused: BTreeSet<Offset>,
    /// Dropping it ends the task that would release them.
    pub _task: oneshot::Sender<()>,
}
