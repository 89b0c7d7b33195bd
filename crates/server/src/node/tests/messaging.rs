//! `flotilla.v1.Messaging`, as a generated stub with default settings uses it.

use super::*;
use flotilla_proto::v1::messaging_client::MessagingClient;
use flotilla_types::{Compression, compression};
use futures::channel::mpsc;

fn new_record(value: impl Into<Bytes>) -> v1::NewRecord {
    v1::NewRecord { value: Some(value.into()), ..Default::default() }
}

fn send(records: Vec<v1::NewRecord>) -> v1::SendRequest {
    v1::SendRequest { topic: "t".to_owned(), records, ..Default::default() }
}

fn read() -> v1::ReadRequest {
    v1::ReadRequest { topic: "t".to_owned(), ..Default::default() }
}

fn values(records: &[v1::StoredRecord]) -> Vec<&[u8]> {
    records.iter().map(|record| record.value.as_deref().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_and_compressed_records_are_read_and_acknowledged() {
    let dev = dev().await;
    create(&dev.channel, "t", 1).await;
    let mut client = MessagingClient::new(dev.channel.clone());
    let header = v1::Header { key: "h".to_owned(), value: Bytes::from_static(b"\xff") };
    let first = v1::NewRecord {
        key: Some(Bytes::new()),
        headers: vec![header.clone()],
        message_id: Some("m".to_owned()),
        timestamp_ms: Some(5),
        ..new_record("a")
    };
    let results = client.send(send(vec![first.clone(), first])).await.unwrap().into_inner().results;
    assert_eq!(
        results.iter().map(|sent| (sent.offset, sent.duplicate)).collect::<Vec<_>>(),
        [(0, false), (0, true)]
    );
    let body = Bytes::from(compression::compress(Compression::Zstd, &body(&["b", "c"])));
    let batch_header =
        BatchHeader { compression: Compression::Zstd, ..BatchHeader::new(2) }.with_checksum(&body);
    let batch = Some(flotilla_proto::convert::records::batch_to_wire(&Batch { header: batch_header, body }));
    let responses =
        produce(&dev.channel, vec![v1::ProduceRequest { batch, ..request(1, "t", 0, &["x"]) }]).await;
    assert_eq!(responses[0].error, None);

    let page = client.read(read()).await.unwrap().into_inner();
    assert_eq!((values(&page.records), page.at_end), (vec![&b"a"[..], b"b", b"c"], true));
    let stored = &page.records[0];
    assert_eq!((&stored.key, &stored.headers[0], stored.timestamp_ms), (&Some(Bytes::new()), &header, 5));
    assert_eq!((stored.message_id.as_deref(), &page.records[1].key), (Some("m"), &None));

    for expected in [&b"a"[..], b"b", b"c"] {
        let (requests, stream) = mpsc::unbounded();
        // The response's headers arrive before the first message is sent.
        let mut responses = client.subscribe(stream).await.unwrap().into_inner();
        let open =
            v1::Subscription { group_id: "g".to_owned(), topics: vec!["t".to_owned()], ..Default::default() };
        requests.unbounded_send(v1::SubscribeRequest { open: Some(open), ack_ids: Vec::new() }).unwrap();
        let mut response = responses.message().await.unwrap().unwrap();
        assert!(response.assignment.is_some());
        while response.records.is_empty() {
            response = responses.message().await.unwrap().unwrap();
        }
        assert_eq!(values(&response.records)[0], expected);
        requests
            .unbounded_send(v1::SubscribeRequest { open: None, ack_ids: vec![response.records[0].ack_id] })
            .unwrap();
        requests.close_channel();
        while responses.message().await.unwrap().is_some() {}
    }
    dev.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_request_names_its_cause_and_stores_nothing() {
    let dev = dev().await;
    create(&dev.channel, "t", 1).await;
    let mut client = MessagingClient::new(dev.channel.clone());
    let large = new_record(vec![7; 900_000]);
    let check = |status: tonic::Status, text: &str| {
        assert!(
            status.code() == Code::InvalidArgument && status.message().contains(text),
            "{text}: {status}"
        );
    };
    for (request, text) in [
        (send(Vec::new()), "has 0 records"),
        (send(vec![new_record("a"), v1::NewRecord { partition: Some(-1), ..new_record("b") }]), "partition"),
        (send(vec![new_record("a"), new_record(vec![7; 2 << 20])]), "record 1"),
        (send(vec![large; 80]), "send fewer records"),
        (v1::SendRequest { topic: "a b".to_owned(), ..send(vec![new_record("a")]) }, "topic"),
    ] {
        check(client.send(request).await.unwrap_err(), text);
    }
    for (request, text) in [
        (v1::ReadRequest { cursor: "AQID".to_owned(), ..read() }, "cursor AQID"),
        (v1::ReadRequest { max_records: -1, ..read() }, "max_records"),
        (v1::ReadRequest { max_wait_ms: -1, ..read() }, "max_wait_ms"),
    ] {
        check(client.read(request).await.unwrap_err(), text);
    }
    let first = tokio_stream::once(v1::SubscribeRequest { open: None, ack_ids: vec![1] });
    check(client.subscribe(first).await.unwrap().into_inner().message().await.unwrap_err(), "open");
    assert_eq!(client.read(read()).await.unwrap().into_inner().records, []);
    dev.node.stop().await;
}
