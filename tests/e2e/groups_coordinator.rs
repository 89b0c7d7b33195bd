//! The coordinator's node is killed at each step of a rebalance: nothing is lost of it, and no partition gets a
//! second owner. Then the same blow at any moment, with members that read.

use flotilla_testkit::PROGRESS;
use flotilla_tests::cluster::Cluster;
use flotilla_tests::group::{Watcher, all_done, describe, owners, settled};
use flotilla_tests::history::{History, Operation, machine_time};
use flotilla_tests::member::{Manner, Member};
use flotilla_tests::raw_member::RawMember;
use flotilla_tests::wire::Wire;
use flotilla_tests::workload::{Load, Running, client, judge, scan};
use std::sync::Arc;
use std::time::Duration;

const TOPIC: &str = "orders";
const GROUP: &str = "billing";
const PARTITIONS: u32 = 6;
const LIMIT: Duration = Duration::from_secs(30);

/// Where in the rebalance the blow falls.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// The newcomer was taken in, and the owner has not heard of it.
    Joined,
    /// The owner was told what to revoke, and has not acknowledged it.
    Revoking,
    /// It said so, and its call may or may not have come through.
    Acknowledging,
    /// It was answered, and the newcomer has not heard of what it got.
    Acknowledged,
    /// The newcomer was told, and has not called again.
    Delivered,
}

