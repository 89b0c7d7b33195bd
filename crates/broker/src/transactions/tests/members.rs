//! Offsets that members of a group store with a transaction.

use super::*;
use crate::groups::{Heartbeat, Leave, Subscription};
use crate::testing::{Node, config, group_heartbeat};
use flotilla_types::MemberId;
use flotilla_types::topic::TopicSettings;

fn beat(member: &str, epoch: u64) -> Heartbeat {
    group_heartbeat(group(), member, epoch)
}

async fn join(node: &Node, member: &str) -> u64 {
    let subscription = Some(Subscription { topics: vec![topic()], ..Subscription::default() });
    let joined = node.broker.heartbeat(&context(), Heartbeat { subscription, ..beat(member, 0) }).await;
    joined.unwrap().member_epoch
}

async fn add(node: &Node, holder: &Holder, member: Option<(&str, u64)>, offset: i64) -> Vec<Reason> {
    let offsets = CommitOffsets {
        group: group(),
        member: member.map(|(id, epoch)| (MemberId::new(id).unwrap(), epoch)),
        number: 0,
        transaction: None,
        offsets: vec![offset_commit("orders", 0, offset)],
    };
    match node.broker.add_offsets(&context(), TransactionOffsets { holder: holder.clone(), offsets }).await {
        Ok(failures) => failures.into_iter().map(|failed| failed.failure.reason).collect(),
        Err(error) => vec![error.describe().reason],
    }
}

/// What is stored for the partition, and why that is not said.
async fn stored(node: &Node, require_stable: bool) -> (Option<i64>, Option<Reason>) {
    let partitions = vec![("orders".to_owned(), 0)];
    let fetch = FetchOffsets { group: group(), partitions, member_epoch: None, require_stable };
    let fetched = node.broker.fetch_offsets(&context(), fetch).await.unwrap();
    let failed = fetched.errors.first().map(|failed| failed.failure.reason);
    (fetched.offsets.first().map(|found| found.offset), failed)
}

async fn until_stored(node: &Node, expected: Option<i64>) {
    flotilla_testkit::until(&format!("the offset {expected:?}"), async || {
        stored(node, true).await == (expected, None)
    })
    .await;
}

/// A member's offsets come in under its epoch, wait for the decision, and count with it although the member has
/// gone meanwhile. Once it is fenced nothing of it comes in any more, in this transaction or the next.
#[tokio::test(start_paused = true)]
async fn a_fenced_members_offsets_are_refused_in_transactions_too() {
    let node = Node::start(config()).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    node.produce(batch(&topic(), &["x", "y", "z"], None)).await.unwrap();
    let (producer, epoch) = node.broker.init_transactional(&context(), init("copier")).await.unwrap();
    let holder = Holder { id: id("copier"), producer, epoch };
    let a = join(&node, "a").await;
    assert_eq!(add(&node, &holder, None, 1).await, [Reason::NonEmptyGroup], "not behind its members' backs");
    assert_eq!(add(&node, &holder, Some(("stranger", 1)), 1).await, [Reason::UnknownMemberId]);
    assert_eq!(add(&node, &holder, Some(("a", a + 1)), 1).await, [Reason::FencedMemberEpoch]);
    assert_eq!(add(&node, &holder, Some(("a", a)), 9).await, [Reason::OffsetOutOfRange]);
    assert_eq!(add(&node, &holder, Some(("a", a)), 2).await, []);
    assert_eq!(stored(&node, false).await, (None, None));
    assert_eq!(stored(&node, true).await, (None, Some(Reason::UnstableOffsetCommit)));

    // It goes; another has the partition, and waits for the decision before it reads.
    let leave = Heartbeat { leave: Some(Leave::Forever), ..beat("a", a) };
    node.broker.heartbeat(&context(), leave).await.unwrap();
    let b = join(&node, "b").await;
    assert_eq!(add(&node, &holder, Some(("a", a)), 3).await, [Reason::UnknownMemberId]);
    assert_eq!(stored(&node, true).await, (None, Some(Reason::UnstableOffsetCommit)));
    let ended = node.broker.end_transaction(&context(), holder.clone(), true).await.unwrap();
    until_stored(&node, Some(2)).await;

    let next = Holder { epoch: ended.1, ..holder.clone() };
    assert_eq!(add(&node, &next, Some(("a", a)), 3).await, [Reason::UnknownMemberId]);
    let late = add(&node, &holder, Some(("b", b)), 3).await;
    assert_eq!(late, [Reason::InvalidProducerEpoch], "of the transaction that is over");
    assert_eq!(add(&node, &next, Some(("b", b)), 3).await, []);
    node.broker.end_transaction(&context(), next, false).await.unwrap();
    until_stored(&node, Some(2)).await;
}
