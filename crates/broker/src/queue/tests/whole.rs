//! A queue as one object: its overview, its results, the retry of a job, and its deletion.

use super::acls::caller;
use super::backlogs::{HOUR_MS, Step, node_after};
use super::jobs::get;
use super::*;
use crate::groups::cause;
use crate::monitor::QueueOverview;
use crate::{Context, ListQueues};
use tokio::time::sleep;

const ERROR: &str = "KeyError: 'user'";
const STACK: &str = "send.py:7 in send";

async fn overview(broker: &Broker, context: &Context) -> QueueOverview {
    broker.list_queues(context, ListQueues::default()).await.unwrap().queues.remove(0)
}

async fn fail(broker: &Broker, delivery: &Delivery, outcome: Outcome) {
    let (delay, reason) = (Some(Duration::from_hours(2)), with_stack(ERROR.to_owned(), STACK));
    assert_eq!(settle(broker, Settlement { delay, reason, ..says(delivery, outcome) }).await, None);
}

/// A node with the queue `orders`, and the topic that was created for it.
async fn node_with_queue(max_deliveries: u32) -> Node {
    let (node, name) = (Node::start(config()).await, GroupId::new("orders").unwrap());
    let policy = Policy { max_deliveries, ..Policy::default() };
    let queue = QueueChange { policy, fields: vec![PolicyField::MaxDeliveries], ..QueueChange::new(name) };
    node.broker
        .create_queue(&context(), CreateQueue { partition_count: 1, ..CreateQueue::new(queue) })
        .await
        .unwrap();
    node
}

async fn retry(node: &Node, offset: u64) -> Result<JobState, String> {
    let result =
        node.broker.retry_job(&context(), &group(), &topic(), (PartitionId(0), Offset(offset))).await;
    result.map_err(|error| error.describe().message)
}

#[tokio::test(start_paused = true)]
async fn a_queue_whose_jobs_all_fail_is_failing_and_only_readers_see_why() {
    let node = node_after(Policy::default(), &[Step::Plain(6), Step::Delayed(1, 5 * HOUR_MS)]).await;
    let (broker, held) = (&node.broker, take(&node.broker, 5).await);
    for (delivery, outcome) in
        held.iter().zip([Outcome::Retry, Outcome::Retry, Outcome::Retry, Outcome::Reject])
    {
        fail(broker, delivery, outcome).await;
    }
    until_letters(broker, 1).await;
    sleep(Duration::from_secs(10)).await;
    let reader = caller(&node, "reader", &["describe group:workers", "read topic:orders"]).await;
    let viewer = caller(&node, "viewer", &["describe group:workers", "describe topic:orders"]).await;
    for (context, error) in [(&reader, ERROR), (&viewer, "")] {
        let queue = overview(broker, context).await;
        let jobs = JobCounts { waiting: 1, delayed: 1, running: 1, retrying: 3, ..JobCounts::default() };
        assert_eq!((queue.jobs, queue.dead, queue.last_error.as_str()), (jobs, 1, error));
        assert!(
            queue.status.is_failing(broker.cluster_time()) && queue.failed_per_minute >= 4.0 / 1.5,
            "{queue:?}"
        );
        let results = broker.queue_results(context, &group()).await.unwrap();
        assert_eq!(results.steps.iter().map(|step| step.failed).sum::<u64>(), 4);
        assert!(results.steps.iter().any(|step| step.waiting > 0 && step.wait_ms > 0));
        let errors: Vec<_> = results.errors.iter().map(|of| (of.count, of.last.error.as_str())).collect();
        assert_eq!(errors, if error.is_empty() { Vec::new() } else { vec![(4, ERROR)] });
        let finding = broker.explain_group(context, group()).await.unwrap().remove(0);
        assert_eq!(
            (finding.cause.as_str(), finding.detail.contains(ERROR)),
            (cause::FAILING, !error.is_empty())
        );
        assert!(finding.detail.starts_with("4 attempts failed"), "{finding:?}");
    }
    let stranger = caller(&node, "stranger", &["read topic:orders"]).await;
    assert_eq!(broker.list_queues(&stranger, ListQueues::default()).await.unwrap().queues, []);

    assert_eq!(settle(broker, says(&held[4], Outcome::Acknowledge)).await, None);
    let queue = overview(broker, &reader).await;
    assert!(!queue.status.is_failing(broker.cluster_time()) && queue.completed_per_minute > 0.0);
    // By now, the jobs in their backoff are parked.
    sleep(Duration::from_secs(3700)).await;
    let queue = overview(broker, &reader).await;
    assert_eq!((queue.jobs.retrying, queue.jobs.delayed, queue.last_error.as_str()), (3, 1, ""));
}

