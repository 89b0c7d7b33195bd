//! Offsets within transactions.

use super::world::{DAY, TOPIC, World, commit_of, epoch, group, id};
use flotilla_machine::groups::{
    Answer, Command as G, Join, OffsetCommit, Refusal, Subscription, TopicInfo, TopicMetadata,
};
use flotilla_types::error::Describe;
use flotilla_types::{Action, GroupEpoch, LogIndex, MemberId, PartitionId, Reason, TopicId, TopicName};

fn commit(world: &mut World, offset: u64) -> Answer {
    let offsets = vec![commit_of(0, offset), commit_of(1, offset)];
    world.tell(G::Commit { group: group(), member: None, number: 0, offsets, now: world.time }).unwrap()
}

fn delete(world: &mut World, force: bool) -> Result<Answer, Refusal> {
    world.tell(G::Delete { group: group(), force, now: world.time })
}

#[test]
fn offsets_are_pending_until_the_decision_and_then_there_at_once() {
    for decision in [true, false] {
        let (mut world, copier) = (World::new(), id("copier"));
        let me = world.take(&copier);
        commit(&mut world, 5);
        world.join_group(&copier, me).unwrap();
        assert_eq!(world.pend(&copier, me, 10), Ok(Answer::Committed { refused: vec![] }));
        world.pend(&copier, me, 11).unwrap();
        assert_eq!((world.committed(0), world.pending(0)), (Some(5), Some(&copier)));
        let all = world.groups.shard.coordinator().unwrap().groups().pendings(&group()).count();
        assert_eq!(all, 1);
        let next = world.end(&copier, me, decision).unwrap();
        assert_eq!(world.pending(1), Some(&copier), "the group has not been told");
        world.drive();
        let there = Some(if decision { 11 } else { 5 });
        assert_eq!((world.committed(0), world.committed(1), world.pending(0)), (there, there, None));
        // A delayed commit, and the marker again.
        let late = world.pend(&copier, me, 7).unwrap_err();
        let failure = late.describe();
        assert_eq!(
            (failure.reason, failure.action),
            (Reason::InvalidProducerEpoch, Action::AbortTransaction)
        );
        world.pend(&copier, next, 20).unwrap();
        assert_eq!(world.mark_group(me, !decision), Ok(Answer::TransactionEnded { offsets: 0 }));
        assert_eq!((world.committed(0), world.pending(0)), (there, Some(&copier)));
    }
}

#[test]
fn a_marker_closes_the_door_also_where_nothing_came_before() {
    let (mut world, copier) = (World::new(), id("copier"));
    let me = world.take(&copier);
    world.join_group(&copier, me).unwrap();
    world.end(&copier, me, true).unwrap();
    world.drive();
    assert!(matches!(world.pend(&copier, me, 7), Err(Refusal::TransactionOver { .. })));
    assert_eq!(world.committed(0), None);
    // The pair is forgotten long after any call may be on its way.
    world.time += DAY;
    world.tell(G::ExpireOffsets { retention_ms: 1 << 40, now: world.time }).unwrap();
    assert!(world.pend(&copier, me, 7).is_err());
    world.time += 1;
    world.tell(G::ExpireOffsets { retention_ms: 1 << 40, now: world.time }).unwrap();
    assert!(world.pend(&copier, me, 7).is_ok());
}

#[test]
fn what_is_committed_or_sought_later_wins() {
    let (mut world, copier) = (World::new(), id("copier"));
    let me = world.take(&copier);
    for sought in [false, true] {
        let me = epoch(me, u64::from(sought));
        world.join_group(&copier, me).unwrap();
        world.pend(&copier, me, 10).unwrap();
        if sought {
            let offsets = vec![commit_of(0, 3), commit_of(1, 3)];
            world.tell(G::Seek { group: group(), offsets, now: world.time }).unwrap();
        } else {
            commit(&mut world, 12);
        }
        assert_eq!(world.pending(0), None);
        world.end(&copier, me, true).unwrap();
        world.drive();
        assert_eq!(world.committed(0), Some(if sought { 3 } else { 12 }));
    }
}

