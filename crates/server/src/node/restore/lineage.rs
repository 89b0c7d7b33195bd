//! Finds the current cluster in a bucket in which one cluster has replaced another.

use super::{Error, failed};
use flotilla_broker::archive::succession::{Directory, Successor};
use flotilla_broker::store::Bucket;
use flotilla_types::ClusterId;
use std::sync::Arc;

/// A cluster, and the successors that follow from it.
#[derive(Clone, Debug)]
pub(super) struct Lineage {
    pub first: ClusterId,
    pub successors: Vec<Successor>,
}

impl Lineage {
    pub async fn of(bucket: &Arc<dyn Bucket>, first: ClusterId) -> Result<Self, Error> {
        let mut lineage = Self { first, successors: Vec::new() };
        while let Some(next) =
            Directory::new(bucket, lineage.current()).find_successor().await.map_err(failed)?
            && lineage.clusters().all(|cluster| cluster != next.cluster)
        {
            lineage.successors.push(next);
        }
        Ok(lineage)
    }

    /// The lineage of `known` if that has run with this bucket. Otherwise the only one besides rehearsals, or the only
    /// one that `is_preferred`.
    pub async fn find(
        bucket: &Arc<dyn Bucket>,
        known: Option<ClusterId>,
        is_preferred: impl Fn(&Self) -> bool,
    ) -> Result<Self, Error> {
        let mut all = Vec::new();
        for cluster in Directory::list(bucket).await.map_err(failed)? {
            if Some(cluster) == known
                || !Directory::new(bucket, cluster).is_rehearsal().await.map_err(failed)?
            {
                all.push(Self::of(bucket, cluster).await?);
            }
        }
        let replacements: Vec<ClusterId> = all.iter().flat_map(|of| of.clusters().skip(1)).collect();
        all.retain(|lineage| !replacements.contains(&lineage.first));
        // A cluster that was forced to resume has two predecessors.
        let mut distinct: Vec<&Self> = all.iter().collect();
        distinct.sort_by_key(|lineage| lineage.current());
        distinct.dedup_by_key(|lineage| lineage.current());
        let selected = match known
            .and_then(|known| all.iter().find(|of| of.clusters().any(|cluster| cluster == known)))
        {
            Some(lineage) => vec![lineage],
            None => distinct
                .iter()
                .copied()
                .filter(|lineage| distinct.len() == 1 || is_preferred(lineage))
                .collect(),
        };
        let url = bucket.url();
        match selected[..] {
            [lineage] => Ok(lineage.clone()),
            _ if all.is_empty() => {
                Err(failed(format!("{url} has no archive; pass --from with the archive.url of the cluster")))
            }
            _ => {
                let choices: Vec<String> =
                    distinct.iter().map(|lineage| lineage.current().to_string()).collect();
                Err(failed(format!(
                    "{url} has the archives of several clusters; pass --cluster with one of {}",
                    choices.join(", ")
                )))
            }
        }
    }

    /// Oldest first.
    pub fn clusters(&self) -> impl Iterator<Item = ClusterId> {
        std::iter::once(self.first).chain(self.successors.iter().map(|successor| successor.cluster))
    }

    /// The cluster without a successor.
    pub fn current(&self) -> ClusterId {
        self.successors.last().map_or(self.first, |successor| successor.cluster)
    }

    pub fn has_replaced(&self, cluster: ClusterId) -> bool {
        self.clusters().take(self.successors.len()).any(|replaced| replaced == cluster)
    }
}
