//! A peer is connected until the controller registers another store for its node.

use super::*;
use crate::identity::{Exclusion, KnownStore};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_whose_store_is_superseded_is_disconnected_and_excluded() {
    const ONE: NodeId = NodeId(1);
    let (peer, replaced) = (end(1), end(2));
    let (peer_listener, peer_at) = listen("127.0.0.1:0").await;
    let (replaced_listener, replaced_at) = listen("127.0.0.1:0").await;
    peer.transport.learn(TWO, &replaced_at.to_string());
    replaced.transport.learn(ONE, &peer_at.to_string());
    peer.start();
    replaced.start();
    let _serving = (peer.serve(peer_listener), replaced.serve(replaced_listener));
    let states = || [peer.transport.state(TWO), replaced.transport.state(ONE)];
    eventually("up", || states() == [PeerState::Up; 2]).await;

    let successor = KnownStore { id: StoreId(Uuid::from_u128(7)), epoch: LogIndex(40) };
    assert_eq!(peer.transport.registry().meet(TWO, successor), Ok(successor));
    assert_eq!(replaced.transport.registry().excluded().await, Exclusion::Replaced { peer: ONE });
    for lane in [Lane::Control, Lane::Data] {
        replaced.transport.send(ONE, frame(2, lane, 0)).await.unwrap();
    }
    eventually("down", || states() == [PeerState::Down; 2]).await;
    assert!(peer.ear.frames.lock().is_empty());
}