async fn coordinator(cluster: &mut Cluster) -> u32 {
    for _ in 0..500 {
        if let Some(id) = describe(cluster, GROUP).await.map(|g| g.coordinator_node_id).filter(|id| *id > 0) {
            return id as u32;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("the group has no coordinator");
}

/// The addresses of nodes that run.
fn alive(cluster: &mut Cluster) -> Vec<String> {
    cluster.nodes.iter_mut().filter_map(|node| node.runs().then(|| node.client())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_may_die_at_each_step() {
    const NOW: Duration = Duration::ZERO;
    let mut cluster = Cluster::start(3, "").await;
    Wire::to(&cluster.nodes[0].client())
        .create_topic(TOPIC, PARTITIONS as i32, 3, flotilla_proto::v1::TopicConfig::default())
        .await;
    let history = Arc::new(History::default());
    let steps = [Step::Joined, Step::Revoking, Step::Acknowledging, Step::Acknowledged, Step::Delivered];
    let mut owner = RawMember::new(GROUP, TOPIC, &history, 0);
    let everywhere = cluster.endpoints();
    owner.call_any(&everywhere, NOW).await;
    assert_eq!(owner.has.len(), PARTITIONS as usize);
    for (number, step) in (1..).zip(steps) {
        let mut newcomer = RawMember::new(GROUP, TOPIC, &history, number);
        let victim = coordinator(&mut cluster).await;
        let others: Vec<String> =
            cluster.nodes.iter().filter(|node| node.id != victim).map(|node| node.client()).collect();
        let address = cluster.node(victim).client();
        let begun = machine_time();
        newcomer.call_any(&everywhere, NOW).await;
        assert!(newcomer.has.is_empty(), "all is the owner's still");
        let told_to_revoke = |owner: &RawMember| owner.target.len() == PARTITIONS as usize / 2;
        if !matches!(step, Step::Joined) {
            owner.call_any(&others, LIMIT).await;
            assert!(told_to_revoke(&owner), "at {step:?}");
        }
        match step {
            Step::Joined | Step::Revoking => cluster.node(victim).kill(),
            Step::Acknowledging => {
                owner.revoke();
                let mut wire = Wire::to(&address);
                let kill = async { cluster.node(victim).kill() };
                let (_, ()) = tokio::join!(owner.call(&mut wire, NOW), kill);
            }
            Step::Acknowledged | Step::Delivered => {
                owner.revoke();
                owner.call_any(&others, NOW).await;
                if matches!(step, Step::Delivered) {
                    newcomer.call_any(&others, LIMIT).await;
                    assert_eq!(newcomer.has.len(), PARTITIONS as usize / 2);
                }
                cluster.node(victim).kill();
            }
        }
        history.fault(format!("SIGKILL to node {victim}, at {step:?}"));
        let killed = machine_time();
        // Both go on as clients do: heartbeats that acknowledge whatever they were told.
        let shared = |a: &RawMember, b: &RawMember| a.has.len() == 3 && b.has.len() == 3;
        for _ in 0..100 {
            owner.call_any(&others, Duration::from_millis(50)).await;
            owner.revoke();
            newcomer.call_any(&others, Duration::from_millis(50)).await;
            newcomer.revoke();
            if shared(&owner, &newcomer) {
                break;
            }
        }
        assert!(shared(&owner, &newcomer), "at {step:?}: {owner:?} {newcomer:?}");
        println!(
            "figure: coordinator killed at {step:?}: shared {:?} after the join, {:?} after the blow",
            Duration::from_nanos(machine_time() - begun),
            Duration::from_nanos(machine_time() - killed)
        );
        let group = settled(&mut cluster, GROUP, 2, LIMIT).await;
        assert_eq!(owners(&group).len(), PARTITIONS as usize);
        // The newcomer goes, so that the next step begins as this one did.
        newcomer.leave();
        newcomer.call_any(&others, NOW).await;
        owner.call_any(&others, Duration::from_secs(2)).await;
        assert_eq!(owner.has.len(), PARTITIONS as usize, "after {step:?}");
        cluster.node(victim).start();
        cluster.node(victim).wait_ready(PROGRESS).await;
    }
    let found =
        flotilla_tests::checkers::one_owner::check(&flotilla_tests::digest::Digest::of(&history.events()));
    assert!(found.is_empty(), "{found:#?}");
    assert!(!alive(&mut cluster).is_empty());
    cluster.assert_healthy();
}

#[tokio::test(flavor = "multi_thread")]
async fn members_read_on_while_coordinators_die() {
    let mut cluster = Cluster::start(3, "").await;
    Wire::to(&cluster.nodes[0].client())
        .create_topic(TOPIC, PARTITIONS as i32, 3, flotilla_proto::v1::TopicConfig::default())
        .await;
    let load = Load { readers: 0, pause: Duration::from_millis(2), ..Load::to(TOPIC, PARTITIONS) };
    let running = Running::start(&cluster, load).await;
    let history = Arc::clone(&running.history);
    let watcher = Watcher::start(&cluster, &history, GROUP, TOPIC, PARTITIONS);
    let by_hand = Manner { auto_commit: None, ..Manner::of(cluster.endpoints(), GROUP, TOPIC) };
    let by_itself = Manner::of(cluster.endpoints(), GROUP, TOPIC);
    let mut members = vec![
        Member::start(&client(&cluster).await, &by_hand, &history, 100),
        Member::start(&client(&cluster).await, &by_itself, &history, 101),
    ];
    settled(&mut cluster, GROUP, 2, LIMIT).await;
    // The moments a rebalance lasts are few: between two blows it is another one.
    for (round, after) in (0..).zip([0, 3, 10, 40]) {
        running.acknowledges(200, LIMIT).await;
        let victim = coordinator(&mut cluster).await;
        members.push(Member::start(&client(&cluster).await, &by_itself, &history, 102 + round));
        tokio::time::sleep(Duration::from_millis(after)).await;
        history.fault(format!("SIGKILL to node {victim}, {after} ms after a join"));
        cluster.node(victim).kill();
        settled(&mut cluster, GROUP, 3, LIMIT).await;
        running.acknowledges(200, LIMIT).await;
        cluster.node(victim).start();
        cluster.node(victim).wait_ready(PROGRESS).await;
        members.remove(0).stop().await;
        settled(&mut cluster, GROUP, 2, LIMIT).await;
    }
    running.stop().await;
    all_done(&history, LIMIT).await;
    for member in members {
        member.stop().await;
    }
    watcher.stop().await;
    scan(&cluster, TOPIC, PARTITIONS, &history).await;
    judge(&cluster, &history);
    let lost =
        |e: &&flotilla_tests::history::Event| matches!(e.operation, Operation::Released { lost: true, .. });
    let lost: Vec<_> = history.events().iter().filter(lost).cloned().collect();
    assert!(lost.is_empty(), "a coordinator's death costs no member its partitions: {lost:?}");
    cluster.assert_healthy();
}
