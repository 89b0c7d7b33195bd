//! Changes a replica's log while openraft is not running on it.

use crate::encoding::encode_vote;
use crate::error::Error;
use crate::host::Host;
use crate::shard::Shard;
use flotilla_store::Write;
use std::sync::Arc;

impl Host {
    /// Stops a replica, stores the writes that `prepare` then returns, and starts the replica again, also after an error.
    /// The caller holds `turn`.
    pub(crate) async fn restart_with<T>(
        self: &Arc<Self>,
        replica: &Shard,
        prepare: impl FnOnce() -> Result<(T, Vec<Write>), Error>,
    ) -> Result<T, Error> {
        let shard = replica.id();
        self.halt(shard).await;
        // Writing the vote again waits for the replica's queued writes, which the restart must see.
        let mut writes =
            Vec::from_iter(replica.log.vote().map(|vote| Write::Vote { shard, vote: encode_vote(&vote) }));
        let mut result = prepare().map(|(value, prepared)| {
            writes.extend(prepared);
            value
        });
        for write in writes {
            if let Err(error) = replica.log.write(write).await {
                result = Err(Error::Refused { shard, why: error.to_string() });
                break;
            }
        }
        self.launch(shard, replica.replica.kind, replica.replica_id().generation, None).await?;
        result
    }
}
