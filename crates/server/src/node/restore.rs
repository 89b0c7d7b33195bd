//! `flotilla-server restore`: creates the store of a new cluster's first node from an archive, or updates one on which no
//! node has started.
//!
//! The result is an ordinary first store whose controller has one member, so the node starts without `--init` and ignores the
//! other `initial_nodes`. They join it like new nodes.

pub(super) mod directory;
pub mod failover;
mod lineage;
mod owner;
mod report;
pub(crate) mod site;
pub mod standby;

use super::blocking::blocking;
use super::error::StartError;
use super::startup::Startup;
use super::{ports, start};
use crate::config::{Config, LoadError};
use crate::metrics::Metrics;
use flotilla_broker::NodeSpec;
use flotilla_broker::archive::restore::cluster::{
    self, ClusterPlan, Destination, RestoreCluster, RestoreProgress,
};
use flotilla_broker::archive::succession::Directory;
use flotilla_broker::store::{Bucket, Opened, RocksStore, Store, savepoint};
use flotilla_types::time::SystemClock;
use flotilla_types::{Clock, ClusterId, NodeId, TimestampMs};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The options of the command.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    /// The archive.url of the cluster to restore; the endpoint and the credentials are those of the configuration
    #[arg(long, value_name = "URL")]
    pub from: String,

    /// The id of the cluster to restore, if the URL has the archives of several
    #[arg(long, value_name = "ID", value_parser = cluster_id)]
    pub cluster: Option<ClusterId>,

    /// Use the last restore point at or before this time, such as 2026-11-01T10:00Z or -1h (default: the newest)
    #[arg(long, value_name = "TIME", value_parser = time, allow_hyphen_values = true)]
    pub at: Option<TimestampMs>,

    /// Also use a partial restore point, in which some shards are outdated or absent, and skip missing or corrupt objects
    #[arg(long)]
    pub accept_data_loss: bool,

    /// Read the chunks that an earlier restore into this directory has copied, and replace the corrupt ones
    #[arg(long)]
    pub verify: bool,

    /// Show the selected restore point and its losses, and write nothing
    #[arg(long)]
    pub dry_run: bool,
}

/// The cluster that a standby follows, or from which a failover takes over.
#[derive(Clone, Debug, clap::Args)]
struct SourceOptions {
    /// The archive.url of the other site's cluster (default: this node's archive.url)
    #[arg(long, value_name = "URL")]
    from: Option<String>,

    /// The id of that cluster, if the URL has the archives of several
    #[arg(long, value_name = "ID", value_parser = cluster_id)]
    cluster: Option<ClusterId>,

    /// Also use a partial restore point, in which some shards are outdated or absent, and skip missing or corrupt objects
    #[arg(long)]
    accept_data_loss: bool,
}

/// The archive that is read, and the one of the new cluster.
struct Source {
    url: String,
    bucket: Arc<dyn Bucket>,
    own_bucket: Option<Arc<dyn Bucket>>,
}

impl Source {
    fn open(configured: &Config, from: Option<&str>) -> Result<Self, Error> {
        let config = complete(configured)?;
        let url = from.unwrap_or(&config.archive.url).to_owned();
        if url.is_empty() && from.is_none() {
            return Err(Error::Usage(
                "archive.url is not set; set it to the archive of the other site".to_owned(),
            ));
        }
        Ok(Self {
            bucket: open_source(&config, &url)?,
            own_bucket: config.archive.open().map_err(failed)?,
            url,
        })
    }

    fn buckets(&self) -> Vec<Arc<dyn Bucket>> {
        std::iter::once(&self.bucket).chain(&self.own_bucket).cloned().collect()
    }

    async fn has_run(&self, cluster: ClusterId) -> Result<bool, Error> {
        is_used(&self.buckets(), cluster).await
    }
}

/// Why a restore failed.
#[derive(Debug)]
pub(crate) enum Error {
    /// The command line or the configuration is wrong.
    Usage(String),
    Failed(String),
}

pub(crate) async fn run(configured: Config, options: &Options) -> Result<(), Error> {
    let source = Source::open(&configured, Some(&options.from))?;
    let request = RestoreCluster {
        cluster: options
            .cluster
            .or_else(|| directory::earlier(&configured.data_dir).map(|(source, _)| source)),
        at: options.at,
        accept_data_loss: options.accept_data_loss,
        find_losses: options.dry_run,
        verify_copies: options.verify,
        failover: None,
    };
    if options.dry_run {
        let plan = cluster::plan(source.bucket, request).await.map_err(failed)?;
        report::print(&report::plan(&plan));
        report::print("Dry run: nothing was written.");
        return plan.check_losses().map_err(failed);
    }
    let (_, (cluster, node)) = restore(&configured, &source, request, None).await?;
    report::print(&report::next_steps(&configured, cluster, &node));
    Ok(())
}

