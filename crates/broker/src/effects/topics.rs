//! The effects of updating, trimming and deleting a topic.

use super::in_topic;
use super::survey::{Cut, Losses, upper_bound};
use crate::admin::{self, Trim, TrimFailed, UpdateTopic};
use crate::consent::{Planned, Reach};
use crate::context::Context;
use crate::core::basis::TopicState;
use crate::expiry::Limits;
use crate::forward::RequestError;
use crate::groups::FetchOffsets;
use crate::queue::{QueueManager, dead_letter_topic};
use flotilla_machine::queue::{Definition, Settings};
use flotilla_types::bytesize::ByteSize;
use flotilla_types::effect::{Count, EffectKind};
use flotilla_types::error::Describe;
use flotilla_types::{GroupId, TopicName, dead_letter, duration};
use std::collections::BTreeMap;
use std::time::Duration;

/// The queue that a change names, if any. Its jobs are not those of another queue.
type Ownership<'a> = Option<&'a GroupId>;

impl QueueManager {
    /// Reviews an update, and returns the context with which to make it. An invalid update is left for the write to report.
    #[crate::boxed]
    pub(crate) async fn review_topic_update<'a>(
        &'a self,
        context: &'a Context,
        update: &'a UpdateTopic,
        own: Ownership<'a>,
    ) -> Result<Context, admin::Error> {
        if !context.consent.concerns(Reach::Foreign) {
            return Ok(context.clone());
        }
        self.freshen().await?;
        let old = self.topic_state(&update.name)?;
        let (config, labels) = update.result(&old.config, &old.labels);
        let new = TopicState { config, labels, ..old.clone() };
        if update.id.is_some_and(|id| id != old.id) || !update.is_valid(&new.config) {
            return Ok(context.granted(vec![old.basis()]));
        }
        let mut effects = weakened(&old, &new, &|name| update.names_setting(name));
        let replicas = self
            .routes()
            .topics
            .get(&old.name)
            .and_then(|route| Some(route.partitions.first()?.replicas.len()));
        if let Some((factor, replicas)) = update.new_replication_factor().zip(replicas)
            && (1..replicas).contains(&(factor as usize))
        {
            let message = format!("reduce the replicas of topic {} from {replicas} to {factor}", old.name);
            effects.push(protection(&old, "replication_factor", Reach::Named, message));
        }
        let (before, after) = (&old.config, &new.config);
        let changed = [
            ("cleanup", before.cleanup != after.cleanup),
            ("retention", before.retention != after.retention),
            ("retention_bytes", before.retention_bytes != after.retention_bytes),
            ("min_compaction_lag", before.min_compaction_lag != after.min_compaction_lag),
        ];
        let omits = changed.into_iter().any(|(name, is_changed)| is_changed && !update.names_setting(name));
        let reach = if omits { Reach::Foreign } else { Reach::Implied };
        effects.extend(self.cleanup_effects(context, (&old, &new), own, reach).await);
        // Any other update cannot combine with a concurrent change to delete data.
        let bases = if effects.is_empty() { Vec::new() } else { vec![old.basis()] };
        context.review(effects, update.validate_only).map_err(admin::Error::remote)?;
        Ok(context.granted(bases))
    }

    /// Like [`Self::review_topic_update`], for the cluster's defaults of Kafka's configs. `None` removes a default.
    #[crate::boxed]
    pub(crate) async fn review_topic_defaults(
        &self,
        context: &Context,
        changes: &BTreeMap<String, Option<String>>,
    ) -> Result<Context, admin::Error> {
        self.freshen().await?;
        let (mut effects, mut bases) = (Vec::new(), Vec::new());
        for route in self.routes().topics.values() {
            let has_queue =
                self.read_controller(|state| state.queue_groups().of_topic(route.id).next().is_some())?;
            if !has_queue && dead_letter::sources(&route.labels).next().is_none() {
                continue;
            }
            let Ok(old) = self.topic_state(&route.name) else { continue };
            let mut new = old.clone();
            new.defaults.retain(|name, _| !changes.contains_key(name));
            new.defaults
                .extend(changes.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))));
            if Limits::of(&new.resolved()).is_stricter_than(Limits::of(&old.resolved())) {
                effects.extend(self.cleanup_effects(context, (&old, &new), None, Reach::Implied).await);
                bases.push(old.basis());
            }
        }
        context.review(effects, false).map_err(admin::Error::remote)?;
        Ok(context.granted(bases))
    }

    /// Reviews trims, and returns those that would fail.
    #[crate::boxed]
    pub(crate) async fn review_trims(
        &self,
        context: &Context,
        trims: &[Trim],
    ) -> Result<Vec<TrimFailed>, admin::Error> {
        let (mut effects, mut failed) = (Vec::new(), Vec::new());
        if !context.consent.concerns(Reach::Foreign) {
            return Ok(failed);
        }
        // A trim needs no controller, and the leaders report the groups that this node does not know yet.
        self.refresh_queue_records().await;
        let mut by_topic = BTreeMap::<&TopicName, BTreeMap<_, _>>::new();
        for trim in trims {
            let before =
                by_topic.entry(&trim.topic).or_default().entry(trim.partition).or_insert(trim.before);
            *before = before.zip(trim.before).map(|(one, other)| one.max(other));
        }
        for (name, cuts) in by_topic {
            let mut ends = BTreeMap::new();
            if let Ok(topic) = self.topic_state(name)
                && needs_survey(context, &topic)
            {
                let losses =
                    self.survey(&topic, &|partition| cuts.get(&partition).copied().map(Cut::Before)).await;
                effects.extend(records_effect(&topic, losses.records, Reach::Named, ""));
                effects.extend(self.reader_effects(context, &topic, &losses, None));
                effects.extend(self.uncopied_effects(context, &topic, losses.records, None).await);
                ends = losses.ends;
            }
            for (partition, before) in cuts {
                let beyond = before.zip(ends.get(&partition)).filter(|(before, end)| before > *end);
                let error = admin::partitions::find_partition(&self.routes(), name, partition).err();
                let error = error.or(beyond.map(|(before, end)| admin::Error::OffsetOutOfRange {
                    asked: before.get(),
                    end: end.get(),
                }));
                failed.extend(error.map(|error| TrimFailed {
                    topic: name.clone(),
                    partition,
                    failure: error.describe(),
                }));
            }
        }
        context.review(effects, false).map_err(admin::Error::remote)?;
        Ok(failed)
    }

    /// The effects of deleting a topic, except on consumer groups. With `own`, it is deleted as a part of that queue.
    #[crate::boxed]
    pub(crate) async fn deletion_effects<'a>(
        &'a self,
        context: &'a Context,
        topic: &'a TopicState,
        own: Ownership<'a>,
        schedules: Reach,
    ) -> Vec<Planned> {
        let mut effects = Vec::new();
        if needs_survey(context, topic) {
            let mut losses = self.survey_topic(topic, Cut::Before(None)).await;
            let message = format!("delete topic {} with {}", topic.name, losses.records.of("record"));
            let deleted = in_topic(EffectKind::Topic, topic.name.as_str(), topic, Reach::Named, message);
            effects.push(deleted.counting(losses.records));
            if let Some(own) = own {
                losses.jobs.remove(own);
                effects.extend(letters_effect(topic, losses.dead_letters, Reach::Named));
                losses.dead_letters = Count::Exact(0);
            } else {
                effects.extend(self.uncopied_effects(context, topic, losses.records, None).await);
            }
            effects.extend(self.reader_effects(context, topic, &losses, None));
        }
        for (group, record) in topic.groups.iter().filter(|(group, _)| Some(*group) != own) {
            effects.push(self.queue_effect(
                context,
                (group, topic),
                record.topics.len() == 1,
                Reach::Implied,
            ));
        }
        for (name, created) in &topic.schedules {
            effects.push(Planned::of_schedule(name, *created, schedules).in_topic(topic.name.as_str()));
        }
        effects
    }

    /// The committed offsets that a consumer group has in some partitions of a topic, or in all. `None` if there are none.
    #[crate::boxed]
    pub(crate) async fn offsets_effect<'a>(
        &'a self,
        context: &'a Context,
        (group, topic): (&'a GroupId, &'a TopicState),
        partitions: &'a [flotilla_types::PartitionId],
        reach: Reach,
    ) -> Option<Planned> {
        let fetch = FetchOffsets {
            group: group.clone(),
            partitions: Vec::new(),
            member_epoch: None,
            require_stable: false,
        };
        let offsets = match self.groups.fetch_offsets(&Context::administrator(), fetch).await {
            Ok(fetched) => Some(fetched.offsets),
            Err(error) => (error.describe().reason == flotilla_types::Reason::NotFound).then(Vec::new),
        };
        let is_selected =
            |partition| partitions.is_empty() || partitions.iter().any(|of| of.get() as i32 == partition);
        let selected = offsets
            .iter()
            .flatten()
            .filter(|of| of.topic == topic.name.as_str() && is_selected(of.partition));
        let selected: Vec<(i32, i64)> = selected.map(|of| (of.partition, of.offset)).collect();
        let count = offsets.map_or(Count::Unknown, |_| Count::Exact(selected.len() as u64));
        let (is_visible, reader) = self.describe_reader(context, "group", group, topic);
        let message = format!("delete {} of {reader} in topic {}", count.of("committed offset"), topic.name);
        // A commit shows that the group is in use again, so its deletion needs another confirmation.
        let identity = format!("{} {:?}", topic.id, (reach == Reach::Named).then_some(&selected));
        // A group that has only started in empty partitions loses no progress.
        let has_progress = count == Count::Unknown || selected.iter().any(|(_, offset)| *offset > 0);
        let reach = if has_progress { reach } else { Reach::Named };
        let effect = Planned::new(EffectKind::Offsets, group.as_str(), &identity, reach, message)
            .in_topic(topic.name.as_str());
        (count != Count::Exact(0)).then(|| effect.counting(count).visible_if(is_visible))
    }

    /// What retention and compaction delete under the new settings. `reach` applies to the records.
    async fn cleanup_effects(
        &self,
        context: &Context,
        (old, new): (&TopicState, &TopicState),
        own: Ownership<'_>,
        reach: Reach,
    ) -> Vec<Planned> {
        let (before, after, mut effects) = (old.resolved(), new.resolved(), Vec::new());
        if !context.consent.concerns(reach) && !needs_survey(context, old) {
            return effects;
        }
        let (limits, mut records) = ((Limits::of(&before), Limits::of(&after)), Count::Exact(0));
        let mut cause = " that the new retention does not keep";
        if limits.1.is_stricter_than(limits.0) {
            let losses =
                self.survey_topic(old, Cut::Retention { old: limits.0, new: limits.1, released: None }).await;
            effects = self.reader_effects(context, old, &losses, own);
            records = losses.records;
        }
        let compacts_sooner =
            !before.cleanup.is_compacted() || after.min_compaction_lag < before.min_compaction_lag;
        if after.cleanup.is_compacted() && compacts_sooner {
            let losses = self.survey_topic(old, Cut::Before(None)).await;
            let jobs =
                losses.jobs.iter().map(|(group, count)| (group.clone(), upper_bound(*count))).collect();
            effects = self.reader_effects(context, old, &Losses { jobs, ..losses.clone() }, own);
            (records, cause) = (upper_bound(losses.records), " by compaction");
        }
        effects.extend(self.uncopied_effects(context, old, records, own).await);
        records_effect(old, records, reach, cause).into_iter().chain(effects).collect()
    }

    /// The queues whose dead letters have no copies, so that they cannot be replayed without the deleted records.
    #[crate::boxed]
    async fn uncopied_effects<'a>(
        &'a self,
        context: &'a Context,
        topic: &'a TopicState,
        records: Count,
        own: Ownership<'a>,
    ) -> Vec<Planned> {
        let mut effects = Vec::new();
        for (group, record) in topic.groups.iter().filter(|_| records.number() != Some(0)) {
            let Definition { policy, settings, .. } = &record.definition;
            if policy.copy_value {
                continue;
            }
            let stored_in = dead_letter_topic(policy, &topic.name, group);
            let found =
                self.has_letters(&stored_in, &|of| of.group == *group && of.topic == topic.name).await;
            if found.unwrap_or(true) {
                let (is_visible, queue) = self.describe_reader(context, "queue", group, topic);
                let message = format!("delete records to which the dead letters of {queue} may refer");
                let reach = reach_of_reader(is_protected(settings), group, own);
                let effect = in_topic(EffectKind::Protection, group.as_str(), topic, reach, message);
                effects.push(effect.visible_if(is_visible));
            }
        }
        effects
    }

    /// The jobs and dead letters among deleted records.
    fn reader_effects(
        &self,
        context: &Context,
        topic: &TopicState,
        losses: &Losses,
        own: Ownership<'_>,
    ) -> Vec<Planned> {
        let jobs = losses.jobs.iter().filter_map(|(group, count)| {
            let holds =
                topic.groups.get(group).is_none_or(|record| is_protected(&record.definition.settings));
            self.jobs_effect(context, (group, topic), *count, reach_of_reader(holds, group, own))
        });
        jobs.chain(letters_effect(topic, losses.dead_letters, Reach::Foreign)).collect()
    }
}

