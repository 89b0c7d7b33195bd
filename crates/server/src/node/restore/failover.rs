//! `flotilla-server failover`: prepares a node of the site that takes over from a cluster.
//!
//! The first node that runs it records its new cluster as the source's successor, and restores the last point. The others
//! find that record, and join. Every step can be repeated, because the record comes first and names the new cluster.

use super::lineage::Lineage;
use super::{Error, Source, complete, directory, failed, own_spec, owner, report, restore, select_id, site};
use crate::config::Config;
use flotilla_broker::archive::Failover;
use flotilla_broker::archive::restore::cluster::{self, RestoreCluster};
use flotilla_broker::archive::succession::{CHECK_INTERVAL, Directory, Successor};
use flotilla_broker::store::Identity;
use flotilla_types::ClusterId;
use std::sync::Arc;
use std::time::Duration;

/// A source that still runs has found its successor after this time, and acknowledges nothing more.
const FENCE_TIME: Duration = CHECK_INTERVAL.saturating_add(Duration::from_secs(3));
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The options of the command.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    source: super::SourceOptions,

    /// Take over although the cluster is not retired, and lose what it has acknowledged since its last restore point
    #[arg(long)]
    unplanned: bool,

    /// Exit when the data directory is ready, instead of running the node
    #[arg(long)]
    pub no_start: bool,
}

struct Takeover<'a> {
    configured: &'a Config,
    options: &'a Options,
    source: Source,
    /// The peer addresses of this node, and then of the others that it knows.
    peers: Vec<String>,
    /// The store in the data directory, and its source if no node has run on it.
    found: Option<Identity>,
    followed: Option<ClusterId>,
}

pub(crate) async fn run(configured: Config, options: &Options) -> Result<(), Error> {
    let (config, data_dir) = (complete(&configured)?, &configured.data_dir);
    // This also fails while a node uses the ports.
    let own = own_spec(&config)
        .map_err(|error| Error::Usage(format!("{error}; stop this node before a failover")))?;
    let mut peers = vec![own.peer];
    for peer in config.initial_nodes.iter().map(|node| &node.peer).chain(&config.join) {
        peers.extend((!peers.contains(peer)).then(|| peer.clone()));
    }
    let takeover = Takeover {
        source: Source::open(&configured, options.source.from.as_deref())?,
        found: Identity::read(data_dir),
        followed: directory::earlier(data_dir).map(|(source, _)| source),
        configured: &configured,
        options,
        peers,
    };
    let from = takeover.select_source().await?;
    takeover.check_directory(from).await?;
    let successor = takeover
        .claim(from, Successor { cluster: from, node: own.id, peers: takeover.peers.clone() })
        .await?;
    let result = takeover.prepare(from, &successor).await;
    owner::hand_over(&configured, successor.cluster);
    result.map_err(|error| {
        let (Error::Failed(why) | Error::Usage(why)) = error;
        failed(format!("{why}. Cluster {from} stays read-only; run this command again, or `flotilla cluster resume --force` there"))
    })
}