/// Restores a point into the data directory. Also returns the new cluster's id, which is `id` if that is given, and its node.
async fn restore(
    configured: &Config,
    source: &Source,
    request: RestoreCluster,
    id: Option<ClusterId>,
) -> Result<(ClusterPlan, (ClusterId, NodeSpec)), Error> {
    let mut config = complete(configured)?;
    if directory::earlier(&config.data_dir).is_none() {
        directory::check_empty(&config.data_dir).map_err(Error::Failed)?;
    }
    let plan = cluster::plan(Arc::clone(&source.bucket), request).await.map_err(failed)?;
    report::print(&report::plan(&plan));
    config.cluster_id = match id {
        Some(id) => id,
        None => select_id(configured, plan.source, &source.buckets()).await?,
    };
    let node = own_spec(&config).map_err(|error| Error::Usage(error.to_string()))?;
    crate::resources::fit(&mut config, &Metrics::default());
    let result = write_directory(&config, &plan, &node, source.own_bucket.clone()).await;
    owner::hand_over(&config, config.cluster_id);
    result.map(|()| (plan, (config.cluster_id, node)))
}

async fn write_directory(
    config: &Config,
    plan: &ClusterPlan,
    node: &NodeSpec,
    bucket: Option<Arc<dyn Bucket>>,
) -> Result<(), Error> {
    let (store, memory_bytes) = (open_store(config, plan).await?, config.archive.cache_bytes.0);
    let destination = Destination {
        store: &store,
        node: node.clone(),
        bucket: bucket.clone(),
        memory_bytes,
        work_in_place: false,
    };
    let written = write(plan, destination).await;
    let closed = blocking(move || store.close()).await;
    let restored = written.and_then(|restored| closed.map(|()| restored).map_err(|error| error.to_string()));
    let restored = restored.map_err(|why| {
        let (path, is_update) =
            (config.data_dir.display(), directory::interrupted(&config.data_dir).is_none());
        let fallback =
            if is_update { "; a node that starts before then uses the previous restore" } else { "" };
        failed(format!(
            "{why}; the restore in {path} is incomplete, and continues when you run it again{fallback}"
        ))
    })?;
    directory::finish(&config.data_dir).map_err(Error::Failed)?;
    if let Some(bucket) = bucket
        && let Err(error) = restored.delete_obsolete(bucket, config.cluster_id).await
    {
        report::print(&format!("Some chunks of the previous restore remain until the cluster runs: {error}"));
    }
    report::print(&report::result(plan, &restored));
    Ok(())
}

/// Opens the store of an earlier restore of the same source, or creates one. Nothing is committed until [`directory::finish`].
async fn open_store(config: &Config, plan: &ClusterPlan) -> Result<RocksStore, Error> {
    let (source, path, earlier) = (plan.source, &config.data_dir, directory::earlier(&config.data_dir));
    let refused = |why: &dyn std::fmt::Display| {
        failed(format!(
            "cannot update the restore in {}: {why}; move its files away, or pass another --data-dir",
            path.display()
        ))
    };
    let open = |startup: Startup| {
        let on_fatal = Arc::new(|why: &str| -> () { crate::exit::fatal(why) });
        match RocksStore::open(
            &config.store,
            &startup.expected(config),
            on_fatal,
            Arc::new(SystemClock::new()),
        ) {
            Ok(Opened::Sound(store)) => Ok(store),
            Ok(Opened::Quarantined(damage)) => Err(refused(&damage)),
            Err(error) => Err(failed(error)),
        }
    };
    match earlier.map(|(source, store)| (source, store.cluster, store.node)) {
        Some(ids) if ids == (source, config.cluster_id, config.node_id) => {
            let is_update = directory::interrupted(path).is_none();
            let has_savepoint = || savepoint::is_pending(path).map_err(failed);
            let is_new_update = is_update && !has_savepoint()?;
            if is_update {
                savepoint::create(path).map_err(failed)?;
            }
            let store = open(Startup::Existing)?;
            // A node that has started in between has removed the savepoint.
            let checked = match cluster::has_started(&store).map_err(failed)? || is_update != has_savepoint()?
            {
                true => Err(refused(&"a node has run on it")),
                false if is_update => plan.check_update(&store).await.map_err(failed),
                false => Ok(()),
            };
            if let Err(error) = checked {
                drop((store.close(), store));
                if is_new_update {
                    savepoint::commit(path).ok();
                }
                return Err(error);
            }
            report::print("Continuing from the earlier restore in this directory.");
            if !plan.losses.is_empty() {
                report::print("It keeps what it already has of the lost data.");
            }
            Ok(store)
        }
        Some((other, cluster, node)) if directory::interrupted(path).is_none() => {
            Err(refused(&format!("it has node {node} of cluster {cluster}, restored from {other}")))
        }
        _ => {
            directory::begin(&Startup::InitAll.expected(config), source).map_err(failed)?;
            open(Startup::InitAll)
        }
    }
}

