//! Changes of the coordinator's leader.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_new_leader_continues_the_generation_and_the_sessions() {
    let mut cluster = start_cluster().await;
    let old = leader(&cluster).await;
    let member = first_member(&old).await;
    let assignment = sync(&old, &member).await.unwrap();
    commit(&old, identity(&member), offset_commit("orders", 0, 5)).await.unwrap();
    let follower = cluster.broker(cluster.another(&group()).await);
    assert_eq!(
        all_requests(follower, &context(), &identity(&member)).await,
        [Some(Reason::NotCoordinator); 9]
    );
    assert_eq!(follower.list_kafka_groups(&context()).await, Ok(Vec::new()));
    sleep(8 * SECOND).await;
    cluster.kill(old.core.node());
    leader(&cluster).await;
    sleep(8 * SECOND).await;
    let new = leader(&cluster).await;
    assert_eq!(heartbeat(&new, &member).await, Ok(()));
    assert_eq!((sync(&new, &member).await, fetch(&new, "orders").await), (Ok(assignment), Ok(Some(5))));
    assert_eq!(offset_after_expiry(&cluster).await, Some(5));
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_serves_nothing_and_its_successor_completes_the_rebalance() {
    let cluster = start_cluster().await;
    let old = leader(&cluster).await;
    let first = first_member(&old).await;
    let result = join(&old, Join { require_member_id: true, ..join_request("") }).await;
    let Err(Error::MemberIdRequired(second)) = result else { panic!("{result:?}") };
    let mut waiting = start_join(&old, second.as_str()).await;
    cluster.silence(old.core.node());

    let new = leader(&cluster).await;
    assert_eq!(heartbeat(&new, &first).await, Err(Error::Membership(RebalanceInProgress)));
    let rejoined = join(&new, join_request(first.member.as_str())).await.unwrap();
    let retried = join(&new, join_request(second.as_str())).await.unwrap();
    assert_eq!((rejoined.generation, rejoined.members.len(), retried.generation), (2, 2, 2));
    assert_ne!(sync(&new, &rejoined).await.unwrap(), sync(&new, &retried).await.unwrap());

    for reason in all_requests(&old, &context(), &identity(&first)).await {
        assert!(matches!(reason, Some(Reason::NotCoordinator | Reason::CoordinatorLoading)), "{reason:?}");
    }
    let error = waiting.join_next().await.unwrap().unwrap().unwrap_err();
    assert_eq!(error.describe().reason, Reason::NotCoordinator);
}
