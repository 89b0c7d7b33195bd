//! `flotilla-server standby`: updates the restore in a node's data directory, and reports whether it is current.

use super::lineage::Lineage;
use super::{Error, Source, directory, failed, report, restore};
use crate::config::Config;
use crate::identity::files;
use flotilla_broker::archive::late_after;
use flotilla_broker::archive::restore::cluster::{ClusterPlan, RestoreCluster};
use flotilla_broker::archive::succession::Directory;
use flotilla_broker::store::Identity;
use flotilla_types::duration::format_age;
use flotilla_types::time::SystemClock;
use flotilla_types::{Clock, ClusterId, TimestampMs};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

const POINT_METRIC: &str = "flotilla_standby_point_timestamp_seconds";

/// The options of the command.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    source: super::SourceOptions,

    /// Read the chunks that earlier updates have copied, and replace the corrupt ones
    #[arg(long)]
    verify: bool,

    /// Write the result to this file in Prometheus's text format, for the node exporter's textfile collector
    #[arg(long, value_name = "FILE")]
    metrics_file: Option<PathBuf>,
}

pub(crate) async fn run(configured: Config, options: &Options) -> Result<(), Error> {
    let mut point_time = None;
    let result = update(&configured, options, &mut point_time).await;
    let written =
        options.metrics_file.as_ref().map_or(Ok(()), |path| write_metrics(path, result.is_ok(), point_time));
    result.and(written.map_err(Error::Failed))
}

async fn update(
    configured: &Config,
    options: &Options,
    point_time: &mut Option<TimestampMs>,
) -> Result<(), Error> {
    let source = Source::open(configured, options.source.from.as_deref())?;
    let cluster = select_source(configured, &source, options.source.cluster).await?;
    let request = RestoreCluster {
        cluster: Some(cluster),
        accept_data_loss: options.source.accept_data_loss,
        verify_copies: options.verify,
        ..RestoreCluster::default()
    };
    let (plan, _) = restore(configured, &source, request, None).await?;
    *point_time = Some(plan.point.time);
    let directory = Directory::new(&source.bucket, cluster);
    if directory.last_point().await.map_err(failed)? == Some(plan.point.number) {
        report::print(
            "The cluster is retired, and this is its last point. Run `flotilla-server failover` on each node.",
        );
        return Ok(());
    }
    check_age(&plan, configured.archive.interval)
}

/// Also moves aside what the directory has of a cluster that is no longer followed.
async fn select_source(
    config: &Config,
    source: &Source,
    wanted: Option<ClusterId>,
) -> Result<ClusterId, Error> {
    let (data_dir, bucket) = (&config.data_dir, &source.bucket);
    let (found, followed) =
        (Identity::read(data_dir), directory::earlier(data_dir).map(|(source, _)| source));
    let held = found.as_ref().map(|found| found.cluster);
    let cluster = match wanted.or(followed) {
        Some(cluster) => cluster,
        None => Lineage::find(bucket, held, |_| false).await?.current(),
    };
    if let Some(successor) = Directory::new(bucket, cluster).successor().await.map_err(failed)? {
        let id = successor.cluster;
        return Err(failed(if Some(id) == held {
            format!(
                "this node has taken over from cluster {cluster}; stop the standby's timer, and run `flotilla-server failover`"
            )
        } else {
            format!(
                "cluster {id} has taken over from {cluster}; pass --cluster {id} to follow it from the start"
            )
        }));
    }
    if let Some(found) = found.filter(|_| followed != Some(cluster)) {
        let is_replaced = Lineage::of(bucket, found.cluster).await?.has_replaced(found.cluster);
        if is_replaced || followed.is_some() || directory::is_partly_aside(data_dir, found.cluster) {
            report::set_aside(&found, &directory::set_aside(data_dir, &found).map_err(Error::Failed)?);
        }
    }
    Ok(cluster)
}

/// Applies the rule of the health check `archive`.
fn check_age(plan: &ClusterPlan, own_interval: Duration) -> Result<(), Error> {
    let (age, limit) = (report::age(plan), late_after(plan.interval.unwrap_or(own_interval)));
    if age <= limit {
        return Ok(());
    }
    let cause = match plan.skipped_partial {
        Some(number) => format!("the later point {number} is partial, and only --accept-data-loss uses it"),
        None => "the cluster has stopped, or no longer archives to this URL".to_owned(),
    };
    Err(failed(format!(
        "the standby is not current: point {} is {} old, limit {}; {cause}; run `flotilla archive status` on cluster {}. \
         A failover can still use this point",
        plan.point.number,
        format_age(age),
        format_age(limit),
        plan.source
    )))
}

/// Without a `point_time`, the file keeps that of the last update.
fn write_metrics(path: &Path, is_current: bool, point_time: Option<TimestampMs>) -> Result<(), String> {
    let earlier = || {
        files::read(path).ok()??.lines().find_map(|line| line.strip_prefix(POINT_METRIC)?.trim().parse().ok())
    };
    let gauges = [
        (
            "flotilla_standby_current",
            "1 if the last update succeeded and its restore point was not late",
            Some(i64::from(is_current)),
        ),
        (
            POINT_METRIC,
            "Time of the restore point that the standby has",
            point_time.map(|time| time / 1000).or_else(earlier),
        ),
        (
            "flotilla_standby_update_timestamp_seconds",
            "Time at which the last update ended",
            Some(SystemClock::new().wall() / 1000),
        ),
    ];
    let lines = gauges.into_iter().filter_map(|(name, help, value)| {
        Some(format!("# HELP {name} {help}\n# TYPE {name} gauge\n{name} {}\n", value?))
    });
    // The exporter runs as another user.
    files::write_with(path, |file| {
        file.set_permissions(PermissionsExt::from_mode(0o644)).map(|()| lines.collect())
    })
}
