//! A leader proves its leadership by a lease or a read barrier, and stops advertising itself without a majority.

use crate::harness::{Cluster, SHARD, change, command, config, first, offset};
use bytes::Bytes;
use flotilla_raft::{Config, Inbound, MembershipChange, PeerState};
use flotilla_testkit::eventually;
use flotilla_types::NodeId;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Three replicas with one record. Returns the leader and its followers.
async fn start(config: Config) -> (Cluster, NodeId, [NodeId; 2]) {
    let cluster = Cluster::start(3, config).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    cluster.append(SHARD, b"x").await;
    let leader = cluster.leader(SHARD).await;
    let followers: Vec<_> = cluster.nodes.keys().copied().filter(|id| *id != leader).collect();
    (cluster, leader, [followers[0], followers[1]])
}

async fn start_quiesced() -> (Cluster, NodeId, [NodeId; 2]) {
    let started = start(Config { rest_after_ms: 300, ..Config::default() }).await;
    eventually("a quiesced leader", || started.0.shard(started.1, SHARD).is_quiesced().then_some(())).await;
    started
}

/// Waits for a successor, and checks that the old leader has no lease by then.
async fn wait_for_successor(cluster: &Cluster, old: NodeId) {
    let is_successor = |id: &&NodeId| **id != old && cluster.shard(**id, SHARD).leadership().is_leader;
    eventually("a successor", || cluster.nodes.keys().find(is_successor)).await;
    assert!(!cluster.shard(old, SHARD).has_lease(), "the deposed leader has a lease");
}

