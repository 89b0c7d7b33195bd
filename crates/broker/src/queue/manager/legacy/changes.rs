//! Changes a group without a record, one partition at a time. An interrupted change must be repeated.

use crate::forward::{RequestError, Retry, Wire, declare_request};
use crate::queue::delivery::filter::check_requested;
use crate::queue::manager::edit::Edit;
use crate::queue::manager::policy::PolicyDto;
use crate::queue::manager::routing::PartitionLeader;
use crate::queue::partition::{configure, read_queue};
use crate::queue::{Error, LETTERS_GROUP, QueueManager};
use flotilla_filter::Filter;
use flotilla_machine::controller::GroupRecord;
use flotilla_machine::queue::{Command, Policy, Refusal, Setting};
use flotilla_raft::Shard;
use flotilla_types::{FeatureLevel, GroupId, ShardId, TimestampMs, TopicName};
use std::collections::BTreeSet;

declare_request! {
    struct Configure { group: GroupId, shard: ShardId, policy: PolicyDto }
    wire: Wire::queue("Configure", "Done"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> () {
        queues.configure_here(request.shard, request.group, request.policy).await
    }
}

declare_request! {
    struct DeleteQueue { group: GroupId, shard: ShardId }
    wire: Wire::queue("Delete", "Done"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |request, queues: &QueueManager| -> () {
        queues.delete_queue_here(request.shard, request.group).await
    }
}

declare_request! {
    struct UpdateSettings { group: GroupId, shard: ShardId, changes: Vec<Setting> }
    wire: Wire::queue("UpdateSettings", "Done"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |UpdateSettings { group, shard, changes }, queues: &QueueManager| -> () {
        let command = Command::Update { group: group.clone(), changes, now: queues.clock.wall() };
        queues.change_here(shard, &group, command).await
    }
}

declare_request! {
    /// `None` resumes the group.
    struct Pause { group: GroupId, shard: ShardId, until: Option<TimestampMs> }
    wire: Wire::queue("Pause", "Done"),
    leader: PartitionLeader = |request| PartitionLeader(request.shard),
    retry: |_| Retry::Never,
    handle: |Pause { group, shard, until }, queues: &QueueManager| -> () {
        let command = Command::Pause { group: group.clone(), until, now: queues.clock.wall() };
        queues.change_here(shard, &group, command).await
    }
}

impl QueueManager {
    pub(in crate::queue) async fn edit_partitions(
        &self,
        group: &GroupId,
        edit: &Edit,
        record: &GroupRecord,
        is_new: bool,
    ) -> Result<(), Error> {
        let shards = self.shards_of(self.topics_of(record).into_iter())?;
        if is_new || edit.policy.is_some() {
            let mut policy = PolicyDto::from(&record.definition);
            policy.settings.extend(edit.start_after.map(Some).map(Setting::StartAfter));
            self.call_all(&shards, |shard| Configure { group: group.clone(), shard, policy: policy.clone() })
                .await?;
        }
        if !edit.changes.is_empty() {
            self.call_all(&shards, |shard| UpdateSettings {
                group: group.clone(),
                shard,
                changes: edit.changes.clone(),
            })
            .await?;
        }
        if edit.sets_pause {
            self.call_all(&shards, |shard| Pause { group: group.clone(), shard, until: edit.paused_until })
                .await?;
        }
        Ok(())
    }

    pub(in crate::queue) async fn delete_in_partitions(
        &self,
        group: &GroupId,
        topics: BTreeSet<TopicName>,
    ) -> Result<(), Error> {
        let shards = self.shards_of(topics.into_iter())?;
        self.call_all(&shards, |shard| DeleteQueue { group: group.clone(), shard }).await
    }

    /// Creates a group in one partition, with the definition that it has elsewhere. Returns whether it existed nowhere.
    /// The internal group of a dead-letter topic is created in this way at every feature level.
    #[crate::boxed]
    pub(in crate::queue) async fn create_unregistered(
        &self,
        shard: ShardId,
        group: &GroupId,
        must_exist: bool,
        filter: Option<&Filter>,
    ) -> Result<bool, Error> {
        let (place, led) = self.led_place(shard)?;
        let is_there = || read_queue(&led, group, |_| ()).is_some();
        self.check_uncompacted(&place.topic)?;
        let is_own = group.as_str() == LETTERS_GROUP;
        let mut policy = if is_own { None } else { self.policy_elsewhere(group).await? };
        // If a policy was set here in the meantime, it is newer than the one just read.
        if is_there() {
            return Ok(false);
        }
        let is_new = policy.is_none();
        if is_new && must_exist {
            self.confirmed_place(shard).await?;
            return Err(Refusal::UnknownGroup(group.clone()).into());
        }
        if let Some(existing) = &policy {
            check_requested(group, &existing.settings(), filter)?;
        } else if let Some(filter) = filter {
            let settings = [Setting::Filter(Some(filter.as_str().to_owned()))];
            self.require_level(FeatureLevel::FILTERS).map_err(Error::remote)?;
            policy.insert(PolicyDto::from(&Policy::default())).settings = settings.to_vec();
        }
        self.forget_deleted(&(shard, group.clone())).await;
        let now = self.clock.wall();
        let creation = match &policy {
            Some(dto) => self.creation(&led, group, dto).await?,
            None => None,
        };
        let command = creation.unwrap_or_else(|| Command::Configure {
            group: group.clone(),
            policy: policy.map(Policy::from),
            now,
        });
        configure(&self.core, &led, command).await?;
        Ok(is_new)
    }

    async fn change_here(&self, id: ShardId, group: &GroupId, command: Command) -> Result<(), Error> {
        let (_, shard) = self.led_place(id)?;
        self.ensure_group(id, group, true).await?;
        configure(&self.core, &shard, command).await?;
        self.adopt_definition(id, group).await
    }

    async fn configure_here(&self, id: ShardId, group: GroupId, policy: PolicyDto) -> Result<(), Error> {
        let (place, shard) = self.led_place(id)?;
        self.check_uncompacted(&place.topic)?;
        let (creation, policy) = (self.creation(&shard, &group, &policy).await?, Policy::from(policy));
        self.forget_deleted(&(id, group.clone())).await;
        if let Some(creation) = creation {
            configure(&self.core, &shard, creation).await?;
        }
        let command =
            Command::Configure { group: group.clone(), policy: Some(policy), now: self.clock.wall() };
        configure(&self.core, &shard, command).await?;
        self.adopt_definition(id, &group).await
    }

    /// The command that creates a group with its pause and settings. `None` if it has neither.
    async fn creation(
        &self,
        shard: &Shard,
        group: &GroupId,
        dto: &PolicyDto,
    ) -> Result<Option<Command>, Error> {
        let (group, policy, settings) = (group.clone(), Policy::from(dto.clone()), dto.settings());
        let (paused_until, now) = (dto.paused_until, self.clock.wall());
        if settings.is_empty() {
            return Ok(paused_until.map(|until| Command::CreatePaused { group, policy, until, now }));
        }
        let Some(time) = settings.start_after else {
            return Ok(Some(Command::Create { group, settings, policy, paused_until, now }));
        };
        let start = self.start_offset(shard, &group, time).await?;
        Ok(Some(Command::CreateAt { group, settings, policy, paused_until, start, now }))
    }
}
