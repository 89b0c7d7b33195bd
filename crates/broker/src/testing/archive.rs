//! Restores a cluster from a bucket in memory.

use super::start::spec;
use crate::archive::Error;
use crate::archive::restore::cluster::{ClusterPlan, Destination, RestoreCluster, plan};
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
    let bucket: Arc<dyn Bucket> = Arc::new(bucket.clone());
    let plan = plan(bucket.clone(), request).await?;
    let store = MemoryStore::new(Identity::new(ClusterId::from_number(number), NodeId(1)));
    let destination =
        Destination { store: &store, node: spec(NodeId(1)), bucket: Some(bucket), work_in_place: true };
    plan.restore(destination, &|_| {}).await?;
    Ok((plan, store))
}
