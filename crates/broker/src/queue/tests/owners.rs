//! One queue of any name can own the dead letters in a topic.

use super::changes::world::{self, change, make, send};
use super::dead_letters::{finish, selection};
use super::names::cluster_with;
use super::*;
use crate::testing::administrator;
use flotilla_types::NodeId;
use flotilla_types::effect::Confirm;

#[tokio::test(start_paused = true)]
async fn a_letter_that_its_owner_has_acknowledged_is_not_listed_counted_or_replayed() {
    for (owner, owns, remaining) in [("dead", true, 2), ("refunds", true, 2), ("refunds", false, 3)] {
        let (cluster, admin) = (cluster_with(1, &["orders", "dead"], true).await, administrator());
        let broker = cluster.broker(NodeId(1));
        make(broker, &format!("create-queue {owner} topic=dead owns_dead_letters={owns}")).await;
        make(broker, "create-queue workers topic=orders dead_letter_topic=dead").await;
        send(broker, "orders", 3).await;
        for job in take(broker, 3).await {
            assert_eq!(settle(broker, says(&job, Outcome::Reject)).await, None);
        }
        until_letters(broker, 3).await;
        let pull = || Pull { max_wait: Duration::from_secs(2), ..world::pull(owner, "dead", 1) };
        let letter = broker.pull(&admin, pull()).await.unwrap().remove(0);
        let ack = vec![says(&letter, Outcome::Acknowledge)];
        assert_eq!(broker.settle(&admin, &world::group(owner), ack).await.unwrap(), [None]);

        until_letters(broker, remaining).await;
        let list = crate::ListQueues { only: Some(group()), ..Default::default() };
        assert_eq!(
            broker.list_queues(&admin, list).await.unwrap().queues[0].dead,
            remaining as u64,
            "{owner}"
        );
        let run = broker.replay_dead_letters(&admin, selection("", &[]), ReplayTo::Group, None, false).await;
        assert_eq!(finish(run).await, (remaining as u64, remaining as u64, 0), "{owner}");
        // A replayed letter is no longer a job of its owner.
        assert_eq!(broker.pull(&admin, pull()).await.unwrap().is_empty(), owns, "{owner}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_has_one_owner_which_skips_no_letter() {
    let (cluster, admin) = (cluster_with(3, &["dead", "free", "race"], true).await, administrator());
    let broker = cluster.broker(NodeId(1));
    for (line, refusal) in [
        ("create-queue refunds topic=dead owns_dead_letters=true", ""),
        ("update-queue refunds topic=dead start=end max_deliveries=9 owns_dead_letters=true", ""),
        ("create-queue second topic=dead owns_dead_letters=true", "queue refunds already owns"),
        ("create-queue dead owns_dead_letters=true", "queue refunds already owns"),
        ("create-queue second topic=dead", ""),
        ("update-queue second owns_dead_letters=true", "queue refunds already owns"),
        ("update-queue refunds filter=key=='a'", "would be lost"),
        ("create-queue third topic=free owns_dead_letters=true start=end", "would be lost"),
        ("create-queue third topic=free owns_dead_letters=true filter=key=='a'", "would be lost"),
        ("create-queue third topic=free owns_dead_letters=true", ""),
        ("update-queue third topic=dead", "queue refunds already owns"),
        ("update-queue refunds owns_dead_letters=", ""),
        ("update-queue second owns_dead_letters=true", ""),
        // Each queue that SQS creates has the setting, and may read the topic of another.
        ("create-queue a owns_dead_letters=true", ""),
        ("create-queue b owns_dead_letters=true", ""),
        ("update-queue a topic=b", ""),
    ] {
        let error = broker.change(&admin, change(line), Confirm::Everything).await.err();
        let message = error.map(|error| error.to_string()).unwrap_or_default();
        assert!(message.contains(refusal) && message.is_empty() == refusal.is_empty(), "{line}: {message}");
    }
    let claim = |node: u32| {
        let line = format!("create-queue race-{node} topic=race owns_dead_letters=true");
        cluster.broker(NodeId(node)).change(&admin, change(&line), Confirm::Everything)
    };
    let results = futures::future::join_all([1, 2, 3].map(claim)).await;
    assert_eq!(results.iter().filter(|result| result.is_ok()).count(), 1);
}
