//! What no member should send: each is answered with its code, reason and advice, and the group goes on.

use flotilla_proto::v1::heartbeat_request::{Leave, Subscription};
use flotilla_proto::v1::{self, HeartbeatRequest, OffsetCommit};
use flotilla_tests::cluster::Cluster;
use flotilla_tests::wire::{self, Wire, told};
use tonic::{Code, Status};
use tonic_types::StatusExt;

const TOPIC: &str = "orders";
const GROUP: &str = "billing";
const MEMORY_LIMIT: u64 = 1 << 30;

/// Code, reason and what to do.
fn said(status: &Status) -> (Code, String, String) {
    let (code, reason) = told(status);
    let info = status.get_details_error_info();
    (code, reason, info.and_then(|info| info.metadata.get("action").cloned()).unwrap_or_default())
}

fn saying(code: Code, reason: &str, action: &str) -> (Code, String, String) {
    (code, reason.to_owned(), action.to_owned())
}

/// Node 2 is asked of three, so that most calls are passed on.
async fn begin() -> (Cluster, Wire) {
    let cluster = Cluster::start(3, "").await;
    let mut wire = Wire::to(&cluster.nodes[1].client());
    wire.create_topic(TOPIC, 2, 3, v1::TopicConfig::default()).await;
    (cluster, wire)
}

fn heartbeat(member: &str, epoch: i64) -> HeartbeatRequest {
    HeartbeatRequest {
        group_id: GROUP.to_owned(),
        member_id: member.to_owned(),
        member_epoch: epoch,
        ..Default::default()
    }
}

fn join(member: &str, subscription: Subscription) -> HeartbeatRequest {
    HeartbeatRequest { subscription: Some(subscription), ..heartbeat(member, 0) }
}

fn orders() -> Subscription {
    Subscription { topics: vec![TOPIC.to_owned()], ..Default::default() }
}

fn at(partition: i32, offset: i64) -> OffsetCommit {
    OffsetCommit { topic: TOPIC.to_owned(), partition, committed_offset: offset, ..Default::default() }
}

