//! A peer with an older build is connected until the feature level rises.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rising_level_closes_the_connections_to_an_older_build() {
    const ONE: NodeId = NodeId(1);
    let level = NodeLevel::in_memory(LevelRange::SUPPORTED, FeatureLevel::OLDEST);
    let new = end_at(1, 1, settings(), None, Arc::clone(&level));
    let old = end_at(
        2,
        1,
        settings(),
        None,
        NodeLevel::in_memory(LevelRange::up_to(FeatureLevel::OLDEST), FeatureLevel::OLDEST),
    );
    let (new_listener, new_at) = listen("127.0.0.1:0").await;
    let (old_listener, old_at) = listen("127.0.0.1:0").await;
    new.transport.learn(TWO, &old_at.to_string());
    old.transport.learn(ONE, &new_at.to_string());
    new.start();
    old.start();
    let _serving = (new.serve(new_listener), old.serve(old_listener));
    let states = || [new.transport.state(TWO), old.transport.state(ONE)];
    eventually("up", || states() == [PeerState::Up; 2]).await;
    assert_eq!(new.transport.levels(TWO), Some(LevelRange::up_to(FeatureLevel::OLDEST)));
    assert_eq!(old.transport.levels(ONE), Some(LevelRange::SUPPORTED));

    level.raise(FeatureLevel::LATEST).unwrap();
    let unsent = new.transport.send(TWO, frame(1, Lane::Data, 10)).await.unwrap_err();
    assert!(unsent.why.ends_with("upgrade node 2"), "{unsent}");
    for (from, to) in [(&new, TWO), (&old, ONE)] {
        let error = from.transport.call(to, Bytes::new(), None).await.unwrap_err();
        assert!(
            matches!(&error, ForwardError::Unreachable { why, .. } if why.ends_with("upgrade node 2")),
            "{error}"
        );
    }
    old.transport.send(ONE, frame(2, Lane::Control, 0)).await.unwrap();
    eventually("down", || states() == [PeerState::Down; 2]).await;
    assert!(new.ear.frames.lock().is_empty() && old.ear.frames.lock().is_empty());
}