/// Checks the configuration, in which the ids are optional.
fn complete(configured: &Config) -> Result<Config, Error> {
    let mut config = configured.clone();
    config.cluster_id = ClusterId(Uuid::max());
    if config.node_id == NodeId(0) && config.initial_nodes.is_empty() {
        config.node_id = NodeId(1);
    }
    if config.node_id == NodeId(0) {
        return Err(Error::Usage("node_id is not set; set it to this node's id in initial_nodes".to_owned()));
    }
    config.check().map_err(|error| Error::Usage(LoadError::from(error).to_string()))?;
    Ok(config)
}

fn open_source(config: &Config, url: &str) -> Result<Arc<dyn Bucket>, Error> {
    config.archive.open_at(url).map_err(|error| {
        let name = if error.key == "url" { "--from".to_owned() } else { format!("archive.{}", error.key) };
        let why =
            error.why.replace(&format!("{url:?}"), &format!("{:?}", flotilla_http_client::mask_url(url)));
        Error::Usage(config.mask_secrets(format!("{name}: {why}")))
    })
}

/// The configured id, else that of an earlier restore, else a new one. An id that has restore points is never reused,
/// because the new cluster would expire them.
async fn select_id(
    configured: &Config,
    source: ClusterId,
    buckets: &[Arc<dyn Bucket>],
) -> Result<ClusterId, Error> {
    let own = Some(configured.cluster_id).filter(|id| !id.0.is_nil() && *id != source);
    let earlier = directory::earlier(&configured.data_dir).map(|(_, store)| store.cluster);
    for id in [own, earlier.or_else(|| directory::interrupted(&configured.data_dir))].into_iter().flatten() {
        if !is_used(buckets, id).await? {
            return Ok(id);
        }
    }
    Ok(ClusterId(Uuid::new_v4()))
}

/// Whether the cluster has restore points, or was replaced before it had any.
async fn is_used(buckets: &[Arc<dyn Bucket>], cluster: ClusterId) -> Result<bool, Error> {
    for bucket in buckets {
        let directory = Directory::new(bucket, cluster);
        if directory.has_points().await.map_err(failed)?
            || directory.successor().await.map_err(failed)?.is_some()
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Applies the checks for a new node, which a start with an existing store omits.
fn own_spec(config: &Config) -> Result<NodeSpec, StartError> {
    if let Some(problem) = config.address_problems().into_iter().find(|problem| problem.is_error) {
        return Err(StartError::Address(problem.message));
    }
    let (_, addresses) = ports::bind_all(config)?;
    Ok(start::own_spec(config, &addresses))
}

async fn write(plan: &ClusterPlan, destination: Destination<'_>) -> Result<RestoreProgress, String> {
    let latest = Mutex::new(RestoreProgress::default());
    let on_progress = |progress: &RestoreProgress| latest.lock().clone_from(progress);
    let mut restore = std::pin::pin!(plan.restore(destination, &on_progress));
    let mut elapsed = Duration::ZERO;
    loop {
        if let Ok(result) = tokio::time::timeout(PROGRESS_INTERVAL, &mut restore).await {
            return result.map_err(|error| error.to_string());
        }
        elapsed += PROGRESS_INTERVAL;
        report::progress(&latest.lock(), plan, elapsed);
    }
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::Failed(error.to_string())
}

fn cluster_id(text: &str) -> Result<ClusterId, String> {
    Uuid::parse_str(text.trim()).map(ClusterId).map_err(|_| "expected a UUID".to_owned())
}

fn time(text: &str) -> Result<TimestampMs, String> {
    flotilla_types::position::time(text.trim(), SystemClock::new().wall())
}

#[cfg(test)]
mod tests {
    use super::*;
    use flotilla_broker::store::{MemoryBucket, PutMode};

    #[tokio::test]
    async fn the_new_cluster_never_gets_the_id_of_an_archive() {
        let home = tempfile::tempdir().unwrap();
        let [nil, old, new, interrupted] = [0, 1, 2, 3].map(|number| ClusterId(Uuid::from_u128(number)));
        let bucket: Arc<dyn Bucket> = Arc::new(MemoryBucket::new("memory://archive"));
        for key in [format!("{old}/points/1"), format!("{interrupted}/chunks/1/1-1")] {
            bucket.put(&key, Vec::new(), PutMode::Overwrite).await.unwrap();
        }
        let (mut config, buckets) = (Config::default().dev(home.path().to_owned()), [bucket]);
        config.cluster_id = old;
        assert_ne!(select_id(&config, nil, &buckets).await.unwrap(), old);

        config.cluster_id = interrupted;
        directory::begin(&Startup::InitAll.expected(&config), old).unwrap();
        for (configured, expected) in [(nil, interrupted), (old, interrupted), (new, new)] {
            config.cluster_id = configured;
            assert_eq!(select_id(&config, nil, &buckets).await.unwrap(), expected);
        }
    }
}
