//! The record of a group: its independence of other topics, and outages of the controller.

use super::*;
use crate::testing::{Cluster, create, create_on};
use flotilla_types::{LevelRange, NodeId};

/// `orders` is on node 1, and `scratch` on node 3.
pub(super) async fn two_topics() -> (Cluster, Arc<Broker>) {
    let cluster = Cluster::start(3, |_| ()).await;
    let broker = Arc::clone(cluster.broker(NodeId(1)));
    create_on(&broker, create("orders"), vec![NodeId(1)]).await;
    create_on(&broker, create("scratch"), vec![NodeId(3)]).await;
    let request = batch(&topic(), &["a", "b"], None);
    let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
    broker.produce(&context(), request, permit).await.await.unwrap();
    (cluster, broker)
}

#[tokio::test(start_paused = true)]
async fn a_group_needs_no_other_topic_and_delivers_without_a_controller() {
    let (mut cluster, broker) = two_topics().await;
    cluster.kill(NodeId(3));
    until("a controller", async || broker.core.freshen().await.ok()).await;
    assert_eq!(broker.get_queue_group(&context(), &group()).await, Ok(None));
    let policy = Policy { max_in_flight: 1, ..Policy::default() };
    configure(&broker, policy.clone()).await;
    cluster.kill(NodeId(2));
    tokio::time::sleep(SOON).await;
    let held = take(&broker, 2).await;
    assert_eq!(
        (offsets(&held), settle(&broker, says(&held[0], Outcome::Acknowledge)).await),
        (vec![0], None)
    );
    assert_eq!(broker.get_queue_group(&context(), &group()).await.unwrap().unwrap().policy, policy);
}

#[tokio::test(start_paused = true)]
async fn a_partition_applies_the_changes_and_the_deletion_that_it_missed() {
    let (mut cluster, broker) = two_topics().await;
    let scratch = TopicName::new("scratch").unwrap();
    let shard = broker.routes().topics[&scratch].partitions[0].shard;
    let policy = Policy { max_deliveries: 9, ..Policy::default() };
    let update = UpdateQueue {
        group: group(),
        topics: vec![topic(), scratch],
        policy: policy.clone(),
        changes: Vec::new(),
    };
    for expected in [Some(policy), None] {
        cluster.kill(NodeId(3));
        until("a controller", async || broker.core.freshen().await.ok()).await;
        cluster.until("an offline node", |_| !broker.core.is_online(NodeId(3))).await;
        let error = match expected {
            Some(_) => broker.update_queue_group(&context(), update.clone()).await.unwrap_err(),
            None => broker.delete_queue_group(&context(), &group(), true).await.unwrap_err(),
        };
        assert!(error.to_string().contains("scratch/0 has 0 of 1 replicas online"), "{error}");
        assert_eq!(
            error.describe().outcome_unknown,
            expected.is_none(),
            "clients must not retry the deletion"
        );
        cluster.restart(NodeId(3), LevelRange::SUPPORTED).await;
        until("the copy", async || {
            broker.queues.definition_of(&group(), shard).await.map(|found| found.map(|of| of.policy)).as_ref()
                == Ok(&expected)
        })
        .await;
    }
    tokio::time::sleep(SOON).await;
    assert!(broker.core.read_controller(|state| state.queue_groups().all().is_empty()).unwrap());
}

#[tokio::test(start_paused = true)]
async fn the_groups_that_use_a_topic_are_found_without_the_others() {
    let node = Node::start(config()).await;
    let (broker, long) = (&node.broker, "t".repeat(249));
    let name = |text: &str| TopicName::new(text).unwrap();
    for topic in ["orders", "orders.eu", "dead", &long] {
        node.topic(topic, 1, TopicSettings::default()).await;
    }
    let declare = async |group: &str, topic: &str, letters: Option<&str>| {
        let policy = Policy { dead_letter_topic: letters.map(name), ..Policy::default() };
        let (group, topics) = (GroupId::new(group).unwrap(), vec![name(topic)]);
        let default = dead_letter_topic(&Policy::default(), &topics[0], &group);
        let update = UpdateQueue { group, topics, policy, changes: Vec::new() };
        broker.update_queue_group(&context(), update).await.unwrap();
        default
    };
    let users = async |topic: &TopicName| {
        let groups = broker.queues.groups_using(topic).await.unwrap().unwrap();
        groups.iter().map(|listed| listed.group.as_str()).collect::<Vec<_>>().join(" ")
    };
    for (topic, expected) in [
        (declare("mail", "orders", None).await, "mail"),
        (declare("sms", "orders.eu", None).await, "sms"),
        (declare("a/b", "orders.eu", None).await, "a/b"),
        (declare("long", &long, None).await, "long"),
        (declare("audit", "orders", Some("dead")).await, ""),
        (declare("loop", "dead", Some("dead")).await, "loop"),
        (name("orders"), "audit mail"),
        (name("dead"), "audit loop"),
        (name("orders.sms.dlq"), ""),
    ] {
        assert_eq!(users(&topic).await, expected, "{topic}");
    }
    broker.delete_queue_group(&context(), &GroupId::new("audit").unwrap(), true).await.unwrap();
    assert_eq!([users(&name("dead")).await, users(&name("orders")).await], ["loop", "mail"]);
}