#[tokio::test(start_paused = true)]
async fn a_stack_is_reported_apart_from_its_reason() {
    let node = node_after(Policy::default(), &[]).await;
    node.produce(batch(&topic(), &["a", "b"], None)).await.unwrap();
    for (delivery, outcome) in take(&node.broker, 2).await.iter().zip([Outcome::Retry, Outcome::Reject]) {
        fail(&node.broker, delivery, outcome).await;
    }
    let (job, letter) = (get(&node, 0).await, until_letters(&node.broker, 1).await.remove(0));
    assert_eq!([job.last_error, job.stack, letter.reason, letter.stack], [ERROR, STACK, ERROR, STACK]);
    assert_eq!(letters(&node.broker, "reason~send.py").await.unwrap().letters, []);
}

#[tokio::test(start_paused = true)]
async fn a_retry_runs_one_job_now_or_names_its_state() {
    let node = node_after(Policy::default(), &[Step::Plain(6), Step::Delayed(1, HOUR_MS)]).await;
    let held = take(&node.broker, 5).await;
    assert_eq!(settle(&node.broker, says(&held[0], Outcome::Acknowledge)).await, None);
    for (delivery, outcome) in held[1..].iter().zip([Outcome::Retry, Outcome::Reject, Outcome::Reject]) {
        fail(&node.broker, delivery, outcome).await;
    }
    for (offset, expected) in [
        (0, Err("cannot retry job orders/0@0: it is finished")),
        (1, Ok(JobState::Retrying)),
        // Its dead letter may not be stored yet.
        (3, Ok(JobState::Dead)),
        (3, Ok(JobState::Waiting)),
        (4, Err("it is running")),
        (5, Ok(JobState::Waiting)),
        (6, Ok(JobState::Delayed)),
        (7, Err("there is no job")),
    ] {
        match (retry(&node, offset).await, expected) {
            (Err(message), Err(part)) => assert!(message.contains(part), "{message}"),
            (found, expected) => assert_eq!(found.ok(), expected.ok(), "offset {offset}"),
        }
    }
    let mut delivered = take_now(&node.broker).await;
    delivered.sort_unstable();
    assert_eq!(delivered, [1, 3, 5, 6]);
    assert_eq!(until_letters(&node.broker, 1).await[0].offset, Offset(2));
    let all = LetterSelection { group: group(), topic: topic(), filter: String::new(), offsets: Vec::new() };
    let mut purge = node.broker.purge_dead_letters(&context(), all, false).await.unwrap();
    while purge.next().await.is_some() {}
    assert!(retry(&node, 2).await.unwrap_err().contains("has no dead letter"));
}

