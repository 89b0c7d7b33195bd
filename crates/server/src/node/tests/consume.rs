//! `Log.Consume` over gRPC.

use super::*;
use flotilla_proto::v1::consume_request::{Open, Request, Seek};
use flotilla_proto::v1::consume_response::Response;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// The body size of each batch of [`node_with_batches`].
const BATCH_BYTES: i64 = 10;

/// Partition 0 of `t` has four batches of two records.
async fn node_with_batches() -> Dev {
    let dev = dev().await;
    create(&dev.channel, "t", 2).await;
    produce(&dev.channel, (0..4).map(|id| request(id, "t", 0, &["a", "b"])).collect()).await;
    dev
}

fn at(partition: i32, fetch_offset: i64, max_bytes: i32) -> v1::FetchPartition {
    v1::FetchPartition { topic: "t".to_owned(), partition, fetch_offset, max_bytes, ..Default::default() }
}

fn open(bytes: i64, records: i64) -> Open {
    Open { partitions: vec![at(0, 0, 0)], credit: Some(v1::Credit { bytes, records }), ..Default::default() }
}

fn filtered(expression: &str, open: Open) -> Open {
    Open { filter: Some(v1::Filter { expression: expression.to_owned(), ..Default::default() }), ..open }
}

fn credit(bytes: i64, records: i64) -> Request {
    Request::Credit(v1::Credit { bytes, records })
}

fn seek(partition: v1::FetchPartition) -> Request {
    Request::Seek(Seek { partitions: vec![partition], removed: Vec::new() })
}

/// Sends the messages, half-closes, and returns the base offsets of all batches.
async fn run(dev: &Dev, messages: Vec<Request>) -> Result<Vec<i64>, tonic::Status> {
    let messages: Vec<_> =
        messages.into_iter().map(|request| v1::ConsumeRequest { request: Some(request) }).collect();
    let mut responses =
        LogClient::new(dev.channel.clone()).consume(futures::stream::iter(messages)).await?.into_inner();
    let mut offsets = Vec::new();
    while let Some(message) = responses.message().await? {
        if let Some(Response::Batch(fetched)) = message.response {
            assert_eq!(fetched.next_offset, fetched.batches.last().unwrap().base_offset + 2);
            offsets.extend(fetched.batches.iter().map(|batch| batch.base_offset));
        }
    }
    Ok(offsets)
}

struct Consumer {
    requests: mpsc::Sender<v1::ConsumeRequest>,
    responses: tonic::Streaming<v1::ConsumeResponse>,
    last: String,
}

impl Consumer {
    async fn open(dev: &Dev, open: Open) -> Self {
        let (requests, receiver) = mpsc::channel(4);
        requests.send(v1::ConsumeRequest { request: Some(Request::Open(open)) }).await.unwrap();
        let responses = LogClient::new(dev.channel.clone()).consume(ReceiverStream::new(receiver)).await;
        Self { requests, responses: responses.unwrap().into_inner(), last: String::new() }
    }

    async fn send(&mut self, request: Request) {
        self.requests.send(v1::ConsumeRequest { request: Some(request) }).await.unwrap();
    }

