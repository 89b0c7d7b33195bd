//! The ways to read a record. Each call uses a new connection. A group has the name of its topic.

use super::*;
use base64::prelude::{BASE64_STANDARD, Engine};
use flotilla_proto::v1::messaging_client::MessagingClient;
use flotilla_proto::v1::queue_client::QueueClient;
use flotilla_proto::v1::settle_request::{Outcome, Settlement};
use futures::{StreamExt, stream};
use prost::Message;

pub(super) const WAIT_MS: i32 = 10_000;
pub(super) const MAX_BYTES: usize = 2 * LARGEST_BYTES;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reader {
    Fetch,
    Consume,
    Read,
    Subscribe,
    Pull,
    Receive,
    HttpRead,
    HttpPull,
    Sqs,
    Kafka,
    KafkaShare,
    Console,
}

impl Reader {
    pub const ALL: [Self; 12] = {
        use Reader::*;
        [Fetch, Consume, Read, Subscribe, Pull, Receive, HttpRead, HttpPull, Sqs, Kafka, KafkaShare, Console]
    };
}

/// A response with at least one record.
#[derive(Debug)]
pub(super) struct Received {
    pub text: String,
    /// What the reader keeps to continue after the first record: a cursor, or the ID that acknowledges it.
    pub position: String,
}

impl Received {
    pub fn new(bytes: &[u8], position: Option<String>) -> Result<Self, String> {
        Ok(Self {
            text: String::from_utf8_lossy(bytes).into_owned(),
            position: position.ok_or("no records")?,
        })
    }

    /// Whether it has all of an [`Input::sized`].
    pub fn has_value(&self, bytes: usize) -> bool {
        self.text.find("(xxx").is_some_and(|start| self.text[start..].starts_with(&Input::sized(bytes).value))
    }
}

