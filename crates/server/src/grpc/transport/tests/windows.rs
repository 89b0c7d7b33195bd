//! Tests that receive windows follow use, within the budget.

use super::super::{MIN_WINDOW, Settings};
use super::wire::{CHUNK_BYTES, Node};
use crate::config::Limits;
use flotilla_testkit::eventually;
use flotilla_types::bytesize::ByteSize;
use futures::future::join_all;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::sleep;

const MIB: usize = 1 << 20;
const RESERVED: u64 = MIN_WINDOW as u64;
const ROUND_TRIP: Duration = Duration::from_millis(20);
/// Long enough for unused windows to shrink.
const SETTLE: Duration = Duration::from_secs(3);

/// A node that allows `connections`, with `shared` bytes beyond their reserved windows.
fn node(connections: u32, shared: usize) -> (Node, u64) {
    let budget = u64::from(connections) * RESERVED + shared as u64;
    (Node::new(|s| (s.listener.connections, s.receive_bytes) = (connections, Some(budget))), budget)
}

#[tokio::test(start_paused = true)]
async fn each_setting_determines_what_a_stream_sends_per_round_trip() {
    // In MiB: the receive bytes, the configured stream and connection windows, and the resulting stream window. Then whether
    // the node warns.
    for (receive, stream, connection, expected, warns) in [
        (96, 0, 0, 1, false),
        (768, 0, 0, 4, false),
        (768, 2, 0, 2, false),
        (768, 8, 0, 8, false),
        (768, 0, 48, 2, false),
        (768, 1, 24, 1, false),
        (768, 8, 24, 1, true),
    ] {
        let mib = |count: u64| ByteSize(count << 20);
        let settings = Settings::client(&Limits {
            connections: 10,
            receive_bytes: mib(receive),
            stream_window_bytes: mib(stream),
            connection_window_bytes: mib(connection),
            ..Limits::default()
        });
        let case = format!("{receive}, {stream}, {connection}");
        assert_eq!(settings.window_warning().is_some(), warns, "{case}");
        let mut node = Node::new(|default| *default = settings);
        let mut call = node.connect(ROUND_TRIP).await.call("/").await;
        call.send(2 * expected * MIB, CHUNK_BYTES).await;
        call.send_for(ROUND_TRIP * 4, CHUNK_BYTES).await;
        let before = call.sent;
        call.send_for(ROUND_TRIP * 8, CHUNK_BYTES).await;
        let share = (call.sent - before) as f64 / (8 * expected * MIB) as f64;
        assert!((0.55..1.15).contains(&share), "{case}: {share}");
    }
}

#[tokio::test(start_paused = true)]
async fn idle_connections_do_not_slow_a_busy_one() {
    // The round trip in milliseconds, the idle connections, and what each sends before it becomes idle.
    for (round_trip, idle, sent) in [(2, 1000, 0), (20, 1000, 0), (20, 200, 100), (2, 30, MIB)] {
        let round_trip = Duration::from_millis(round_trip);
        let (mut node, _) = node(4096, 128 * MIB);
        let alone = node.connect(round_trip).await.upload(16 * MIB).await;
        assert!(alone < round_trip * 40, "the window reaches its maximum: {alone:?}");
        let mut others = Vec::new();
        for _ in 0..idle {
            others.push(node.connect(round_trip).await);
        }
        for other in others.iter().filter(|_| sent > 0) {
            other.upload(sent).await;
        }
        sleep(SETTLE).await;
        let crowded = node.connect(round_trip).await.upload(16 * MIB).await;
        assert!(
            alone.div_duration_f64(crowded) >= 0.8,
            "{idle} that sent {sent}: {alone:?}, then {crowded:?}"
        );
    }
}

