//! `flotilla-server restore`: creates the store of a new cluster's first node from an archive.
//!
//! The result is an ordinary first store whose controller has one member, so the node starts without `--init` and ignores the
//! other `initial_nodes`. They join it like new nodes.

pub(super) mod directory;
mod report;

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
use flotilla_broker::store::{Bucket, Opened, RocksStore, Store};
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

    /// Also use a partial restore point, in which some shards are outdated or absent
    #[arg(long)]
    pub accept_data_loss: bool,

    /// Show the selected restore point, and write nothing
    #[arg(long)]
    pub dry_run: bool,
}

/// Why a restore failed.
#[derive(Debug)]
pub(crate) enum Error {
    /// The command line or the configuration is wrong.
    Usage(String),
    Failed(String),
}

pub(crate) async fn run(configured: Config, options: &Options) -> Result<(), Error> {
    let mut config = complete(&configured)?;
    let source = open_source(&config, &options.from)?;
    let bucket = config.archive.open().map_err(failed)?;
    if !options.dry_run {
        directory::check_empty(&config.data_dir).map_err(Error::Failed)?;
    }
    let request = RestoreCluster {
        cluster: options.cluster,
        at: options.at,
        accept_data_loss: options.accept_data_loss,
    };
    let plan = cluster::plan(Arc::clone(&source), request).await.map_err(failed)?;
    report::print(&report::plan(&plan));
    if options.dry_run {
        report::print("Dry run: nothing was written.");
        return Ok(());
    }
    let buckets = [Some(&source), bucket.as_ref()].into_iter().flatten().cloned().collect::<Vec<_>>();
    config.cluster_id = select_id(&configured, &buckets).await?;
    let node = own_spec(&config).map_err(|error| Error::Usage(error.to_string()))?;
    crate::resources::fit(&mut config, &Metrics::default());

    let expected = Startup::InitAll.expected(&config);
    directory::begin(&expected).map_err(Error::Failed)?;
    let (on_fatal, clock) =
        (Arc::new(|why: &str| -> () { crate::exit::fatal(why) }), Arc::new(SystemClock::new()));
    let store = match RocksStore::open(&config.store, &expected, on_fatal, clock).map_err(failed)? {
        Opened::Sound(store) => store,
        Opened::Quarantined(damage) => return Err(failed(damage)),
    };
    let destination = Destination { store: &store, node: node.clone(), bucket, work_in_place: false };
    let written = write(&plan, destination).await;
    let closed = blocking(move || store.close()).await;
    let restored = written.and_then(|restored| closed.map(|()| restored).map_err(|error| error.to_string()));
    let restored = restored.map_err(|why| {
        Error::Failed(format!(
            "{why}; the restore in {} is incomplete: run it again",
            config.data_dir.display()
        ))
    })?;
    directory::finish(&config.data_dir).map_err(Error::Failed)?;
    report::print(&report::result(restored));
    report::print(&report::next_steps(&configured, config.cluster_id, &node));
    Ok(())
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

/// The configured id, else that of an interrupted restore, else a new one. An id that has restore points is never reused,
/// because the new cluster would expire them.
async fn select_id(configured: &Config, buckets: &[Arc<dyn Bucket>]) -> Result<ClusterId, Error> {
    let own = Some(configured.cluster_id).filter(|id| !id.0.is_nil());
    for id in [own, directory::interrupted(&configured.data_dir)].into_iter().flatten() {
        let (points, mut is_used) = (format!("{id}/points"), false);
        for bucket in buckets {
            is_used |= !bucket.list(&points, None).await.map_err(failed)?.is_empty();
        }
        if !is_used {
            return Ok(id);
        }
    }
    Ok(ClusterId(Uuid::new_v4()))
}

/// Applies the checks for a new node, which a start with an existing store omits.
fn own_spec(config: &Config) -> Result<NodeSpec, StartError> {
    if let Some(problem) = config.address_problems().into_iter().find(|problem| problem.is_error) {
        return Err(StartError::Address(problem.message));
    }
    let (_, addresses) = ports::bind_all(config)?;
    // An interrupted restore has passed this check, and its directory has a store.
    ports::check_exposure(config, &addresses, &Startup::InitAll.expected(config))?;
    Ok(start::own_spec(config, &addresses))
}

async fn write(plan: &ClusterPlan, destination: Destination<'_>) -> Result<RestoreProgress, String> {
    let latest = Mutex::new(RestoreProgress::default());
    let on_progress = |progress: RestoreProgress| *latest.lock() = progress;
    let mut restore = std::pin::pin!(plan.restore(destination, &on_progress));
    let mut elapsed = Duration::ZERO;
    loop {
        if let Ok(result) = tokio::time::timeout(PROGRESS_INTERVAL, &mut restore).await {
            return result.map_err(|error| error.to_string());
        }
        elapsed += PROGRESS_INTERVAL;
        report::progress(*latest.lock(), plan.point.partitions, elapsed);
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
        assert_ne!(select_id(&config, &buckets).await.unwrap(), old);

        config.cluster_id = interrupted;
        directory::begin(&Startup::InitAll.expected(&config)).unwrap();
        for (configured, expected) in [(nil, interrupted), (old, interrupted), (new, new)] {
            config.cluster_id = configured;
            assert_eq!(select_id(&config, &buckets).await.unwrap(), expected);
        }
    }
}
