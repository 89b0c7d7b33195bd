//! Topic administration for the Kafka protocol. The audit log uses the names of the equivalent gRPC calls.

use crate::admin::{self, Topic, Trim, UpdateTopic};
use crate::broker::Broker;
use crate::broker::audit::values;
use crate::broker::needs::{cluster, topic};
use crate::config::Config;
use crate::context::Context;
use crate::core::basis::until_current;
use crate::core::control::find_topic;
use crate::routes::{Routes, TopicRoute};
use flotilla_types::topic::{Cleanup, Entry, TopicSettings};
use flotilla_types::{Offset, Permission, Resource, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The longest delay of a metadata response for a new topic.
const NEW_LEADERS_WAIT: Duration = Duration::from_secs(1);

/// A change of a topic's settings and labels.
#[derive(Clone, Debug, Default)]
pub struct TopicEdit {
    /// The settings to set or reset, in order. They must not include a subject, which requires another permission.
    pub settings: Vec<Entry>,
    /// All labels after the change.
    pub labels: BTreeMap<String, String>,
    /// Whether the settings that are reset were only omitted. The edit is then refused if that deletes stored records.
    pub replaces_all: bool,
}

#[crate::operations]
impl Broker {
    /// The `[broker]` settings of this node.
    #[exempt("it concerns this node, not a caller")]
    pub fn settings(&self) -> &Config {
        &self.core.config
    }

    /// Like [`Broker::routes`], after catching up with the controller.
    #[exempt("it concerns this node, not a caller")]
    pub async fn current_routes(&self) -> Result<Arc<Routes>, admin::Error> {
        self.core.freshen().await?;
        Ok(self.core.routes())
    }

    /// Waits for a limited time until all reachable nodes have the current metadata, and `topics` have leaders.
    #[exempt("it concerns this node, not a caller")]
    pub async fn await_propagation(&self, topics: &[TopicName]) {
        let propagated = async {
            if let Ok(routes) = self.current_routes().await {
                self.core.spread(routes.version).await;
                self.await_topic_leaders(topics, self.core.config.create_wait).await;
            }
        };
        tokio::time::timeout(self.core.config.create_wait, propagated).await.ok();
    }

    /// Waits briefly for the leaders of topics that were just created. The node that created them may know these first.
    pub(super) async fn await_new_topics(&self, context: &Context, names: &[TopicName]) {
        let (routes, now) = (self.core.routes(), self.core.clock.wall());
        let mut new = names.to_vec();
        new.retain(|name| {
            let age =
                routes.topics.get(name).map(|topic| Duration::from_millis(now.abs_diff(topic.created_at)));
            age.is_some_and(|age| age < self.core.config.create_wait)
                && self.core.may(context, Permission::Describe, &Resource::topic(name.as_str()))
        });
        self.await_topic_leaders(&new, NEW_LEADERS_WAIT).await;
    }

    /// Waits until each of the topics has all its leaders or is deleted.
    async fn await_topic_leaders(&self, names: &[TopicName], wait: Duration) {
        let is_ready = |routes: &Routes| {
            let mut topics = names.iter().filter_map(|name| routes.topics.get(name));
            topics.all(|topic| topic.partitions.iter().all(|partition| partition.leader.is_some()))
        };
        self.core.await_routes(wait, is_ready).await;
    }

    /// Applies the change that `edit` computes from the current topic. If the labels change concurrently, `edit` is
    /// called again. Its error is returned as an invalid argument.
    #[gate(needs = [topic(Permission::AlterConfigs, name)], recheck = body,
        audit = "update_topic", dry_run = validate_only, after = values::topic(&response))]
    pub async fn edit_topic(
        &self,
        context: &Context,
        name: &TopicName,
        validate_only: bool,
        edit: &(dyn Fn(&TopicRoute) -> Result<TopicEdit, String> + Sync),
    ) -> Result<Topic, admin::Error> {
        let update = |current: &TopicRoute| -> Result<UpdateTopic, String> {
            let TopicEdit { settings, labels, .. } = edit(current)?;
            let fields = settings.iter().map(|(setting, _)| setting.path).chain(["labels"]);
            let config: TopicSettings = settings.iter().copied().collect();
            assert!(config.schema_subject.is_none(), "an edit sets no subject");
            Ok(UpdateTopic {
                name: name.clone(),
                id: Some(current.id),
                fields: fields.map(str::to_owned).collect(),
                config,
                labels,
                partition_count: 0,
                replication_factor: 0,
                validate_only,
            })
        };
        let attempt = || async {
            let routes = self.current_routes().await?;
            let current = find_topic(&routes, name)?;
            let mut planned = update(current.as_ref()).map_err(admin::Error::Refused)?;
            audit.set_old(values::current_topic(&routes, name));
            audit.set_new(values::topic_update(&planned));
            self.check_compacted_update(&planned).await?;
            if edit(current.as_ref()).is_ok_and(|edit| edit.replaces_all) {
                planned.config = planned.result(&current.config, &current.labels).0;
                planned.fields = ["config", "labels"].map(str::to_owned).into();
            }
            let reviewed = self.queues.review_topic_update(context, &planned, None).await?;
            self.admin.edit_topic(&reviewed, name, &update).await
        };
        self.core.counted(until_current(context, || Box::pin(attempt())).await)
    }

    /// Sets or removes cluster-wide defaults of Kafka's topic configs, by label. The caller has validated the values.
    #[gate(needs = [cluster(Permission::AlterConfigs)],
        audit, about = format!("{labels:?}"), dry_run = validate_only,
        old = audit.requested(self.routes().topic_defaults.iter().collect()), new = values::configs(&labels))]
    pub async fn set_topic_defaults(
        &self,
        context: &Context,
        labels: BTreeMap<String, Option<String>>,
        validate_only: bool,
    ) -> Result<(), admin::Error> {
        let attempt = || async {
            let reviewed = self.queues.review_topic_defaults(context, &labels).await?;
            self.admin.set_topic_defaults(&reviewed, labels.clone(), validate_only).await
        };
        self.core.counted(until_current(context, || Box::pin(attempt())).await)
    }

    /// Like [`Broker::trim`], for one partition. Returns its log start. As in Kafka, it fails with an invalid argument if the
    /// cleanup policy is `compact` alone.
    #[gate(needs = [topic(Permission::Delete, &trim.topic)], recheck = body,
        audit = "trim", new = values::trims(std::slice::from_ref(trim)))]
    pub async fn trim_partition(&self, context: &Context, trim: &Trim) -> Result<Offset, admin::Error> {
        let (routes, name) = (self.core.counted(self.current_routes().await)?, &trim.topic);
        if routes.topics.get(name).is_some_and(|route| route.resolved.cleanup == Cleanup::Compact) {
            return self.core.counted(Err(admin::Error::Refused(format!(
                "records of topic {name} cannot be deleted, because its cleanup.policy is compact; add delete to the policy"
            ))));
        }
        self.queues.review_trims(context, std::slice::from_ref(trim)).await?;
        self.back_up_before_trim(context, std::slice::from_ref(trim)).await;
        self.admin.trim_partition(context, trim).await
    }
}
