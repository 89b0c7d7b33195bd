//! Scrubs, and the progress that the server saves.

use crate::admin;
use crate::broker::Broker;
use crate::broker::needs::manage_cluster;
use crate::context::Context;
use crate::repair::{ScrubPage, ScrubProgress};
use flotilla_types::{FeatureLevel, TopicName};

#[crate::operations]
impl Broker {
    /// Scrubs the replicas of a topic, or all replicas, for about a second. Pass the returned token to continue.
    #[gate(needs = manage_cluster(), audit, about = topic.map_or("all shards", TopicName::as_str))]
    pub async fn scrub(
        &self,
        context: &Context,
        topic: Option<&TopicName>,
        page_token: &str,
    ) -> Result<ScrubPage, admin::Error> {
        if !page_token.is_empty() {
            audit.skip();
        }
        self.core.counted(self.repairer.scrub(topic, page_token).await)
    }

    /// The state of the periodic scrub. `None` while a rollback to a build that does not know its file is possible.
    #[exempt("it concerns this node, not a caller")]
    pub fn scrub_progress(&self) -> Option<ScrubProgress> {
        self.core.require_level(FeatureLevel::NODES).ok()?;
        Some(*self.repairer.progress.lock())
    }

    /// Restores [`Broker::scrub_progress`] after a restart.
    #[exempt("it concerns this node, not a caller")]
    pub fn restore_scrub_progress(&self, progress: ScrubProgress) {
        *self.repairer.progress.lock() = progress;
    }
}
