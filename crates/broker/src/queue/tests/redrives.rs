//! A dead-letter topic that is itself a queue, and the redrives that empty it.

use super::dead_letters::{finish, reject_all, selection};
use super::*;
use crate::gateway::{Redrive, RedriveState, StartRedrive};
use flotilla_types::Rate;
use flotilla_types::topic::Retention;

fn dead() -> (TopicName, GroupId) {
    (TopicName::new("dead").unwrap(), GroupId::new("dead").unwrap())
}

/// A node with this many dead letters in the queue `dead`.
pub(super) async fn node_with_letters(count: usize, mut changes: Vec<Setting>) -> Node {
    let (node, (name, owner)) = (node_with(&vec!["a"; count]).await, dead());
    node.topic("dead", 1, TopicSettings::default()).await;
    changes.push(Setting::OwnsDeadLetters(Some(true)));
    let update = UpdateQueue { group: owner, topics: vec![name.clone()], changes, policy: Policy::default() };
    node.broker.update_queue_group(&context(), update).await.unwrap();
    configure(&node.broker, Policy { dead_letter_topic: Some(name), ..Policy::default() }).await;
    for _ in 0..count.div_ceil(100) {
        reject_all(&node).await;
    }
    until("the dead letters", async || letters(&node.broker, "").await.unwrap().total == count as u64).await;
    node
}

async fn take_letters(node: &Node, max_records: u32) -> Vec<Delivery> {
    let (topic, group) = dead();
    let pull = Pull { group, topic, max_wait: Duration::from_secs(1), ..pull(max_records) };
    node.broker.pull(&context(), pull).await.unwrap()
}

async fn settle_letter(node: &Node, settlement: Settlement) {
    assert_eq!(node.broker.settle(&context(), &dead().1, vec![settlement]).await.unwrap(), [None]);
}

async fn listed(node: &Node) -> Vec<u64> {
    let page = letters(&node.broker, "").await.unwrap();
    assert_eq!(page.total, page.letters.len() as u64);
    let counts = node.broker.letter_counts(&context()).await.unwrap().queues;
    assert_eq!(counts.iter().filter_map(|of| of.count).sum::<u64>(), page.total);
    page.letters.iter().map(|letter| letter.stored_offset.get()).collect()
}

async fn start(node: &Node, destination: Option<&str>, rate: Option<Rate>) -> Result<u64, Reason> {
    let ((source, group), destination) = (dead(), destination.map(|name| TopicName::new(name).unwrap()));
    let started =
        node.broker.start_redrive(&context(), &StartRedrive { source, group, destination, rate }).await;
    started.map_err(|error| error.describe().reason)
}