#[tokio::test(start_paused = true)]
async fn reads_of_an_active_shard_take_no_round_trip() {
    let (cluster, leader, followers) = start(Config { rest_after_ms: 0, ..Config::default() }).await;
    for _ in 0..500 {
        cluster.shard(leader, SHARD).confirm_leadership().await.unwrap();
        sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(cluster.host(leader).metrics().read_barriers.get(), 0);
    assert!(cluster.shard(followers[0], SHARD).confirm_leadership().await.is_err());
}

#[tokio::test(start_paused = true)]
async fn reads_of_a_quiesced_shard_take_no_round_trips() {
    let cluster = Cluster::start(3, Config { rest_after_ms: 300, ..Config::default() }).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    let leader = cluster.leader(SHARD).await;
    sleep(Duration::from_secs(5)).await;
    for _ in 0..400 {
        cluster.shard(leader, SHARD).confirm_leadership().await.unwrap();
        sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(cluster.host(leader).metrics().read_barriers.get(), 0);
    assert!(cluster.nodes.keys().all(|id| cluster.shard(*id, SHARD).is_quiesced()));
}

#[tokio::test(start_paused = true)]
async fn a_new_promise_does_not_revive_the_lease_of_a_deposed_leader() {
    let (cluster, old, followers) = start_quiesced().await;
    cluster.net.isolate(old);
    wait_for_successor(&cluster, old).await;
    // With its replicas stopped, the majority cannot report the new term.
    for follower in followers {
        cluster.host(follower).stop_shard(SHARD).await;
    }
    sleep(Duration::from_secs(1)).await;
    cluster.net.heal();
    for _ in 0..300 {
        sleep(Duration::from_millis(10)).await;
        assert!(!cluster.shard(old, SHARD).has_lease());
    }
    assert!(cluster.shard(old, SHARD).leadership().can_serve(), "only the withdrawals protect the reads");
}

#[tokio::test(start_paused = true)]
async fn a_voter_keeps_its_promise_when_the_candidate_takes_the_leader_for_gone() {
    let (cluster, old, [candidate, _]) = start_quiesced().await;
    cluster.net.cut(old, candidate);
    sleep(Duration::from_secs(3)).await;
    assert!(cluster.shard(old, SHARD).has_lease());
    cluster.net.isolate(old);
    cluster.host(candidate).peer_changed(old, PeerState::Refused);
    wait_for_successor(&cluster, old).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_has_left_the_voters_has_no_lease() {
    let (cluster, old, followers) = start(Config { rest_after_ms: 0, ..Config::default() }).await;
    let shard = cluster.shard(old, SHARD);
    assert!(shard.has_lease());
    change(&shard, MembershipChange::SetVoters(first([followers[0]]))).await.unwrap();
    assert!(!shard.has_lease());
    wait_for_successor(&cluster, old).await;
}

#[tokio::test(start_paused = true)]
async fn a_delayed_response_passes_no_read_barrier() {
    // The liveness timeout is long, so that only the barrier protects the read.
    let config = Config { rest_after_ms: 0, liveness_timeout_ms: 60_000, ..Config::default() };
    let (cluster, old, followers) = start(config).await;
    let shard = cluster.shard(old, SHARD);
    followers.iter().for_each(|follower| cluster.net.hold(*follower, old));
    let _unanswered = shard.propose(command(b"y"), Bytes::from_static(b"y"));
    sleep(Duration::from_millis(10)).await;
    cluster.net.isolate(old);
    cluster.net.report(old, PeerState::Down);
    wait_for_successor(&cluster, old).await;
    assert_eq!(offset(&cluster.append(SHARD, b"z").await), 2);

    let release = async {
        for follower in followers {
            sleep(Duration::from_millis(150)).await;
            cluster.net.release(follower, old);
        }
    };
    let (barrier, ()) = tokio::join!(shard.read_barrier(), release);
    assert_eq!(shard.progress().high_watermark.get(), 2, "the delayed responses have arrived");
    assert!(barrier.is_err(), "{barrier:?}");
    assert!(!shard.has_lease());
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_majority_stops_serving_and_is_replaced() {
    for (is_quiesced, is_one_way) in [(false, false), (false, true), (true, false), (true, true)] {
        let (cluster, old, followers) =
            if is_quiesced { start_quiesced().await } else { start(Config::default()).await };
        let cut_at = Instant::now();
        if is_one_way {
            followers.iter().for_each(|follower| cluster.net.hold(*follower, old));
        } else {
            cluster.net.isolate(old);
        }
        wait_for_successor(&cluster, old).await;
        let case = format!("quiesced: {is_quiesced}, one way: {is_one_way}");
        assert!(cut_at.elapsed() < Duration::from_secs(5), "{case}: {:?}", cut_at.elapsed());
        sleep(Duration::from_millis(300)).await;
        let shard = cluster.shard(old, SHARD);
        assert!(!shard.leadership().can_serve(), "{case}");
        assert_eq!(cluster.host(old).known_leaders().borrow().get(&SHARD), None, "{case}");
        assert!(shard.confirm_leadership().await.is_err(), "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolated_leader_serves_again_when_a_majority_returns() {
    let (mut cluster, leader, followers) = start(config()).await;
    followers.iter().for_each(|follower| cluster.kill(*follower));
    let shard = cluster.shard(leader, SHARD);
    assert!(!shard.has_lease(), "a closed connection ends the lease");
    eventually("an isolated leader", || shard.leadership().is_isolated.then_some(())).await;
    cluster.revive(followers[0]).await;
    cluster.start_shard(SHARD, &[1, 2, 3]).await;
    eventually("a leader with a lease", || {
        (shard.leadership().can_serve() && shard.has_lease()).then_some(())
    })
    .await;
    eventually("an advertised leader", || cluster.host(leader).known_leaders().borrow().get(&SHARD).copied())
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_leadership_transfer_ends_the_lease_first() {
    let (cluster, old, followers) = start(config()).await;
    let shard = cluster.shard(old, SHARD);
    let transfer = shard.transfer_leadership(followers[0]);
    let deafen = async {
        // The old leader completes its read barrier, and then never learns of the election.
        followers.iter().for_each(|follower| cluster.net.hold(old, *follower));
        sleep(Duration::from_millis(5)).await;
        for follower in followers {
            cluster.net.release(old, follower);
            cluster.net.hold(old, follower);
        }
        sleep(Duration::from_millis(5)).await;
        for follower in followers {
            cluster.net.hold(follower, old);
            cluster.net.release(old, follower);
        }
        let released_at = Instant::now();
        wait_for_successor(&cluster, old).await;
        assert!(released_at.elapsed() < Duration::from_millis(100), "the transfer caused the election");
    };
    let (_, ()) = tokio::join!(transfer, deafen);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_restarts_honors_the_lease_that_it_granted() {
    // The restart falls on every phase of the candidate's election timer.
    for cut_ms in (5000..6500).step_by(250) {
        let config = Config { rest_after_ms: 0, ..Config::default() };
        let (cluster, old, [restarted, candidate]) = start(config).await;
        cluster.converge(SHARD).await;
        // The candidate campaigns in vain while the other follower renews the lease.
        cluster.net.cut(old, candidate);
        sleep(Duration::from_millis(cut_ms)).await;
        assert!(cluster.shard(old, SHARD).has_lease());
        // The leader does not learn of the restart.
        cluster.net.isolate(old);
        cluster.host(restarted).stop_shard(SHARD).await;
        cluster.start_shard(SHARD, &[1, 2, 3]).await;
        wait_for_successor(&cluster, old).await;
    }
}
