//! Updates of a topic that depend on its current labels. A compare-and-set prevents lost updates.

use super::controller::{Constraint, TopicResponse, UpdateTopicRequest};
use super::{Admin, Error, Topic, UpdateTopic, compaction, dead_letters, mask, validate};
use crate::context::Context;
use crate::core::basis::is_outdated;
use crate::core::control::{ControllerLeader, find_topic};
use crate::forward::{Retry, Wire, declare_request};
use crate::routes::TopicRoute;
use flotilla_types::error::Describe;
use flotilla_types::{Reason, TopicName};
use std::collections::BTreeMap;

/// Each conflict means that another update succeeded, so this many concurrent edits all complete.
const ATTEMPTS_MAX: usize = 64;

declare_request! {
    /// Applies `update` if the topic still has `labels`.
    struct UpdateTopicIf { update: UpdateTopicRequest, labels: BTreeMap<String, String> }
    wire: Wire::new("UpdateTopicIf", "Topic"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |request| if request.update.validate_only { Retry::Safe } else { Retry::InDoubt },
    handle: |request, admin: &Admin| -> TopicResponse {
        let UpdateTopicIf { update, labels } = request;
        admin.update_here(update, Some(Constraint::Labels(&labels))).await
    }
}

impl Admin {
    /// Applies the update that `edit` computes from the current topic, and starts over after a conflict.
    pub(crate) async fn edit_topic(
        &self,
        context: &Context,
        name: &TopicName,
        edit: &(dyn Fn(&TopicRoute) -> Result<UpdateTopic, String> + Sync),
    ) -> Result<Topic, Error> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            self.freshen().await?;
            let routes = self.routes();
            let current = find_topic(&routes, name)?;
            let update = edit(current).map_err(Error::Refused)?;
            match self.try_update(context, update, Some(Constraint::Labels(&current.labels))).await {
                Err(error) if attempts < ATTEMPTS_MAX && is_conflict(&error) => {}
                result => return result,
            }
        }
    }

    /// Applies an update if the topic still has these labels. Returns `None` after a conflict.
    pub(crate) async fn update_topic_if(
        &self,
        context: &Context,
        update: UpdateTopic,
        labels: &BTreeMap<String, String>,
    ) -> Result<Option<Topic>, Error> {
        match self.try_update(context, update, Some(Constraint::Labels(labels))).await {
            Err(error) if is_conflict(&error) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Applies a client's update of labels. Its permissions depend on the labels that it replaces.
    pub(super) async fn replace_labels(
        &self,
        context: &Context,
        update: &UpdateTopic,
        constraint: Option<Constraint<'_>>,
    ) -> Result<Topic, Error> {
        validate::update(self, &update.with_all_labels(&BTreeMap::new()))?;
        let is_conditional = constraint.is_none();
        let mut attempts = 0;
        loop {
            attempts += 1;
            // The leader detects outdated labels, so an update of only those needs no current routes at first.
            let is_known =
                self.routes().topics.get(&update.name).is_some_and(|topic| Some(topic.id) == update.id);
            if attempts > 1 || !is_conditional || !is_known || update.fields != ["labels"] {
                self.freshen().await?;
            }
            let routes = self.routes();
            let current = find_topic(&routes, &update.name)?;
            let update =
                UpdateTopic { id: update.id.or(Some(current.id)), ..update.with_all_labels(&current.labels) };
            dead_letters::permit_labels(self, context, &update.name, &current.labels, &update.labels)?;
            // The leader omits this check for a conditional update.
            compaction::check_update(
                &update,
                &current.config,
                &mask::merge(&update, &current.config, &current.labels).0,
            )?;
            let unchanged = is_conditional.then_some(Constraint::Labels(&current.labels));
            match self.try_update(context, update, constraint.or(unchanged)).await {
                Err(error) if attempts < ATTEMPTS_MAX && is_conflict(&error) => {}
                result => return result,
            }
        }
    }
}

fn is_conflict(error: &Error) -> bool {
    let failure = error.describe();
    failure.reason == Reason::Overloaded && !failure.outcome_unknown && !is_outdated(error)
}
