//! A leader is cut off from its peers while clients still reach every node. Consumers, group members and workers that
//! wait at that leader move to its successor.

use crate::capabilities;
use flotilla_proto::v1::TopicConfig;
use flotilla_testkit::until;
use flotilla_tests::cluster::{Cluster, Place};
use flotilla_tests::command::{Going, run, run_at};
use flotilla_tests::history::machine_time;
use flotilla_tests::network::Network;
use flotilla_tests::wire::Wire;

const TOPIC: &str = "orders";

async fn wait_for(name: &str, client: &Going, value: &str) {
    until(&format!("{value} at the {name}"), async || {
        client.lines().iter().any(|line| line == value).then_some(()).ok_or_else(|| client.errors())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_leave_a_leader_that_has_lost_its_majority() {
    capabilities::require_all_faults();
    let network = Network::new(3).expect("capabilities were probed");
    let place =
        |id| Place { address: Some(network.address(id)), within: network.enter(id), ..Place::default() };
    let mut cluster = Cluster::with_places(3, "", place);
    cluster.start_all().await;
    Wire::to(&cluster.nodes[0].client()).create_topic(TOPIC, 1, 3, TopicConfig::default()).await;
    let clients = [
        ("consumer", &["consume", TOPIC][..]),
        ("member", &["consume", TOPIC, "-g", "billing"]),
        ("worker", &["queue", "receive", TOPIC, "-g", "workers", "--ack"]),
    ];
    let clients = clients.map(|(name, arguments)| (name, Going::start(&cluster, name, arguments)));

    for round in 0..4 {
        let (before, after) = (format!("before {round}"), format!("after {round}"));
        run(&cluster, &["produce", TOPIC], &before).succeeded();
        for (name, client) in &clients {
            wait_for(name, client, &before).await;
        }
        if round % 2 == 1 {
            let leader = cluster.leader(TOPIC, 0).await;
            until("quiesced shards", async || {
                let [resting, all] = ["shards_resting", "shards "]
                    .map(|name| cluster.node(leader).metric(&format!("flotilla_raft_{name}"), ""));
                (resting >= all).then_some(()).ok_or(format!("{resting} of {all}"))
            })
            .await;
        }
        let old = cluster.leader(TOPIC, 0).await;
        let others: Vec<u32> = (1..=3).filter(|id| *id != old).collect();
        let cut_at = machine_time();
        for other in &others {
            network.cut(old, *other).expect("capabilities were probed");
        }
        let endpoints: Vec<String> = others.iter().map(|id| cluster.node(*id).client()).collect();
        run_at(&endpoints.join(","), &["produce", TOPIC], &after).succeeded();
        for (name, client) in &clients {
            wait_for(name, client, &after).await;
            println!(
                "figure: round {round}: the {name} resumed within {} ms",
                (machine_time() - cut_at) / 1_000_000
            );
        }

        let mut direct = Wire::to(&cluster.node(old).client());
        assert!(direct.bounds(TOPIC, 0).await.is_err(), "the isolated node reports offsets");
        until("an unready node that names no leader", async || {
            let state = (cluster.node(old).ready(), direct.leader_now(TOPIC, 0).await);
            (state == (false, None)).then_some(()).ok_or(format!("{state:?}"))
        })
        .await;
        network.heal().expect("capabilities were probed");
        until("a ready node", async || cluster.node(old).ready().then_some(()).ok_or("not ready")).await;
    }
    cluster.assert_healthy();
}
