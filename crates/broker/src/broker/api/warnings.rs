//! Warnings about topics, for every front end. They never fail a request, and a check that cannot complete is itself a
//! warning.

use crate::admin::{self, Topic, UpdateTopic};
use crate::broker::Broker;
use crate::broker::needs::topic;
use crate::context::Context;
use crate::monitor::NODE_TIMEOUT;
use crate::placement;
use crate::queue::ListedQueue;
use crate::queue::admin::warnings::{Facts, warnings};
use flotilla_filter::Filter;
use flotilla_types::topic::warnings as text;
use flotilla_types::{Permission, TopicName, dead_letter, duration};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const BACKOFF: Duration = Duration::from_millis(50);

/// An intended use of a topic.
#[derive(Clone, Debug, Default)]
pub struct TopicUsage {
    /// The caller is about to trim the topic.
    pub trim: bool,
    /// The delay of records with a delivery or expiry time.
    pub deliver_after: Option<Duration>,
    /// The expression of a filter. An invalid one is rejected where it is used.
    pub filter: String,
}

#[crate::operations]
impl Broker {
    /// The warnings about a topic that a creation or an `update` has returned, also in a dry run.
    #[exempt("it completes the response of another operation")]
    pub async fn topic_warnings(
        &self,
        context: &Context,
        topic: &Topic,
        update: Option<&UpdateTopic>,
    ) -> Vec<String> {
        let sets_only_cleanup =
            update.is_some_and(|update| update.lists("config.cleanup") && update.config.retention.is_none());
        let mut found = text::of_settings(&topic.config, sets_only_cleanup);
        if topic.replication_factor == 2 && update.is_none_or(|update| update.lists("replication_factor")) {
            found.push(text::TWO_REPLICAS.to_owned());
        }
        if update.is_none_or(|update| update.lists("replication_factor") || update.lists("partition_count")) {
            found.extend(self.rack_warning(&topic.name));
        }
        let is_source = |labels: &BTreeMap<String, String>| {
            dead_letter::primary_source(labels) == Some(topic.name.as_str())
        };
        if update.is_some_and(|update| update.lists("config.archive"))
            && self.core.routes().topics.values().any(|other| is_source(&other.labels))
        {
            found.push(format!("the dead-letter topics of {} are excluded from the archive with it, but each must be included separately", topic.name));
        }
        let changed = Facts {
            name: topic.name.clone(),
            resolved: topic.config.resolved(),
            labels: topic.labels.clone(),
            partitions: topic.partition_count as usize,
            replicas: topic.replication_factor as usize,
        };
        let check = async {
            let groups = self.queue_groups_for(context, &topic.name).await?;
            let mut conflicts = Vec::new();
            for listed in groups {
                conflicts.extend(listed.policy().map(|policy| {
                    warnings(
                        &self.core,
                        Some(&changed),
                        &listed.group,
                        &policy,
                        &listed.settings(),
                        &listed.topics,
                    )
                }));
            }
            Ok(conflicts
                .concat()
                .into_iter()
                .filter(|found| found.topic == topic.name)
                .map(|found| found.message)
                .collect())
        };
        found.extend(bounded("conflicts with queue groups", check).await);
        found
    }

    /// The warnings about an intended use of a topic.
    #[gate(needs = [topic(Permission::Describe, name)])]
    pub async fn usage_warnings(
        &self,
        context: &Context,
        name: &TopicName,
        usage: TopicUsage,
    ) -> Result<Vec<String>, admin::Error> {
        let mut found = Filter::parse(&usage.filter).map(|filter| filter.warnings()).unwrap_or_default();
        if usage.trim {
            found.extend(bounded("unsettled records", self.unsettled_warnings(context, name)).await);
        }
        if usage.deliver_after.is_some() && self.core.routes().topics.contains_key(name) {
            let check = async {
                // A producer usually may not describe the groups, and the warning names none.
                let groups = self.queue_groups_for(&Context::administrator(), name).await?;
                let has_group = groups.iter().any(|group| group.topics.contains(name));
                Ok(Vec::from_iter((!has_group).then(|| text::without_queue_group(name.as_str()))))
            };
            found.extend(bounded("a queue group that applies delivery and expiry times", check).await);
        }
        Ok(found)
    }

    /// Names the racks that have a majority of a partition, if the cluster has others.
    fn rack_warning(&self, name: &TopicName) -> Option<String> {
        let warning = self.core.read_controller(|controller| {
            let nodes = self.core.node_layouts(controller);
            let mut racks = BTreeSet::new();
            for placed in
                controller.topics().get(name)?.partitions.iter().filter(|placed| placed.replicas.len() >= 3)
            {
                let voters = placed.replicas.iter().map(|replica| &replica.node);
                racks.extend(placement::critical_racks(&nodes, voters, placed.replicas.len() / 2 + 1));
            }
            let racks: Vec<String> = racks.into_iter().map(|rack| format!("{rack:?}")).collect();
            (!racks.is_empty() && placement::domain_count(&nodes) > 1).then(|| {
                format!(
                    "{name} would be unavailable after the loss of rack {}; use nodes in three racks",
                    racks.join(" or ")
                )
            })
        });
        warning.ok().flatten().filter(|_| self.core.config.require_rack_redundancy)
    }

    async fn unsettled_warnings(&self, context: &Context, name: &TopicName) -> Result<Vec<String>, String> {
        let mut found = Vec::new();
        for listed in self.queue_groups_for(context, name).await? {
            if !listed.topics.contains(name) {
                continue;
            }
            let mut unsettled = 0;
            let stats = self.queues.queue_stats(context, &listed.group, Some(name)).await;
            for partition in stats.map_err(|error| error.to_string())? {
                unsettled += partition.summary.map_err(|failure| failure.message)?.depth.total();
            }
            found.extend(text::of_trim(listed.group.as_str(), name.as_str(), unsettled));
        }
        Ok(found)
    }

    /// The queue groups that use a topic and that the caller may describe, and possibly others. Retries while one may be missing.
    pub(super) async fn queue_groups_for(
        &self,
        context: &Context,
        topic: &TopicName,
    ) -> Result<Vec<ListedQueue>, String> {
        loop {
            if let Some(mut groups) =
                self.queues.groups_using(topic).await.map_err(|error| error.to_string())?
            {
                groups.retain_mut(|listed| self.reduce_listed_queue(context, listed));
                return Ok(groups);
            }
            tokio::time::sleep(BACKOFF).await;
        }
    }
}

async fn bounded(subject: &str, check: impl Future<Output = Result<Vec<String>, String>>) -> Vec<String> {
    let result = tokio::time::timeout(NODE_TIMEOUT, check).await;
    let result =
        result.unwrap_or_else(|_| Err(format!("no response within {}", duration::format(NODE_TIMEOUT))));
    result.unwrap_or_else(|cause| vec![text::incomplete(subject, &cause)])
}