fn commit(member: &str, epoch: i64, offsets: Vec<OffsetCommit>) -> v1::CommitOffsetsRequest {
    v1::CommitOffsetsRequest {
        group_id: GROUP.to_owned(),
        member_id: member.to_owned(),
        member_epoch: epoch,
        offsets,
        commit_number: 0,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_that_cannot_be() {
    let (mut cluster, mut wire) = begin().await;
    let epoch = wire.groups.heartbeat(join("a", orders())).await.expect("joins").into_inner().member_epoch;
    let long = "x".repeat(10 << 10);
    let pattern = |text: &str| Subscription { topic_regex: text.to_owned(), ..Default::default() };
    let many = (0..1001).map(|n| format!("topic-{n}")).collect();
    let leaving = |leave: Leave| HeartbeatRequest { leave: Some(leave as i32), ..heartbeat("a", epoch) };
    let invalid = || saying(Code::InvalidArgument, "INVALID_ARGUMENT", "FAIL");
    let rejoin = |reason| saying(Code::Aborted, reason, "REJOIN");
    let named = |group: &str, member: &str, instance: Option<&str>| HeartbeatRequest {
        group_id: group.to_owned(),
        instance_id: instance.map(str::to_owned),
        ..join(member, orders())
    };
    let cases: Vec<(&str, HeartbeatRequest, _)> = vec![
        ("unknown member", heartbeat("nobody", epoch), rejoin("UNKNOWN_MEMBER_ID")),
        (
            "unknown group",
            HeartbeatRequest { group_id: "none".to_owned(), ..heartbeat("a", 1) },
            rejoin("UNKNOWN_MEMBER_ID"),
        ),
        ("future epoch", heartbeat("a", epoch + 1), rejoin("FENCED_MEMBER_EPOCH")),
        ("endless epoch", heartbeat("a", i64::MAX), rejoin("FENCED_MEMBER_EPOCH")),
        ("negative epoch", heartbeat("a", -3), invalid()),
        ("no subscription", heartbeat("b", 0), invalid()),
        ("empty subscription", join("b", Subscription::default()), invalid()),
        ("1,001 topics", join("b", Subscription { topics: many, ..Default::default() }), invalid()),
        (
            "bad topic",
            join("b", Subscription { topics: vec!["../x".to_owned()], ..Default::default() }),
            invalid(),
        ),
        ("no pattern", join("b", pattern("(")), invalid()),
        ("long pattern", join("b", pattern(&"a".repeat(1025))), invalid()),
        ("costly pattern", join("b", pattern("(((a{100}){100}){100}){100}")), invalid()),
        (
            "nested pattern",
            join("b", pattern(&format!("{}a{}", "(".repeat(400), ")".repeat(400)))),
            invalid(),
        ),
        ("look-around", join("b", pattern("(?=a)a")), invalid()),
        ("huge rack", join("b", Subscription { rack_id: long.clone(), ..orders() }), invalid()),
        ("huge client id", join("b", Subscription { client_id: long.clone(), ..orders() }), invalid()),
        ("huge group", named(&long, "b", None), invalid()),
        ("huge member", named(GROUP, &long, None), invalid()),
        ("huge instance", named(GROUP, "b", Some(&long)), invalid()),
        ("empty group", named("", "b", None), invalid()),
        ("empty member", named(GROUP, "", None), invalid()),
        ("control characters", named("a\nb", "b", None), invalid()),
        (
            "unknown assignor",
            join("b", Subscription { assignor: "mine".to_owned(), ..orders() }),
            saying(Code::InvalidArgument, "UNSUPPORTED_ASSIGNOR", "FAIL"),
        ),
        ("away without a name", leaving(Leave::Temporarily), invalid()),
        (
            "queue group",
            HeartbeatRequest { group_type: v1::GroupType::Queue as i32, ..join("b", orders()) },
            invalid(),
        ),
    ];
    for (what, request, expected) in cases {
        let status = wire.groups.heartbeat(request).await.expect_err(what);
        assert_eq!(said(&status), expected, "{what}: {status:?}");
        let message = status.message();
        assert!(message.len() < 2000 && !message.contains(['\n', '\0', '\x1b']), "{what}: {message:?}");
    }
    // Patterns that other engines spend minutes on are taken, and cost nothing.
    let begun = flotilla_tests::history::machine_time();
    wire.groups.heartbeat(join("c", pattern("(a|a|aa)*(a*)*b?c"))).await.expect("linear time");
    assert!(flotilla_tests::history::machine_time() - begun < 2_000_000_000);
    // The first member is undisturbed, apart from the new ones.
    wire.groups.heartbeat(heartbeat("a", epoch)).await.expect("still a member");
    let held = HeartbeatRequest { instance_id: Some("i".to_owned()), ..join("d", orders()) };
    wire.groups.heartbeat(held.clone()).await.expect("the name is free");
    let status = wire.groups.heartbeat(HeartbeatRequest { member_id: "e".to_owned(), ..held }).await;
    let status = status.expect_err("the name is taken");
    let expected = saying(Code::FailedPrecondition, "UNRELEASED_INSTANCE_ID", "RETRY");
    assert_eq!(said(&status), expected, "{status:?}");
    cluster.assert_healthy();
    assert!(cluster.nodes.iter().all(|node| node.resident_bytes() < MEMORY_LIMIT));
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_that_cannot_be() {
    use v1::{ErrorAction as Action, ErrorReason as Reason};
    let (mut cluster, mut wire) = begin().await;
    let leader = wire.leader(TOPIC, 0).await as usize;
    let mut log = Wire::to(&cluster.nodes[leader - 1].client());
    let stored = log.produce_in_time(wire::request(TOPIC, 0, wire::batch(&[b"one", b"two"]))).await;
    assert!(stored.error.is_none(), "{stored:?}");
    let first = wire.groups.heartbeat(join("a", orders())).await.expect("joins").into_inner();
    let a = first.member_epoch;
    let entries = first.assignment.expect("all partitions").entries;
    assert_eq!(entries.len(), 2);
    let starts: Vec<_> = entries.iter().map(|e| e.committed_offset).collect();
    assert_eq!(starts, [None, Some(0)], "only the start of the empty partition is stored");
    // A second member without partitions of its own, for a has not given any up.
    let b = wire.groups.heartbeat(join("b", orders())).await.expect("joins").into_inner().member_epoch;

    let whole: Vec<(&str, v1::CommitOffsetsRequest, _)> = vec![
        (
            "unknown member",
            commit("nobody", a, vec![at(0, 1)]),
            saying(Code::Aborted, "UNKNOWN_MEMBER_ID", "REJOIN"),
        ),
        (
            "future epoch",
            commit("a", b + 7, vec![at(0, 1)]),
            saying(Code::Aborted, "FENCED_MEMBER_EPOCH", "REJOIN"),
        ),
        (
            "negative epoch",
            commit("a", -1, vec![at(0, 1)]),
            saying(Code::InvalidArgument, "INVALID_ARGUMENT", "FAIL"),
        ),
        (
            "10,001 offsets",
            commit("a", a, vec![at(0, 1); 10_001]),
            saying(Code::InvalidArgument, "INVALID_ARGUMENT", "FAIL"),
        ),
        (
            "huge member",
            commit(&"x".repeat(10 << 10), a, vec![at(0, 1)]),
            saying(Code::InvalidArgument, "INVALID_ARGUMENT", "FAIL"),
        ),
        (
            "nobody, while there are members",
            commit("", 0, vec![at(0, 1)]),
            saying(Code::FailedPrecondition, "NON_EMPTY_GROUP", "FAIL"),
        ),
    ];
    for (what, request, expected) in whole {
        let status = wire.groups.commit_offsets(request).await.expect_err(what);
        assert_eq!(said(&status), expected, "{what}: {status:?}");
    }

    let other_life = "00000000000abcde".to_owned();
    let single: Vec<(&str, v1::CommitOffsetsRequest, Reason, Action)> = vec![
        ("not owned", commit("b", b, vec![at(0, 1)]), Reason::StaleMemberEpoch, Action::RefreshMember),
        ("beyond the end", commit("a", a, vec![at(0, 3)]), Reason::OffsetOutOfRange, Action::Fail),
        ("far beyond the end", commit("a", a, vec![at(0, i64::MAX)]), Reason::OffsetOutOfRange, Action::Fail),
        ("negative", commit("a", a, vec![at(0, -1)]), Reason::InvalidArgument, Action::Fail),
        (
            "no such partition",
            commit("a", a, vec![at(2, 0)]),
            Reason::UnknownTopicOrPartition,
            Action::RefreshMetadata,
        ),
        ("negative partition", commit("a", a, vec![at(-1, 0)]), Reason::InvalidArgument, Action::Fail),
        (
            "huge metadata",
            commit("a", a, vec![OffsetCommit { metadata: "x".repeat(4097), ..at(0, 1) }]),
            Reason::InvalidArgument,
            Action::Fail,
        ),
        (
            "huge topic",
            commit("a", a, vec![OffsetCommit { topic: "x".repeat(10 << 10), ..at(0, 1) }]),
            Reason::InvalidArgument,
            Action::Fail,
        ),
        (
            "another life",
            commit("a", a, vec![OffsetCommit { topic_id: Some(other_life), ..at(0, 1) }]),
            Reason::UnknownTopicOrPartition,
            Action::RefreshMetadata,
        ),
    ];
    for (what, mut request, reason, action) in single {
        // Beside a good one, which is stored all the same.
        let good = request.member_id == "a";
        request.offsets.extend(good.then(|| OffsetCommit { metadata: "good".to_owned(), ..at(1, 0) }));
        let errors = wire.groups.commit_offsets(request).await.expect(what).into_inner().errors;
        let found: Vec<_> =
            errors.iter().filter_map(|e| e.error.as_ref()).map(|e| (e.reason(), e.action())).collect();
        assert_eq!(found, [(reason, action)], "{what}: {errors:?}");
    }
    let request = v1::FetchOffsetsRequest { group_id: GROUP.to_owned(), ..Default::default() };
    let offsets = wire.groups.fetch_offsets(request.clone()).await.expect("offsets").into_inner().offsets;
    let kept: Vec<_> =
        offsets.iter().map(|o| (o.partition, o.committed_offset, o.metadata.as_str())).collect();
    assert_eq!(kept, [(1, 0, "good")], "of all these, only the good ones were stored");

    let stale = v1::FetchOffsetsRequest { member_epoch: Some(b + 7), ..request };
    let status = wire.groups.fetch_offsets(stale).await.expect_err("nobody is that far");
    assert_eq!(said(&status), saying(Code::Aborted, "STALE_MEMBER_EPOCH", "REFRESH_MEMBER"), "{status:?}");
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn orders_to_groups_that_cannot_be() {
    let (mut cluster, mut wire) = begin().await;
    wire.groups.heartbeat(join("a", orders())).await.expect("joins");
    let missing = saying(Code::NotFound, "NOT_FOUND", "FAIL");
    let none = || "none".to_owned();
    let status = wire.groups.get_group(v1::GetGroupRequest { group_id: none() }).await.expect_err("none");
    assert_eq!(said(&status), missing, "{status:?}");
    let delete = |group_id, force| v1::DeleteGroupRequest { group_id, force };
    let status = wire.groups.delete_group(delete(none(), true)).await.expect_err("none");
    assert_eq!(said(&status), missing, "{status:?}");
    let status = wire.groups.delete_group(delete(GROUP.to_owned(), false)).await.expect_err("has members");
    assert_eq!(said(&status), saying(Code::FailedPrecondition, "NON_EMPTY_GROUP", "FAIL"), "{status:?}");
    let nowhere = v1::SeekGroupRequest { group_id: GROUP.to_owned(), ..Default::default() };
    let status = wire.groups.seek_group(nowhere).await.expect_err("where to?");
    assert_eq!(said(&status), saying(Code::InvalidArgument, "INVALID_ARGUMENT", "FAIL"), "{status:?}");
    for filter in ["lag>>3", "colour=blue", "state=GREEN"] {
        let list = v1::ListGroupsRequest { filter: filter.to_owned(), ..Default::default() };
        let status = wire.groups.list_groups(list).await.expect_err(filter);
        assert_eq!(said(&status), saying(Code::InvalidArgument, "INVALID_ARGUMENT", "FAIL"), "{filter}");
    }
    cluster.assert_healthy();
}
