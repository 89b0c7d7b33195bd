//! Changes the optional settings of a queue group in all its partitions.

use super::QueueManager;
use super::classes::check_classes;
use super::error::Error;
use super::groups::QueueGroup;
use super::policy::{SettingDto, from_dtos, to_dtos};
use super::routing::PartitionLeader;
use crate::context::Context;
use crate::forward::{RequestError, Retry, Wire, declare_request};
use flotilla_filter::Filter;
use flotilla_machine::queue::{Command, Refusal, Setting};
use flotilla_types::{GroupId, ShardId};

declare_request! {
    struct UpdateSettings { group: GroupId, shard: ShardId, changes: Vec<SettingDto> }
    wire: Wire::queue("UpdateSettings", "Done"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> () { queues.update_settings_here(request).await }
}

impl QueueManager {
    /// Returns the updated group, or `None` if there is no such queue group. If a partition fails, the others are still
    /// updated, and the request can be repeated.
    pub async fn update_queue_settings(
        &self,
        context: &Context,
        group: &GroupId,
        changes: Vec<Setting>,
    ) -> Result<Option<QueueGroup>, Error> {
        let Some(found) = self.get_queue_group(context, group).await? else { return Ok(None) };
        self.check_settings(&changes)?;
        check_classes(&found.policy, &found.settings.clone().with(&changes))?;
        let shards = self.shards_of(found.partitions.into_iter().map(|partition| partition.topic))?;
        self.send_settings(group, &shards, &changes).await?;
        tracing::info!(%group, ?changes, client = %context.client, "group updated");
        self.get_queue_group(context, group).await
    }

    /// Like `update_queue_settings`, for the filter alone.
    pub async fn set_queue_filter(
        &self,
        context: &Context,
        group: &GroupId,
        filter: Option<Filter>,
    ) -> Result<Option<QueueGroup>, Error> {
        let change = Setting::Filter(filter.map(|filter| filter.as_str().to_owned()));
        self.update_queue_settings(context, group, vec![change]).await
    }

    /// Like `update_queue_settings`, but fails if there is no such queue group.
    pub async fn change_queue_settings(
        &self,
        context: &Context,
        group: &GroupId,
        changes: Vec<Setting>,
    ) -> Result<QueueGroup, Error> {
        if let Some(updated) = self.update_queue_settings(context, group, changes).await? {
            return Ok(updated);
        }
        self.check_name(group).await?;
        Err(Refusal::UnknownGroup(group.clone()).into())
    }

    /// Fails unless every node supports these settings.
    pub(super) fn check_settings(&self, changes: &[Setting]) -> Result<(), Error> {
        let Some(level) = changes.iter().map(Setting::level).max() else { return Ok(()) };
        self.require_level(level).map_err(Error::remote)
    }

    pub(super) async fn send_settings(
        &self,
        group: &GroupId,
        shards: &[ShardId],
        changes: &[Setting],
    ) -> Result<(), Error> {
        if changes.is_empty() {
            return Ok(());
        }
        self.call_all(shards, |shard| UpdateSettings {
            group: group.clone(),
            shard,
            changes: to_dtos(changes),
        })
        .await
    }

    async fn update_settings_here(&self, request: UpdateSettings) -> Result<(), Error> {
        let UpdateSettings { group, shard: id, changes } = request;
        let (_, shard) = self.led_place(id)?;
        self.ensure_group(id, &group, true).await?;
        let command =
            Command::Update { group: group.clone(), changes: from_dtos(&changes), now: self.clock.wall() };
        self.configure_queue(&shard, command).await?;
        match self.local.current(id, &group) {
            Some(queue) => queue.adopt_settings().await,
            None => Ok(()),
        }
    }
}
