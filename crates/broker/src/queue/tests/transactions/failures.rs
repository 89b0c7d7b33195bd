//! Settlements in transactions on a cluster: lost requests and new leaders.

use super::*;
use crate::queue::tests::backlogs::first_shard;
use crate::queue::tests::leaders::{leader_and_others, leader_now, start};
use crate::testing::Script;
use flotilla_types::{LevelRange, NodeId};

#[tokio::test(start_paused = true)]
async fn an_unknown_outcome_prevents_the_commit_until_a_retry_succeeds() {
    for name in ["Queue.Stage", "Transaction.ConfirmSettlements"] {
        let cluster = start(&["a"]).await;
        let holder = init(cluster.broker(NodeId(1)), "t").await;
        let held = take(cluster.broker(NodeId(1)), 1).await;
        let coordinator = cluster.transaction_coordinator(&holder.id).await;
        let (leader, others) = leader_and_others(&cluster);
        let broker = others.iter().find(|broker| broker.node() != coordinator).unwrap();
        cluster.replace_script(Some(Script {
            from: broker.node(),
            name: name.to_owned(),
            replies: vec![None],
            attempts: 0,
        }));
        let error = broker.add_settlements(&context(), &holder, &group(), acks(&held)).await.unwrap_err();
        assert!(error.describe().outcome_unknown, "{name}: {error}");
        assert_eq!(end(broker, &holder, true).await, Err(Reason::TransactionAbortable), "{name}");
        assert_eq!(add(cluster.broker(leader), &holder, acks(&held)).await, Ok(vec![None]), "{name}");
        end(broker, &holder, true).await.unwrap();
        assert_eq!(until_resolved(broker).await.start, Offset(1), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_withholds_a_pending_record_until_the_marker() {
    for (event, commit) in [("kill", true), ("kill", false), ("restart", true), ("move", false)] {
        let mut cluster = start(&["a"]).await;
        let holder = init(cluster.broker(NodeId(1)), "t").await;
        ack_next(cluster.broker(NodeId(1)), &holder).await;
        match event {
            "kill" => cluster.kill(leader_now(&cluster).unwrap()),
            "restart" => {
                for id in cluster.ids() {
                    cluster.restart(id, LevelRange::SUPPORTED).await;
                }
            }
            _ => {
                cluster.join(NodeId(4)).await;
                let broker = cluster.broker(NodeId(1));
                let shard = first_shard(broker).id();
                until("a move", async || broker.move_replicas(&context(), shard, vec![NodeId(4)]).await.ok())
                    .await;
                cluster.until("the new replica", |cluster| leader_now(cluster) == Some(NodeId(4))).await;
            }
        }
        let broker = cluster.broker(until("a leader", async || leader_now(&cluster)).await);
        assert_eq!(summary(broker).await.depth.acquired, 1, "{event}");
        let redelivery = tokio::time::timeout(LEASE_OVER, take(broker, 1)).await;
        assert!(redelivery.is_err(), "{event}: {redelivery:?}");
        end(broker, &holder, commit).await.unwrap();
        assert_eq!(until_resolved(broker).await.start, Offset(u64::from(commit)), "{event}");
        if !commit {
            assert_eq!(take(broker, 1).await[0].delivery_count, 2, "{event}");
        }
    }
}
