//! The file `site`, through which a failover changes a node's cluster without an edit of its configuration.

use crate::config::Config;
use crate::identity::files::{self, Checked};
use flotilla_types::ClusterId;
use serde::{Deserialize, Serialize};

pub(super) const FILE: &str = "site";

#[derive(Debug, Serialize, Deserialize)]
struct Site {
    /// The `cluster_id` of the configuration at the failover. If an operator sets a third one, the file has no effect.
    configured: ClusterId,
    cluster: ClusterId,
    join: Vec<String>,
}

/// `configured` is the configuration as the operator has written it.
pub(super) fn write(configured: &Config, cluster: ClusterId, join: Vec<String>) -> Result<(), String> {
    let site = Site { configured: configured.cluster_id, cluster, join };
    files::write_checked(&configured.data_dir.join(FILE), &site)
}

/// Overrides `cluster_id` and extends `join`. Without a readable file, the start reports the cluster that it finds.
pub(crate) fn apply(config: &mut Config) {
    let Ok(Checked::Valid(site)) = files::read_checked::<Site>(&config.data_dir.join(FILE)) else { return };
    if config.cluster_id.0.is_nil() || [site.configured, site.cluster].contains(&config.cluster_id) {
        config.cluster_id = site.cluster;
        let added: Vec<String> = site.join.into_iter().filter(|peer| !config.join.contains(peer)).collect();
        config.join.splice(..0, added);
    }
}
