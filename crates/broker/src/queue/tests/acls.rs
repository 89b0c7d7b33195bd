//! A topic's ACLs also cover its dead letters, and its owner controls the groups that hold it back.

use super::dead_letters::{finish, selection};
use super::redrives::node_with_letters;
use super::*;
use crate::admin::{CreateTopic, Rule, UpdateTopic};
use crate::groups::{DeleteOffsets, ListGroups};
use crate::testing::{administrator, create, fetch_request};
use crate::{Context, GroupType, browse};
use flotilla_types::position::Point;
use flotilla_types::{Permission, Principal, dead_letter};

const LETTERS: &str = "orders.workers.dlq";

/// A caller with these ACLs, written as `OPERATION RESOURCE`.
pub(super) async fn caller(node: &Node, name: &str, acls: &[&str]) -> Context {
    for (operations, resource) in acls.iter().map(|acl| acl.split_once(' ').unwrap()) {
        let (resource, operations) = (resource.parse().unwrap(), operations.parse().unwrap());
        node.broker
            .grant(&administrator(), Rule { principal: name.to_owned(), resource, operations })
            .await
            .unwrap();
    }
    node.broker.current_routes().await.unwrap();
    Context { principal: Principal::Named(name.into()), ..context() }
}

async fn reject_one(node: &Node) {
    let delivery = take(&node.broker, 1).await.remove(0);
    assert_eq!(settle(&node.broker, says(&delivery, Outcome::Reject)).await, None);
    until_letters(&node.broker, 1).await;
}

/// Whether each API lets the caller read the dead-letter topic.
async fn reads(broker: &Broker, caller: &Context) -> [bool; 5] {
    let topic = TopicName::new(LETTERS).unwrap();
    let request = || fetch_request(&[(&topic, 0, 0)]);
    let selection = browse::Selection { partition: PartitionId(0), from: Point::Start, to: Point::End };
    let pull = Pull {
        topic: topic.clone(),
        group: GroupId::new("own").unwrap(),
        max_wait: Duration::ZERO,
        ..pull(1)
    };
    let (name, resource) = (caller.principal.to_string(), format!("topic:{LETTERS}").parse().unwrap());
    [
        broker.fetch(caller, request()).await.is_ok_and(|fetched| fetched.partitions[0].error.is_none()),
        broker.fetch_kafka(caller, request()).await[0].error.is_none(),
        broker.browse(caller, &browse::Query::new(topic.clone(), vec![selection], 10)).await.is_ok(),
        broker.pull(caller, pull).await.is_ok(),
        broker.check_access(&administrator(), name, Permission::Read, resource).await.unwrap().is_allowed(),
    ]
}

