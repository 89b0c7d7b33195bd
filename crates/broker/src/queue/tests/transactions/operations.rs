//! Administrative requests and ACLs, and their effect on settlements in transactions.

use super::*;
use crate::Context;
use crate::admin::{Rule, Trim};
use crate::core::ForcedTrim;
use crate::groups::SeekTo;
use crate::queue::tests::backlogs::{Step, apply, first_shard};
use crate::queue::tests::control::move_to;
use crate::queue::tests::retention::replay_letter;
use crate::testing::administrator;
use flotilla_types::{Clock, Principal};

#[tokio::test(start_paused = true)]
async fn an_operator_overrides_a_pending_settlement_and_the_transaction_still_commits() {
    for (event, next) in [("purge", 2), ("rewind", 0), ("trim", 2), ("delete group", 0), ("delete topic", 0)]
    {
        let node = node_after(by_key(), &[Keyed(2)]).await;
        let (broker, holder) = (&node.broker, init(&node.broker, "t").await);
        assert_eq!(settle(broker, says(&take(broker, 1).await[0], Outcome::Acknowledge)).await, None);
        ack_next(broker, &holder).await;
        match event {
            "purge" => move_to(&node, SeekTo::Latest).await,
            "rewind" => move_to(&node, SeekTo::Earliest).await,
            "trim" => apply(&node, Step::Trim(2)).await,
            "delete group" => {
                let refused = broker.delete_queue_group(&context(), &group(), false).await.unwrap_err();
                assert_eq!(refused.describe().reason, Reason::NonEmptyGroup);
                broker.delete_queue_group(&context(), &group(), true).await.unwrap();
                crate::queue::tests::configure(broker, by_key()).await;
            }
            _ => {
                broker.delete_topic(&context(), &topic(), None).await.unwrap();
                node.topic("orders", 1, TopicSettings::default()).await;
            }
        }
        let mut holder = end(broker, &holder, true).await.unwrap();
        apply(&node, Keyed(2)).await;
        for expected in [next, next + 1] {
            assert_eq!(offsets(&ack_next(broker, &holder).await), [expected], "{event}");
            holder = end(broker, &holder, true).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn retention_by_time_and_record_expiry_wait_for_the_marker() {
    let node = node_after(Policy::default(), &[]).await;
    let (broker, holder) = (&node.broker, init(&node.broker, "t").await);
    apply(&node, Step::Expiring(1, 10_000)).await;
    ack_next(broker, &holder).await;
    sleep(LEASE_OVER).await;
    let trims = || {
        broker.queues.propose_trim(&first_shard(broker), Offset(1), ForcedTrim::default(), node.clock.wall())
    };
    assert!(!trims());
    end(broker, &holder, true).await.unwrap();
    assert_eq!(until_resolved(broker).await.dead_letters, 0);
    assert!(trims());
}

#[tokio::test(start_paused = true)]
async fn a_trim_does_not_lose_a_replayed_dead_letter_that_is_pending() {
    let node = node_after(Policy::default(), &[Plain(1)]).await;
    let (broker, holder) = (&node.broker, init(&node.broker, "t").await);
    assert_eq!(settle(broker, says(&take(broker, 1).await[0], Outcome::Reject)).await, None);
    until_letters(broker, 1).await;
    until("the settlement", async || (summary(broker).await.start == Offset(1)).then_some(())).await;
    replay_letter(&node, 0).await;
    ack_next(broker, &holder).await;
    let trim = Trim { topic: topic(), partition: PartitionId(0), before: None };
    assert_eq!(broker.trim(&context(), vec![trim]).await.unwrap().len(), 1);
    end(broker, &holder, false).await.unwrap();
    until_resolved(broker).await;
    apply(&node, Step::Trim(1)).await;
    assert!(until_letters(broker, 1).await[0].reason.contains("trimmed"));
}

#[tokio::test(start_paused = true)]
async fn the_caller_needs_access_to_the_group_the_topic_and_the_transactional_id() {
    let node = node_after(Policy::default(), &[Plain(1)]).await;
    let (broker, holder) = (&node.broker, init(&node.broker, "t").await);
    let held = take(broker, 1).await;
    // A node denies access only after it has caught up with the controller.
    broker.core.freshen().await.unwrap();
    let needs = [("read", "group:workers"), ("read", "topic:orders"), ("write", "transactional_id:t")];
    for missing in 0..=needs.len() {
        let principal = format!("p{missing}");
        for (_, (operations, resource)) in needs.iter().enumerate().filter(|(index, _)| *index != missing) {
            let rule = Rule {
                principal: principal.clone(),
                resource: resource.parse().unwrap(),
                operations: operations.parse().unwrap(),
            };
            broker.grant(&administrator(), rule).await.unwrap();
        }
        let caller = Context { principal: Principal::Named(principal.as_str().into()), ..context() };
        let result = broker.add_settlements(&caller, &holder, &group(), acks(&held)).await;
        let expected = if missing < needs.len() { Err(Reason::PermissionDenied) } else { Ok(vec![None]) };
        assert_eq!(result.map_err(|error| error.describe().reason), expected);
    }
}
