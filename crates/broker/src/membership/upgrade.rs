//! Rolling upgrades: raises the cluster's feature level, automatically or on request, or holds it.
//!
//! Every node observes the handshakes of its peers and measures how long all have supported a higher level, so the
//! delay survives a change of the controller's leader. Only that leader proposes. The level is a feature of the
//! controller, and the hold is a setting.

mod status;

pub use status::{FeatureUpdate, Features, UpgradeState};

use super::MembershipManager;
use crate::context::Context;
use crate::core::control::{ControllerLeader, Error, Version, read_state};
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use flotilla_machine::controller::{CLUSTER_FEATURE, Command};
use flotilla_types::error::Describe;
use flotilla_types::{FeatureLevel, Monotonic, ShardId};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// Setting with the level at which the cluster is held. It has no effect at any other level.
const HOLD: &str = "upgrade.hold";
/// Interval between two checks of the peers' levels.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The state of an upgrade on this node.
#[derive(Debug, Default)]
pub(super) struct Upgrade {
    /// The higher level that all nodes support, and since when they have done so without interruption.
    ready: Mutex<Option<(FeatureLevel, Monotonic)>>,
    /// Serializes decisions on the controller's leader, so that the level does not rise after an acknowledged hold.
    decision: tokio::sync::Mutex<()>,
}

declare_request! {
    type FeatureUpdate;
    wire: Wire::new("UpdateFeatures", "Done"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |update, manager: &MembershipManager| -> Version { manager.update_features_here(update).await }
}

impl MembershipManager {
    pub async fn get_features(&self, _context: &Context) -> Result<Features, Error> {
        self.core.counted(self.core.freshen().await.and_then(|()| self.features()))
    }

    pub async fn update_features(&self, context: &Context, update: FeatureUpdate) -> Result<Features, Error> {
        self.core.counted(self.try_update_features(context, update).await)
    }

    async fn try_update_features(&self, context: &Context, update: FeatureUpdate) -> Result<Features, Error> {
        self.core.freshen().await?;
        let version = self.call(update.clone()).await?.version;
        tracing::info!(%update, client = %context.client, "feature level request committed");
        // The other nodes raise their disk format when they reconnect.
        if self.core.spread(version).await.contains(&self.core.info.id) {
            self.core.freshen().await?;
        }
        self.features()
    }

    /// The levels as this node sees them now.
    pub(crate) fn features(&self) -> Result<Features, Error> {
        let host = &self.core.serving().map_err(Error::quarantined)?.host;
        let (nodes, hold) = self.core.read_controller(|controller| {
            let nodes = controller.nodes().iter().filter(|(_, node)| !node.retired);
            (nodes.map(|(id, _)| *id).collect::<Vec<_>>(), controller.settings().get(HOLD).cloned())
        })?;
        let level = host.level();
        let mut features = Features {
            level,
            held: hold == Some(level.to_string()),
            finalize_in: None,
            nodes: nodes.into_iter().map(|node| host.support(node)).collect(),
        };
        let now = self.core.clock.monotonic();
        let mut ready = self.upgrade.ready.lock();
        *ready = features.common_level().filter(|common| *common > level).map(|common| match *ready {
            Some((before, since)) if before == common => (common, since),
            _ => (common, now),
        });
        let left = ready.map(|(_, since)| self.core.config.finalize_delay.saturating_sub(now.since(since)));
        features.finalize_in = left.filter(|_| !features.held);
        Ok(features)
    }

    /// Handles a request on the controller's leader.
    async fn update_features_here(&self, update: FeatureUpdate) -> Result<Version, Error> {
        let _decision = self.upgrade.decision.lock().await;
        self.core.version_here().await?;
        match update {
            // Repeats if an earlier proposal with an unknown outcome raised the level meanwhile.
            FeatureUpdate::Hold => loop {
                let features = self.features()?;
                if features.held {
                    break;
                }
                self.set(HOLD, Some(features.level.to_string())).await?;
            },
            FeatureUpdate::Finalize { without } => {
                let features = self.features()?;
                self.raise(&features, features.finalize_level(&without)?, "request").await?;
                self.set(HOLD, None).await?;
            }
        }
        Ok(self.core.done())
    }

    /// Gives a new cluster the newest level. It does not wait for missing nodes, which then need a build with that level.
    pub(crate) async fn initialize_level(&self) -> Result<(), Error> {
        let _decision = self.upgrade.decision.lock().await;
        // Read from the leader's own state: after a restart, its routes may still show an empty cluster.
        let is_new =
            read_state(&*self.core.controller()?, |controller| controller.coordinators().is_empty())?;
        let features = self.features()?;
        if !is_new || features.held {
            return Ok(());
        }
        self.raise(&features, features.initial_level(), "new cluster").await
    }

    /// Runs on every node: updates the metrics and, on the controller's leader, raises the level when that is due.
    pub(crate) async fn run_upgrades(self: Arc<Self>) {
        loop {
            if let Ok(features) = self.features() {
                self.record(&features);
                if self.core.led(ShardId::CONTROLLER).is_some()
                    && features.finalize_in == Some(Duration::ZERO)
                    && let Err(error) = self.finalize_if_due().await
                {
                    tracing::warn!(error = %error.describe(), "feature level not raised yet");
                }
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    async fn finalize_if_due(&self) -> Result<(), Error> {
        let _decision = self.upgrade.decision.lock().await;
        // A deposed leader may not have seen a hold.
        self.core.version_here().await?;
        let features = self.features()?;
        let due = features.common_level().filter(|_| features.finalize_in == Some(Duration::ZERO));
        let Some(level) = due else { return Ok(()) };
        self.raise(&features, level, "delay elapsed").await
    }

    async fn raise(&self, features: &Features, level: FeatureLevel, cause: &str) -> Result<(), Error> {
        if level > features.level {
            self.core
                .command(Command::SetFeature { name: CLUSTER_FEATURE.to_owned(), level: level.get() })
                .await?;
            tracing::info!(from = %features.level, to = %level, cause, "upgrade finalized");
        }
        Ok(())
    }

    async fn set(&self, name: &str, value: Option<String>) -> Result<(), Error> {
        if value.is_some() || self.is_set(name) {
            self.core.command(Command::SetSetting { name: name.to_owned(), value }).await?;
        }
        Ok(())
    }

    fn is_set(&self, name: &str) -> bool {
        self.core.read_controller(|controller| controller.settings().contains_key(name)).unwrap_or(false)
    }

    fn record(&self, features: &Features) {
        let Ok(serving) = self.core.serving() else { return };
        self.core.metrics.feature_level.set(features.level.get().into());
        self.core.metrics.feature_level_supported.set(serving.store.level().supported().max.get().into());
        self.core.metrics.feature_level_held.set(features.held.into());
        self.core.metrics.outdated_nodes.set(features.outdated().count() as i64);
    }
}

#[cfg(test)]
mod tests;
