//! Tests the life cycle of connections and requests: pings, shutdown, cancellation and backpressure.

use super::wire::{CHUNK_BYTES, DEADLOCK, Node};
use super::{GOAWAY, PING, PREFACE, SETTINGS, frame};
use flotilla_testkit::eventually;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::time::{sleep, timeout};

const ROUND_TRIP: Duration = Duration::from_millis(2);
const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn only_a_client_that_ignores_pings_is_disconnected() {
    let mut node = Node::new(|s| (s.keepalive_interval, s.keepalive_timeout) = (SECOND, SECOND));
    let responsive = node.connect(ROUND_TRIP).await;
    let mut silent = node.accept(ROUND_TRIP);
    silent.write_all(&[&PREFACE[..], &[0, 0, 0, SETTINGS, 0, 0, 0, 0, 0]].concat()).await.unwrap();
    while frame(&mut silent).await.0 != PING {}
    assert_eq!(frame(&mut silent).await.0, GOAWAY);
    sleep(10 * SECOND).await;
    assert!(node.connections.try_join_next().is_some());
    responsive.upload(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_closing_connection_finishes_its_requests() {
    let mut node = Node::new(|_| ());
    let client = node.connect(ROUND_TRIP).await;
    let mut call = client.call("/").await;
    call.send(1, 1).await;
    node.closing.send_replace(true);
    sleep(SECOND).await;
    call.send(1 << 20, CHUNK_BYTES).await;
    call.finish().await;
    timeout(DEADLOCK, node.connections.join_next()).await.unwrap().unwrap().unwrap().unwrap();
}

/// The first handler is waiting to read, and the second one's response is waiting for the client's window.
#[tokio::test(start_paused = true)]
async fn a_handler_is_dropped_when_its_stream_or_connection_ends() {
    for (path, is_reset) in [("/", true), ("/", false), ("/endless", true), ("/endless", false)] {
        let mut node = Node::new(|_| ());
        node.handlers.paused.send_replace(true);
        let client = node.connect(ROUND_TRIP).await;
        let references = Arc::strong_count(&node.handlers);
        let mut call = client.call(path).await;
        sleep(SECOND).await;
        assert_eq!(Arc::strong_count(&node.handlers), references + 1);
        let produced = node.handlers.response_bytes.load(Relaxed);
        assert!(produced <= 2 * CHUNK_BYTES as u64, "an unread response is not buffered: {produced}");
        if is_reset {
            call.stream.send_reset(h2::Reason::CANCEL);
            eventually("the handler count", || Arc::strong_count(&node.handlers) == references).await;
        } else {
            node.connections.abort_all();
            eventually("the end of all handlers", || Arc::strong_count(&node.handlers) == 1).await;
        }
    }
}