#[tokio::test(start_paused = true)]
async fn deleting_a_queue_keeps_the_topics_that_another_group_uses() {
    const LETTERS: &str = "orders.orders.dlq";
    let own = GroupId::new("orders").unwrap();
    for (other, deleted, kept) in [
        ("none", &[LETTERS, "orders"][..], None),
        ("queue", &[LETTERS], Some(("orders", "group workers uses it"))),
        ("consumer", &[LETTERS], Some(("orders", "group workers uses it"))),
        ("hidden", &[LETTERS], Some(("orders", "another group uses it"))),
        ("letters", &["orders"], Some((LETTERS, "group workers uses it"))),
        ("earlier letters", &["orders"], Some((LETTERS, "it has dead letters of another group"))),
        ("denied", &[], Some(("orders", "you may not delete it"))),
    ] {
        let node = node_with_queue(2).await;
        let broker = &node.broker;
        node.produce(batch(&topic(), &["a"], None)).await.unwrap();
        let create = async |group: &GroupId, topic: &str, policy| {
            let topics = vec![TopicName::new(topic).unwrap()];
            let update = UpdateQueue { group: group.clone(), topics, changes: Vec::new(), policy };
            broker.update_queue_group(&context(), update).await.unwrap()
        };
        let job = broker.pull(&context(), Pull { group: own.clone(), ..pull(1) }).await.unwrap().remove(0);
        let error = broker.delete_queue(&context(), &own, false, false).await.unwrap_err();
        assert!(matches!(error, Error::InUse { .. }), "{error}");
        broker.settle(&context(), &own, vec![says(&job, Outcome::Reject)]).await.unwrap();
        until("the dead letter", async || overview(broker, &context()).await.dead == 1).await;
        match other {
            "queue" | "hidden" => drop(create(&group(), "orders", Policy::default()).await),
            "letters" => drop(create(&group(), LETTERS, Policy::default()).await),
            "earlier letters" => {
                let shared = Policy { dead_letter_topic: TopicName::new(LETTERS).ok(), ..Policy::default() };
                create(&group(), "orders", shared).await;
                assert_eq!(settle(broker, says(&take(broker, 1).await[0], Outcome::Reject)).await, None);
                until("its dead letter", async || letters(broker, "").await.unwrap().letters.len() == 1)
                    .await;
                assert_eq!(overview(broker, &context()).await.dead, 1, "it counts only its own");
                broker.delete_queue_group(&context(), &group(), true).await.unwrap();
            }
            "consumer" => assert_eq!(make_consumer_group(broker).await, None),
            _ => {}
        }
        // Until then, the pull counts as a worker.
        sleep(Duration::from_secs(10)).await;
        let context = match other {
            "hidden" => caller(&node, "a", &["delete group:orders", "delete topic:orders*"]).await,
            "denied" => caller(&node, "a", &["delete group:orders", "describe topic:orders"]).await,
            _ => context(),
        };
        let planned = broker.delete_queue(&context, &own, false, true).await.unwrap();
        assert_eq!(broker.routes().topics.len(), 2, "a dry run deletes nothing");
        assert_eq!(broker.delete_queue(&context, &own, false, false).await.unwrap(), planned);
        assert_eq!(planned.deleted.iter().map(TopicName::as_str).collect::<Vec<_>>(), deleted, "{other}");
        let reason = kept.map(|(name, _)| (name, planned.kept[&TopicName::new(name).unwrap()].as_str()));
        assert_eq!((reason, broker.routes().topics.len()), (kept, 2 - deleted.len()), "{other}");
        let error = broker.delete_queue(&context, &own, false, false).await.unwrap_err();
        assert_eq!(error.describe().reason, Reason::NotFound, "{other}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_list_has_pages() {
    let node = node_with(&[]).await;
    for name in ["a", "b", "c"] {
        let group = GroupId::new(name).unwrap();
        let update =
            UpdateQueue { group, topics: vec![topic()], changes: Vec::new(), policy: Policy::default() };
        node.broker.update_queue_group(&context(), update).await.unwrap();
    }
    let name = |name| GroupId::new(name).ok();
    for (only, after, expected, next) in
        [(None, None, "ab", name("b")), (None, name("b"), "c", None), (name("b"), None, "b", None)]
    {
        let page =
            node.broker.list_queues(&context(), ListQueues { only, after, page_size: 2 }).await.unwrap();
        let names: String = page.queues.iter().map(|queue| queue.group.as_str()).collect();
        assert_eq!((names.as_str(), page.next), (expected, next));
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_infers_the_state_and_a_new_queue_inherits_nothing() {
    use Outcome::{Acknowledge, Reject, Retry};
    for (outcomes, is_failing) in [
        (&[Reject][..], true),
        (&[Retry, Retry], true),
        (&[Acknowledge, Reject, Retry, Reject], true),
        (&[Acknowledge, Reject], false),
        (&[Reject, Retry, Reject, Acknowledge], false),
    ] {
        let node = node_after(Policy::default(), &[Step::Plain(6)]).await;
        let broker = &node.broker;
        for (delivery, outcome) in take(broker, outcomes.len() as u32).await.iter().zip(outcomes) {
            let (delay, reason) = (Some(Duration::from_hours(2)), ERROR.to_owned());
            assert_eq!(settle(broker, Settlement { delay, reason, ..says(delivery, *outcome) }).await, None);
        }
        sleep(Duration::from_secs(60)).await;
        for served in broker.queues.local.all() {
            broker.queues.forget_queue(&served).await;
            broker.queues.local.results.remove(&group(), served.place.topic_id);
        }
        let queue = overview(broker, &context()).await;
        assert_eq!(queue.status.is_failing(broker.cluster_time()), is_failing, "{outcomes:?}");
        assert_eq!(queue.last_error, if outcomes.last() == Some(&Acknowledge) { "" } else { ERROR });

        broker.delete_queue(&context(), &group(), true, false).await.unwrap();
        configure(broker, Policy::default()).await;
        let queue = overview(broker, &context()).await;
        assert_eq!((queue.status.streak.failures, queue.dead, queue.last_error.as_str()), (0, 0, ""));
    }
}

#[tokio::test(start_paused = true)]
async fn a_schedule_is_deleted_with_its_queue_only_by_force() {
    let (node, own) = (node_with_queue(5).await, GroupId::new("orders").unwrap());
    let context = || Context { consent: crate::Consent::Named, ..context() };
    let spec = crate::schedules::ScheduleSpec {
        name: "tick".to_owned(),
        topic: topic(),
        partition: None,
        recurrence: crate::schedules::Recurrence::Every(Duration::from_hours(1)),
        key: None,
        value: None,
        headers: Vec::new(),
        expire_after: None,
    };
    node.broker.create_schedule(&crate::testing::administrator(), &spec, false).await.unwrap();
    let error = node.broker.delete_queue(&context(), &own, false, false).await.unwrap_err();
    assert!(error.to_string().contains("schedule tick"), "{error}");
    assert_eq!(node.broker.delete_queue(&context(), &own, true, false).await.unwrap().deleted, [topic()]);
}
