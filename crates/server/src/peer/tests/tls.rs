//! Nodes with TLS: who finds whom, also while a cluster changes over, and who is refused.

use super::*;
use crate::testing::Certificates;
use flotilla_tls::Require;

fn secure_end(node: u32, certificates: &Certificates, require: Require) -> End {
    let tls = NodeTls::open(&certificates.node("127.0.0.1", require)).unwrap();
    end_over(node, 1, settings(), tls)
}

/// Whether two nodes find each other, both ways, and answer calls.
async fn meet(one: &End, two: &End) {
    let (one_listener, one_at) = listen("127.0.0.1:0").await;
    let (two_listener, two_at) = listen("127.0.0.1:0").await;
    one.transport.learn(TWO, &two_at.to_string());
    two.transport.learn(NodeId(1), &one_at.to_string());
    one.start();
    two.start();
    let _serving = (one.serve(one_listener), two.serve(two_listener));
    eventually("up", || {
        one.transport.state(TWO) == PeerState::Up && two.transport.state(NodeId(1)) == PeerState::Up
    })
    .await;
    let answer = one.transport.call(TWO, Bytes::from_static(b"hello"), None).await.unwrap();
    assert_eq!(answer, "1: hello");
}

/// Peers whose connections others can read.
fn plaintext(end: &End) -> i64 {
    let label = crate::metrics::ListenerLabel { listener: "peer" };
    end.metrics.connections_plaintext.get_or_create(&label).get()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_of_one_authority_find_each_other_over_tls() {
    let certificates = Certificates::new();
    for require in [Require::Tls, Require::Certificate, Require::None] {
        let one = secure_end(1, &certificates, require);
        let two = secure_end(2, &certificates, require);
        meet(&one, &two).await;
        assert_eq!((plaintext(&one), plaintext(&two)), (0, 0), "{require:?}");
    }
}

/// Each step of a rolling restart has nodes of two neighbouring settings.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_find_each_other_at_each_step_of_changing_over() {
    let certificates = Certificates::new();
    meet(&end(1), &secure_end(2, &certificates, Require::None)).await;
    meet(&secure_end(1, &certificates, Require::None), &end(2)).await;
    let last = secure_end(2, &certificates, Require::Tls);
    meet(&secure_end(1, &certificates, Require::None), &last).await;
    assert_eq!(plaintext(&last), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_certificate_that_is_trusted_is_refused() {
    let two = secure_end(2, &Certificates::new(), Require::Tls);
    two.transport.learn(NodeId(1), "127.0.0.1:1");
    two.start();
    let (listener, at) = listen("127.0.0.1:0").await;
    let _serving = two.serve(listener);
    let label = crate::metrics::ListenerLabel { listener: "peer" };
    let foreign = secure_end(1, &Certificates::new(), Require::Tls);
    for (stranger, why) in [(foreign, "not signed by a trusted CA"), (end(1), "the server requires TLS")] {
        stranger.transport.learn(TWO, &at.to_string());
        stranger.start();
        let refused = two.metrics.handshakes_failed.get_or_create(&label).get();
        eventually("refused", || two.metrics.handshakes_failed.get_or_create(&label).get() >= refused + 2)
            .await;
        assert_eq!(stranger.transport.state(TWO), PeerState::Down);
        let error = stranger.transport.call(TWO, Bytes::new(), None).await.unwrap_err();
        assert!(format!("{error:?}").contains(why), "{error:?}");
        stranger.transport.stop();
    }
    assert!(two.ear.frames.lock().is_empty());
}
