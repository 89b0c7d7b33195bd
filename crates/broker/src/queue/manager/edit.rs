//! A change of a queue group, and how it is merged with the stored definition.

use super::implicit::Joiner;
use crate::admin::CreateTopic;
use crate::context::Context;
use crate::queue::types::error::Error;
use crate::queue::types::fields::PolicyField;
use flotilla_filter::Filter;
use flotilla_machine::queue::{Definition, Policy, Refusal, Setting};
use flotilla_types::api::QueueStart;
use flotilla_types::sqs::SqsAttributes;
use flotilla_types::{TimestampMs, TopicName};

#[derive(Clone, Debug, Default)]
pub(in crate::queue) struct Edit {
    /// The definition with which a missing group is created. `None` requires the group to exist.
    pub initial: Option<Definition>,
    /// Set if a client joins the group, instead of an operator changing it.
    pub joiner: Option<Joiner>,
    /// The filter that the group must have.
    pub expected_filter: Option<Filter>,
    /// The topics to add.
    pub topics: Vec<TopicName>,
    /// Where the group starts in the topics that are new to it.
    pub start: QueueStart,
    /// Replaces `start` for a share group, with the time until which it skips records.
    pub start_after: Option<TimestampMs>,
    /// A topic that is created before the group. The edit is then only checked.
    pub planned_topic: Option<CreateTopic>,
    pub policy: Option<Policy>,
    /// The fields of `policy` that the change names. `None` replaces the whole policy.
    pub fields: Option<Vec<PolicyField>>,
    pub changes: Vec<Setting>,
    pub sqs_attributes: Vec<(String, String)>,
    /// Refuses an existing group, unless a worker has created it.
    pub must_be_undeclared: bool,
    pub sets_pause: bool,
    pub paused_until: Option<TimestampMs>,
}

impl Edit {
    pub fn is_dry_run(&self, context: &Context) -> bool {
        self.planned_topic.is_some() || context.consent.is_dry_run()
    }

    /// Whether an operator states how the group works, unlike a worker that joins it or a pause.
    pub fn declares(&self) -> bool {
        self.policy.is_some() || !self.changes.is_empty()
    }

    pub fn sets(&self, field: PolicyField) -> bool {
        self.policy.is_some() && self.fields.as_ref().is_none_or(|fields| fields.contains(&field))
    }

    pub fn merge(&self, definition: &mut Definition) -> Result<(), Error> {
        if self.sets_pause {
            definition.paused_until = self.paused_until;
        }
        if let Some(policy) = &self.policy {
            for field in PolicyField::ALL.into_iter().filter(|field| self.sets(*field)) {
                field.copy(policy, &mut definition.policy);
            }
            definition.policy.check().map_err(Refusal::from)?;
        }
        let mut settings = std::mem::take(&mut definition.settings).with(&self.changes);
        for (name, value) in &self.sqs_attributes {
            let mut attributes = settings.sqs.unwrap_or_default();
            attributes
                .set(name, value)
                .map_err(|why| Error::invalid("sqs", name, format!("a valid attribute: {why}")))?;
            settings.sqs = (attributes != SqsAttributes::default()).then_some(attributes);
        }
        settings.implicit = settings.implicit.filter(|_| !self.declares());
        definition.settings = settings;
        Ok(())
    }
}
