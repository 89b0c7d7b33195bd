//! Links follow joins and removals.

use super::*;
use crate::identity::{Exclusion, KnownMembers};

const ONE: NodeId = NodeId(1);

/// Node 2 with a store that joined at `epoch`. It serves at its own address, and knows node 1.
async fn joined(epoch: u64, one_at: SocketAddr) -> (End, (Phases, tokio::task::JoinHandle<()>)) {
    let (listener, at) = listen("127.0.0.1:0").await;
    let mut two = end(2);
    let store = StoreId(Uuid::from_u128(epoch.into()));
    let me = Identity { store, epoch: LogIndex(epoch), ..*two.transport.registry().me() };
    let level = NodeLevel::in_memory(LevelRange::SUPPORTED, FeatureLevel::OLDEST);
    let registry = PeerRegistry::new(me, KnownStores::default(), level)
        .with_members(KnownMembers::default(), at.to_string());
    let (random, runtime) = (Arc::new(Seeded::new(7)), tokio::runtime::Handle::current());
    two.transport = PeerTransport::new(registry, settings(), None, two.metrics.clone(), random, runtime);
    two.transport.learn(ONE, &one_at.to_string());
    two.start();
    let serving = two.serve(listener);
    (two, serving)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_node_is_accepted_until_a_removal_after_its_join() {
    let one = end(1);
    let (listener, one_at) = listen("127.0.0.1:0").await;
    one.start();
    let _serving = one.serve(listener);
    let (old, _old_serving) = joined(10, one_at).await;
    let reported = || one.ear.states.lock().last().copied();
    eventually("up", || {
        reported() == Some((TWO, PeerState::Up)) && old.transport.state(ONE) == PeerState::Up
    })
    .await;

    let at = LogIndex(20);
    one.transport.update_members(|members| members.remove(TWO, at));
    assert!(one.transport.peers().is_empty());
    assert_eq!(reported(), Some((TWO, PeerState::Down)));
    old.transport.send(ONE, frame(1, Lane::Control, 0)).await.unwrap();
    let cluster = one.transport.registry().me().cluster;
    assert_eq!(old.transport.registry().excluded().await, Exclusion::Removed { cluster, node: TWO, at });
    assert!(one.ear.frames.lock().is_empty());

    let (new, _new_serving) = joined(30, one_at).await;
    eventually("up again", || one.transport.state(TWO) == PeerState::Up).await;
    // Both nodes replay the earlier removal.
    for end in [&one, &new] {
        end.transport.update_members(|members| members.remove(TWO, at));
    }
    assert_eq!(one.transport.peers(), [TWO]);
    assert_eq!(new.transport.registry().own_removal(), None);
}
