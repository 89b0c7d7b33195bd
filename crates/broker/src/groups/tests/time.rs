//! Sessions and revocations that end, and leaders that begin.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_session_ends_and_its_partitions_go_on() {
    let mut config = config();
    config.groups.session_timeout = Duration::from_millis(600);
    config.groups.heartbeat_interval = Duration::from_millis(100);
    let node = Node::start(config).await;
    node.topic("orders", 4, TopicSettings::default()).await;
    let a = send(&node, join("a", &["orders"])).await.unwrap();
    send(&node, join("b", &["orders"])).await.unwrap();
    // It never gives anything up and is not heard of again; b lives on.
    let mut epoch = 2;
    let got = async {
        loop {
            let answer = send(&node, beat("b", epoch, SOON)).await.unwrap();
            epoch = answer.member_epoch;
            if answer.assignment.is_some_and(|assignment| assignment.entries.len() == 4) {
                return;
            }
        }
    };
    tokio::time::timeout(SOON, got).await.expect("b gets everything");
    assert_eq!(reason(send(&node, beat("a", a.member_epoch, SOON)).await), Reason::UnknownMemberId);
    let late = commit(&node, Some(("a", a.member_epoch)), vec![offset("orders", 0, 0)]).await;
    assert_eq!(late, [Reason::UnknownMemberId]);
    let (events, _) = node.broker.core.notices.events.after(0);
    let causes: Vec<&str> = events
        .iter()
        .flat_map(|event| &event.attributes)
        .filter(|(key, _)| key == "cause")
        .map(|(_, cause)| cause.as_str())
        .collect();
    assert!(causes.contains(&"session_expired"), "{causes:?}");
}

#[tokio::test(start_paused = true)]
async fn a_member_that_does_not_revoke_partitions_in_time_is_removed() {
    let mut config = config();
    config.groups.rebalance_timeout_max = Duration::from_millis(200);
    let node = Node::start(config).await;
    node.topic("orders", 2, TopicSettings::default()).await;
    let a = send(&node, join("a", &["orders"])).await.unwrap();
    let b = send(&node, join("b", &["orders"])).await.unwrap();
    let told = send(&node, beat("a", a.member_epoch, SOON)).await.unwrap();
    assert_eq!(owned(&told).len(), 1);
    // It lives, but it never acknowledges.
    let fenced = send(&node, beat("a", told.member_epoch, SOON)).await;
    assert_eq!(reason(fenced), Reason::UnknownMemberId);
    let b = send(&node, beat("b", b.member_epoch, SOON)).await.unwrap();
    assert_eq!(owned(&b).len(), 2);
}

/// A slow member is asked for more while it still works on what it is to release first.
#[tokio::test(start_paused = true)]
async fn partitions_that_are_revoked_later_have_their_own_time() {
    let node = with_topic(6).await;
    let a = send(&node, join("a", &["orders"])).await.unwrap();
    send(&node, join("b", &["orders"])).await.unwrap();
    let first = send(&node, beat("a", a.member_epoch, SOON)).await.unwrap();
    tokio::time::sleep(Duration::from_secs(20)).await;
    send(&node, join("c", &["orders"])).await.unwrap();
    let second = send(&node, beat("a", first.member_epoch, SOON)).await.unwrap();
    assert_eq!((owned(&first).len(), owned(&second).len()), (3, 2));
    let keeps = |told: &HeartbeatAnswer| Heartbeat {
        owned: Some(owned(told)),
        ..beat("a", second.member_epoch, Duration::ZERO)
    };
    send(&node, keeps(&first)).await.unwrap();
    // That was 20 s after the first demand; 40 s after it, and 20 s after the second, its time is not over.
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert_eq!(owned(&send(&node, keeps(&second)).await.unwrap()).len(), 2);
}

/// What a member is told, with and without news, is what it is waited for.
#[tokio::test(start_paused = true)]
async fn a_member_is_told_the_rebalance_timeout_that_holds() {
    let node = with_topic(2).await;
    let seconds = |seconds| Some(Duration::from_secs(seconds));
    for (asked, told) in [(None, 30), (seconds(312), 312), (seconds(3600), 600)] {
        let mut first = join("a", &["orders"]);
        first.subscription.as_mut().unwrap().rebalance_timeout = asked;
        let a = send(&node, first).await.unwrap();
        assert_eq!(a.rebalance_timeout, seconds(told), "{asked:?}");
        let again = send(&node, beat("a", a.member_epoch, Duration::from_millis(2))).await.unwrap();
        assert_eq!((again.assignment, again.rebalance_timeout), (None, seconds(told)));
    }
    let mut a = send(&node, join("a", &["orders"])).await.unwrap();
    let begun = node.broker.core.clock.monotonic();
    let mut b = send(&node, join("b", &["orders"])).await.unwrap();
    // Both live, and a never gives anything up.
    while b.assignment.as_ref().is_none_or(|assignment| assignment.entries.len() < 2) {
        if let Ok(answer) = send(&node, beat("a", a.member_epoch, Duration::ZERO)).await {
            a = answer;
        }
        b = send(&node, beat("b", b.member_epoch, Duration::from_secs(10))).await.unwrap();
    }
    let took = node.broker.core.clock.monotonic().since(begun);
    assert_eq!(Some(Duration::from_secs(took.as_secs())), a.rebalance_timeout);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_grants_a_full_session() {
    let node = with_topic(2).await;
    let a = send(&node, join("a", &["orders"])).await.unwrap();
    let shard = node.broker.groups.coordinator(&group()).unwrap();
    let key = memory::MemberKey { shard: shard.id(), group: group(), member: member("a") };
    let timer = memory::Timer::Session(key.clone());
    let session = node.broker.core.config.groups.session_timeout;
    // What the leader remembers goes with its term.
    node.broker.groups.local.memory.end(shard.id());
    assert!(!node.broker.groups.local.memory.is_armed(&timer));
    let now: Monotonic = node.broker.core.clock.monotonic();
    node.broker.groups.notice_coordinators();
    assert!(node.broker.groups.local.memory.due(now.plus(session * 9 / 10)).is_empty());
    let due = node.broker.groups.local.memory.due(now.plus(session + SOON));
    assert!(due.contains(&timer), "{due:?}");
    let told = send(&node, beat("a", a.member_epoch, SOON)).await.unwrap();
    assert_eq!(owned(&told).len(), 2, "a new leader tells everything once");
}
