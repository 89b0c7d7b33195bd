//! The two objects in a cluster's directory through which another site takes over from it.
//!
//! | object | writer | meaning |
//! | --- | --- | --- |
//! | `retired` | the cluster | it accepts no change, and this restore point has everything |
//! | `successor` | a failover, or a forced resumption | this cluster replaces it |
//!
//! `successor` is created only if it is absent, so one failover wins. A failover creates it and then reads `retired`, and a
//! cluster that resumes deletes `retired` and then reads `successor`. One of them therefore notices the other.

use super::Error;
use super::point;
use super::setting::encode;
use crate::core::objects::Objects;
use flotilla_store::bucket::Cause;
use flotilla_store::{Bucket, PutMode};
use flotilla_types::{ClusterId, NodeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

const RETIRED: &str = "retired";
/// The name of the object that a failover writes.
pub const SUCCESSOR: &str = "successor";
/// Every node of a running cluster checks this often whether it has a successor.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Serialize, Deserialize)]
struct Retired {
    point: u64,
}

/// A cluster that has taken over from another, or is about to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Successor {
    pub cluster: ClusterId,
    /// The node that restores the point.
    pub node: NodeId,
    /// The peer addresses of that node, and then of the others that it knows.
    pub peers: Vec<String>,
}

/// The directory of one cluster in a bucket.
#[derive(Clone, Debug)]
pub struct Directory(pub(in crate::archive) Objects);

impl Directory {
    /// Makes no request.
    pub fn new(bucket: &Arc<dyn Bucket>, cluster: ClusterId) -> Self {
        Self(Objects::new(Arc::clone(bucket), cluster))
    }

    /// The clusters that have a restore point.
    pub async fn list(bucket: &Arc<dyn Bucket>) -> Result<Vec<ClusterId>, Error> {
        let mut clusters = Vec::new();
        for name in bucket.list_directories().await? {
            if let Ok(cluster) = name.parse().map(ClusterId)
                && Self::new(bucket, cluster).has_points().await?
            {
                clusters.push(cluster);
            }
        }
        Ok(clusters)
    }

    /// Whether the cluster has run with this archive.
    pub async fn has_points(&self) -> Result<bool, Error> {
        Ok(!point::numbers(&self.0, None).await?.is_empty())
    }

    /// The cluster that replaces this one.
    pub async fn successor(&self) -> Result<Option<Successor>, Error> {
        self.read(SUCCESSOR).await
    }

    /// The number of the last restore point, if the cluster is retired.
    pub async fn last_point(&self) -> Result<Option<u64>, Error> {
        let Some(Retired { point }) = self.read(RETIRED).await? else { return Ok(None) };
        // A deposed leader may have written the object after the cluster has resumed.
        Ok(point::numbers(&self.0, Some(point)).await?.is_empty().then_some(point))
    }

    /// Records a successor unless there is one. Returns the one that is recorded.
    pub async fn claim(&self, successor: &Successor) -> Result<Successor, Error> {
        let created = self.0.put(SUCCESSOR, vec![encode(successor).into()], PutMode::Create).await;
        match (self.successor().await?, created) {
            (Some(recorded), _) => Ok(recorded),
            (None, Err(error)) => Err(error.into()),
            (None, Ok(())) => Err(Error::Refused(format!("cluster {} has resumed", self.0.cluster()))),
        }
    }

    pub(super) async fn set_last_point(&self, point: Option<u64>) -> Result<(), Error> {
        Ok(match point {
            Some(point) => {
                self.0.put(RETIRED, vec![encode(&Retired { point }).into()], PutMode::Overwrite).await
            }
            None => self.0.delete(&[RETIRED.to_owned()]).await,
        }?)
    }

    /// Makes this cluster the successor of the one that has replaced it, which therefore retires or stays retired. Returns
    /// the clusters that it replaces.
    pub(super) async fn take_back(&self, own: &Successor) -> Result<Vec<ClusterId>, Error> {
        let (mut last, mut seen) = (self.clone(), vec![own.cluster]);
        while let Some(next) = last.successor().await?.filter(|next| !seen.contains(&next.cluster)) {
            seen.push(next.cluster);
            last = Self(self.0.of_cluster(next.cluster));
        }
        if seen.len() > 1 && last.claim(own).await?.cluster != own.cluster {
            let cluster = last.0.cluster();
            return Err(Error::Refused(format!(
                "another cluster has just taken over from {cluster}; try again"
            )));
        }
        self.0.delete(&[SUCCESSOR.to_owned()]).await?;
        Ok(seen.split_off(1))
    }

    /// Records this cluster as the successor of `predecessor` if that has none, as after the deletion of its directory.
    pub(super) async fn renew_claim(&self, predecessor: ClusterId, own: &Successor) -> Result<(), Error> {
        let directory = Self(self.0.of_cluster(predecessor));
        // In this order, because a cluster that takes back its place first becomes this one's successor.
        if directory.successor().await?.is_none() && self.successor().await?.is_none() {
            directory.claim(own).await?;
            tracing::warn!(%predecessor, "the archive no longer showed that this cluster has taken over; recorded it again");
        }
        Ok(())
    }

    async fn read<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, Error> {
        match self.0.get(key, None).await {
            Ok(content) => {
                Ok(Some(serde_json::from_slice(&content).map_err(|why| self.0.corrupt(key, &why))?))
            }
            Err(error) if error.cause == Cause::NotFound => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}
