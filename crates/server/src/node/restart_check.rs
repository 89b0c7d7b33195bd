//! Checks whether the node could restart with its current files, so that a bad change is found before it causes an outage.

use super::blocking::blocking;
use super::join;
use crate::config::{Config, LoadError};
use crate::shutdown::{Phase, Phases};
use flotilla_broker::Broker;
use flotilla_broker::store::Identity;
use flotilla_tls::NodeTls;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(10);
/// A new problem must last this long, because related files are replaced one after the other.
const CONFIRMATION: Duration = Duration::from_secs(1);
/// The settings that name TLS files, or the addresses that they must cover.
const TLS_SETTINGS: [&str; 5] = ["tls.", "kafka.", "advertise.", "listen.", "initial_nodes"];

/// Reads and validates the settings and their files, as a start does.
pub type ReadConfig = Arc<dyn Fn() -> Result<Config, LoadError> + Send + Sync>;

pub(super) struct RestartCheck {
    /// The settings with which the process started.
    pub running: Config,
    pub read: ReadConfig,
    pub tls: Vec<Arc<NodeTls>>,
}

impl RestartCheck {
    /// Keeps the health check `restart` up to date until the node drains.
    pub async fn run(self, broker: Arc<Broker>, phases: Phases) {
        let check = Arc::new(self);
        let problem = || {
            let check = Arc::clone(&check);
            blocking(move || check.problem())
        };
        let checks = async {
            let mut reported = None;
            loop {
                let mut found = problem().await;
                if found.is_some() && found != reported {
                    tokio::time::sleep(CONFIRMATION).await;
                    found = problem().await;
                }
                match &found {
                    _ if found == reported => {}
                    Some(why) => tracing::error!(why, "the node could not restart with its current files"),
                    None => tracing::info!("the node's files are valid again"),
                }
                broker.set_restart_error(found.clone());
                reported = found;
                tokio::time::sleep(INTERVAL).await;
            }
        };
        tokio::select! {
            () = checks => {}
            () = phases.reached(Phase::Draining) => {}
        }
    }

    /// Blocks.
    pub fn problem(&self) -> Option<String> {
        match (self.read)() {
            Ok(wanted) => self
                .rejected_certificate(&wanted)
                .or_else(|| wanted.port_conflict())
                .or_else(|| wanted.abandoned_port(&self.running))
                .or_else(|| self.missing_store(&wanted))
                .or_else(|| wrong_identity(wanted)),
            Err(error) => Some(error.to_string()),
        }
    }

    /// A start would fail, or abandon the node's data and heal.
    fn missing_store(&self, wanted: &Config) -> Option<String> {
        let (current, new) = (&self.running.data_dir, &wanted.data_dir);
        (new != current && Identity::read(new).is_none()).then(|| {
            format!(
                "data_dir is {}, but the node's data is in {}; restore the setting, or move the data while the node is stopped",
                new.display(),
                current.display()
            )
        })
    }

    /// A start would accept some files that a reload rejects, but other nodes or clients could then not connect. If the
    /// settings have changed too, the restart is what completes the change.
    fn rejected_certificate(&self, wanted: &Config) -> Option<String> {
        let error = self.tls.iter().find_map(|tls| tls.reload_error())?;
        let changed = self.running.differing_keys(wanted);
        let is_replaced = changed.iter().any(|key| TLS_SETTINGS.iter().any(|prefix| key.starts_with(prefix)));
        (!is_replaced).then(|| error.to_string())
    }
}

fn wrong_identity(mut wanted: Config) -> Option<String> {
    join::read_ids(&mut wanted);
    let Identity { cluster, node, .. } = Identity::read(&wanted.data_dir)?;
    let Config { cluster_id, node_id, data_dir, .. } = wanted;
    ((cluster, node) != (cluster_id, node_id)).then(|| {
        format!(
            "node_id is {node_id} and cluster_id is {cluster_id}, but {} belongs to node {node} of cluster {cluster}; \
             correct these settings",
            data_dir.display()
        )
    })
}
