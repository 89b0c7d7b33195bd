//! Large and small batches arrive whole with any HTTP/2 settings of the client.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_returns_the_same_batches_with_any_frame_size_and_window() {
    let dev = dev().await;
    create(&dev.channel, "orders", 1).await;
    let batches = [1, 3_000, 2, 400, 5_000, 1].into_iter().zip(0..).map(|(records, number)| {
        request(number, "orders", 0, &vec![number.to_string().repeat(100).as_str(); records])
    });
    let requests: Vec<_> = batches.collect();
    let expected: Vec<_> = requests.iter().map(|request| request.batch.clone().unwrap().body).collect();
    let responses = produce(&dev.channel, requests).await;
    assert!(responses.iter().all(|response| response.error.is_none()), "{responses:?}");
    for (frame, window) in [(16 << 10, 16 << 10), (16 << 10, 65_535), (16 << 10, 8 << 20), (1 << 20, 8 << 20)]
    {
        let endpoint = Endpoint::from_shared(format!("http://{}", dev.node.addresses.client)).unwrap();
        let channel =
            endpoint.max_frame_size(frame).initial_stream_window_size(window).connect().await.unwrap();
        let fetched = fetch(&channel, "orders", 0, 0).await;
        assert_eq!(fetched.next_offset, 8_404, "frames of {frame} bytes, a window of {window}");
        let bodies = fetched.batches.into_iter().map(|batch| batch.body);
        assert!(bodies.eq(expected.iter().cloned()), "frames of {frame} bytes, a window of {window}");
    }
}
