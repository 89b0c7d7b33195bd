//! Scrubs, and the progress that the server saves.

use crate::admin;
use crate::broker::Broker;
use crate::broker::audit;
use crate::broker::needs::cluster;
use crate::context::Context;
use crate::repair::{ScrubPage, ScrubProgress};
use flotilla_types::{FeatureLevel, Operation, TopicName};

impl Broker {
    /// Scrubs the replicas of a topic, or all replicas, for about a second. Pass the returned token to continue.
    #[crate::boxed]
    pub async fn scrub(
        &self,
        context: &Context,
        topic: Option<&TopicName>,
        page_token: &str,
    ) -> Result<ScrubPage, admin::Error> {
        let needs = || [cluster(Operation::Alter)];
        let permitted = self.core.permit(context, needs());
        let result = match permitted {
            Ok(()) => self.core.counted(self.repairer.scrub(topic, page_token).await),
            Err(denied) => Err(denied.into()),
        };
        // A scrub takes many calls, so only its start and failures are logged.
        if (page_token.is_empty() || result.is_err())
            && let Some(entry) = audit::Entry::new(context, "scrub", needs())
        {
            entry.about(topic.map_or("all shards", TopicName::as_str)).log(context, result.as_ref().err());
        }
        result
    }

    /// The state of the periodic scrub. `None` while a rollback to a build that does not know its file is possible.
    pub fn scrub_progress(&self) -> Option<ScrubProgress> {
        self.core.require_level(FeatureLevel::NODES).ok()?;
        Some(*self.repairer.progress.lock())
    }

    /// Restores [`Broker::scrub_progress`] after a restart.
    pub fn restore_scrub_progress(&self, progress: ScrubProgress) {
        *self.repairer.progress.lock() = progress;
    }
}
