//! Verifies the rows of a queue group's parked jobs against their totals.
//!
//! That needs one consistent read of all rows, which can outlast a slice of a scrub. The slices therefore share it.

use crate::core::Core;
use crate::core::pool::WhenFull;
use flotilla_machine::queue::parked::{Key, Verifier};
use flotilla_raft::Shard;
use flotilla_store::{ReadError, Store};
use flotilla_types::ShardId;
use futures::future::{BoxFuture, FutureExt, Shared};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// How long one step of a scrub waits for the read.
const WAIT: Duration = Duration::from_millis(500);

/// The size of the rows, or `None` if the node is stopping.
type Verification = Shared<BoxFuture<'static, Option<Result<u64, ReadError>>>>;

/// The verification in progress, with its shard and the ID of its rows.
#[derive(Default)]
pub(super) struct Running(Mutex<Option<((ShardId, u64), Verification)>>);

/// The lowest ID from `from` on of a group with rows. `None` while the replica is rebuilding them after a snapshot.
pub(super) fn next_id(shard: &Shard, from: u64) -> Option<u64> {
    let purged = shard.purged_to();
    shard.read(|state| {
        let queues = state.partition()?.queues();
        let ids = queues.iter().map(|(_, queue)| queue.parking().id()).filter(|id| *id >= from.max(1));
        ids.min().filter(|_| queues.written_after().is_none_or(|after| purged <= Some(after)))
    })
}

impl Running {
    /// Returns the size of the rows, or `None` if the caller has to ask again.
    pub async fn verify(&self, core: &Arc<Core>, shard: ShardId, id: u64) -> Option<Result<u64, ReadError>> {
        let verification = {
            let mut running = self.0.lock();
            // Concurrent scrubs take turns.
            running.take_if(|(of, verification)| {
                *of != (shard, id) && verification.clone().now_or_never().is_some()
            });
            let (of, verification) = running.get_or_insert_with(|| ((shard, id), start(core, shard, id)));
            (*of == (shard, id)).then(|| verification.clone())
        };
        let Some(verification) = verification else {
            tokio::time::sleep(WAIT).await;
            return None;
        };
        let result = tokio::time::timeout(WAIT, verification).await.ok()?;
        self.0.lock().take_if(|(of, _)| *of == (shard, id));
        // A snapshot may have replaced the rows before the read.
        let is_complete = core.shard(shard).and_then(|shard| next_id(&shard, id)) == Some(id);
        if is_complete { result } else { Some(Ok(0)) }
    }
}

fn start(core: &Arc<Core>, shard: ShardId, id: u64) -> Verification {
    let core = Arc::clone(core);
    let read = async move {
        let store = Arc::clone(&core.serving().ok()?.store);
        core.pool.run_or(WhenFull::Wait, move || verify(&*store, shard, id)).await.ok()
    };
    read.boxed().shared()
}

fn verify(store: &dyn Store, shard: ShardId, id: u64) -> Result<u64, ReadError> {
    let ((from, to), mut verifier) = (Key::all(id, id), Verifier::default());
    store.scan_job_rows(shard, &from[..]..&to[..], &mut |key, value| {
        verifier.add(key, value);
        true
    })?;
    let corrupt =
        |why| ReadError::Corrupt { shard, index: None, what: "the parked jobs of a queue group", why };
    verifier.finish().map(|totals| totals.bytes).map_err(corrupt)
}
