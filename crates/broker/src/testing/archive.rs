//! Restores a cluster from a bucket in memory.

use super::start::spec;
use crate::archive::Error;
use crate::archive::restore::cluster::{ClusterPlan, Destination, RestoreCluster, RestoreProgress, plan};
use flotilla_store::{Bucket, Identity, MemoryBucket, MemoryStore};
use flotilla_types::{ClusterId, NodeId};
use std::sync::Arc;

/// The objects that a bucket has now, in a bucket without faults.
pub fn copy_bucket(bucket: &MemoryBucket) -> MemoryBucket {
    let copy = MemoryBucket::new(bucket.url());
    bucket.with_objects(|from| copy.with_objects(|to| to.clone_from(from)));
    copy
}

/// Writes the store of node 1 of the new cluster `number`, which archives to the same bucket.
#[crate::boxed]
pub async fn restore_store(
    bucket: &MemoryBucket,
    request: RestoreCluster,
    number: u128,
) -> Result<(ClusterPlan, MemoryStore), Error> {
    let store = MemoryStore::new(Identity::new(ClusterId::from_number(number), NodeId(1)));
    Ok((restore_into(bucket, request, &store).await?.0, store))
}

/// Like [`restore_store`], into a store that may have an earlier restore.
#[crate::boxed]
pub async fn restore_into(
    bucket: &MemoryBucket,
    request: RestoreCluster,
    store: &MemoryStore,
) -> Result<(ClusterPlan, RestoreProgress), Error> {
    let bucket: Arc<dyn Bucket> = Arc::new(bucket.clone());
    let plan = plan(bucket.clone(), request).await?;
    plan.check_update(store).await?;
    let destination = Destination {
        store,
        node: spec(NodeId(1)),
        bucket: Some(Arc::clone(&bucket)),
        memory_bytes: 1 << 20,
        work_in_place: true,
    };
    let progress = plan.restore(destination, &|_| {}).await?;
    progress.delete_obsolete(bucket, flotilla_store::Store::identity(store).cluster).await?;
    Ok((plan, progress))
}