async fn ended(node: &Node) -> Redrive {
    until("the end of the redrive", async || {
        let latest = node.broker.list_redrives(&context(), &dead().0).await.unwrap().into_iter().next();
        latest.filter(|redrive| redrive.state != RedriveState::Running)
    })
    .await
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_and_the_job_of_its_queue_end_together() {
    for changes in [vec![], vec![Setting::parse("fair_by", Some("key")).unwrap()]] {
        let node = node_with_letters(5, changes).await;
        let found = node.broker.get_queue_group(&context(), &group()).await.unwrap().unwrap();
        assert_eq!(found.warnings, []);
        let jobs = take_letters(&node, 3).await;
        // The first is parked, the second is finished, and the third stays leased.
        let snooze =
            Settlement { delay: Some(Duration::from_secs(3600)), ..says(&jobs[0], Outcome::Release) };
        settle_letter(&node, snooze).await;
        settle_letter(&node, says(&jobs[1], Outcome::Acknowledge)).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!(listed(&node).await, [0, 2, 3, 4]);
        let chosen = selection("", &[0, 1, 2].map(Offset));
        let replay = node.broker.replay_dead_letters(&context(), chosen, ReplayTo::Group, None, false).await;
        assert_eq!(finish(replay).await, (2, 2, 0));
        assert_eq!(offsets(&take(&node.broker, 10).await), [0, 2]);
        let purge = node.broker.purge_dead_letters(&context(), selection("", &[Offset(4)]), false).await;
        assert_eq!(finish(purge).await, (1, 1, 0));
        assert_eq!(listed(&node).await, [3]);
        tokio::time::sleep(Duration::from_secs(4000)).await;
        assert_eq!(offsets(&take_letters(&node, 10).await), [3]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_redrive_moves_each_available_job_once() {
    let node = node_with_letters(250, Vec::new()).await;
    take_letters(&node, 1).await;
    start(&node, None, None).await.unwrap();
    let Redrive { total, moved, state, .. } = ended(&node).await;
    assert_eq!((total, moved, state), (249, 249, RedriveState::Completed));
    assert_eq!(listed(&node).await, [0]);
    let jobs = take(&node.broker, 1000).await;
    assert_eq!(offsets(&jobs), (250..499).collect::<Vec<_>>());
    assert!(jobs.iter().all(|job| Origin::of(&job.record).is_none()));
}

#[tokio::test(start_paused = true)]
async fn a_redrive_that_is_cancelled_or_fails_leaves_its_other_jobs() {
    let node = node_with_letters(20, Vec::new()).await;
    let id = start(&node, None, Rate::per_second(2)).await.unwrap();
    assert_eq!(start(&node, None, None).await, Err(Reason::InvalidArgument));
    tokio::time::sleep(Duration::from_millis(2250)).await;
    node.broker.cancel_redrive(&context(), &dead().1, &dead().0, id).await.unwrap().unwrap();
    tokio::time::sleep(Duration::from_secs(10)).await;
    let Redrive { moved, state, .. } = ended(&node).await;
    assert_eq!((moved, state, listed(&node).await.len()), (5, RedriveState::Cancelled, 15));

    start(&node, Some("missing"), None).await.unwrap();
    let Redrive { moved, state, .. } = ended(&node).await;
    assert!(
        moved == 0 && matches!(&state, RedriveState::Failed(why) if why.contains("missing")),
        "{state:?}"
    );
    node.broker.queues.pause_queue_group(&context(), &dead().1, Some(i64::MAX)).await.unwrap();
    start(&node, None, None).await.unwrap();
    let state = ended(&node).await.state;
    assert!(matches!(&state, RedriveState::Failed(why) if why.starts_with("15 of its jobs")), "{state:?}");
    node.broker.queues.pause_queue_group(&context(), &dead().1, None).await.unwrap();
    node.produce(batch(&dead().0, &["no letter"], None)).await.unwrap();
    start(&node, None, None).await.unwrap();
    let Redrive { moved, state, .. } = ended(&node).await;
    assert!(
        moved == 15 && matches!(&state, RedriveState::Failed(why) if why.contains("dead/0@20")),
        "{state:?}"
    );
    let left = take_letters(&node, 10).await;
    assert_eq!((offsets(&left), left[0].delivery_count), (vec![20], 1));
}

#[tokio::test(start_paused = true)]
async fn a_queue_takes_over_the_dead_letters_that_precede_it() {
    let (node, (name, owner)) = (node_with(&["a", "b"]).await, dead());
    let retention = Some(Retention::For(Duration::from_secs(600)));
    node.topic("dead", 1, TopicSettings { retention, ..TopicSettings::default() }).await;
    configure(&node.broker, Policy { dead_letter_topic: Some(name.clone()), ..Policy::default() }).await;
    reject_all(&node).await;
    until_letters(&node.broker, 2).await;
    let changes = vec![Setting::OwnsDeadLetters(Some(true))];
    let update = UpdateQueue { group: owner, topics: vec![name.clone()], changes, policy: Policy::default() };
    node.broker.update_queue_group(&context(), update).await.unwrap();
    for (job, left) in take_letters(&node, 2).await.iter().zip([vec![1], vec![]]) {
        settle_letter(&node, says(job, Outcome::Acknowledge)).await;
        assert_eq!(listed(&node).await, left);
    }
    tokio::time::sleep(Duration::from_secs(3600)).await;
    let shard = node.broker.core.shard(node.broker.routes().topics[&name].partitions[0].shard).unwrap();
    assert_eq!(shard.progress().log_start, Offset(2), "the internal group holds no retention");
}

/// Checks that every count of the queues `others` and `workers` equals the length of its list.
async fn assert_counts(node: &Node, expected: [u64; 2]) {
    let (broker, context) = (&node.broker, context());
    let queues = broker.list_queues(&context, crate::ListQueues::default()).await.unwrap().queues;
    let counts = broker.letter_counts(&context).await.unwrap().queues;
    for (name, expected) in ["others", "workers"].into_iter().zip(expected) {
        let group = GroupId::new(name).unwrap();
        let page =
            broker.list_dead_letters(&context, &group, &topic(), ListLetters::default()).await.unwrap();
        let dead = queues.iter().find(|queue| queue.group == group).unwrap().dead;
        let count: u64 = counts.iter().filter(|of| of.group == group).filter_map(|of| of.count).sum();
        assert_eq!([page.letters.len() as u64, dead, count], [expected; 3], "{name}");
    }
    assert!(counts.iter().all(|of| of.is_exact && of.is_shared), "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn queues_that_share_a_dead_letter_topic_count_only_their_own_letters() {
    let (owns, fair) =
        (Setting::OwnsDeadLetters(Some(true)), Setting::parse("fair_by", Some("key")).unwrap());
    for changes in [vec![], vec![owns.clone()], vec![owns, fair]] {
        let (node, (name, owner)) = (node_with(&["a", "b", "c"]).await, dead());
        let (broker, others) = (&node.broker, GroupId::new("others").unwrap());
        node.topic("dead", 1, TopicSettings::default()).await;
        if !changes.is_empty() {
            let update =
                UpdateQueue { group: owner, topics: vec![name.clone()], changes, policy: Policy::default() };
            broker.update_queue_group(&context(), update).await.unwrap();
        }
        for group in [group(), others.clone()] {
            let policy = Policy { dead_letter_topic: Some(name.clone()), ..Policy::default() };
            let update = UpdateQueue { group, topics: vec![topic()], changes: Vec::new(), policy };
            broker.update_queue_group(&context(), update).await.unwrap();
        }
        reject_all(&node).await;
        until_letters(broker, 3).await;
        assert_counts(&node, [0, 3]).await;

        node.produce(batch(&name, &["no letter"], None)).await.unwrap();
        let job = broker.pull(&context(), Pull { group: others.clone(), ..pull(1) }).await.unwrap().remove(0);
        assert_eq!(
            broker.settle(&context(), &others, vec![says(&job, Outcome::Reject)]).await.unwrap(),
            [None]
        );
        until("its dead letter", async || letters(broker, "").await.unwrap().end == Offset(5)).await;
        assert_counts(&node, [1, 3]).await;

        let purge = broker.purge_dead_letters(&context(), selection("", &[Offset(1)]), false).await;
        assert_eq!(finish(purge).await, (1, 1, 0));
        assert_counts(&node, [1, 2]).await;
    }
}