impl Cell<'_> {
    /// Reads from the start, or continues after the first record.
    pub(super) async fn read(&self, reader: Reader, after: Option<&str>) -> Result<Received, String> {
        let (node, topic, offset) = (self.node, &self.topic, i64::from(after.is_some()));
        if let (Reader::Pull | Reader::Receive | Reader::HttpPull | Reader::Sqs, Some(id)) = (reader, after) {
            self.settle(id, Outcome::Ack).await?;
        }
        let (cursor, text) =
            (after.unwrap_or_default(), |field: &serde_json::Value| field.as_str().map(str::to_owned));
        match reader {
            Reader::Fetch | Reader::Consume => {
                let fetched = self.fetch(reader, offset).await.map_err(grpc_error)?;
                item_error(fetched.error.as_ref())?;
                Received::new(&fetched.encode_to_vec(), fetched.batches.first().map(|_| String::new()))
            }
            Reader::Read => {
                let page = self.page(cursor, WAIT_MS).await?;
                Received::new(&page.encode_to_vec(), page.records.first().and(Some(page.cursor)))
            }
            Reader::Subscribe => {
                let record = self.subscribe(after).await.map_err(grpc_error)?;
                Received::new(&record.encode_to_vec(), Some(record.ack_id.to_string()))
            }
            Reader::Pull | Reader::Receive => {
                let delivery = self.lease(reader).await.map_err(grpc_error)?.ok_or("no records")?;
                Received::new(&delivery.encode_to_vec(), Some(BASE64_STANDARD.encode(&delivery.delivery_id)))
            }
            Reader::HttpRead => {
                let page = http(
                    node,
                    &format!("GET /v1/topics/{topic}/records?max_bytes={MAX_BYTES}&cursor={cursor}"),
                    &[],
                )
                .await?;
                Received::new(page.to_string().as_bytes(), page["records"].get(0).and(text(&page["cursor"])))
            }
            Reader::HttpPull => {
                let page = http(
                    node,
                    &format!(r#"POST /v1/queues/{topic}/pull {{"topic":"{topic}","wait":"10s"}}"#),
                    &[],
                )
                .await?;
                Received::new(page.to_string().as_bytes(), text(&page["deliveries"][0]["delivery_id"]))
            }
            Reader::Sqs => {
                let names = TRACE.map(|(name, _)| name);
                let request = serde_json::json!({"QueueUrl": topic, "WaitTimeSeconds": 10, "MessageAttributeNames": names});
                let page = sqs(node, "ReceiveMessage", &request, &[]).await?;
                let id = page["Messages"].get(0).map(|message| BASE64_STANDARD.encode(delivery_id(message)));
                Received::new(page.to_string().as_bytes(), id)
            }
            Reader::Kafka => kafka::fetch(node, topic, offset).await,
            Reader::KafkaShare => kafka::share_fetch(node, topic).await,
            Reader::Console => {
                let mut pages = String::new();
                for path in ["record/value", "record"] {
                    let line =
                        format!("GET /console/topics/{path}?topic={topic}&partition=0&offset={offset}");
                    pages.extend(text(&http(node, &line, &[]).await?));
                }
                Received::new(pages.as_bytes(), Some(String::new()))
            }
        }
    }

    pub(super) async fn stored(&self) -> Vec<v1::StoredRecord> {
        self.page("", 0).await.unwrap().records
    }

    pub(super) async fn settle(&self, id: &str, outcome: Outcome) -> Result<(), String> {
        let settlement = Settlement {
            delivery_id: BASE64_STANDARD.decode(id).unwrap().into(),
            outcome: outcome.into(),
            ..Default::default()
        };
        let request = v1::SettleRequest { group_id: self.topic.clone(), settlements: vec![settlement] };
        let response =
            QueueClient::new(channel(self.node).await).settle(request).await.map_err(grpc_error)?;
        item_error(response.get_ref().results[0].error.as_ref())
    }

    pub(super) async fn page(&self, cursor: &str, max_wait_ms: i32) -> Result<v1::ReadResponse, String> {
        let (topic, cursor) = (self.topic.clone(), cursor.to_owned());
        let request =
            v1::ReadRequest { topic, cursor, max_wait_ms, max_bytes: MAX_BYTES as i32, ..Default::default() };
        let mut client = MessagingClient::new(channel(self.node).await).max_decoding_message_size(MAX_BYTES);
        Ok(client.read(request).await.map_err(grpc_error)?.into_inner())
    }

    async fn fetch(&self, reader: Reader, fetch_offset: i64) -> tonic::Result<v1::FetchedPartition> {
        use v1::consume_request::{Open, Request};
        let mut client = LogClient::new(channel(self.node).await).max_decoding_message_size(MAX_BYTES);
        let partitions =
            vec![v1::FetchPartition { topic: self.topic.clone(), fetch_offset, ..Default::default() }];
        if reader == Reader::Fetch {
            let request = v1::FetchRequest { partitions, max_wait_ms: WAIT_MS, ..Default::default() };
            return Ok(client
                .fetch(forwarding(request, self.is_forwarded))
                .await?
                .into_inner()
                .partitions
                .remove(0));
        }
        let open =
            Open { partitions, credit: Some(v1::Credit { records: 1, bytes: 0 }), ..Default::default() };
        let requests = stream::iter([v1::ConsumeRequest { request: Some(Request::Open(open)) }])
            .chain(stream::pending());
        let mut responses = client.consume(forwarding(requests, self.is_forwarded)).await?.into_inner();
        loop {
            if let Some(v1::consume_response::Response::Batch(fetched)) =
                responses.message().await?.unwrap().response
            {
                return Ok(fetched);
            }
        }
    }

    /// Receives a record, sends the ID of an earlier stream, and leaves.
    async fn subscribe(&self, late_id: Option<&str>) -> tonic::Result<v1::StoredRecord> {
        let (group_id, topics, max_bytes) = (self.topic.clone(), vec![self.topic.clone()], MAX_BYTES as i32);
        let open = Some(v1::Subscription { group_id, topics, max_bytes, ..Default::default() });
        let (requests, stream) = futures::channel::mpsc::unbounded();
        requests.unbounded_send(v1::SubscribeRequest { open, ack_ids: Vec::new() }).unwrap();
        let mut client = MessagingClient::new(channel(self.node).await).max_decoding_message_size(MAX_BYTES);
        let (mut responses, mut records) = (client.subscribe(stream).await?.into_inner(), Vec::new());
        while records.is_empty() {
            records = responses.message().await?.unwrap().records;
        }
        let ack_ids = late_id.iter().map(|id| id.parse().unwrap()).collect();
        requests.unbounded_send(v1::SubscribeRequest { open: None, ack_ids }).unwrap();
        requests.close_channel();
        while responses.message().await?.is_some() {}
        Ok(records.remove(0))
    }

    async fn lease(&self, reader: Reader) -> tonic::Result<Option<v1::Delivery>> {
        use v1::receive_request::{Open, Request};
        let mut client = QueueClient::new(channel(self.node).await).max_decoding_message_size(MAX_BYTES);
        let (group_id, topic) = (self.topic.clone(), self.topic.clone());
        if reader == Reader::Pull {
            let request = v1::PullRequest {
                group_id,
                topic,
                max_records: 1,
                max_wait_ms: WAIT_MS,
                ..Default::default()
            };
            return Ok(client.pull(request).await?.into_inner().deliveries.pop());
        }
        let (partitions, credit) =
            (vec![v1::TopicPartition { topic, partition: 0 }], Some(v1::Credit { records: 1, bytes: 0 }));
        let request = Some(Request::Open(Open { group_id, partitions, credit, ..Default::default() }));
        let requests = stream::iter([v1::ReceiveRequest { request }]).chain(stream::pending());
        let mut responses = client.receive(forwarding(requests, self.is_forwarded)).await?.into_inner();
        loop {
            if let Some(v1::receive_response::Response::Deliveries(mut sent)) =
                responses.message().await?.unwrap().response
            {
                return Ok(sent.deliveries.pop());
            }
        }
    }
}
