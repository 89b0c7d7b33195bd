//! A cluster with data of every kind, changes as lines of text, and an inventory that does not use their effects.

use crate::admin::{CreateTopic, Trim, UpdateTopic};
use crate::groups::{CommitOffsets, DeleteOffsets, FetchOffsets, Seek, SeekTo};
use crate::produce::NewRecord;
use crate::queue::tests::says;
use crate::queue::{CreateQueue, ListLetters, Outcome, PolicyField, Pull, QueueChange, Setting, Side};
use crate::schedules::{Recurrence, SchedulePage, ScheduleSpec};
use crate::testing::Cluster;
use crate::testing::{administrator, create, offset_commit};
use crate::{Broker, Change, Context};
use flotilla_testkit::until;
use flotilla_types::access::{Acl, AclChanges, Effect as AclEffect};
use flotilla_types::api::QueueStart;
use flotilla_types::effect::{Confirm, Count, Effect, EffectKind};
use flotilla_types::topic::{SETTINGS, TopicSettings};
use flotilla_types::{
    FeatureLevel, GroupId, NodeId, Offset, Operations, PartitionId, Permission, Principal, Resource,
    TopicName, duration,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub fn topic(name: &str) -> TopicName {
    TopicName::new(name).unwrap()
}

pub fn group(name: &str) -> GroupId {
    GroupId::new(name).unwrap()
}

fn schedule(name: &str, of: &str) -> ScheduleSpec {
    ScheduleSpec {
        name: name.to_owned(),
        topic: topic(of),
        partition: None,
        recurrence: Recurrence::Every(Duration::from_hours(24)),
        key: None,
        value: Some(b"tick".to_vec()),
        headers: Vec::new(),
        expire_after: None,
    }
}

fn acl(effect: AclEffect, resource: &str) -> Acl {
    let operations: Operations = "read".parse().unwrap();
    Acl {
        principal: "guest".to_owned(),
        resource: resource.parse().unwrap(),
        effect,
        operations: operations.into(),
    }
}

fn queue_change(name: &str, options: &[&str]) -> QueueChange {
    let mut change = QueueChange::new(group(name));
    for (key, value) in options.iter().map(|option| option.split_once('=').unwrap()) {
        change.fields.extend(PolicyField::parse(key));
        match key {
            "topic" => change.topics.push(topic(value)),
            "start" => change.start = QueueStart::parse(value, 0).unwrap(),
            "order" => change.policy.order_by_key = value == "key",
            "max_deliveries" => change.policy.max_deliveries = value.parse().unwrap(),
            "max_in_flight" => change.policy.max_in_flight = value.parse().unwrap(),
            "lease_duration" => change.policy.lease_ms = duration::parse(value).unwrap().as_millis() as u64,
            "dead_letter_copy_value" => change.policy.copy_value = value.parse().unwrap(),
            "dead_letter_topic" => change.policy.dead_letter_topic = TopicName::new(value).ok(),
            _ => change
                .settings
                .push(Setting::parse(key, Some(value).filter(|value| !value.is_empty())).unwrap()),
        }
    }
    change
}

fn topic_update(name: &str, options: &[&str]) -> UpdateTopic {
    let (mut fields, mut config, mut labels) = (Vec::new(), TopicSettings::default(), BTreeMap::new());
    for option in options {
        let (key, value) = option.split_once('=').unwrap_or((option, ""));
        if let Some(setting) = SETTINGS.iter().find(|setting| setting.name == key) {
            config.set(setting, setting.parse(value).unwrap());
            fields.push(setting.path.to_owned());
            continue;
        }
        labels.extend(
            key.strip_prefix("labels.")
                .filter(|_| !value.is_empty())
                .map(|key| (key.to_owned(), value.to_owned())),
        );
        fields.push(key.to_owned());
    }
    let (id, partition_count, replication_factor, validate_only) = Default::default();
    UpdateTopic {
        name: topic(name),
        id,
        fields,
        config,
        labels,
        partition_count,
        replication_factor,
        validate_only,
    }
}

/// Parses `VERB NAME OPTION...`.
pub fn change(line: &str) -> Change {
    let words: Vec<&str> = line.split(' ').collect();
    let (name, options) = (words[1], &words[2..]);
    match words[0] {
        "update-topic" => Change::UpdateTopic(topic_update(name, options)),
        "delete-topic" => Change::DeleteTopic { name: topic(name), id: None },
        "trim" => {
            let before = options.first().map(|offset| Offset(offset.parse().unwrap()));
            Change::Trim(vec![Trim { topic: topic(name), partition: PartitionId(0), before }])
        }
        "create-queue" => Change::CreateQueue(CreateQueue {
            partition_count: 1,
            ..CreateQueue::new(queue_change(name, options))
        }),
        "update-queue" => Change::UpdateQueue(queue_change(name, options)),
        "delete-queue" => Change::DeleteQueue { group: group(name), force: options == ["force"] },
        "delete-group" => Change::DeleteGroup { group: group(name), force: false },
        "detach" => Change::DeleteOffsets(DeleteOffsets {
            group: group(name),
            topic: topic(options[0]),
            partitions: Vec::new(),
        }),
        "purge" => Change::PurgeQueue(group(name)),
        "shift" => {
            let to = SeekTo::ShiftBy(options[0].parse().unwrap());
            Change::Seek(Seek { group: group(name), partitions: Vec::new(), to, validate_only: false })
        }
        "put-schedule" => Change::PutSchedule { spec: schedule(name, options[0]), kept: Vec::new() },
        "delete-schedule" => Change::DeleteSchedule(name.to_owned()),
        "undeny" => Change::Acls(AclChanges::removing(vec![acl(AclEffect::Deny, &format!("topic:{name}"))])),
        verb => panic!("unknown verb {verb}"),
    }
}

pub async fn make(broker: &Broker, line: &str) -> Vec<Effect> {
    broker.change(&administrator(), change(line), Confirm::Everything).await.unwrap().effects
}

/// Sends records to partition 0, with the keys `a` and `b` in turns.
pub async fn send(broker: &Broker, name: &str, count: usize) {
    let record = |number: usize| NewRecord {
        partition: Some(PartitionId(0)),
        key: Some(["a", "b"][number % 2].into()),
        value: Some(vec![b'x'; 600]),
        ..NewRecord::default()
    };
    for number in 0..count {
        broker.send_records(&administrator(), &topic(name), &[record(number)]).await.unwrap();
    }
}

pub fn pull(queue: &str, of: &str, max_records: u32) -> Pull {
    Pull {
        group: group(queue),
        topic: topic(of),
        max_records,
        max_wait: Duration::ZERO,
        side: Side::Stable,
        lease: None,
    }
}

async fn settle_first(broker: &Broker, (queue, of): (&str, &str), outcome: Outcome) {
    let job =
        until("a job", async || broker.pull(&administrator(), pull(queue, of, 1)).await.unwrap().pop()).await;
    assert_eq!(
        broker.settle(&administrator(), &group(queue), vec![says(&job, outcome)]).await.unwrap(),
        [None]
    );
}

/// | Topic | Records older than 2 minutes, and new ones | Readers |
/// | --- | --- | --- |
/// | `ledger`, retained for ever | 10 and 2 | the consumer group `audit`; denied to `guest` |
/// | `orders` | 6 and 2 | the queue `billing`, by key, with 7 jobs and a dead letter in `dead` |
/// | `jobs`, created for its queue | 4 and 0 | the queue `jobs`, with 2 jobs and a dead letter; the schedule `tick` |
/// | `events` | 3 and 0 | the queue `events`, which was created later, with 3 jobs |
pub async fn start(nodes: u32) -> Cluster {
    let cluster = Cluster::start(nodes, |config| config.groups.coordinators = 1).await;
    let (broker, admin) = (cluster.broker(NodeId(1)), administrator());
    let is_ready =
        |broker: &Broker| broker.core.has_level(FeatureLevel::LATEST) && broker.core.has_queue_records();
    until("the feature level", async || cluster.brokers().all(|broker| is_ready(broker))).await;
    for name in ["ledger", "orders", "events"] {
        let topic = CreateTopic { partition_count: 2, replication_factor: nodes, ..create(name) };
        broker.create_topic(&admin, topic).await.unwrap();
    }
    for line in [
        "update-topic ledger retention=unlimited",
        "create-queue billing topic=orders order=key dead_letter_topic=dead",
        "create-queue jobs",
        "create-queue events",
        "put-schedule tick jobs",
    ] {
        make(broker, line).await;
    }
    let acls = vec![
        acl(AclEffect::Allow, "topic:*"),
        acl(AclEffect::Deny, "topic:ledger"),
        acl(AclEffect::Deny, "topic:jobs"),
    ];
    broker.change_acls(&admin, AclChanges::adding(acls)).await.unwrap();
    for (name, count) in [("ledger", 10), ("orders", 6), ("jobs", 4), ("events", 3)] {
        send(broker, name, count).await;
    }
    settle_first(broker, ("billing", "orders"), Outcome::Reject).await;
    settle_first(broker, ("jobs", "jobs"), Outcome::Acknowledge).await;
    settle_first(broker, ("jobs", "jobs"), Outcome::Reject).await;
    let offsets = vec![offset_commit("ledger", 0, 3), offset_commit("ledger", 1, 0)];
    let commit = CommitOffsets { group: group("audit"), member: None, number: 0, transaction: None, offsets };
    until("a coordinator", async || broker.commit_offsets(&admin, commit.clone()).await.ok()).await;
    tokio::time::sleep(Duration::from_secs(150)).await;
    for name in ["ledger", "orders"] {
        send(broker, name, 2).await;
    }
    cluster
}

/// The kind, the name and the topic of an effect.
pub type Key = (EffectKind, String, String);

pub fn key(effect: &Effect) -> Key {
    // A deleted queue is gone from all its topics.
    let topic = if effect.kind == EffectKind::Queue { "" } else { &effect.topic };
    (effect.kind, effect.name.clone(), topic.to_owned())
}

/// Everything that a change could remove or expose.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Inventory {
    pub counts: BTreeMap<Key, u64>,
    /// The topics that `guest` may not read.
    pub protected: BTreeSet<String>,
    definitions: Vec<String>,
}

