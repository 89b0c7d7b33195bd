//! Reads and changes the record of a queue group in the controller. `sync` copies it to the partitions.

use super::edit::Edit;
use super::policy::PolicyDto;
use super::start::Start;
use crate::consent::Basis;
use crate::context::Context;
use crate::core::Core;
use crate::core::basis::is_outdated;
use crate::core::control::{self, ControllerLeader};
use crate::core::gather::NodeFailure;
use crate::core::reserve::Table;
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use crate::groups::NAME_CHECK_MAX;
use crate::groups::describe::GetGroup;
use crate::queue::QueueManager;
use crate::queue::delivery::filter::check_requested;
use crate::queue::types::classes::check_classes;
use crate::queue::types::error::Error;
use crate::queue::types::fields::PolicyField;
use crate::queue::types::names::{check_group, topic_of};
use flotilla_machine::controller::{self, Command, GroupRecord};
use flotilla_machine::queue::{Policy, Refusal, Setting};
use flotilla_types::api::QueueStart;
use flotilla_types::error::Describe;
use flotilla_types::{
    Failure, FeatureLevel, GroupId, LogIndex, Permission, Reason, Resource, TimestampMs, TopicId, TopicName,
};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(in crate::queue) struct Edited {
    pub record: GroupRecord,
    pub is_new: bool,
    pub start: Start,
}