    /// Each response starts with its seek count. Periodic keepalives are skipped.
    async fn expect(&mut self, expected: &[&str]) {
        let describe = |fetched: &v1::FetchedPartition| match &fetched.error {
            Some(error) => format!("t/{} {:?}", fetched.partition, error.reason()),
            None => {
                format!("t/{} at {} of {}", fetched.partition, fetched.next_offset, fetched.high_watermark)
            }
        };
        for expected in expected {
            let next = async {
                loop {
                    let v1::ConsumeResponse { response, seek_count } =
                        self.responses.message().await.unwrap().unwrap();
                    self.last = match response.unwrap() {
                        Response::Batch(fetched) => {
                            format!("{seek_count}: {} batches, {}", fetched.batches.len(), describe(&fetched))
                        }
                        Response::Keepalive(keepalive) => {
                            let positions: Vec<_> = keepalive.positions.iter().map(describe).collect();
                            format!("{seek_count}: keepalive [{}]", positions.join(", "))
                        }
                    };
                    if self.last == *expected || !self.last.contains("keepalive") {
                        break;
                    }
                }
            };
            let _ = tokio::time::timeout(PROGRESS, next).await;
            assert_eq!(self.last, *expected);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_is_sent_only_while_credit_is_positive() {
    let dev = node_with_batches().await;
    let cases = [
        (open(0, 0), vec![], 0),
        (open(1, 0), vec![], 1),
        (open(BATCH_BYTES, 0), vec![], 1),
        (open(BATCH_BYTES + 1, 0), vec![], 2),
        (open(1, 0), vec![credit(BATCH_BYTES - 1, 0)], 1),
        (open(0, 0), vec![credit(BATCH_BYTES, 0); 3], 3),
        (open(0, 2), vec![], 1),
        (open(0, 3), vec![credit(0, 1), credit(0, 1)], 3),
        (open(1, 100), vec![], 1),
        (open(i64::MAX, 8), vec![credit(i64::MAX, 0)], 4),
    ];
    for (open, more, batches) in cases {
        let messages = [vec![Request::Open(open)], more].concat();
        assert_eq!(run(&dev, messages.clone()).await.unwrap(), [0, 2, 4, 6][..batches], "{messages:?}");
    }
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_pushes_new_records_and_follows_seeks() {
    let dev = node_with_batches().await;
    let mut consumer = Consumer::open(&dev, open(1 << 20, 0)).await;
    consumer.expect(&["0: 4 batches, t/0 at 8 of 8", "0: keepalive [t/0 at 8 of 8]"]).await;
    produce(&dev.channel, vec![request(1, "t", 0, &["c"]), request(2, "t", 1, &["d"])]).await;
    consumer.expect(&["0: 1 batches, t/0 at 9 of 9"]).await;

    consumer.send(seek(at(0, 6, 0))).await;
    consumer.expect(&["1: keepalive [t/0 at 6 of 9]"]).await;
    consumer.send(seek(at(1, 0, 1 << 20))).await;
    consumer.expect(&["2: 1 batches, t/1 at 1 of 1", "2: keepalive [t/0 at 6 of 9, t/1 at 1 of 1]"]).await;
    consumer.send(seek(at(0, 6, 1 << 20))).await;
    consumer.expect(&["3: 2 batches, t/0 at 9 of 9"]).await;
    consumer.send(seek(at(1, 77, 1 << 20))).await;
    consumer.expect(&["4: 0 batches, t/1 OffsetOutOfRange", "4: keepalive [t/0 at 9 of 9]"]).await;
    let removed = vec![v1::TopicPartition { topic: "t".to_owned(), partition: 0 }];
    consumer.send(Request::Seek(Seek { partitions: Vec::new(), removed })).await;
    consumer.expect(&["5: keepalive []"]).await;

    let mut nothing = Consumer::open(&dev, filtered("route('eu.#')", open(1 << 20, 0))).await;
    nothing.expect(&["0: 0 batches, t/0 at 9 of 9", "0: keepalive [t/0 at 9 of 9]"]).await;
    let ended = async {
        loop {
            match nothing.responses.message().await {
                Ok(message) => assert!(message.is_some()),
                Err(status) => return status.code(),
            }
        }
    };
    assert_eq!(tokio::join!(ended, dev.node.stop()).0, Code::Unavailable);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_message_ends_the_stream() {
    let dev = node_with_batches().await;
    let idle = Request::Open(open(0, 0));
    let with = |partitions| Request::Open(Open { partitions, ..open(0, 0) });
    let cases = [
        (vec![], "open is missing"),
        (vec![credit(1, 0)], "open is missing"),
        (vec![idle.clone(), idle.clone()], "open was sent twice"),
        (vec![Request::Open(open(-1, 0))], "credit.bytes is -1"),
        (vec![idle.clone(), credit(0, -1)], "credit.records is -1"),
        (vec![idle, seek(at(0, -1, 1))], "fetch_offset is -1"),
        (vec![with(vec![at(0, 0, 0), at(0, 2, 0)])], "t/0 twice"),
        (vec![with((0..1025).map(|partition| at(partition, 0, 0)).collect())], "limit 1024"),
        (vec![Request::Open(Open { member_epoch: 1, ..open(0, 0) })], "is reserved"),
        (vec![Request::Open(filtered("key = 'a'", open(0, 0)))], "column 5"),
    ];
    for (messages, text) in cases {
        let status = run(&dev, messages).await.unwrap_err();
        assert!(
            status.code() == Code::InvalidArgument && status.message().contains(text),
            "{text}: {status}"
        );
    }
    dev.node.stop().await;
}