/// Whether a group's jobs are safe from Kafka and SQS. Kafka's calls have always deleted those of its own share groups.
fn is_protected(settings: &Settings) -> bool {
    settings.holds_retention() && settings.close_uses_attempt.is_none()
}

fn reach_of_reader(is_protected: bool, group: &GroupId, own: Ownership<'_>) -> Reach {
    if is_protected && Some(group) != own { Reach::Foreign } else { Reach::Implied }
}

/// A call that gets no effects needs the leaders only if something besides the records could be affected.
fn needs_survey(context: &Context, topic: &TopicState) -> bool {
    context.consent.concerns(Reach::Named)
        || !topic.groups.is_empty()
        || dead_letter::sources(&topic.labels).next().is_some()
}

pub(super) fn records_effect(topic: &TopicState, count: Count, reach: Reach, cause: &str) -> Option<Planned> {
    let message = format!("delete {} of topic {}{cause}", count.of("record"), topic.name);
    (count.number() != Some(0))
        .then(|| in_topic(EffectKind::Records, topic.name.as_str(), topic, reach, message).counting(count))
}

fn letters_effect(topic: &TopicState, count: Count, reach: Reach) -> Option<Planned> {
    let message = format!("delete {} in topic {}", count.of("dead letter"), topic.name);
    (count.number() != Some(0)).then(|| {
        in_topic(EffectKind::DeadLetters, topic.name.as_str(), topic, reach, message).counting(count)
    })
}

