//! Manual compaction, and the check that compaction removes no record that a queue group needs.

use crate::admin::{self, CreateTopic, UpdateTopic};
use crate::broker::Broker;
use crate::broker::needs::manage_topic;
use crate::compaction::CompactionPage;
use crate::context::Context;
use crate::core::control::find_topic;
use flotilla_types::TopicName;

#[crate::operations]
impl Broker {
    /// Starts a compaction pass on each partition. To wait for them, pass the returned token until it is empty.
    #[gate(needs = manage_topic(name), audit)]
    pub async fn compact_topic(
        &self,
        context: &Context,
        name: &TopicName,
        page_token: &str,
    ) -> Result<CompactionPage, admin::Error> {
        if !page_token.is_empty() {
            audit.skip();
        }
        self.core.counted(self.compactor.compact(name, page_token).await)
    }

    /// A queue group may have a dead-letter topic that does not exist yet.
    pub(super) async fn check_compacted_create(&self, create: &CreateTopic) -> Result<(), admin::Error> {
        if !create.config.is_compacted() || self.core.routes().topics.contains_key(&create.name) {
            return Ok(());
        }
        self.check_compactable(&create.name).await
    }

    pub(super) async fn check_compacted_update(&self, update: &UpdateTopic) -> Result<(), admin::Error> {
        if !update.selected_settings().is_compacted() {
            return Ok(());
        }
        let routes = self.current_routes().await?;
        if find_topic(&routes, &update.name)?.config.is_compacted() {
            return Ok(());
        }
        self.check_compactable(&update.name).await
    }

    async fn check_compactable(&self, name: &TopicName) -> Result<(), admin::Error> {
        match self.monitor.compaction_conflict(name).await? {
            Some(conflict) => {
                Err(admin::Error::Refused(format!("topic {name} cannot be compacted: {conflict}")))
            }
            None => Ok(()),
        }
    }
}
