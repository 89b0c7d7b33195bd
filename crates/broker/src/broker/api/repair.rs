//! Scrubs, and the progress that the server saves.

use crate::admin;
use crate::broker::Broker;
use crate::broker::needs::manage_cluster;
use crate::context::Context;
use crate::repair::{ScrubPage, ScrubProgress};
use flotilla_types::TopicName;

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

    /// The state of the periodic scrub.
    #[exempt("it concerns this node, not a caller")]
    pub fn scrub_progress(&self) -> ScrubProgress {
        *self.repairer.progress.lock()
    }

    /// Restores [`Broker::scrub_progress`] after a restart.
    #[exempt("it concerns this node, not a caller")]
    pub fn restore_scrub_progress(&self, progress: ScrubProgress) {
        *self.repairer.progress.lock() = progress;
    }
}
