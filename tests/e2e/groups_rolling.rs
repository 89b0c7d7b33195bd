//! New versions of everything, one process after the other: of static members, and of nodes.

use flotilla_testkit::{PROGRESS, until};
use flotilla_tests::cluster::Cluster;
use flotilla_tests::group::{Watcher, all_done, owners, settled};
use flotilla_tests::history::{History, Operation};
use flotilla_tests::member::{Manner, Member};
use flotilla_tests::member_process::MemberProcess;
use flotilla_tests::wire::Wire;
use flotilla_tests::workload::{Load, Running, client, judge, scan};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const TOPIC: &str = "orders";
const GROUP: &str = "billing";
const PARTITIONS: u32 = 6;
const LIMIT: Duration = Duration::from_secs(30);
const FIRST: u32 = 100;
const MEMBER: &str = env!("CARGO_BIN_EXE_flotilla-test-member");

async fn begin() -> (Cluster, Running, Watcher) {
    let cluster = Cluster::start(3, "").await;
    Wire::to(&cluster.nodes[0].client())
        .create_topic(TOPIC, PARTITIONS as i32, 3, flotilla_proto::v1::TopicConfig::default())
        .await;
    let load = Load { readers: 0, pause: Duration::from_millis(2), ..Load::to(TOPIC, PARTITIONS) };
    let running = Running::start(&cluster, load).await;
    let watcher = Watcher::start(&cluster, &running.history, GROUP, TOPIC, PARTITIONS);
    (cluster, running, watcher)
}

/// The number of partitions that the members own, according to their own reports.
fn owned(history: &History) -> usize {
    history.events().into_iter().fold(0, |count, event| match event.operation {
        Operation::Owned { partitions, .. } => count + partitions.len(),
        Operation::Released { partitions, .. } => count - partitions.len(),
        _ => count,
    })
}

/// Every partition that a member of this number ever had.
fn ever_had(history: &History) -> BTreeMap<u32, BTreeSet<u32>> {
    let mut had: BTreeMap<u32, BTreeSet<u32>> = BTreeMap::new();
    for event in history.events() {
        if let Operation::Owned { partitions, .. } = event.operation {
            had.entry(event.process).or_default().extend(partitions);
        }
    }
    had
}

#[tokio::test(flavor = "multi_thread")]
async fn static_members_restart_and_no_partition_moves() {
    let (mut cluster, running, watcher) = begin().await;
    let history = Arc::clone(&running.history);
    // A member's number stays with its instance: to the others it is the same one.
    let start = |number: u32| {
        let instance = Some(format!("billing-{number}"));
        let manner = Manner { instance, ..Manner::of(cluster.endpoints(), GROUP, TOPIC) };
        MemberProcess::start(MEMBER, &manner, &history, FIRST + number)
    };
    let mut members: Vec<MemberProcess> = (0..3).map(start).collect();
    let by_instance = |group: &flotilla_proto::v1::Group| -> BTreeMap<(String, i32), String> {
        let instances: BTreeMap<String, String> =
            group.members.iter().map(|m| (m.member_id.clone(), m.instance_id.clone())).collect();
        owners(group).into_iter().map(|(p, member)| (p, instances[&member].clone())).collect()
    };
    // Start again as they are: three joins are three rebalances.
    let before = settled(&mut cluster, GROUP, 3, LIMIT).await;
    let since = history.events().len();
    let mut gaps = Vec::new();
    for (number, member) in members.iter_mut().enumerate() {
        running.acknowledges(200, LIMIT).await;
        history.fault(format!("SIGTERM to member {number}"));
        let begun = flotilla_tests::history::machine_time();
        assert!(member.stop(LIMIT).await.success(), "member {number} did not go in order");
        let manner = Manner {
            instance: Some(format!("billing-{number}")),
            ..Manner::of(cluster.endpoints(), GROUP, TOPIC)
        };
        *member = MemberProcess::start(MEMBER, &manner, &history, FIRST + number as u32);
        let group = settled(&mut cluster, GROUP, 3, LIMIT).await;
        gaps.push(Duration::from_nanos(flotilla_tests::history::machine_time() - begun));
        assert_eq!(by_instance(&group), by_instance(&before), "after member {number}");
    }
    running.acknowledges(200, LIMIT).await;
    running.stop().await;
    all_done(&history, LIMIT).await;
    let moved: Vec<_> = history.events()[since..]
        .iter()
        .filter(|e| matches!(e.operation, Operation::Released { lost: true, .. }))
        .cloned()
        .collect();
    assert!(moved.is_empty(), "{moved:?}");
    println!("figure: restarts of static members took {gaps:?}, no partition moved");
    for member in &mut members {
        assert!(member.stop(LIMIT).await.success());
    }
    watcher.stop().await;
    scan(&cluster, TOPIC, PARTITIONS, &history).await;
    judge(&cluster, &history);
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: scripts/soak"]
async fn nodes_restart_and_no_partition_moves() {
    let (mut cluster, running, watcher) = begin().await;
    let history = Arc::clone(&running.history);
    let manner = Manner::of(cluster.endpoints(), GROUP, TOPIC);
    let mut members = Vec::new();
    for number in 0..3 {
        members.push(Member::start(&client(&cluster).await, &manner, &history, FIRST + number));
    }
    let before = settled(&mut cluster, GROUP, 3, LIMIT).await;
    // The coordinator reports an assignment before the member has received it.
    until("the members' assignments", async || owned(&history) == PARTITIONS as usize).await;
    let had = ever_had(&history);
    for id in 1..=3 {
        running.acknowledges(200, LIMIT).await;
        history.fault(format!("SIGTERM to node {id}"));
        cluster.node(id).terminate();
        let status = cluster.node(id).wait_exit(LIMIT).await.expect("a node that is asked to stop stops");
        assert_eq!(status.code(), Some(0), "node {id} ended with {status}");
        running.acknowledges(200, LIMIT).await;
        cluster.node(id).start();
        cluster.node(id).wait_ready(PROGRESS).await;
        let after = settled(&mut cluster, GROUP, 3, LIMIT).await;
        assert_eq!(owners(&after), owners(&before), "after node {id}");
        assert_eq!(after.group_epoch, before.group_epoch, "after node {id}");
    }
    assert_eq!(ever_had(&history), had, "nobody got or lost anything meanwhile");
    running.stop().await;
    all_done(&history, LIMIT).await;
    for member in members {
        member.stop().await;
    }
    watcher.stop().await;
    scan(&cluster, TOPIC, PARTITIONS, &history).await;
    judge(&cluster, &history);
    cluster.assert_healthy();
}
