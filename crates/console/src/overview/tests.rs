//! The panels in states that a single node cannot produce.

use super::{health, lag, members, moves, traffic};
use crate::url::{HOME, Url};
use flotilla_broker::admin;
use flotilla_broker::health::{Check, Health, Status};
use flotilla_broker::membership::{
    BalancerStatus, ControllerRole, MoveCause, MoveDescription, MoveList, NodeDescription, NodeStatus,
};
use flotilla_broker::monitor::{
    ClusterStatus, GroupLag, GroupLags, GroupStatus, MissingNodes, NodeFailure, Throughput, Traffic,
    TrafficPoint,
};
use flotilla_types::{GroupId, NodeId, PartitionId, ShardId, TopicName};
use maud::Markup;
use std::collections::BTreeSet;
use std::time::Duration;

/// Asserts that the markup contains the parts in this order, and does not contain `absent`.
#[track_caller]
fn assert_shows(markup: Markup, parts: &[&str], absent: &str) {
    let html = markup.into_string();
    let mut rest = html.as_str();
    for part in parts {
        rest = rest
            .split_once(part)
            .unwrap_or_else(|| panic!("{part:?} is missing or out of order in {html}"))
            .1;
    }
    assert!(!html.contains(absent), "{absent:?} is in {html}");
}

#[test]
fn the_top_groups_are_chosen_from_all_groups_in_either_order() {
    let group = |number: u64| GroupLag {
        group: GroupId::new(&format!("g{number:03}")).unwrap(),
        is_queue: false,
        status: GroupStatus::default(),
        topics: BTreeSet::new(),
        records: number * 10,
        age: Some(Duration::from_secs(600 - number)),
        is_partial: number == 498,
    };
    let lags =
        GroupLags { groups: (0..500).map(group).collect(), is_partial: false, missing: MissingNodes::new() };
    let panel = |order| lag::panel(&lags, order, &Url::new(HOME));
    assert_shows(panel(lag::Order::Records), &["Top 10 of 499", "g499", "4,990", "≥ 4,980", "g490"], "g489");
    assert_shows(panel(lag::Order::Time), &["g001", "9m59s", "g010"], "g011");
}

#[test]
fn missing_nodes_are_named_and_their_data_is_not_shown_as_zero() {
    let missing =
        MissingNodes::from([(NodeId(2), NodeFailure::NeedsUpgrade), (NodeId(3), NodeFailure::NoResponse)]);
    let named = "Node 2 needs an upgrade to report this data. Node 3 did not respond.";
    let lags = GroupLags { groups: Vec::new(), is_partial: true, missing: missing.clone() };
    assert_shows(lag::panel(&lags, lag::Order::Records, &Url::new(HOME)), &[named], "No groups");
    let [produced, consumed] = [7.0, 0.0].map(|rate| Throughput { records: rate, bytes: rate });
    let point = TrafficPoint { produced, consumed, p50: None, p99: None, is_partial: true };
    let rates = Traffic { points: vec![Some(point); 180], end: 900_000, missing };
    for (_, range) in traffic::RANGES {
        let parts = [named, "Produced: now 7 (partial)", "Consumed: now no data"];
        assert_shows(traffic::panel(&rates, range, &Url::new(HOME)), &parts, "Consumed: 0");
    }
}

#[test]
fn findings_come_worst_first_with_their_remedies() {
    let check = |name, status, detail: &str, remedy| Check {
        nodes: Vec::new(),
        is_of_applications: false,
        name,
        remedy,
        status,
        detail: detail.to_owned(),
        partitions: Vec::new(),
    };
    let checks = vec![
        check("clock", Status::Healthy, "in sync", "Use NTP."),
        check("nodes", Status::Degraded, "<img> `<img>`", "Start the nodes."),
        check("leaders", Status::Unhealthy, "no leader", "Use `--leaderless`."),
    ];
    let parts = ["no leader", "--leaderless", "&lt;img&gt;", "Start the nodes", "1 check passes", "in sync"];
    assert_shows(health::panel(&Health::of(checks)), &parts, "<img");
}

#[test]
fn a_move_shows_its_progress_and_only_an_action_that_can_succeed() {
    let panel = |cause, waiting: Option<&str>, may_cancel| {
        let shard = MoveDescription {
            shard: ShardId(1024),
            partition: Some((TopicName::new("orders").unwrap(), PartitionId(2))),
            cause,
            from: vec![NodeId(1)],
            to: vec![NodeId(3)],
            started_at: Some(0),
            bytes: 4096,
            copied_bytes: 1024,
            bytes_per_second: 32,
            waiting: waiting.map(str::to_owned),
        };
        let balancer = BalancerStatus { is_enabled: true, paused_for: None, bytes_per_second: 0 };
        moves::panel(
            Ok(&MoveList { moves: vec![shard], total: 1, remaining_bytes: 3072, balancer }),
            may_cancel,
        )
    };
    let parts =
        ["1 move, 3.0KiB left", "1.0KiB of 4.0KiB", "32B/s, 1m36s left", "Cancel the move of orders/2"];
    assert_shows(panel(MoveCause::Manual, None, true), &parts, "No replicas");
    assert_shows(panel(MoveCause::Manual, None, false), &parts[..3], "Cancel");
    assert_shows(
        panel(MoveCause::Healing, Some("node 3 is offline"), true),
        &["node 3 is offline"],
        "Cancel",
    );
}

#[test]
fn the_size_of_a_node_is_unknown_while_partitions_have_no_leader() {
    let panel = |status| {
        let node = NodeDescription {
            is_unoptimized: false,
            node: NodeId(1),
            client: "a:1".to_owned(),
            peer: "a:2".to_owned(),
            rack: "<img>".to_owned(),
            status: NodeStatus::Draining,
            is_online: true,
            replicas: 2,
            leaders: 0,
            bytes: 0,
            disk: Some((1024, 4096)),
            controller: Some(ControllerRole::Voter),
            version: String::new(),
        };
        let health = Health::of(vec![Check {
            nodes: Vec::new(),
            is_of_applications: false,
            name: "leaders",
            remedy: "",
            status,
            detail: String::new(),
            partitions: Vec::new(),
        }]);
        let moves = Err(admin::Error::Refused(String::new()));
        members::panel(&ClusterStatus { health, nodes: Ok(vec![node]), moves }, NodeId(1))
    };
    assert_shows(panel(Status::Healthy), &["Online", "Draining", "&lt;img&gt;", "0B"], "<img");
    assert_shows(panel(Status::Unhealthy), &["1.0KiB free"], "0B");
}