impl Takeover<'_> {
    fn directory(&self, cluster: ClusterId) -> Directory {
        Directory::new(&self.source.bucket, cluster)
    }

    fn is_own_site(&self, successor: &Successor) -> bool {
        successor.peers.iter().any(|peer| self.peers.contains(peer))
    }

    /// The cluster on which the node has run.
    fn held(&self) -> Option<ClusterId> {
        let is_restore =
            self.followed.is_some() || directory::interrupted(&self.configured.data_dir).is_some();
        self.found.as_ref().map(|found| found.cluster).filter(|_| !is_restore)
    }

    /// The current cluster, or its predecessor if this site's failover has created the current one.
    async fn select_source(&self) -> Result<ClusterId, Error> {
        if let Some(cluster) = self.options.source.cluster {
            return Ok(cluster);
        }
        let is_own = |lineage: &Lineage| lineage.successors.last().is_some_and(|last| self.is_own_site(last));
        let lineage = Lineage::find(&self.source.bucket, self.followed.or(self.held()), is_own).await?;
        let current = lineage.current();
        // Two sites can use the same addresses.
        let has_taken_over = is_own(&lineage)
            && self.followed != Some(current)
            && self.directory(current).last_point().await.map_err(failed)?.is_none();
        Ok(lineage.clusters().nth(lineage.successors.len() - usize::from(has_taken_over)).unwrap_or(current))
    }

    /// Fails before anything changes if the directory has data that no cluster replaces.
    async fn check_directory(&self, from: ClusterId) -> Result<(), Error> {
        let data_dir = &self.configured.data_dir;
        let Some(held) = self.held() else {
            return if self.found.is_some() {
                Ok(())
            } else {
                directory::check_empty(data_dir).map_err(Error::Failed)
            };
        };
        if held == from {
            return Err(failed(format!(
                "this node belongs to cluster {from}; run the failover on the other site, or `flotilla cluster resume` to \
                 continue here"
            )));
        }
        let is_successor = Lineage::of(&self.source.bucket, from).await?.clusters().nth(1) == Some(held);
        let is_replaced = Lineage::of(&self.source.bucket, held).await?.has_replaced(held);
        if is_successor || is_replaced || directory::is_partly_aside(data_dir, held) {
            return Ok(());
        }
        directory::check_empty(data_dir).map_err(Error::Failed)
    }

    /// Returns the successor of `from`, which is `own` with a new id unless another node was first.
    async fn claim(&self, from: ClusterId, own: Successor) -> Result<Successor, Error> {
        let directory = self.directory(from);
        let successor = if let Some(successor) = directory.find_successor().await.map_err(failed)? {
            // The command may have been interrupted before it wrote the copy.
            if self.is_own_site(&successor) {
                directory.copy_claim(&successor).await.map_err(failed)?;
            }
            successor
        } else {
            if !self.options.unplanned && directory.last_point().await.map_err(failed)?.is_none() {
                return Err(failed(format!(
                    "cluster {from} is not retired; run `flotilla cluster retire` there, and wait until it returns. If it is \
                     lost, pass --unplanned, which loses what it has acknowledged since its last restore point"
                )));
            }
            // The source must not be retired for a restore that cannot start.
            cluster::plan(Arc::clone(&self.source.bucket), self.request(from, None))
                .await
                .and_then(|plan| plan.check_losses())
                .map_err(failed)?;
            let cluster = select_id(self.configured, from, &self.source.buckets()).await?;
            directory.claim(&Successor { cluster, ..own }).await.map_err(failed)?
        };
        owner::hand_over_claim(&self.source.url, from, successor.cluster);
        if self.is_own_site(&successor) {
            return Ok(successor);
        }
        Err(failed(format!(
            "cluster {} at {} has already taken over from {from}; if this node belongs to that site, add one of those addresses to `join`",
            successor.cluster,
            successor.peers.join(", ")
        )))
    }

    async fn prepare(&self, from: ClusterId, successor: &Successor) -> Result<(), Error> {
        let (data_dir, cluster) = (&self.configured.data_dir, successor.cluster);
        let has_run = self.held() == Some(cluster) || self.source.has_run(cluster).await?;
        let restores = !has_run && successor.peers.first() == self.peers.first();
        if let Some(found) = &self.found
            && self.held() != Some(cluster)
            && !(restores && found.cluster == cluster)
        {
            report::set_aside(found, &directory::set_aside(data_dir, found).map_err(Error::Failed)?);
        }
        if restores {
            let failover = self.await_last_point(from).await?;
            restore(self.configured, &self.source, self.request(from, Some(failover)), Some(cluster)).await?;
            if failover == Failover::Unplanned {
                report::print(&format!("What cluster {from} has acknowledged after that point is lost."));
            }
        }
        let mut join = successor.peers.clone();
        join.extend(self.peers.iter().filter(|peer| !successor.peers.contains(peer)).cloned());
        directory::create(data_dir)
            .and_then(|()| site::write(self.configured, cluster, join))
            .map_err(Error::Failed)?;
        report::print(&report::failover_steps(cluster, restores, self.options.no_start));
        Ok(())
    }

    /// A source that still runs writes a last point when it finds its successor.
    async fn await_last_point(&self, from: ClusterId) -> Result<Failover, Error> {
        let directory = self.directory(from);
        for _ in 0..FENCE_TIME.as_millis() / POLL_INTERVAL.as_millis() {
            if directory.last_point().await.map_err(failed)?.is_some() {
                return Ok(Failover::Planned);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(Failover::Unplanned)
    }

    fn request(&self, from: ClusterId, failover: Option<Failover>) -> RestoreCluster {
        let accept_data_loss = self.options.source.accept_data_loss;
        RestoreCluster { cluster: Some(from), accept_data_loss, failover, ..RestoreCluster::default() }
    }
}