impl Inventory {
    /// Applies retention first, so that it includes what the settings delete.
    pub async fn of(cluster: &Cluster) -> Self {
        for broker in cluster.brokers() {
            broker.current_routes().await.unwrap();
            crate::retention::retain_once(&broker.queues).await;
        }
        tokio::time::sleep(Duration::from_millis(300)).await;
        let (broker, admin, mut found) = (cluster.broker(NodeId(1)), administrator(), Self::default());
        let guest = Context { principal: Principal::Named("guest".into()), ..administrator() };
        let mut add = |kind, name: &str, of: &str, count| {
            *found.counts.entry((kind, name.to_owned(), of.to_owned())).or_default() += count;
        };
        for route in broker.current_routes().await.unwrap().topics.values() {
            let (name, described) =
                (route.name.as_str(), broker.get_topic(&admin, &route.name).await.unwrap());
            assert!(described.partitions.iter().all(|of| of.known));
            add(EffectKind::Topic, name, name, 1);
            add(
                EffectKind::Records,
                name,
                name,
                described.partitions.iter().map(|of| of.high_watermark.get() - of.log_start.get()).sum(),
            );
            let letters = crate::queue::dead_letters::list::GetLetters {
                shard: route.partitions[0].shard,
                list: ListLetters::default(),
            };
            let letters = crate::forward::Component::call(&*broker.queues, letters).await.unwrap().letters;
            add(EffectKind::DeadLetters, name, name, letters.len() as u64);
            found.definitions.push(format!("{name} {:?} {:?}", route.config, route.labels));
            found.protected.extend(
                (!broker.may(&guest, Permission::Read, &Resource::topic(name))).then(|| name.to_owned()),
            );
        }
        for (name, record) in broker.core.read_controller(|state| state.queue_groups().all().clone()).unwrap()
        {
            add(EffectKind::Queue, name.as_str(), "", 1);
            for stats in broker.queue_stats(&admin, &name, None).await.unwrap() {
                add(
                    EffectKind::Jobs,
                    name.as_str(),
                    stats.topic.as_str(),
                    stats.summary.unwrap().depth.total(),
                );
            }
            found.definitions.push(format!("{name} {:?}", record.definition));
        }
        let fetch = FetchOffsets {
            group: group("audit"),
            partitions: Vec::new(),
            member_epoch: None,
            require_stable: false,
        };
        for offset in broker.fetch_offsets(&admin, fetch).await.unwrap_or_default().offsets {
            add(EffectKind::Offsets, "audit", &offset.topic, 1);
        }
        for schedule in broker.list_schedules(&admin, SchedulePage::default()).await.unwrap() {
            add(EffectKind::Schedule, &schedule.spec.name, schedule.spec.topic.as_str(), 1);
        }
        found
    }

