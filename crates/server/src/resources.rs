//! Fits the node's settings to the limits of its process. A setting that does not fit is lowered or reported with a
//! warning; the node starts in either case.

mod descriptors;
mod disk;
mod memory;

use crate::config::Config;
use crate::metrics::{ListenerLabel, Metrics};
use rustix::process::{Resource, getrlimit};
use std::path::Path;

/// Lowers settings that exceed a limit. Returns the connection limit of the HTTP port, which has no setting.
pub(crate) fn fit(config: &mut Config, metrics: &Metrics) -> u32 {
    let http = descriptors::fit(config);
    for (listener, limit) in
        [("client", config.limits.connections), ("peer", config.peer.connections), ("http", http)]
    {
        metrics.connection_limit.get_or_create(&ListenerLabel { listener }).set(i64::from(limit));
    }
    if !config.listen.web.is_empty() {
        let limit = i64::from(config.limits.web_connections);
        metrics.connection_limit.get_or_create(&ListenerLabel { listener: "web" }).set(limit);
    }
    if !config.listen.kafka.is_empty() {
        let limit = i64::from(config.limits.kafka_connections);
        metrics.connection_limit.get_or_create(&ListenerLabel { listener: "kafka" }).set(limit);
    }
    let rlimits = [Resource::As, Resource::Data].map(|resource| getrlimit(resource).current);
    let configured = Some(config.limits.memory_bytes.0).filter(|bytes| *bytes > 0);
    match rlimits.into_iter().chain([configured, memory::limit(Path::new("/"))]).flatten().min() {
        Some(limit) => {
            metrics.memory_limit.set(i64::try_from(limit).unwrap_or(i64::MAX));
            memory::divide(config, limit);
            memory::fit(config, limit).iter().for_each(|warning| tracing::warn!("{warning}"));
        }
        None => tracing::warn!("cannot determine the available memory; memory settings are not checked"),
    }
    if let Some(bytes) = disk::size(&config.data_dir) {
        disk::scale_rates(config, bytes);
    }
    if let Some(limit) = getrlimit(Resource::Fsize).current {
        tracing::warn!(
            limit,
            "the file size is limited, and the node exits when a file reaches the limit; remove it \
             (ulimit -f)"
        );
    }
    http
}
