//! The objects in a cluster's directory through which another site takes over from it.
//!
//! | object | writer | meaning |
//! | --- | --- | --- |
//! | `retired` | the cluster | it accepts no change, and this restore point has everything |
//! | `successor` | a failover, or a forced resumption | this cluster replaces it |
//! | `replaces-ID` | the same, and the cluster | a copy of the `successor` of cluster `ID`, which outlasts that directory |
//!
//! `successor` is created only if it is absent, so one failover wins. A failover creates it and then reads `retired`, and a
//! cluster that resumes deletes `retired` and then reads `successor`. One of them therefore notices the other.

use super::Error;
use super::point::{self, Point, late_after};
use super::setting::encode;
use crate::core::objects::{Objects, clusters_in};
use flotilla_store::bucket::Cause;
use flotilla_store::{Bucket, BucketError, PutMode};
use flotilla_types::{ClusterId, NodeId};
use futures::future::try_join_all;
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
        for cluster in clusters_in(&**bucket).await? {
            if Self::new(bucket, cluster).has_points().await? {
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

    /// Like [`Self::successor`], but also finds one whose object was deleted. That takes a request per cluster in the bucket.
    pub async fn find_successor(&self) -> Result<Option<Successor>, Error> {
        if let Some(successor) = self.successor().await? {
            return Ok(Some(successor));
        }
        let own = self.0.cluster();
        let mut others = clusters_in(self.0.bucket()).await.or_else(unless_denied)?;
        others.retain(|cluster| *cluster != own);
        let mut requests = Vec::new();
        for other in others {
            requests.push(self.claim_of(other));
        }
        Ok(try_join_all(requests).await?.into_iter().flatten().next())
    }

    /// The copy of another cluster's claim to this one, unless this one has taken back its place since.
    async fn claim_of(&self, other: ClusterId) -> Result<Option<Successor>, Error> {
        let (own, other) = (self.0.cluster(), self.of(other));
        let key = copy_key(own);
        if !other.0.exists(&key).await.or_else(unless_denied)? || other.chain().await?.contains(&own) {
            return Ok(None);
        }
        other.read(&key).await
    }

    /// This cluster and its successors, in order.
    async fn chain(&self) -> Result<Vec<ClusterId>, Error> {
        let (mut last, mut chain) = (self.clone(), vec![self.0.cluster()]);
        while let Some(next) = last.successor().await?.filter(|next| !chain.contains(&next.cluster)) {
            chain.push(next.cluster);
            last = self.of(next.cluster);
        }
        Ok(chain)
    }

    /// Whether this is a restored cluster that has stopped while its source or a successor of that kept running.
    pub async fn is_rehearsal(&self) -> Result<bool, Error> {
        let Some(Point { origin: Some(origin), time, interval_ms: Some(interval_ms), .. }) =
            self.newest_point().await?
        else {
            return Ok(false);
        };
        let has_taken_over = self.0.exists(&copy_key(origin)).await?;
        let originals = self.of(origin).chain().await?;
        if has_taken_over
            || originals.contains(&self.0.cluster())
            || self.last_point().await?.is_some()
            || self.successor().await?.is_some()
        {
            return Ok(false);
        }
        let stopped_at = time + late_after(Duration::from_millis(interval_ms)).as_millis() as i64;
        for cluster in originals {
            if self.of(cluster).newest_point().await?.is_some_and(|point| point.time > stopped_at) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn newest_point(&self) -> Result<Option<Point>, Error> {
        let mut numbers = point::numbers(&self.0, None).await?;
        numbers.reverse();
        Point::load_first(&self.0, numbers).await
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
            (Some(recorded), _) => self.copy_claim(&recorded).await.map(|()| recorded),
            (None, Err(error)) => Err(error.into()),
            (None, Ok(())) => Err(Error::Refused(format!("cluster {} has resumed", self.0.cluster()))),
        }
    }

    /// Completes [`Self::claim`], which calls it.
    pub async fn copy_claim(&self, successor: &Successor) -> Result<(), Error> {
        let (directory, key) = (self.of(successor.cluster), copy_key(self.0.cluster()));
        Ok(directory.0.put(&key, vec![encode(successor).into()], PutMode::Overwrite).await?)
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
        let mut replaced = match self.find_successor().await? {
            Some(first) => self.of(first.cluster).chain().await?,
            None => Vec::new(),
        };
        // An interrupted attempt has made this cluster the last successor.
        replaced.truncate(replaced.iter().take_while(|cluster| **cluster != own.cluster).count());
        if let Some(&last) = replaced.last()
            && self.of(last).claim(own).await?.cluster != own.cluster
        {
            return Err(Error::Refused(format!(
                "another cluster has just taken over from {last}; try again"
            )));
        }
        for cluster in &replaced {
            self.of(*cluster).0.delete(&[copy_key(own.cluster)]).await?;
        }
        self.0.delete(&[SUCCESSOR.to_owned()]).await?;
        Ok(replaced)
    }

    /// Writes the claim to `predecessor` or its copy if one is missing, as after the deletion of its directory.
    pub(super) async fn renew_claim(&self, predecessor: ClusterId, own: &Successor) -> Result<(), Error> {
        let directory = self.of(predecessor);
        let is_claimed = directory.successor().await?.is_some();
        let is_copied = self.0.exists(&copy_key(predecessor)).await?;
        // This is read last, because a cluster that takes back its place first becomes this one's successor.
        if (is_claimed && is_copied) || self.successor().await?.is_some() {
            return Ok(());
        }
        if is_claimed {
            return directory.copy_claim(own).await;
        }
        directory.claim(own).await?;
        tracing::warn!(%predecessor, "the archive no longer showed that this cluster has taken over; recorded it again");
        Ok(())
    }

    fn of(&self, cluster: ClusterId) -> Self {
        Self(self.0.of_cluster(cluster))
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

fn copy_key(predecessor: ClusterId) -> String {
    format!("replaces-{predecessor}")
}

/// Unrelated clusters can share a bucket, with credentials for only their own directories.
fn unless_denied<T: Default>(error: BucketError) -> Result<T, BucketError> {
    if matches!(error.cause, Cause::Denied(_)) { Ok(T::default()) } else { Err(error) }
}
