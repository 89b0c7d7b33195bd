//! What workers and people may not ask for, and what they are told.

use super::*;
use crate::groups::ListGroups;
use flotilla_machine::queue::{End, Settlement as Decision};
use flotilla_types::LogIndex;

const TEN_YEARS: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

fn reason<T: std::fmt::Debug>(answer: Result<T, Error>) -> Reason {
    answer.unwrap_err().describe().reason
}

#[tokio::test(start_paused = true)]
async fn settlements_that_cannot_be_are_refused_one_by_one() {
    let node = node_with(&["a"]).await;
    let held = take(&node.broker, 1).await.remove(0);
    let long = |outcome| Settlement { delay: Some(TEN_YEARS), ..says(&held, outcome) };
    let garbage =
        Settlement { id: bytes::Bytes::from_static(b"garbage"), ..says(&held, Outcome::Acknowledge) };
    let refused = [long(Outcome::Retry), long(Outcome::Release), long(Outcome::Extend), garbage];
    let mut settlements = refused.to_vec();
    settlements.push(says(&held, Outcome::Acknowledge));
    let answers = node.broker.settle(&context(), &group(), settlements).await.unwrap();
    let reasons: Vec<_> = answers.iter().flatten().map(|failure| failure.reason).collect();
    assert_eq!(reasons, [Reason::InvalidArgument; 4]);
    assert!(answers[4].is_none(), "the last one is in order");

    let other = GroupId::new("others").unwrap();
    let foreign = vec![says(&held, Outcome::Acknowledge)];
    let answers = node.broker.settle(&context(), &other, foreign).await.unwrap();
    assert_eq!(answers[0].as_ref().unwrap().reason, Reason::InvalidArgument);
    let many = vec![says(&held, Outcome::Acknowledge); 10_001];
    assert_eq!(reason(node.broker.settle(&context(), &group(), many).await), Reason::InvalidArgument);
}

