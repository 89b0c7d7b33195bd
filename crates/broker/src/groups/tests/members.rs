//! Members: they join, are held, hear, acknowledge, leave.

use super::*;
use flotilla_testkit::until;

#[tokio::test(start_paused = true)]
async fn members_join_share_acknowledge_and_leave() {
    let node = with_topic(4).await;
    let (a, b) = two_members(&node).await;
    let described = node.broker.get_group(&context(), group()).await.unwrap();
    assert_eq!(
        (described.state, described.members.len(), described.positions.len()),
        (GroupState::Stable, 2, 4)
    );
    assert!(described.members.iter().all(|m| m.state == MemberState::Stable && m.assigned == m.target));
    let leave = Heartbeat { leave: Some(Leave::Forever), ..beat("b", b, Duration::ZERO) };
    send(&node, leave.clone()).await.unwrap();
    send(&node, leave).await.expect("who is out and wants to be has what he wants");
    let all = send(&node, beat("a", a, SOON)).await.unwrap();
    assert_eq!(owned(&all).len(), 4);
    assert_eq!(reason(send(&node, beat("b", b, Duration::ZERO)).await), Reason::UnknownMemberId);
}

#[tokio::test(start_paused = true)]
async fn a_held_heartbeat_is_answered_at_once_when_the_assignment_changes() {
    let node = Arc::new(with_topic(4).await);
    let first = send(&node, join("a", &["orders"])).await.unwrap();
    let (held_by, epoch) = (node.clone(), first.member_epoch);
    let mut held = tokio::task::JoinSet::new();
    held.spawn(async move { send(&held_by, beat("a", epoch, SOON)).await });
    while node.broker.core.metrics.group_heartbeats_held.get() == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    send(&node, join("b", &["orders"])).await.unwrap();
    let told = held.join_next().await.unwrap().unwrap().unwrap();
    assert_eq!(owned(&told).len(), 2);
    assert_eq!(node.broker.core.metrics.group_heartbeats_held.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_that_changes_nothing_writes_nothing() {
    let node = with_topic(1).await;
    let first = send(&node, join("a", &["orders"])).await.unwrap();
    let shard = node.broker.groups.coordinator(&group()).unwrap();
    let before = shard.progress().applied;
    for _ in 0..10 {
        let answer = send(&node, beat("a", first.member_epoch, Duration::from_millis(2))).await.unwrap();
        assert_eq!(answer.assignment, None, "it knows");
    }
    let full = Heartbeat {
        subscription: Some(to(&["orders"])),
        owned: Some(owned(&first)),
        ..beat("a", first.member_epoch, SOON)
    };
    assert_eq!(
        owned(&send(&node, full).await.unwrap()).len(),
        1,
        "whoever asks for everything gets it at once"
    );
    assert_eq!(shard.progress().applied, before);
}

/// Its client has cancelled it and sent another one, so what it is told is lost.
#[tokio::test(start_paused = true)]
async fn a_heartbeat_that_was_overtaken_takes_no_news() {
    let node = Arc::new(with_topic(4).await);
    let epoch = send(&node, join("a", &["orders"])).await.unwrap().member_epoch;
    let numbered = |number, wait| Heartbeat { number, ..beat("a", epoch, wait) };
    let (by, first) = (node.clone(), numbered(1, SOON));
    let mut held = tokio::task::JoinSet::new();
    held.spawn(async move { send(&by, first).await });
    while node.broker.core.metrics.group_heartbeats_held.get() == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    send(&node, numbered(3, Duration::ZERO)).await.unwrap();
    let ended = held.join_next().await.unwrap().unwrap().unwrap();
    assert_eq!(ended.assignment, None, "it ends at once");
    send(&node, join("b", &["orders"])).await.unwrap();
    assert_eq!(send(&node, numbered(2, SOON)).await.unwrap().assignment, None, "it was on its way for long");
    assert_eq!(owned(&send(&node, numbered(4, SOON)).await.unwrap()).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn an_overtaken_join_counts_only_once_the_member_is_silent() {
    let node = with_topic(4).await;
    let numbered = |number| Heartbeat { number, ..join("a", &["orders"]) };
    let epoch = send(&node, numbered(2)).await.unwrap().member_epoch;
    let renew = |number| send(&node, Heartbeat { number, ..beat("a", epoch, Duration::ZERO) });
    renew(3).await.unwrap();
    let refusal = node.broker.heartbeat(&context(), numbered(1)).await.unwrap_err().describe();
    assert_eq!(refusal.reason, Reason::CoordinatorLoading);
    assert_eq!(renew(4).await.unwrap().member_epoch, epoch);
    // Its process has restarted with the same member ID.
    let joined = until("a join", async || node.broker.heartbeat(&context(), numbered(1)).await).await;
    assert!(joined.member_epoch > epoch && owned(&joined).len() == 4, "{joined:?}");
}

#[tokio::test(start_paused = true)]
async fn static_members_come_back_without_a_rebalance() {
    let node = with_topic(4).await;
    let instance = |id: &str| InstanceId::new(id).ok();
    let first = Heartbeat { instance: instance("i1"), ..join("a", &["orders"]) };
    let a = send(&node, first).await.unwrap();
    let second = Heartbeat { instance: instance("i1"), ..join("a2", &["orders"]) };
    assert_eq!(reason(send(&node, second.clone()).await), Reason::UnreleasedInstanceId);
    let away = Heartbeat {
        instance: instance("i1"),
        leave: Some(Leave::Temporarily),
        ..beat("a", a.member_epoch, Duration::ZERO)
    };
    send(&node, away).await.unwrap();
    let back = send(&node, second).await.unwrap();
    assert_eq!(owned(&back), owned(&a));
    let without = Heartbeat {
        leave: Some(Leave::Temporarily),
        subscription: Some(to(&["orders"])),
        ..beat("b", 1, SOON)
    };
    assert_eq!(reason(send(&node, without).await), Reason::InvalidArgument);
}

/// As clients do it: each heartbeat is held for the interval that nodes tell, and a moment passes until the next.
#[tokio::test(start_paused = true)]
async fn a_static_member_that_lives_is_never_replaced() {
    let node = Arc::new(with_topic(4).await);
    let instance = InstanceId::new("i1").ok();
    let a = send(&node, Heartbeat { instance: instance.clone(), ..join("a", &["orders"]) }).await.unwrap();
    let (by, epoch) = (node.clone(), a.member_epoch);
    let mut lives = tokio::task::JoinSet::<()>::new();
    lives.spawn(async move {
        loop {
            send(&by, beat("a", epoch, Duration::from_secs(5))).await.unwrap();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    let twin = Heartbeat { instance, ..join("twin", &["orders"]) };
    for _ in 0..600 {
        let refused = send(&node, twin.clone()).await.unwrap_err().describe();
        assert_eq!(refused.reason, Reason::UnreleasedInstanceId);
        for (key, value) in [("instance_id", "i1"), ("member_id", "a"), ("timeout_ms", "45000")] {
            assert!(refused.metadata.contains(&(key, value.to_owned())), "{key}: {refused:?}");
        }
        tokio::time::sleep(Duration::from_millis(97)).await;
    }
    assert!(lives.try_join_next().is_none(), "it is still a member");
}

#[tokio::test(start_paused = true)]
async fn a_static_member_that_is_gone_gives_way_long_before_its_session_ends() {
    let instance = || InstanceId::new("i1").ok();
    for (is_killed, seconds) in [(true, 3), (false, 15)] {
        let node = with_topic(4).await;
        let a = send(&node, Heartbeat { instance: instance(), ..join("a", &["orders"]) }).await.unwrap();
        let wait = if is_killed { SOON } else { Duration::from_secs(1) };
        let context = context();
        let held = node.broker.heartbeat(&context, beat("a", a.member_epoch, wait));
        assert_eq!(tokio::time::timeout(Duration::from_secs(2), held).await.is_err(), is_killed);
        let gone = node.broker.core.clock.monotonic();
        let next = Heartbeat { instance: instance(), ..join("a2", &["orders"]) };
        let joined = loop {
            match send(&node, next.clone()).await {
                Ok(joined) => break joined,
                Err(error) => assert_eq!(error.describe().reason, Reason::UnreleasedInstanceId),
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        };
        assert_eq!(node.broker.core.clock.monotonic().since(gone).as_secs(), seconds, "killed: {is_killed}");
        assert_eq!(owned(&joined), owned(&a), "no partition moves");
    }
}

#[tokio::test(start_paused = true)]
async fn topics_that_grow_or_are_made_come_to_the_group() {
    let node = with_topic(1).await;
    let pattern = Subscription { pattern: "orders|audit.*".to_owned(), ..Subscription::default() };
    let joined = Heartbeat { subscription: Some(pattern), ..beat("a", 0, Duration::ZERO) };
    let mut answer = send(&node, joined).await.unwrap();
    assert_eq!(owned(&answer).len(), 1);
    node.topic("audit.log", 2, TopicSettings::default()).await;
    answer = send(&node, beat("a", answer.member_epoch, SOON)).await.unwrap();
    assert_eq!(owned(&answer).len(), 3);
    let grow = UpdateTopic {
        name: TopicName::new("orders").unwrap(),
        id: None,
        fields: vec!["partition_count".to_owned()],
        config: TopicSettings::default(),
        labels: BTreeMap::new(),
        partition_count: 3,
        replication_factor: 0,
        validate_only: false,
    };
    node.broker.update_topic(&context(), grow).await.unwrap();
    answer = send(&node, beat("a", answer.member_epoch, SOON)).await.unwrap();
    assert_eq!(owned(&answer).len(), 5);
    node.broker.delete_topic(&context(), &TopicName::new("audit.log").unwrap(), None).await.unwrap();
    answer = send(&node, beat("a", answer.member_epoch, SOON)).await.unwrap();
    assert_eq!(owned(&answer).len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_seek_whose_answer_was_lost_is_told_again() {
    let node = with_topic(2).await;
    let topic = TopicName::new("orders").unwrap();
    node.produce(batch(&topic, &["x", "y", "z"], None)).await.unwrap();
    let a = send(&node, join("a", &["orders"])).await.unwrap();
    assert_eq!(commit(&node, Some(("a", a.member_epoch)), vec![offset("orders", 0, 3)]).await, []);
    let seek = Seek { group: group(), partitions: Vec::new(), to: SeekTo::Earliest, validate_only: false };
    node.broker.seek_group(&context(), seek).await.unwrap();
    let lost = send(&node, beat("a", a.member_epoch, SOON)).await.unwrap();
    assert!(lost.member_epoch > a.member_epoch && lost.assignment.is_some());
    let position = |answer: HeartbeatAnswer| {
        let entry = answer.assignment.expect("all of it, again").entries.remove(0);
        (entry.committed, entry.assignment_epoch, answer.member_epoch)
    };
    let expected = (Some(0), lost.member_epoch, lost.member_epoch);
    // The member has not heard, so it says its old epoch; what it owns is the same.
    assert_eq!(position(send(&node, beat("a", a.member_epoch, SOON)).await.unwrap()), expected);
    let full = Heartbeat { owned: Some(owned(&a)), ..beat("a", a.member_epoch, SOON) };
    assert_eq!(position(send(&node, full).await.unwrap()), expected);
    let full = Heartbeat {
        subscription: Some(to(&["orders"])),
        owned: Some(owned(&a)),
        ..beat("a", lost.member_epoch, SOON)
    };
    assert_eq!(position(send(&node, full).await.unwrap()), expected);
    let known = send(&node, beat("a", lost.member_epoch, Duration::from_millis(2))).await.unwrap();
    assert_eq!(known.assignment, None, "it knows");
    let same = Heartbeat { owned: Some(owned(&a)), ..beat("a", lost.member_epoch, Duration::from_millis(2)) };
    assert_eq!(send(&node, same).await.unwrap().assignment, None, "it owns what it is to own");
    for other in [Vec::new(), vec![(TopicName::new("gone").unwrap(), PartitionId(0))]] {
        let other = Heartbeat { owned: Some(other), ..beat("a", lost.member_epoch, SOON) };
        assert_eq!(position(send(&node, other).await.unwrap()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_may_leave_with_any_epoch_it_ever_had_and_twice() {
    let node = with_topic(2).await;
    let a = send(&node, join("a", &["orders"])).await.unwrap();
    for _ in 0..2 {
        send(&node, join("b", &["orders"])).await.unwrap();
    }
    let leave = |id: &str, epoch| Heartbeat { leave: Some(Leave::Forever), ..beat(id, epoch, SOON) };
    assert_eq!(reason(send(&node, leave("a", 999)).await), Reason::FencedMemberEpoch);
    for _ in 0..2 {
        let gone = send(&node, leave("a", a.member_epoch)).await.unwrap();
        assert_eq!((gone.member_epoch, gone.assignment), (0, None));
    }
    send(&node, leave("never", 3)).await.unwrap();
    send(&node, leave("b", 0)).await.unwrap();
    let described = node.broker.get_group(&context(), group()).await.unwrap();
    assert_eq!(described.state, GroupState::Empty);
    let other = GroupId::new("other").unwrap();
    send(&node, Heartbeat { group: other.clone(), ..leave("a", 1) }).await.unwrap();
    assert_eq!(reason(node.broker.get_group(&context(), other).await), Reason::NotFound, "nothing is made");
}

/// The coordinator forgets a topic without subscribers while a member is still revoking it: what the member
/// says it owns counts all the same.
#[tokio::test(start_paused = true)]
async fn what_nobody_wants_any_more_is_not_given_on_before_it_is_given_up() {
    let node = with_topic(2).await;
    node.topic("bills", 1, TopicSettings::default()).await;
    let a = send(&node, join("a", &["orders"])).await.unwrap();
    let mine = owned(&a);
    assert_eq!(mine.len(), 2);
    let wish = Heartbeat { subscription: Some(to(&["bills"])), ..beat("a", a.member_epoch, Duration::ZERO) };
    let told = send(&node, wish).await.unwrap();
    assert!(owned(&told).is_empty(), "first it has to revoke what it had");
    let not_yet = Heartbeat { owned: Some(mine), ..beat("a", told.member_epoch, Duration::ZERO) };
    send(&node, not_yet).await.unwrap();
    let b = send(&node, join("b", &["orders"])).await.unwrap();
    assert!(owned(&b).is_empty(), "a has not given it up");
    let acknowledges = Heartbeat { owned: Some(Vec::new()), ..beat("a", told.member_epoch, Duration::ZERO) };
    send(&node, acknowledges).await.unwrap();
    let b = send(&node, beat("b", b.member_epoch, SOON)).await.unwrap();
    assert_eq!(owned(&b).len(), 2);
}

/// Groups come and go, each with a pattern of its own, and no topic changes.
#[tokio::test(start_paused = true)]
async fn patterns_that_no_group_has_are_not_kept() {
    let node = with_topic(1).await;
    send(&node, join("a", &["orders"])).await.unwrap();
    let known = &node.broker.groups.local.patterns;
    for number in 0..300 {
        let text = format!("p{number}");
        let compiled = Pattern::new(&text).unwrap();
        known.lock().insert(text, compiled);
    }
    node.broker.groups.expire_offsets().await;
    assert_eq!(known.lock().len(), 0);
}