    /// What has disappeared, as the effects that should report it. A deleted topic counts its records.
    pub fn losses_since(&self, before: &Self) -> BTreeMap<Key, u64> {
        let lost = |(key, count): (&Key, &u64)| {
            (key.clone(), count.saturating_sub(self.counts.get(key).copied().unwrap_or(0)))
        };
        let mut losses: BTreeMap<Key, u64> =
            before.counts.iter().map(lost).filter(|(_, count)| *count > 0).collect();
        for (kind, name, of) in losses.clone().into_keys().filter(|(kind, ..)| *kind == EffectKind::Topic) {
            let records = losses.remove(&(EffectKind::Records, name.clone(), of.clone()));
            losses.insert((kind, name, of), records.unwrap_or(0));
        }
        losses
    }

    /// The topics that `guest` may read only now.
    pub fn exposed_since(&self, before: &Self) -> Vec<String> {
        let exists =
            |name: &&String| self.counts.contains_key(&(EffectKind::Topic, (*name).clone(), (*name).clone()));
        before.protected.difference(&self.protected).filter(exists).cloned().collect()
    }
}

/// Whether a count is right for this number of lost items.
pub fn covers(effect: &Effect, lost: u64) -> bool {
    match effect.count {
        Some(Count::Exact(count)) => count == lost,
        Some(Count::UpTo(count)) => count >= lost,
        Some(Count::Unknown) => false,
        None => lost == 1,
    }
}