/// The clients grow their windows, and stall in the middle of a request. Then they fill their windows while no handler
/// reads. Finally the handlers resume, and every request completes.
#[tokio::test(start_paused = true)]
async fn unread_data_stays_within_the_budget() {
    // Connections, streams on each, the shared bytes, and what each connection sends first.
    let cases = [
        (2000, 1, 8 * MIB, 8 << 10),
        (40, 30, 16 * MIB, MIB / 4),
        (4, 256, 16 * MIB, MIB),
        (10, 30, 0, 100_000),
    ];
    for (connections, streams, shared, first) in cases {
        let (mut node, budget) = node(connections, shared);
        let (mut clients, mut calls) = (Vec::new(), Vec::new());
        for _ in 0..connections {
            let client = node.connect(ROUND_TRIP).await;
            calls.push(client.call("/").await);
            clients.push(client);
        }
        join_all(calls.iter_mut().map(|call| call.send(first, CHUNK_BYTES))).await;
        assert!(node.granted() <= budget, "{connections} connections hold {}", node.granted());
        sleep(SETTLE).await;
        node.handlers.paused.send_replace(true);
        for client in &clients {
            for _ in 1..streams {
                calls.push(client.call("/").await);
            }
        }
        join_all(calls.iter_mut().map(|call| call.send_for(SETTLE, CHUNK_BYTES))).await;
        let sent: u64 = calls.iter().map(|call| call.sent as u64).sum();
        let (unread, granted) = (sent - node.handlers.read_bytes.load(Relaxed), node.granted());
        assert!(0 < unread && unread <= granted, "{connections} connections: {unread} unread of {granted}");
        assert!(granted <= budget, "{connections} connections hold {granted}");
        node.handlers.paused.send_replace(false);
        join_all(calls.into_iter().map(|mut call| async {
            call.send(4096, CHUNK_BYTES).await;
            call.finish().await;
        }))
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_window_is_returned_when_the_budget_is_low_or_the_connection_closes() {
    // The shared bytes, and what an idle connection keeps.
    for (shared, kept) in [(1024 * MIB, 24 * MIB as u64), (32 * MIB, RESERVED)] {
        let (mut node, _) = node(10, shared);
        let client = node.connect(ROUND_TRIP).await;
        let mut call = client.call("/").await;
        // Not a multiple of the window, so that the stream's window becomes negative when it shrinks.
        call.send(4 * MIB + 100_000, CHUNK_BYTES).await;
        assert!(node.granted() > 8 * MIB as u64, "{}", node.granted());
        sleep(SETTLE).await;
        assert_eq!(node.granted(), kept);
        call.send(4 * MIB, CHUNK_BYTES).await;
        call.finish().await;
        assert!(node.granted() > 8 * MIB as u64, "the window grows again: {}", node.granted());
        drop(client);
        eventually("the release of the windows", || node.granted() == 0).await;
    }
}

#[tokio::test(start_paused = true)]
async fn busy_connections_that_arrive_later_get_a_similar_share() {
    let round_trip = Duration::from_millis(100);
    let (mut node, _) = node(10, 8 * MIB);
    let mut calls = Vec::new();
    for _ in 0..8 {
        calls.push(node.connect(round_trip).await.call("/").await);
        join_all(calls.iter_mut().map(|call| call.send_for(SETTLE, CHUNK_BYTES))).await;
    }
    join_all(calls.iter_mut().map(|call| call.send_for(3 * SETTLE, CHUNK_BYTES))).await;
    let before: Vec<usize> = calls.iter().map(|call| call.sent).collect();
    join_all(calls.iter_mut().map(|call| call.send_for(SETTLE, CHUNK_BYTES))).await;
    let sent: Vec<usize> = calls.iter().zip(before).map(|(call, before)| call.sent - before).collect();
    assert!(sent.iter().min().unwrap() * 4 >= *sent.iter().max().unwrap(), "{sent:?}");
}

/// The window shrinks while it is full of the smallest produce requests.
#[tokio::test(start_paused = true)]
async fn small_requests_that_fill_a_grown_window_do_not_close_the_connection() {
    const REQUEST_BYTES: usize = 20;
    let (mut node, _) = node(10, 64 * MIB);
    let client = node.connect(ROUND_TRIP).await;
    client.upload(4 * MIB).await;
    node.handlers.paused.send_replace(true);
    let mut call = client.call("/").await;
    call.send_for(SETTLE, REQUEST_BYTES).await;
    assert!(call.sent / REQUEST_BYTES > 10_000, "{} bytes", call.sent);
    let mut other = client.call("/").await;
    other.send(REQUEST_BYTES, REQUEST_BYTES).await;
    sleep(SETTLE).await;
    node.handlers.paused.send_replace(false);
    call.finish().await;
    other.finish().await;
}
