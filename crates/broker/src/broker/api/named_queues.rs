//! Resolves the name of a queue to its topics, for every protocol.
//!
//! | Caller | Finds the queue |
//! | --- | --- |
//! | may describe the group | always |
//! | may write to one of its topics | unless it is denied to describe the group, because senders need no permission on that |
//! | may describe the topic of its name | if the queue reads that topic |
//!
//! It sees only the topics that it may describe. For any other caller, the queue does not exist.

use crate::access::Denied;
use crate::admin::Error;
use crate::broker::Broker;
use crate::broker::audit::Fields;
use crate::broker::needs::{group, topic};
use crate::context::Context;
use crate::forward::RequestError;
use crate::gateway::{Redrive, StartRedrive};
use crate::queue::{self, Delivery, Policy, Pull, Settings, Side};
use crate::routes::TopicRoute;
use flotilla_types::{Failure, GroupId, Permission, Reason, Resource, TopicName};
use std::sync::Arc;
use std::time::Duration;

/// The number of topics that an error lists.
const LISTED_MAX: usize = 20;

/// A queue group with its topics.
#[derive(Clone, Debug)]
pub struct NamedQueue {
    pub group: GroupId,
    /// Those that the caller may describe, ordered by name. There is at least one.
    pub topics: Vec<Arc<TopicRoute>>,
    /// It determines how requests are translated. Revealing it requires [`Broker::get_queue_group`].
    pub policy: Policy,
    /// Like `policy`.
    pub settings: Settings,
    has_hidden_topics: bool,
}

impl NamedQueue {
    /// The topic of the queue's name, or else its only topic. Requests that name no topic apply to it.
    pub fn default_topic(&self) -> Result<&Arc<TopicRoute>, queue::Error> {
        let only = self.topics.first().filter(|_| self.topics.len() == 1 && !self.has_hidden_topics);
        self.own_topic().or(only).ok_or_else(|| {
            let mut names: Vec<&str> =
                self.topics.iter().take(LISTED_MAX).map(|route| route.name.as_str()).collect();
            names.extend((self.has_hidden_topics || self.topics.len() > LISTED_MAX).then_some("and others"));
            let message =
                format!("queue {} reads the topics {}; name one of them", self.group, names.join(", "));
            queue::Error::remote(Failure::new(Reason::InvalidArgument, message).with("field", "topic"))
        })
    }

    fn own_topic(&self) -> Option<&Arc<TopicRoute>> {
        self.topics.iter().find(|route| route.name.as_str() == self.group.as_str())
    }
}

/// The topics that a name stands for.
#[derive(Clone, Debug)]
pub struct ResolvedQueue {
    /// If false, there is no such queue, and the name stands for a topic.
    pub exists: bool,
    /// As in [`NamedQueue`].
    pub topics: Vec<TopicName>,
    /// See [`NamedQueue::default_topic`].
    pub default_topic: Result<TopicName, queue::Error>,
}

/// A [`Pull`] whose topic is optional.
#[derive(Clone, Debug)]
pub struct QueuePull {
    pub group: GroupId,
    /// `None` selects all topics of the queue that the caller may read.
    pub topic: Option<TopicName>,
    pub max_records: u32,
    pub max_wait: Duration,
    pub lease: Option<Duration>,
    pub side: Side,
}

/// The response to a [`QueuePull`].
#[derive(Debug)]
pub struct Pulled {
    pub deliveries: Vec<Delivery>,
    /// Problems that did not prevent it.
    pub warnings: Vec<String>,
}

#[crate::operations]
impl Broker {
    /// Finds a queue in this node's state. Catches up with the controller first if `is_current` is set, or if there is neither a
    /// queue nor a topic of this name.
    #[gate(each = "describe on the group or on the topic of its name, or write on one of its topics")]
    pub async fn find_queue(
        &self,
        context: &Context,
        id: &GroupId,
        is_current: bool,
    ) -> Result<Option<NamedQueue>, Error> {
        self.core.permit(context, [])?;
        if !is_current {
            let found = self.named_queue(context, id).map_err(Error::remote)?;
            if found.is_some() || self.topic_of_name(context, id).is_some() {
                return Ok(found);
            }
        }
        self.core.freshen().await?;
        let found = self.named_queue(context, id).map_err(Error::remote)?;
        if found.is_none() {
            self.permit_name(context, id)?;
        }
        Ok(found)
    }

    /// The topics of a queue, or else the topic of its name. Catches up with the controller, if that responds, unless this
    /// node knows the queue and `is_current` is not set.
    #[gate(each = "as for `find_queue`")]
    pub async fn resolve_queue(
        &self,
        context: &Context,
        id: &GroupId,
        is_current: bool,
    ) -> Result<ResolvedQueue, queue::Error> {
        self.core.permit(context, [])?;
        let find = || self.named_queue(context, id).map_err(queue::Error::remote);
        let (mut found, mut is_fresh) = (find()?, false);
        if is_current || found.is_none() {
            is_fresh = self.core.refresh_queue_records().await;
            found = find()?;
        }
        if let Some(found) = found {
            return Ok(ResolvedQueue {
                exists: true,
                topics: found.topics.iter().map(|route| route.name.clone()).collect(),
                default_topic: found.default_topic().map(|route| route.name.clone()),
            });
        }
        self.permit_name(context, id)?;
        match self.topic_of_name(context, id) {
            Some(name) => {
                Ok(ResolvedQueue { exists: false, topics: vec![name.clone()], default_topic: Ok(name) })
            }
            None if is_fresh => Err(queue::Error::remote(queue::missing_queue(id.as_str()))),
            None => {
                Err(queue::Error::Unavailable(format!("cannot look up queue {id} without the controller")))
            }
        }
    }