fn protection(topic: &TopicState, key: &str, reach: Reach, message: String) -> Planned {
    let name = topic.name.as_str();
    Planned::new(EffectKind::Protection, name, &format!("{} {key}", topic.id), reach, message).in_topic(name)
}

/// The protections of a topic that end or become weaker. `is_named` tells whether the update names a setting.
fn weakened(old: &TopicState, new: &TopicState, is_named: &dyn Fn(&str) -> bool) -> Vec<Planned> {
    let (before, after, name, mut effects) = (old.resolved(), new.resolved(), &old.name, Vec::new());
    let mut add =
        |key: &str, is_named, message| effects.push(protection(old, key, Reach::named_if(is_named), message));
    // `None` is unlimited.
    let mut lower = |key: &str, old: Option<u128>, new: Option<u128>, text: &dyn Fn(u128) -> String| {
        if let Some(new) = new.filter(|new| old.is_none_or(|old| *new < old)) {
            let old = old.map_or_else(|| "unlimited".to_owned(), text);
            // A compacted topic has no retention, so its cleanup policy selects the limit too.
            let is_named = is_named(key) || (key.starts_with("retention") && is_named("cleanup"));
            add(key, is_named, format!("lower the {key} of topic {name} from {old} to {}", text(new)));
        }
    };
    let (ms, time) =
        (|time: Duration| time.as_millis(), |ms| duration::format(Duration::from_millis(ms as u64)));
    let (size, window) =
        (|bytes| ByteSize(bytes as u64).to_string(), |window: Option<Duration>| Some(window.map_or(0, ms)));
    lower("retention", before.retention.map(ms), after.retention.map(ms), &time);
    lower(
        "retention_bytes",
        before.retention_bytes.map(u128::from),
        after.retention_bytes.map(u128::from),
        &size,
    );
    lower(
        "max_retention_delay",
        before.max_retention_delay.map(ms),
        after.max_retention_delay.map(ms),
        &time,
    );
    lower("dedup_window", window(before.dedup_window), window(after.dedup_window), &time);
    if before.cleanup.is_compacted() && after.cleanup.is_compacted() {
        lower(
            "tombstone_retention",
            Some(ms(before.tombstone_retention)),
            Some(ms(after.tombstone_retention)),
            &time,
        );
        lower(
            "min_compaction_lag",
            Some(ms(before.min_compaction_lag)),
            Some(ms(after.min_compaction_lag)),
            &time,
        );
    }
    let switches = [
        (
            "cleanup",
            !before.cleanup.is_compacted(),
            !after.cleanup.is_compacted(),
            "keep only the latest record of each key in",
        ),
        ("schema_subject", before.schema_subject, after.schema_subject, "stop checking the schemas of"),
        ("archive", before.archive, after.archive, "stop archiving"),
    ];
    for (key, _, _, action) in switches.into_iter().filter(|(_, before, after, _)| *before && !*after) {
        add(key, is_named(key), format!("{action} topic {name}"));
    }
    for source in dead_letter::sources(&old.labels)
        .filter(|old| dead_letter::sources(&new.labels).all(|new| new != *old))
    {
        let message =
            format!("let principals that may not read topic {source} read its dead letters in topic {name}");
        add(&format!("source {source}"), false, message);
    }
    effects
}
