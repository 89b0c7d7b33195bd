//! Clients that keep responses in the node's memory, on the paused clock.

use super::super::frames;
use super::wire::Node;
use flotilla_broker::memory::ReadMemory;
use std::future::{pending, ready};
use std::time::Duration;
use tokio::time::timeout;
use tonic::body::Body;

const MIB: usize = 1 << 20;
const RESPONSE_BYTES: usize = MIB / 2;

#[tokio::test(start_paused = true)]
async fn a_client_that_stops_reading_releases_its_memory_with_any_window() {
    // A client that reads its socket loses only its stalled calls.
    for (window, reads_socket) in [(64 << 10, true), (MIB, false), (64 * MIB, false)] {
        let node = Node::new(|settings| settings.keepalive_timeout = Duration::from_hours(1));
        let memory = ReadMemory::new(16 * MIB, flotilla_broker::Metrics::default());
        let handler = |_| {
            let records = vec![memory.track(vec![0; RESPONSE_BYTES].into())];
            let mut response = http::Response::new(Body::empty());
            *response.extensions_mut() = frames::encoded::<()>(Some(&memory), records).into_parts().2;
            ready(Ok(response))
        };
        let (near, far) = tokio::io::duplex(64 << 10);
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(window as u32).initial_connection_window_size(window as u32);
        let (mut client, mut connection) = builder.handshake::<_, bytes::Bytes>(near).await.unwrap();
        let mut calls = Vec::new();
        for _ in 0..32 {
            calls.push(
                client.send_request(http::Request::post("http://node/").body(()).unwrap(), true).unwrap(),
            );
            assert!(futures::poll!(&mut connection).is_pending());
            client = client.ready().await.unwrap();
        }
        let serving = async {
            node.sessions.serve(far, handler, pending()).await.unwrap_err();
            assert!(!reads_socket, "the connection was closed");
            pending::<()>().await;
        };
        let other_reader = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            memory.await_capacity(RESPONSE_BYTES).await.unwrap_err();
            while memory.await_capacity(RESPONSE_BYTES).await.is_err() {}
        };
        tokio::select! {
            () = serving => unreachable!(),
            ended = &mut connection, if reads_socket => panic!("{ended:?}"),
            read = timeout(Duration::from_secs(25), other_reader) => assert!(read.is_ok(), "a window of {window} bytes"),
        }
    }
}
