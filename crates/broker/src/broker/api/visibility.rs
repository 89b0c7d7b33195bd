//! Removes from responses what the caller may not see.
//!
//! Every native operation includes `DescribeConfigs`, so the rules that depend on it affect only Kafka's operations.

use crate::access::Denied;
use crate::admin::Topic;
use crate::broker::Broker;
use crate::broker::needs::group;
use crate::context::Context;
use crate::queue::{ListedQueue, QueueGroup};
use crate::routes::TopicRoute;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{GroupId, Permission, Resource, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Broker {
    pub(super) fn visible_topic(&self, context: &Context, topic: Topic) -> Topic {
        match self.reduced_settings(context, &topic.name, &topic.config) {
            Some(config) => Topic { config, labels: BTreeMap::new(), ..topic },
            None => topic,
        }
    }

    pub(super) fn visible_route(&self, context: &Context, route: &Arc<TopicRoute>) -> Arc<TopicRoute> {
        let Some(config) = self.reduced_settings(context, &route.name, &route.config) else {
            return Arc::clone(route);
        };
        let mut resolved = config.resolved();
        // It explains the gaps between offsets, and a fetch reports it too.
        resolved.cleanup = route.resolved.cleanup;
        Arc::new(TopicRoute {
            config,
            resolved,
            labels: BTreeMap::new(),
            kafka: Default::default(),
            ..TopicRoute::clone(route)
        })
    }

    /// `None` if the caller sees all settings. Producers and consumers need those of the schema to encode records.
    fn reduced_settings(
        &self,
        context: &Context,
        name: &TopicName,
        config: &TopicSettings,
    ) -> Option<TopicSettings> {
        let may = |permission| self.core.may(context, permission, &Resource::topic(name.as_str()));
        (!may(Permission::DescribeConfigs)).then(|| {
            let is_client = may(Permission::Read) || may(Permission::Write);
            config
                .entries()
                .into_iter()
                .filter(|(setting, _)| is_client && setting.name.starts_with("schema_"))
                .collect()
        })
    }

    /// Whether a caller that may describe a group also sees its offsets in a topic.
    pub(super) fn sees_offsets(&self, context: &Context, id: &GroupId, topic: &str) -> bool {
        let topic = Resource::topic(topic);
        self.core.may(context, Permission::Describe, &topic)
            || (self.core.may(context, Permission::DescribeConfigs, &Resource::group(id.as_str()))
                && !self.core.is_denied(context, Permission::Describe, &topic))
    }

    /// A queue group's policy is its configs. Its workers need it too.
    pub(super) fn permit_policy(&self, context: &Context, id: &GroupId) -> Result<(), Denied> {
        let is_worker = self.core.may(context, Permission::Read, &Resource::group(id.as_str()));
        self.core.permit(context, (!is_worker).then(|| group(Permission::DescribeConfigs, id)))
    }

    /// Returns whether the caller may see any of it.
    pub(super) fn reduce_listed_queue(&self, context: &Context, listed: &mut ListedQueue) -> bool {
        if self.permit_policy(context, &listed.group).is_err() {
            (listed.policy, listed.warnings) = (None, Vec::new());
        }
        self.core.may(context, Permission::Describe, &Resource::group(listed.group.as_str()))
            || self.reduce_to_owned_queue(context, listed)
    }

    pub(super) fn visible_queue(
        &self,
        context: &Context,
        mut found: QueueGroup,
    ) -> Result<QueueGroup, Denied> {
        self.permit_policy(context, &found.group)?;
        found.partitions.retain(|stats| self.sees_offsets(context, &found.group, stats.topic.as_str()));
        self.hide_errors(context, &mut found);
        Ok(found)
    }

    /// An error may quote its job.
    pub(super) fn hide_errors(&self, context: &Context, found: &mut QueueGroup) {
        for stats in &mut found.partitions {
            if let Ok(summary) = &mut stats.summary
                && !self.core.may(context, Permission::Read, &Resource::topic(stats.topic.as_str()))
            {
                summary.last_error.clear();
            }
        }
    }
}

/// Decides whether a filtered page can be returned. Its token must not reveal a hidden name, so the next page starts after
/// the `last` visible item. Without one, the caller reads on.
pub(super) fn end_page(token: &mut String, last: Option<&str>) -> bool {
    if let Some(last) = last.filter(|_| !token.is_empty()) {
        last.clone_into(token);
    }
    token.is_empty() || last.is_some()
}