#[tokio::test(start_paused = true)]
async fn dead_letters_require_read_on_their_source_or_their_exact_name() {
    // The labels with which the topic is created before the first dead letter, if it is.
    for labels in
        [None, Some(BTreeMap::new()), Some([(dead_letter::LABEL.to_owned(), "orders.x".to_owned())].into())]
    {
        let node = node_with(&["secret"]).await;
        if let Some(labels) = labels.clone() {
            node.broker.create_topic(&context(), CreateTopic { labels, ..create(LETTERS) }).await.unwrap();
        }
        reject_one(&node).await;
        caller(&node, "*", &["read group:own"]).await;
        for (name, acls, is_allowed) in [
            ("prefix", &["read topic:orders.*"][..], false),
            ("prefix-admin", &["admin topic:orders.*"], false),
            ("describes-source", &["read topic:orders.*", "describe topic:orders"], false),
            ("source-only", &["read topic:orders"], false),
            ("both", &["read topic:orders.*", "read topic:orders"], true),
            ("wider-prefix", &["read topic:orders*"], true),
            ("exact", &["read topic:orders.*", "read topic:orders.workers.dlq"], true),
            ("all", &["read topic:*"], true),
            ("root", &["admin cluster"], true),
        ] {
            let caller = caller(&node, name, acls).await;
            assert_eq!(reads(&node.broker, &caller).await, [is_allowed; 5], "{name} with {labels:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_reader_removes_the_source_of_a_dead_letter_topic() {
    let node = node_with(&["secret"]).await;
    reject_one(&node).await;
    let update = |field: &str| UpdateTopic {
        name: TopicName::new(LETTERS).unwrap(),
        id: None,
        fields: vec![field.to_owned()],
        config: TopicSettings::default(),
        labels: BTreeMap::new(),
        partition_count: 0,
        replication_factor: 0,
        validate_only: false,
    };
    let (prefix, owner) = (["admin topic:orders.*"], ["admin topic:orders*"]);
    for (name, acls, field, expected) in [
        ("prefix", prefix, "config.max_batch_bytes", None),
        ("prefix", prefix, "labels", Some(Reason::PermissionDenied)),
        ("owner", owner, "labels", None),
    ] {
        let result = node.broker.update_topic(&caller(&node, name, &acls).await, update(field)).await;
        assert_eq!(result.err().map(|error| error.describe().reason), expected, "{name} {field}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_owner_of_a_topic_lists_and_detaches_its_groups() {
    let node = node_with(&["a"]).await;
    let (broker, other) = (&node.broker, node.topic("other", 1, TopicSettings::default()).await);
    let update = UpdateQueue {
        group: group(),
        topics: vec![topic(), other.clone()],
        changes: Vec::new(),
        policy: Policy::default(),
    };
    broker.update_queue_group(&context(), update).await.unwrap();
    let consumers = GroupId::new("consumers").unwrap();
    let offsets = vec![offset_commit("orders", 0, 0)];
    let commit =
        CommitOffsets { group: consumers.clone(), member: None, number: 0, transaction: None, offsets };
    until("a commit", async || broker.commit_offsets(&context(), commit.clone()).await.ok()).await;
    let owner = caller(&node, "owner", &["alter topic:orders"]).await;
    let reader = caller(&node, "reader", &["read topic:orders"]).await;

    let listed = async |caller: &Context| {
        let types = [GroupType::Consumer, GroupType::Queue];
        broker.list_groups_by_type(caller, &types, ListGroups::default()).await.unwrap().groups.len()
    };
    assert_eq!((listed(&owner).await, listed(&reader).await), (2, 0));
    let queues = broker.list_queue_groups(&owner, ListGroups::default()).await.unwrap().groups;
    assert_eq!(queues[0].topics, [topic()].into(), "the other topic is not revealed");
    assert_eq!(broker.topic_readers(&owner).await.unwrap().topics.into_keys().collect::<Vec<_>>(), [topic()]);

    let detach = async |caller: &Context, group: &GroupId, topic: &TopicName| {
        let delete = DeleteOffsets { group: group.clone(), topic: topic.clone(), partitions: Vec::new() };
        broker.delete_offsets(caller, delete).await.map_err(|error| error.describe().reason)
    };
    let delivery = take(broker, 1).await.remove(0);
    assert_eq!(detach(&owner, &group(), &topic()).await, Err(Reason::NonEmptyGroup));
    assert_eq!(settle(broker, says(&delivery, Outcome::Acknowledge)).await, None);
    assert_eq!(
        detach(&owner, &group(), &topic()).await,
        Err(Reason::NonEmptyGroup),
        "its pull counts as a worker"
    );
    tokio::time::sleep(Duration::from_secs(10)).await;
    for id in [group(), consumers] {
        assert_eq!(detach(&reader, &id, &topic()).await, Err(Reason::PermissionDenied));
        assert_eq!(detach(&owner, &id, &other).await, Err(Reason::PermissionDenied));
        assert_eq!(detach(&owner, &id, &topic()).await, Ok(1));
    }
    assert_eq!(listed(&owner).await, 0);
    let queues = broker.list_queue_groups(&context(), ListGroups::default()).await.unwrap().groups;
    assert_eq!(queues[0].topics, [other].into());
}

#[tokio::test(start_paused = true)]
async fn a_deny_on_the_source_also_denies_its_dead_letters() {
    let node = Node::start(config()).await;
    let labels = [("dead-letters-of".to_owned(), "orders".to_owned())].into();
    node.broker.create_topic(&administrator(), CreateTopic { labels, ..create(LETTERS) }).await.unwrap();
    for (name, acl) in [("a", "admin cluster"), ("b", "read topic:*"), ("c", "read topic:orders.workers.dlq")]
    {
        let caller = caller(&node, name, &[acl, "read group:*"]).await;
        assert_eq!(reads(&node.broker, &caller).await, [true; 5], "{acl}");
        let deny = format!("{name} deny:kafka:read topic:orders").parse().unwrap();
        node.broker
            .change_acls(&administrator(), flotilla_types::access::AclChanges::adding(vec![deny]))
            .await
            .unwrap();
        assert_eq!(reads(&node.broker, &caller).await, [false; 5], "{acl}");
    }
}

async fn deny(node: &Node, name: &str, acl: &str) {
    let changes =
        flotilla_types::access::AclChanges::adding(vec![format!("{name} deny:{acl}").parse().unwrap()]);
    node.broker.change_acls(&administrator(), changes).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_deny_where_dead_letters_are_stored_applies_to_every_operation() {
    // Whether the caller may list, redeliver, republish, retry and purge.
    for (acl, expected) in [
        ("read topic:other", [true; 5]),
        ("admin topic:dead", [false; 5]),
        ("read topic:dead", [false; 5]),
        ("delete topic:dead", [true, true, true, true, false]),
        ("alter group:dead", [true, false, false, false, false]),
    ] {
        let node = node_with_letters(4, Vec::new()).await;
        let (broker, caller) = (&node.broker, caller(&node, "operator", &["admin cluster"]).await);
        deny(&node, "operator", acl).await;
        let one = |offset: u64| selection(&format!("job=0@{offset}"), &[]);
        let allowed = |error: Option<Error>| match error {
            None => true,
            Some(error) => {
                assert_eq!(error.describe().reason, Reason::PermissionDenied, "{acl}: {error}");
                false
            }
        };
        let run = async |started: Result<LetterRun, Error>| match started {
            Ok(run) => finish(Ok(run)).await.0 == 1,
            Err(error) => allowed(Some(error)),
        };
        assert_eq!(run(broker.purge_dead_letters(&caller, one(3), true).await).await, expected[4], "{acl}");
        let found = [
            allowed(
                broker.list_dead_letters(&caller, &group(), &topic(), ListLetters::default()).await.err(),
            ),
            run(broker.replay_dead_letters(&caller, one(0), ReplayTo::Group, None, false).await).await,
            run(broker.replay_dead_letters(&caller, one(1), ReplayTo::Topic, None, false).await).await,
            allowed(broker.retry_job(&caller, &group(), &topic(), (PartitionId(0), Offset(2))).await.err()),
            run(broker.purge_dead_letters(&caller, one(3), false).await).await,
        ];
        assert_eq!(found, expected, "{acl}");
        let kept = expected[1..].iter().filter(|is_allowed| !**is_allowed).count();
        assert_eq!(letters(broker, "").await.unwrap().letters.len(), kept, "{acl}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deny_stops_a_purge_that_has_started() {
    let node = node_with(&["job"]).await;
    reject_one(&node).await;
    let caller = caller(&node, "operator", &["delete group:workers", "read topic:orders"]).await;
    let mut run = node.broker.purge_dead_letters(&caller, selection("", &[]), false).await.unwrap();
    deny(&node, "operator", &format!("delete topic:{LETTERS}")).await;
    assert_eq!(run.next().await.unwrap().unwrap_err().describe().reason, Reason::PermissionDenied);
    until_letters(&node.broker, 1).await;
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_labels_the_dead_letter_topics_that_stored_copies_without_labels() {
    use flotilla_types::{FeatureLevel, LevelRange, NodeId};
    // Whether the cluster comes from a release without labels, what a reader of only the dead letters may read, and whether
    // they have copies after the upgrade.
    let cases = [(true, "topic:failed", true), (true, "topic:fail*", false), (false, "topic:failed", false)];
    for ((is_unlabeled, resource, has_copy), is_finalized) in
        cases.into_iter().flat_map(|case| [(case, false), (case, true)])
    {
        let case = format!("unlabeled {is_unlabeled}, {resource}, finalized {is_finalized}");
        let mut cluster = crate::testing::Cluster::start_builds(
            &[Some(LevelRange::up_to(FeatureLevel::OLDEST))],
            |config| {
                config.finalize_delay = Duration::ZERO;
            },
        )
        .await;
        let old = Arc::clone(cluster.broker(NodeId(1)));
        for name in ["orders", "failed"] {
            old.create_topic(&context(), create(name)).await.unwrap();
        }
        if is_unlabeled {
            old.core
                .command(old.core.read_controller(|state| state.mark_letters(false)).unwrap())
                .await
                .unwrap();
        }
        let (resource, operations) = (resource.parse().unwrap(), "read".parse().unwrap());
        old.grant(&administrator(), Rule { principal: "alerts".to_owned(), resource, operations })
            .await
            .unwrap();
        let policy = Policy { dead_letter_topic: TopicName::new("failed").ok(), ..Policy::default() };
        configure(&old, policy).await;
        drop(old);
        if is_finalized {
            cluster.restart(NodeId(1), LevelRange::SUPPORTED).await;
            let is_done = |broker: &Arc<Broker>| {
                broker.routes().level == FeatureLevel::LATEST && !broker.routes().has_unlabeled_letters
            };
            cluster.until("the labels", |cluster| cluster.brokers().all(is_done)).await;
            cluster.until("a ready node", |cluster| cluster.brokers().all(|broker| broker.is_ready())).await;
        }

        let broker = cluster.broker(NodeId(1));
        let warnings = broker.get_queue_group(&context(), &group()).await.unwrap().unwrap().warnings;
        let is_warned = warnings.iter().any(|warning| warning.message.contains("have no copy"));
        assert_eq!(is_warned, !has_copy, "{case}: {warnings:?}");
        let request = batch(&topic(), &["secret"], None);
        let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
        broker.produce(&context(), request, permit).await.await.unwrap();
        assert_eq!(settle(broker, says(&take(broker, 1).await[0], Outcome::Reject)).await, None);
        assert_eq!(until_letters(broker, 1).await[0].is_copy, has_copy, "{case}");
        let reader = Context { principal: Principal::Named("alerts".into()), ..context() };
        let read = broker.authorize(&reader, Permission::Read, flotilla_types::Resource::topic("failed"));
        assert!(read.is_ok(), "{case}: the reader keeps its access");
    }
}

#[tokio::test(start_paused = true)]
async fn every_outcome_requires_read_on_the_topic() {
    let node = node_with(&["job"]).await;
    let of_group = caller(&node, "outsider", &["read group:workers"]).await;
    let worker = caller(&node, "worker", &["read group:workers", "read topic:orders"]).await;
    let delivery = take(&node.broker, 1).await.remove(0);
    let settle = async |caller, outcome| {
        let failures = node.broker.settle(caller, &group(), vec![says(&delivery, outcome)]).await.unwrap();
        failures[0].as_ref().map(|failure| failure.reason)
    };
    for outcome in [Outcome::Acknowledge, Outcome::Reject, Outcome::Release, Outcome::Extend] {
        assert_eq!(settle(&of_group, outcome).await, Some(Reason::PermissionDenied), "{outcome:?}");
    }
    assert_eq!(settle(&worker, Outcome::Acknowledge).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_share_consumer_attaches_its_group_only_to_topics_that_it_may_read() {
    let node = node_with(&["job"]).await;
    let outsider = caller(&node, "outsider", &["read group:workers", "describe topic:*"]).await;
    let worker = caller(&node, "worker", &["read group:workers", "read topic:orders"]).await;
    for (caller, is_attached) in [(outsider, false), (worker, true)] {
        let shares = share::ShareGroups::new(Arc::clone(&node.broker.queues));
        shares.ensure_exists(&caller, &group(), vec![topic()], None).await.unwrap();
        let found = node.broker.get_queue_group(&administrator(), &group()).await.unwrap();
        assert_eq!(found.is_some(), is_attached, "{}", caller.principal);
    }
}
