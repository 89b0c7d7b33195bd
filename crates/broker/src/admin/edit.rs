//! Updates of a topic that depend on its current labels. A compare-and-set prevents lost updates.

use super::controller::{Constraint, TopicResponse, UpdateTopicRequest};
use super::{Admin, Error, Topic, UpdateTopic};
use crate::context::Context;
use crate::core::control::{ControllerLeader, find_topic};
use crate::forward::{Retry, Wire, declare_request};
use crate::routes::TopicRoute;
use flotilla_types::error::Describe;
use flotilla_types::{Reason, TopicName};
use std::collections::BTreeMap;

/// Each conflict means that another update succeeded, so this many concurrent edits all complete.
const ATTEMPTS_MAX: usize = 64;

declare_request! {
    /// Applies `update` if the topic still has `labels`. It is a separate request because an older leader would ignore a
    /// new field.
    struct UpdateTopicIf { update: UpdateTopicRequest, labels: BTreeMap<String, String> }
    wire: Wire::new("UpdateTopicIf", "Topic"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |request| if request.update.validate_only { Retry::Safe } else { Retry::InDoubt },
    handle: |request, admin: &Admin| -> TopicResponse {
        let UpdateTopicIf { update, labels } = request;
        admin.update_here(&update.into_update(), Some(Constraint::Labels(&labels))).await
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
}

fn is_conflict(error: &Error) -> bool {
    let failure = error.describe();
    failure.reason == Reason::Overloaded && !failure.outcome_unknown
}
