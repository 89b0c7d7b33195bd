//! Queues for protocols that know only one name for a topic and its queue group, such as SQS.
//!
//! Senders have no permission on the group, so `describe` on the topic suffices to find a queue.

use crate::admin::Error;
use crate::broker::Broker;
use crate::broker::audit::Fields;
use crate::broker::needs::{group, topic};
use crate::context::Context;
use crate::forward::RequestError;
use crate::gateway::{Redrive, StartRedrive};
use crate::queue::{Policy, Settings};
use crate::routes::TopicRoute;
use flotilla_types::{GroupId, Permission, Resource, TopicName};
use std::sync::Arc;

/// A topic with a queue group of the same name.
#[derive(Clone, Debug)]
pub struct NamedQueue {
    /// The topic, as the caller may see it.
    pub topic: Arc<TopicRoute>,
    /// The group, which may also read other topics.
    pub group: GroupId,
    /// It determines how requests are translated. Revealing it requires [`Broker::get_queue_group`].
    pub policy: Policy,
    /// Like `policy`.
    pub settings: Settings,
}

#[crate::operations]
impl Broker {
    /// Finds a queue in this node's state. If it is missing or `is_current` is set, catches up with the controller first.
    #[gate(needs = [topic(Permission::Describe, name)])]
    pub async fn find_queue(
        &self,
        context: &Context,
        name: &TopicName,
        is_current: bool,
    ) -> Result<Option<NamedQueue>, Error> {
        if !is_current && let Some(found) = self.named_queue(context, name) {
            return Ok(Some(found));
        }
        self.core.freshen().await?;
        Ok(self.named_queue(context, name))
    }

    /// The queues whose names have a prefix, in order. With `letters`, only those that have this dead-letter topic.
    #[gate(list)]
    pub async fn queue_names(
        &self,
        context: &Context,
        prefix: &str,
        letters: Option<&TopicName>,
    ) -> Result<Vec<TopicName>, Error> {
        // Without a controller, the list may be outdated.
        self.core.refresh_queue_records().await;
        self.core.serving().map_err(Error::quarantined)?;
        let routes = self.core.routes();
        let names = routes.topics.keys().filter(|name| {
            name.as_str().starts_with(prefix)
                && self.core.may(context, Permission::Describe, &Resource::topic(name.as_str()))
        });
        let matches = |queue: &NamedQueue| {
            letters.is_none()
                || (queue.policy.dead_letter_topic.as_ref() == letters
                    && self.permit_policy(context, &queue.group).is_ok())
        };
        let found = names.filter(|name| self.named_queue(context, name).is_some_and(|queue| matches(&queue)));
        let mut found: Vec<TopicName> = found.cloned().collect();
        found.sort();
        Ok(found)
    }

    /// Starts to move the jobs of a queue, and returns the ID of that redrive. It requires `write` on each destination.
    #[gate(needs = [group(Permission::Read, &start.group), topic(Permission::Read, &start.source)].into_iter()
            .chain(start.destination.iter().map(|name| topic(Permission::Write, name))),
        recheck = body, audit,
        new = Fields::new().with_some("destination", start.destination.as_ref()).with_some("rate", start.rate))]
    pub async fn start_redrive(&self, context: &Context, start: &StartRedrive) -> Result<u64, Error> {
        self.gateway.start_redrive(context, start.clone()).await
    }

    /// The redrives of a queue, newest first.
    #[gate(needs = [topic(Permission::Read, source)])]
    pub async fn list_redrives(&self, context: &Context, source: &TopicName) -> Result<Vec<Redrive>, Error> {
        self.gateway.redrives(source, None).await
    }

    /// Stops a redrive after its current batch. Returns its previous state, or `None` if no node has it.
    #[gate(needs = [group(Permission::Read, id), topic(Permission::Read, source)], audit)]
    pub async fn cancel_redrive(
        &self,
        context: &Context,
        id: &GroupId,
        source: &TopicName,
        redrive: u64,
    ) -> Result<Option<Redrive>, Error> {
        let all = self.gateway.redrives(source, Some(redrive)).await?;
        Ok(all.into_iter().find(|found| found.id == redrive))
    }
}

impl Broker {
    fn named_queue(&self, context: &Context, name: &TopicName) -> Option<NamedQueue> {
        let (routes, group) = (self.core.routes(), GroupId::new(name.as_str()).ok()?);
        let (route, record) = (routes.topics.get(name)?, self.core.queue_record(&group));
        record.topics.contains_key(&route.id).then(|| NamedQueue {
            topic: self.visible_route(context, route),
            group,
            policy: record.definition.policy,
            settings: record.definition.settings,
        })
    }
}