    /// The topic of a request about a queue: the `given` one, or else the default topic.
    #[exempt("it calls `resolve_queue`")]
    pub async fn queue_topic(
        &self,
        context: &Context,
        id: &GroupId,
        given: Option<TopicName>,
    ) -> Result<TopicName, queue::Error> {
        match given {
            Some(name) => Ok(name),
            None => self.resolve_queue(context, id, false).await?.default_topic,
        }
    }

    /// Like [`Broker::pull`], from one or all topics of a queue.
    #[exempt("it calls `resolve_queue` and `pull_topics`")]
    pub async fn pull_queue(&self, context: &Context, pull: QueuePull) -> Result<Pulled, queue::Error> {
        let QueuePull { group, topic: given, max_records, max_wait, lease, side } = pull;
        let mut topics = match given {
            Some(name) => vec![name],
            None => self.resolve_queue(context, &group, false).await?.topics,
        };
        let may_read =
            |name: &TopicName| self.core.may(context, Permission::Read, &Resource::topic(name.as_str()));
        // Otherwise the pull is denied.
        if topics.iter().any(may_read) {
            topics.retain(may_read);
        }
        let pull = Pull { group, topic: topics.remove(0), max_records, max_wait, lease, side };
        let warnings = self.pull_warnings(context, &pull).await;
        Ok(Pulled { deliveries: self.pull_topics(context, pull, &topics).await?, warnings })
    }

    /// The queues whose names have a prefix, in order, if the caller may describe their group or the topic of their name. With
    /// `letters`, only those that have this dead-letter topic.
    #[gate(list)]
    pub async fn queue_names(
        &self,
        context: &Context,
        prefix: &str,
        letters: Option<&TopicName>,
    ) -> Result<Vec<GroupId>, Error> {
        // Without a controller, the list may be outdated.
        self.core.refresh_queue_records().await;
        self.core.serving().map_err(Error::quarantined)?;
        let mut names: Vec<GroupId> = self.core.read_controller(|state| {
            let matching = state.queue_groups().all().iter().filter(|(id, record)| {
                id.as_str().starts_with(prefix)
                    && (letters.is_none() || record.definition.policy.dead_letter_topic.as_ref() == letters)
            });
            matching.map(|(id, _)| id.clone()).collect()
        })?;
        names.retain(|id| {
            let Ok(Some(found)) = self.named_queue(context, id) else { return false };
            (found.own_topic().is_some() || self.may_describe_queue(context, id))
                && (letters.is_none() || self.permit_policy(context, id).is_ok())
        });
        Ok(names)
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
    /// Fails if the caller may describe the group, but none of its topics.
    fn named_queue(&self, context: &Context, id: &GroupId) -> Result<Option<NamedQueue>, Failure> {
        let (routes, record) = (self.core.routes(), self.core.queue_record(id));
        let may = |permission, route: &TopicRoute| {
            self.core.may(context, permission, &Resource::topic(route.name.as_str()))
        };
        let all: Vec<_> = record.topics.keys().filter_map(|topic| routes.topics.by_id(*topic)).collect();
        let visible = all.iter().filter(|route| may(Permission::Describe, route));
        let mut topics: Vec<_> = visible.map(|route| self.visible_route(context, route)).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        let may_describe = self.may_describe_queue(context, id);
        if may_describe && topics.is_empty() && !all.is_empty() {
            let message = format!("{} may not describe any topic of queue {id}", context.principal);
            return Err(Failure::new(Reason::PermissionDenied, message));
        }
        let is_sender = topics.iter().any(|route| may(Permission::Write, route))
            && !self.core.is_denied(context, Permission::Describe, &Resource::group(id.as_str()));
        let found = NamedQueue {
            group: id.clone(),
            has_hidden_topics: topics.len() < all.len(),
            topics,
            policy: record.definition.policy,
            settings: record.definition.settings,
        };
        let is_visible = may_describe || is_sender || found.own_topic().is_some();
        Ok((is_visible && !found.topics.is_empty()).then_some(found))
    }

    fn may_describe_queue(&self, context: &Context, id: &GroupId) -> bool {
        self.core.may(context, Permission::Describe, &Resource::group(id.as_str()))
    }

    /// Fails unless the caller may learn that there is no queue of this name.
    fn permit_name(&self, context: &Context, id: &GroupId) -> Result<(), Denied> {
        let need = (Permission::Describe, Resource::topic(id.as_str()));
        self.core.permit(context, (!self.may_describe_queue(context, id)).then_some(need))
    }

    /// The topic of this name, if it exists and the caller may describe it.
    fn topic_of_name(&self, context: &Context, id: &GroupId) -> Option<TopicName> {
        TopicName::new(id.as_str()).ok().filter(|name| {
            self.core.routes().topics.contains_key(name)
                && self.core.may(context, Permission::Describe, &Resource::topic(name.as_str()))
        })
    }
}