#[test]
fn of_two_transactions_the_later_offsets_win_in_whatever_order_markers_come() {
    for first_comes_first in [true, false] {
        let mut world = World::new();
        let (one, two) = (id("one"), id("two"));
        let (first, second) = (world.take(&one), world.take(&two));
        for (id, of, offset) in [(&one, first, 10), (&two, second, 20)] {
            world.join_group(id, of).unwrap();
            world.pend(id, of, offset).unwrap();
        }
        let order = if first_comes_first { [first, second] } else { [second, first] };
        for of in order {
            world.mark_group(of, true).unwrap();
        }
        assert_eq!((world.committed(0), world.pending(0)), (Some(20), None));
    }
}

#[test]
fn a_group_with_offsets_pending_is_deleted_by_force_only_and_stays_so() {
    let (mut world, copier) = (World::new(), id("copier"));
    let me = world.take(&copier);
    world.join_group(&copier, me).unwrap();
    world.pend(&copier, me, 10).unwrap();
    let refusal = delete(&mut world, false).unwrap_err();
    assert_eq!(refusal.describe().reason, Reason::UnstableOffsetCommit);
    world.time += 30 * DAY;
    let expire = G::ExpireOffsets { retention_ms: 1, now: world.time };
    assert_eq!(world.tell(expire), Ok(Answer::OffsetsExpired { groups: 0, offsets: 0, more: false }));
    assert_eq!(delete(&mut world, true), Ok(Answer::Deleted));
    assert_eq!(world.pending(0), None);
    world.end(&copier, me, true).unwrap();
    world.drive();
    assert_eq!(world.committed(0), None, "nothing comes back");
    assert!(world.groups.shard.coordinator().unwrap().groups().is_empty());
    // A delayed commit does not bring it back either.
    assert!(matches!(world.pend(&copier, me, 10), Err(Refusal::TransactionOver { .. })));
    // Without anything pending it is a group like others.
    commit(&mut world, 1);
    assert_eq!(delete(&mut world, false), Ok(Answer::Deleted));
}

#[test]
fn an_earlier_transaction_has_to_end_first() {
    let (mut world, copier) = (World::new(), id("copier"));
    let me = world.take(&copier);
    world.pend(&copier, me, 10).unwrap();
    let refusal = world.pend(&copier, epoch(me, 1), 11).unwrap_err();
    assert_eq!(refusal.describe().reason, Reason::ConcurrentTransactions);
    assert!(matches!(world.mark_group(epoch(me, 1), true), Err(Refusal::OlderTransactionOpen { .. })));
    assert_eq!(world.pending(0), Some(&copier));
}