declare_request! {
    /// Returns `false` if the stored record has another revision, or a basis is outdated.
    struct SetQueueGroup {
        group: GroupId,
        revision: LogIndex,
        definition: PolicyDto,
        topics: Vec<(TopicId, Option<TimestampMs>)>,
        detaching: BTreeSet<TopicId>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        bases: Vec<Basis>,
    }
    wire: Wire::new("SetQueueGroup", "Stored"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::Safe,
    handle: |request, core: &Core| -> bool {
        let SetQueueGroup { group, revision, definition, topics, detaching, bases } = request;
        let _guard = match core.guard_change(&bases).await {
            Err(error) if is_outdated(&error) => return Ok(false),
            guard => guard?,
        };
        let mut record = GroupRecord { revision, definition: definition.into(), detaching, ..GroupRecord::default() };
        record.topics.extend(topics);
        match core.command(Command::SetQueueGroup { group, record: Arc::new(record) }).await {
            Err(control::Error::Rules(refusal)) if *refusal == controller::Refusal::QueueGroupChanged => Ok(false),
            result => result.map(|_| true),
        }
    }
}

impl QueueManager {
    /// The topics of a group. Without a controller, they are those that this node knows, if it knows the group.
    #[crate::boxed]
    pub(in crate::queue) async fn find_topics(&self, group: &GroupId) -> Result<BTreeSet<TopicName>, Error> {
        let is_fresh = self.refresh_queue_records().await;
        let topics = self.topics_of(&self.queue_record(group));
        match topics.is_empty() {
            false => Ok(topics),
            true if is_fresh => Ok(self.topics_of(&self.survey_group(group).await?)),
            true => {
                Err(Error::Unavailable(format!("cannot look up queue group {group} without the controller")))
            }
        }
    }

    pub(crate) fn topics_of(&self, record: &GroupRecord) -> BTreeSet<TopicName> {
        self.topic_names(record.topics.keys().copied().collect())
    }

    /// Deleted topics are left out.
    pub(super) fn topic_names(&self, ids: Vec<TopicId>) -> BTreeSet<TopicName> {
        self.read_controller(|state| {
            ids.into_iter().filter_map(|id| Some(state.topic_by_id(id)?.0.clone())).collect()
        })
        .unwrap_or_default()
    }

    /// A group's record, including every acknowledged change. For a group without one, it is built from the partitions.
    #[crate::boxed]
    pub(in crate::queue) async fn current_record(&self, group: &GroupId) -> Result<GroupRecord, Error> {
        self.freshen().await?;
        match self.queue_record(group) {
            GroupRecord { revision: LogIndex(0), .. } => self.survey_group(group).await,
            record => Ok(record),
        }
    }

    /// Returns `false` if the record was changed since it was read, or a basis is outdated.
    pub(super) async fn store_record(
        &self,
        group: &GroupId,
        record: &GroupRecord,
        bases: Vec<Basis>,
    ) -> Result<bool, Error> {
        if *record == self.queue_record(group) {
            return Ok(true);
        }
        let request = SetQueueGroup {
            group: group.clone(),
            revision: record.revision,
            definition: (&record.definition).into(),
            topics: record.topics.clone().into_iter().collect(),
            detaching: record.detaching.clone(),
            bases,
        };
        Ok(self.core.call(request).await?)
    }

    /// Validates and stores a change. Returns `None` if the group does not exist, and the edit does not create it.
    #[crate::boxed]
    pub(in crate::queue) async fn edit_group(
        &self,
        context: &Context,
        group: &GroupId,
        edit: &Edit,
    ) -> Result<Option<Edited>, Error> {
        check_group(group)?;
        if edit.fields.is_none() {
            edit.policy.as_ref().map_or(Ok(()), Policy::check).map_err(Refusal::from)?;
        }
        let (mut attempted, start_after) = (None::<Edited>, self.start_time(edit)?);
        loop {
            let old = self.current_record(group).await?;
            let (mut record, is_new) = (old.clone(), old.topics.is_empty());
            if is_new {
                let Some(initial) = &edit.initial else { return Ok(None) };
                self.check_name(group).await?;
                record.definition = initial.clone();
                record.definition.settings.implicit = self.has_level(FeatureLevel::V0_5).then_some(true);
            } else if edit.must_be_undeclared && old.definition.settings.implicit.is_none() {
                // The response to the last attempt may have been lost.
                let is_stored =
                    |of: &Edited| GroupRecord { revision: old.revision, ..of.record.clone() } == old;
                if let Some(Edited { start, .. }) = attempted.filter(is_stored) {
                    return Ok(Some(Edited { record, is_new: true, start }));
                }
                let failure =
                    Failure::new(Reason::AlreadyExists, format!("queue group {group} already exists"));
                return Err(Error::remote(failure.with("resource", "queue group")));
            }
            self.check_implicit(group, edit, &old)?;
            self.apply_edit(context, group, (edit, start_after), &mut record)?;
            let start = self.plan_start(start_after, (&old, &record));
            let [current, new] = [&old, &record].map(|of| of.definition.settings.filter.as_deref());
            flotilla_filter::check_change(current, new).map_err(Error::remote)?;
            let sources = self.check_letter_queue(group, (&old, &record), edit.planned_topic.as_ref())?;
            if record.definition.depends_on_keys() && edit.start_after.is_none() {
                let checked =
                    if old.definition.depends_on_keys() { self.topics_of(&old) } else { BTreeSet::new() };
                for topic in self.topics_of(&record).difference(&checked) {
                    if edit.start != QueueStart::End || !start.topics.contains(topic) {
                        self.check_stored_keys(group, topic, None).await.map_err(Error::remote)?;
                    }
                }
            }
            let late = start.after.map(|_| start.topics.clone()).unwrap_or_default();
            let mut bases = self.check_letter_owner(group, (&old, &record), &late)?;
            if !is_new && edit.declares() {
                let named = edit.fields.as_deref().unwrap_or_default();
                bases
                    .extend(self.review_definition(context, group, (&old, &record.definition), named).await?);
                self.review_start(context, group, &start).await?;
            }
            if edit.is_dry_run(context) {
                return Ok(Some(Edited { record, is_new, start }));
            }
            for source in &sources {
                self.destination(source, group, &record.definition.policy).await?;
            }
            self.seek_to_start(group, &start, false).await?;
            attempted = Some(Edited { record: record.clone(), is_new, start });
            if record.detaching.iter().any(|topic| record.topics.contains_key(topic)) {
                self.finish_detach(group).await?;
                continue;
            }
            if self.store_record(group, &record, bases).await? {
                return Ok(attempted);
            }
        }
    }

    fn check_reserve(&self, group: &GroupId, topic: TopicId, is_new: bool) -> Result<(), Error> {
        let admitted = self.read_controller(|state| {
            let admit = |table: Table<'_>| table.admit(group.as_str(), &self.reserve());
            admit(Table::queue_groups_of(state, topic))?;
            if is_new { admit(Table::queue_groups(state)) } else { Ok(()) }
        });
        admitted.unwrap_or(Ok(())).map_err(Error::remote)
    }

    fn apply_edit(
        &self,
        context: &Context,
        group: &GroupId,
        (edit, start_after): (&Edit, Option<TimestampMs>),
        record: &mut GroupRecord,
    ) -> Result<(), Error> {
        let levels = edit.changes.iter().map(Setting::level);
        levels.max().map_or(Ok(()), |level| self.require_level(level)).map_err(Error::remote)?;
        for topic in &edit.topics {
            let id = self.topic_route(topic)?.id;
            if !record.topics.contains_key(&id) {
                self.check_reserve(group, id, record.topics.is_empty())?;
            }
            record.topics.entry(id).or_insert(start_after);
        }
        if edit.planned_topic.is_some() {
            self.check_reserve(group, TopicId(0), record.topics.is_empty())?;
        } else if record.topics.is_empty() {
            return Err(Error::invalid("group.topics", "", "the topics in which to create the group"));
        }
        let (mut topics, definition) = (self.topics_of(record), &mut record.definition);
        edit.merge(definition)?;
        if let Some(planned) = &edit.planned_topic {
            if planned.config.is_compacted() && definition.settings.holds_retention() {
                return Err(Error::Compacted(planned.name.clone()));
            }
            topics.insert(planned.name.clone());
        }
        check_classes(&definition.policy, &definition.settings)?;
        check_requested(group, &definition.settings, edit.expected_filter.as_ref())?;
        if edit.sets(PolicyField::DeadLetterTopic) && definition.policy.dead_letter_topic.is_some() {
            // The caller chooses where copies of their records are stored.
            let needs = topics.iter().map(|topic| (Permission::Read, Resource::topic(topic.as_str())));
            self.permit(context, needs)?;
        }
        let letters = definition.policy.dead_letter_topic.as_ref();
        if let Some(letters) = letters.filter(|_| edit.declares() && !edit.topics.is_empty()) {
            // The dead letters of the added topics are written there too.
            self.permit(context, [(Permission::Write, Resource::topic(letters.as_str()))])?;
        }
        for topic in &topics {
            if definition.settings.holds_retention() {
                self.check_uncompacted(topic)?;
            }
            if definition.stores_dead_letters() && edit.declares() {
                self.check_uncompacted(&topic_of(&definition.policy, topic, group))?;
            }
        }
        Ok(())
    }

    /// Removes a group from topics, and deletes it with its last one.
    #[crate::boxed]
    pub(in crate::queue) async fn detach(
        &self,
        group: &GroupId,
        topics: BTreeSet<TopicName>,
    ) -> Result<(), Error> {
        loop {
            let (mut record, routes) = (self.current_record(group).await?, self.routes());
            for topic in topics.iter().filter_map(|name| routes.topics.get(name)) {
                record.topics.remove(&topic.id);
                record.detaching.insert(topic.id);
            }
            if self.store_record(group, &record, Vec::new()).await? {
                // The deletion completes by itself. A client that retried it could delete a new group of this name.
                let finished = self.finish_detach(group).await;
                return finished.map_err(|error| Error::remote(error.describe().outcome_unknown()));
            }
        }
    }

    /// A topic stays in the record until none of its partitions has the group, because those would register it again.
    #[crate::boxed]
    pub(super) async fn finish_detach(&self, group: &GroupId) -> Result<(), Error> {
        loop {
            self.freshen().await?;
            let mut record = self.queue_record(group);
            if record.detaching.is_empty() {
                return Ok(());
            }
            self.sync_topics(group, std::mem::take(&mut record.detaching).into_iter().collect()).await?;
            self.store_record(group, &record, Vec::new()).await?;
        }
    }

    /// Rejects a new queue group's name if it belongs to a consumer group.
    pub(in crate::queue) async fn check_name(&self, group: &GroupId) -> Result<(), Error> {
        let get = self.groups.call(GetGroup { group: group.clone() });
        match tokio::time::timeout(NAME_CHECK_MAX, get).await {
            Ok(Ok(_)) => Err(Error::OtherType(group.clone())),
            Ok(Err(_)) => Ok(()),
            Err(_) => {
                let routes = self.routes();
                let silent = routes.nodes.keys().map(|node| (*node, NodeFailure::NoResponse)).collect();
                match routes.coordinator_of(group).and_then(|placed| self.silent_leader(placed, &silent)) {
                    Some(node) => Err(Error::Unavailable(format!(
                        "node {node} has not reported whether it has a consumer group of this name"
                    ))),
                    None => Ok(()),
                }
            }
        }
    }
}
