//! Group, member, instance and transactional ids in every place that accepts one or derives a name from one.

use crate::admin::Rule;
use crate::broker::Broker;
use crate::groups::{CommitOffsets, Heartbeat, Holder, ListGroups, Subscription};
use crate::queue::{Pull, Side};
use crate::testing::{Cluster, administrator, create, group_heartbeat, offset_commit};
use crate::transactions::{InitProducer, ListTransactions, TransactionOffsets};
use flotilla_types::error::Describe;
use flotilla_types::{
    GroupId, InstanceId, NodeId, PartitionId, Reason, Resource, TopicName, TransactionalId, dead_letter,
    shell,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// Ids that are not valid topic names.
fn ids() -> Vec<String> {
    let short = ["a b", "a/b", "a+b", "a%2Fb", "a,b=c:d", "..", " ", "-x $(y)", "\"'<&>\\", "注文 🚢"];
    short.into_iter().map(str::to_owned).chain(["注".repeat(83)]).collect()
}

fn topic() -> TopicName {
    TopicName::new("orders").unwrap()
}

fn group(id: &str) -> GroupId {
    GroupId::new(id).unwrap()
}

fn rule(resource: &str) -> Rule {
    Rule { resource: resource.parse().unwrap(), ..Rule::from_id("cluster/billing").unwrap() }
}

fn join(id: &str, member: &str, instance: Option<&str>) -> Heartbeat {
    Heartbeat {
        instance: instance.map(|instance| InstanceId::new(instance).unwrap()),
        subscription: Some(Subscription { topics: vec![topic()], ..Subscription::default() }),
        ..group_heartbeat(group(id), member, 0)
    }
}

fn commit(id: &str) -> CommitOffsets {
    let offsets = vec![offset_commit("orders", 0, 0)];
    CommitOffsets { group: group(id), member: None, number: 0, transaction: None, offsets }
}

fn init(id: &str) -> InitProducer {
    InitProducer { id: TransactionalId::new(id).unwrap(), timeout: None, claim: None, request: 0 }
}

fn reason<T>(result: Result<T, impl Describe>) -> Option<Reason> {
    result.err().map(|error| error.describe().reason)
}

/// Uses `id` in each role, and `plain` for the other ids of the request.
async fn requests(broker: &Broker, id: &str, plain: &str) -> Vec<(&'static str, Option<Reason>)> {
    let context = &administrator();
    let (producer, epoch) = broker.init_transactional(context, init(plain)).await.unwrap();
    let add =
        TransactionOffsets { holder: Holder { id: init(plain).id, producer, epoch }, offsets: commit(id) };
    let groups = ListGroups { page_token: id.to_owned(), ..ListGroups::default() };
    let transactions = ListTransactions { page_token: id.to_owned(), ..ListTransactions::default() };
    let pull = Pull {
        group: group(&format!("queue {id:.20}")),
        topic: topic(),
        max_records: 1,
        max_wait: Duration::ZERO,
        side: Side::Stable,
        lease: None,
    };
    vec![
        ("commit", reason(broker.commit_offsets(context, commit(id)).await)),
        ("transactional commit", reason(broker.add_offsets(context, add).await)),
        ("group", reason(broker.heartbeat(context, join(id, plain, None)).await)),
        ("member", reason(broker.heartbeat(context, join(plain, id, None)).await)),
        ("long member", reason(broker.heartbeat(context, join(plain, &"m".repeat(129), None)).await)),
        ("instance", reason(broker.heartbeat(context, join(plain, plain, Some(id))).await)),
        ("describe", reason(broker.describe_group(context, group(id)).await)),
        ("queue group", reason(broker.pull(context, pull).await)),
        ("transactional id", reason(broker.init_transactional(context, init(id)).await)),
        ("page of groups", reason(broker.list_groups(context, groups.clone()).await)),
        ("page of queue groups", reason(broker.list_queue_groups(context, groups).await)),
        ("page of transactions", reason(broker.list_transactions(context, transactions).await)),
        ("group ACL", reason(broker.grant(context, rule(&format!("group:{id}"))).await)),
        ("transaction ACL", reason(broker.grant(context, rule(&format!("transactional_id:{id}"))).await)),
    ]
}

#[tokio::test(start_paused = true)]
async fn every_request_accepts_the_ids() {
    let cluster = Cluster::start(3, |_| {}).await;
    let (broker, context) = (cluster.broker(NodeId(1)), &administrator());
    broker.create_topic(context, create("orders")).await.unwrap();
    for (index, id) in ids().iter().enumerate() {
        for (role, reason) in requests(broker, id, &format!("plain-{index}")).await {
            assert_eq!(reason, None, "{role} {id:?}");
        }
        let filter = format!("group={}", id.replace('%', "%25").replace(' ', "%20").replace(',', "%2C"));
        let page = broker.list_transactions(context, ListTransactions { filter, ..Default::default() }).await;
        assert_eq!(page.unwrap().transactions.len(), 1, "{id:?}");
    }
}

#[test]
fn derived_names_are_valid_and_distinct() {
    let mut topics = BTreeSet::new();
    for id in ids() {
        let name = dead_letter::topic_name(None, "orders", &id);
        assert!(topics.insert(TopicName::new(&name).unwrap()), "{name}");

        for pattern in [format!("group:{id}"), format!("group:{id}*")] {
            let rule = rule(&pattern);
            assert!(rule.resource.covers(&Resource::group(&id)), "{pattern}");
            assert_eq!(Rule::from_id(&rule.id()).unwrap().resource, rule.resource);
        }

        let (topic, partition) = (topic(), PartitionId(0));
        let error =
            crate::produce::Error::Backlog { topic, partition, group: group(&id), backlog: 2, limit: 1 };
        assert!(error.to_string().contains(&format!(" {}`", shell::word(&id))), "{error}");
    }
}