/// A member that has lost its partition, or was removed, cannot commit in a transaction either.
#[test]
fn offsets_of_a_fenced_member_are_refused() {
    let (mut world, copier) = (World::new(), id("copier"));
    let me = world.take(&copier);
    let (a, b) = (MemberId::new("a").unwrap(), MemberId::new("b").unwrap());
    let topic = TopicName::new("t").unwrap();
    let join = |world: &mut World, member: &MemberId| {
        let info = TopicInfo { id: TOPIC, partitions: 2, racks: vec![] };
        let metadata = TopicMetadata {
            as_of: LogIndex(1),
            topics: [(topic.clone(), Some(info))].into(),
            ..TopicMetadata::default()
        };
        let joined = world.tell(G::Join(Box::new(Join {
            group: group(),
            member: member.clone(),
            instance: None,
            holder_gone: false,
            subscription: Subscription { topics: [topic.clone()].into(), ..Subscription::default() },
            peer: String::new(),
            members_max: 10,
            metadata,
            now: world.time,
        })));
        let Ok(Answer::Member(told)) = joined else { panic!("{joined:?}") };
        told
    };
    let pend = |world: &mut World, member: &MemberId, epoch, number, offset| {
        let offsets: Vec<OffsetCommit> = (0..2).map(|partition| commit_of(partition, offset)).collect();
        world.tell(G::CommitPending {
            group: group(),
            transaction: copier.clone(),
            producer: me.0,
            producer_epoch: me.1,
            member: Some((member.clone(), epoch)),
            number,
            offsets,
            now: world.time,
        })
    };
    let told = join(&mut world, &a);
    assert_eq!(pend(&mut world, &a, told.member_epoch, 2, 10), Ok(Answer::Committed { refused: vec![] }));
    // A call that was overtaken by a later one is as good as kept, and changes nothing.
    assert_eq!(pend(&mut world, &a, told.member_epoch, 1, 4), Ok(Answer::Committed { refused: vec![] }));
    assert!(matches!(pend(&mut world, &b, told.member_epoch, 3, 99), Err(Refusal::MemberUnknown { .. })));
    assert!(matches!(pend(&mut world, &a, GroupEpoch(77), 3, 99), Err(Refusal::Fenced { .. })));
    // Without a member, a commit for a group with members is refused.
    assert!(matches!(world.pend(&copier, me, 99), Err(Refusal::NotEmpty { .. })));
    let other = OffsetCommit { topic: TopicId(77), ..commit_of(0, 99) };
    let foreign = world.tell(G::CommitPending {
        group: group(),
        transaction: copier.clone(),
        producer: me.0,
        producer_epoch: me.1,
        member: Some((a.clone(), told.member_epoch)),
        number: 3,
        offsets: vec![other],
        now: world.time,
    });
    let Ok(Answer::Committed { refused }) = foreign else { panic!("{foreign:?}") };
    assert!(matches!(refused[0].refusal, Refusal::NotOwned { .. }));
    // The member leaves: its pending offsets count, later ones are refused.
    world
        .tell(G::Leave { group: group(), member: a.clone(), epoch: GroupEpoch(0), temporary: false, now: 1 })
        .unwrap();
    let told_b = join(&mut world, &b);
    assert_eq!(told_b.partitions[0].committed, None, "what is pending is not committed");
    assert!(matches!(pend(&mut world, &a, told.member_epoch, 4, 99), Err(Refusal::MemberUnknown { .. })));
    assert_eq!(world.pending(1), Some(&copier));
    assert_eq!(world.mark_group(me, true), Ok(Answer::TransactionEnded { offsets: 2 }));
    assert_eq!((world.committed(0), world.committed(1)), (Some(10), Some(10)));
    let groups = world.groups.shard.coordinator().unwrap().groups();
    let told_b = groups.assignment(&group(), &b).unwrap();
    assert_eq!(told_b.partitions[1].committed.map(flotilla_types::Offset::get), Some(10));
    assert_eq!(told_b.partitions[1].partition, PartitionId(1));
}

/// A commit that was held up does not undo what a later call of the same member has made pending.
#[test]
fn a_commit_that_was_overtaken_by_a_transaction_leaves_it_be() {
    let (mut world, copier) = (World::new(), id("copier"));
    let me = world.take(&copier);
    let member = MemberId::new("a").unwrap();
    let topic = TopicName::new("t").unwrap();
    let info = TopicInfo { id: TOPIC, partitions: 2, racks: vec![] };
    let metadata = TopicMetadata {
        as_of: LogIndex(1),
        topics: [(topic.clone(), Some(info))].into(),
        ..TopicMetadata::default()
    };
    world
        .tell(G::Join(Box::new(Join {
            group: group(),
            member: member.clone(),
            instance: None,
            holder_gone: false,
            subscription: Subscription { topics: [topic].into(), ..Subscription::default() },
            peer: String::new(),
            members_max: 10,
            metadata,
            now: 1,
        })))
        .unwrap();
    let by = Some((member, GroupEpoch(1)));
    let pending = G::CommitPending {
        group: group(),
        transaction: copier.clone(),
        producer: me.0,
        producer_epoch: me.1,
        member: by.clone(),
        number: 5,
        offsets: vec![commit_of(0, 10)],
        now: 1,
    };
    world.tell(pending).unwrap();
    let mut commit = |number, offset| {
        let offsets = vec![commit_of(0, offset)];
        world.tell(G::Commit { group: group(), member: by.clone(), number, offsets, now: 1 }).unwrap();
        world.pending(0).is_some()
    };
    assert!(commit(4, 3), "sent before");
    assert!(!commit(6, 12), "sent after");
    world.mark_group(me, true).unwrap();
    assert_eq!(world.committed(0), Some(12));
}