#[tokio::test(start_paused = true)]
async fn delivery_ids_end_with_their_group() {
    let node = node_with(&["a"]).await;
    let held = take(&node.broker, 1).await.remove(0);
    let delete = async |force| node.broker.delete_queue_group(&context(), &group(), force).await;
    assert_eq!(reason(delete(false).await), Reason::NonEmptyGroup);
    delete(true).await.unwrap();
    let acknowledge = || says(&held, Outcome::Acknowledge);
    assert_eq!(settle(&node.broker, acknowledge()).await, Some(Reason::LeaseExpired));
    configure(&node.broker, Policy::default()).await;
    let again = take(&node.broker, 1).await.remove(0);
    assert_eq!((again.offset, again.delivery_count), (held.offset, 1), "a new group begins again");
    assert_ne!(again.id, held.id);
    assert_eq!(settle(&node.broker, acknowledge()).await, Some(Reason::LeaseExpired));
    assert_eq!(settle(&node.broker, says(&again, Outcome::Acknowledge)).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_group_is_not_deleted_behind_the_back_of_a_worker_that_waits() {
    let node = node_with(&[]).await;
    let worker = node.broker.receive(&context(), open("a", Vec::new())).await.unwrap();
    let delete = async || node.broker.delete_queue_group(&context(), &group(), false).await;
    assert_eq!(delete().await, Err(Error::InUse { group: group(), workers: 1, records: 0 }));
    drop(worker);
    assert_eq!(delete().await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn what_was_on_its_way_to_a_deleted_group_is_not_for_the_next_one_of_its_name() {
    let node = node_with(&["a"]).await;
    let held = take(&node.broker, 1).await.remove(0);
    let shard = node.broker.routes().topics[&topic()].partitions[0].shard;
    let deleted = node.broker.queues.serve(shard, &group()).await.unwrap();
    // The answer is lost, so that nobody tells the leader's memory.
    let delete = Command::Delete { group: group(), now: 0 };
    crate::queue::partition::configure(&node.broker.core, &deleted.shard, delete).await.unwrap();
    let again = take(&node.broker, 1).await.remove(0);
    assert_eq!((again.offset, again.delivery_count), (held.offset, 1));
    let late = Decision::End { offset: held.offset, since: LogIndex(0), how: End::Acknowledged };
    assert_eq!(deleted.settle(vec![late]).await, [Err(Error::Moved)]);
    assert_eq!(settle(&node.broker, says(&again, Outcome::Acknowledge)).await, None);
}

#[tokio::test(start_paused = true)]
async fn calls_that_cannot_be_served_say_why() {
    let node = node_with(&[]).await;
    let broker = &node.broker;
    let ask = async |asked: Pull| reason(broker.pull(&context(), asked).await);
    assert_eq!(ask(Pull { lease: Some(TEN_YEARS), ..pull(1) }).await, Reason::InvalidArgument);
    assert_eq!(ask(Pull { lease: Some(Duration::ZERO), ..pull(1) }).await, Reason::InvalidArgument);
    let letters_group = GroupId::new("__dead_letters").unwrap();
    assert_eq!(ask(Pull { group: letters_group, ..pull(1) }).await, Reason::InvalidArgument);
    let nowhere = TopicName::new("nowhere").unwrap();
    let unknown = ask(Pull { topic: nowhere.clone(), ..pull(1) }).await;
    assert_eq!(unknown, Reason::UnknownTopicOrPartition);

    let of = |partitions| Open { partitions, ..open("a", Vec::new()) };
    assert_eq!(reason(broker.receive(&context(), of(Vec::new())).await), Reason::InvalidArgument);
    let of_nowhere = of(vec![(nowhere, PartitionId(0))]);
    assert_eq!(reason(broker.receive(&context(), of_nowhere).await), Reason::UnknownTopicOrPartition);

    let update = |policy| UpdateQueue { group: group(), topics: vec![topic()], changes: Vec::new(), policy };
    let impossible = update(Policy { max_deliveries: 0, ..Policy::default() });
    let failure = broker.update_queue_group(&context(), impossible).await.unwrap_err().describe();
    assert_eq!(failure.reason, Reason::InvalidArgument);
    assert!(failure.metadata.contains(&("field", "queue_policy.max_deliveries".to_owned())), "{failure:?}");
    let without_topics = UpdateQueue { topics: Vec::new(), ..update(Policy::default()) };
    assert_eq!(reason(broker.update_queue_group(&context(), without_topics).await), Reason::InvalidArgument);

    assert_eq!(broker.get_queue_group(&context(), &group()).await.unwrap(), None);
    assert_eq!(reason(broker.delete_queue_group(&context(), &group(), true).await), Reason::NotFound);
    assert_eq!(reason(letters(broker, "colour=red").await), Reason::InvalidArgument);
}

#[tokio::test(start_paused = true)]
async fn more_settlements_than_may_wait_are_refused_with_the_limit() {
    let node = node_with(&["a"]).await;
    take(&node.broker, 1).await;
    let shard = node.broker.routes().topics[&topic()].partitions[0].shard;
    let queue = node.broker.queues.serve(shard, &group()).await.unwrap();
    let many = vec![Decision::Reopen { offset: Offset(0) }; 50_001];
    let failure = queue.settle(many).await.remove(0).unwrap_err().describe();
    assert_eq!(failure.reason, Reason::Overloaded);
    assert_eq!(failure.message, "too many pending settlements for the partition, the limit is 50000");
}

#[tokio::test(start_paused = true)]
async fn a_worker_far_ahead_of_its_quota_waits_as_long_as_it_asked_to() {
    let node = node_with(&["a"]).await;
    let worker = node.reader_ahead_by(Duration::from_secs(10)).await;
    for (wait, expected) in [(0, 0), (2, 0), (20, 1)] {
        let pull = Pull { max_wait: Duration::from_secs(wait), ..pull(1) };
        let taken = node.broker.pull(&worker, pull).await.unwrap();
        assert_eq!(taken.len(), expected, "after {wait} s");
    }
}

#[tokio::test(start_paused = true)]
async fn the_name_of_a_consumer_group_is_taken() {
    let node = node_with(&["a"]).await;
    assert_eq!(make_consumer_group(&node.broker).await, None);
    let refused = node.broker.pull(&context(), pull(1)).await;
    assert_eq!(reason(refused), Reason::GroupTypeMismatch);
    let update =
        UpdateQueue { group: group(), topics: vec![topic()], changes: Vec::new(), policy: Policy::default() };
    let refused = node.broker.update_queue_group(&context(), update).await;
    assert_eq!(reason(refused), Reason::GroupTypeMismatch);
}

#[tokio::test(start_paused = true)]
async fn the_name_of_a_queue_group_is_taken_until_it_is_deleted() {
    let node = node_with(&["a"]).await;
    take(&node.broker, 1).await;
    assert_eq!(make_consumer_group(&node.broker).await, Some(Reason::GroupTypeMismatch));
    node.broker.delete_queue_group(&context(), &group(), true).await.unwrap();
    assert_eq!(make_consumer_group(&node.broker).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_group_asks_for_the_same_in_topics_that_come_later() {
    let node = node_with(&["a"]).await;
    let policy = Policy { max_deliveries: 7, order_by_key: true, ..Policy::default() };
    configure(&node.broker, policy.clone()).await;
    let later = node.topic("payments", 1, TopicSettings::default()).await;
    node.produce(batch(&later, &["b"], None)).await.unwrap();
    let taken = node.broker.pull(&context(), Pull { topic: later.clone(), ..pull(1) }).await.unwrap();
    assert_eq!(offsets(&taken), [0]);
    let shard = node.broker.routes().topics[&later].partitions[0].shard;
    assert_eq!(node.broker.queues.definition_of(&group(), shard).await.unwrap().unwrap().policy, policy);
    // A change is for all of them, whichever are named.
    configure(&node.broker, Policy::default()).await;
    assert_eq!(
        node.broker.queues.definition_of(&group(), shard).await.unwrap().unwrap().policy,
        Policy::default()
    );
}

#[tokio::test(start_paused = true)]
async fn queue_groups_are_listed_page_by_page() {
    let node = node_with(&["a"]).await;
    for name in ["b.1", "a.1", "c.1"] {
        let update = UpdateQueue {
            group: GroupId::new(name).unwrap(),
            topics: vec![topic()],
            changes: Vec::new(),
            policy: Policy::default(),
        };
        node.broker.update_queue_group(&context(), update).await.unwrap();
    }
    let list = async |filter: &str, page_token: &str| {
        let (filter, page_token) = (filter.to_owned(), page_token.to_owned());
        let asked = ListGroups { filter, page_size: 2, page_token };
        let page = node.broker.list_queue_groups(&context(), asked).await.unwrap();
        (page.groups.iter().map(|one| one.group.to_string()).collect::<Vec<_>>(), page.next_page_token)
    };
    let named = |names: &[&str], token: &str| {
        (names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>(), token.to_owned())
    };
    assert_eq!(list("", "").await, named(&["a.1", "b.1"], "b.1"));
    assert_eq!(list("topic=orders state=empty lag=1", "b.1").await, named(&["c.1"], ""));
    assert_eq!(list("lag>1", "").await, named(&[], "b.1"), "the last one may have more");
    assert_eq!(list("topic=payments", "b.1").await, named(&[], ""));
    let wrong = ListGroups { filter: "colour=red".to_owned(), ..ListGroups::default() };
    assert_eq!(reason(node.broker.list_queue_groups(&context(), wrong).await), Reason::InvalidArgument);
}

#[tokio::test(start_paused = true)]
async fn a_policy_is_set_and_shown_and_workers_keep_their_records() {
    let node = node_with(&["a"]).await;
    let held = take(&node.broker, 1).await.remove(0);
    let policy = Policy { lease_ms: 1_000, max_deliveries: 7, ..Policy::default() };
    configure(&node.broker, policy.clone()).await;
    let shown = node.broker.get_queue_group(&context(), &group()).await.unwrap().unwrap();
    assert_eq!((shown.group, shown.policy, shown.partitions.len()), (group(), policy, 1));
    assert_eq!(settle(&node.broker, says(&held, Outcome::Acknowledge)).await, None);
}

#[tokio::test(start_paused = true)]
async fn of_two_policies_set_at_once_the_leader_goes_on_with_the_one_that_the_partition_has() {
    let node = node_with(&["a"]).await;
    take(&node.broker, 1).await;
    let shard = node.broker.routes().topics[&topic()].partitions[0].shard;
    let queue = node.broker.queues.serve(shard, &group()).await.unwrap();
    let policy = Policy { max_deliveries: 7, ..Policy::default() };
    let definition = Box::new(Definition { policy: policy.clone(), ..Definition::default() });
    let command = Command::Define { group: group(), definition, start: Offset(0), now: 0 };
    crate::queue::partition::configure(&node.broker.core, &queue.shard, command).await.unwrap();
    queue.adopt().await.unwrap();
    assert_eq!(*queue.table().policy(), policy);
}
