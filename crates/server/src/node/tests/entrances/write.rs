//! The ways to write a record. Each call uses a new connection.

use super::*;
use flotilla_proto::v1::messaging_client::MessagingClient;
use flotilla_proto::v1::queue_client::QueueClient;
use prost::Message;
use serde_json::json;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Writer {
    Produce,
    Send,
    Http,
    Sqs,
    Kafka,
    Console,
    Schedule,
    DeadLetter,
}

impl Writer {
    pub const ALL: [Self; 8] = [
        Self::Produce,
        Self::Send,
        Self::Http,
        Self::Sqs,
        Self::Kafka,
        Self::Console,
        Self::Schedule,
        Self::DeadLetter,
    ];
}

#[derive(Default)]
pub(super) struct Input {
    pub value: String,
    pub message_id: Option<&'static str>,
    pub deliver_at: Option<i64>,
    pub is_traced: bool,
    /// Whether a batch has a sequence number, which is the same in each attempt.
    pub is_retried: bool,
}

impl Input {
    pub fn of(value: &str) -> Self {
        Self { value: value.to_owned(), ..Self::default() }
    }

    pub fn sized(bytes: usize) -> Self {
        Self::of(&format!("({})", "x".repeat(bytes - 2)))
    }

    pub fn trace(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        TRACE.into_iter().filter(|_| self.is_traced)
    }

    fn headers(&self) -> Vec<v1::Header> {
        self.trace().map(|(key, value)| v1::Header { key: key.to_owned(), value: value.into() }).collect()
    }
}

impl Cell<'_> {
    pub(super) async fn write(&self, writer: Writer, input: &Input) -> Result<(), String> {
        let (node, topic) = (self.node, &self.topic);
        match writer {
            Writer::Produce => self.produce(input).await,
            Writer::Send => self.send(input).await,
            Writer::Http => {
                let headers: Vec<_> = input.trace().map(|(name, value)| format!("{name}: {value}")).collect();
                let record = json!({"value": input.value, "message_id": input.message_id, "deliver_at_ms": input.deliver_at});
                let line = format!("POST /v1/topics/{topic}/records {{\"records\":[{record}]}}");
                http(node, &line, &headers.iter().map(String::as_str).collect::<Vec<_>>()).await.map(drop)
            }
            Writer::Sqs => {
                let headers: Vec<_> = input.trace().map(|(name, value)| format!("{name}: {value}")).collect();
                let (body, id) = (&input.value, input.message_id);
                let request = json!({"QueueUrl": topic, "MessageBody": body, "MessageGroupId": id, "MessageDeduplicationId": id});
                sqs(node, "SendMessage", &request, &headers.iter().map(String::as_str).collect::<Vec<_>>())
                    .await
                    .map(drop)
            }
            Writer::Kafka => kafka::produce(node, topic, input).await,
            Writer::Console => {
                let headers = input
                    .trace()
                    .map(|(name, value)| format!("{name}={value}").replace('=', "%3D"))
                    .collect::<Vec<_>>()
                    .join("%0A");
                let (value, id) = (&input.value, input.message_id.unwrap_or_default());
                let form = format!(
                    "topic={topic}&value={value}&key_format=text&value_format=text&message_id={id}&headers={headers}"
                );
                let headers =
                    ["Sec-Fetch-Site: same-origin", "Content-Type: application/x-www-form-urlencoded"];
                http(node, &format!("POST /console/topics/produce {form}"), &headers).await.map(drop)
            }
            Writer::Schedule => run_schedule(node, schedule(topic, &input.value, input.headers())).await,
            Writer::DeadLetter => {
                let source = Cell { topic: self.source(), ..*self };
                source.produce(input).await?;
                source
                    .settle(
                        &source.read(Reader::Pull, None).await?.position,
                        v1::settle_request::Outcome::Reject,
                    )
                    .await
            }
        }
    }

    async fn produce(&self, input: &Input) -> Result<(), String> {
        let record = v1::Record {
            value: Some(input.value.clone().into()),
            headers: input.headers(),
            message_id: input.message_id.map(str::to_owned),
            deliver_at_ms: input.deliver_at,
            ..Default::default()
        };
        let body = Bytes::from(flotilla_broker::testing::body(&[record.encode_to_vec()]));
        let stamp = ProducerStamp { id: ProducerId(7), epoch: ProducerEpoch(0), base_sequence: Sequence(0) };
        let header = BatchHeader { producer: input.is_retried.then_some(stamp), ..BatchHeader::new(1) }
            .with_checksum(&body);
        let batch = Some(flotilla_proto::convert::records::batch_to_wire(&Batch { header, body }));
        let request =
            tokio_stream::once(v1::ProduceRequest { topic: self.topic.clone(), batch, ..Default::default() });
        let responses =
            LogClient::new(channel(self.node).await).produce(forwarding(request, self.is_forwarded)).await;
        item_error(
            responses
                .map_err(grpc_error)?
                .into_inner()
                .message()
                .await
                .map_err(grpc_error)?
                .unwrap()
                .error
                .as_ref(),
        )
    }

    async fn send(&self, input: &Input) -> Result<(), String> {
        let record = v1::NewRecord {
            value: Some(input.value.clone().into()),
            message_id: input.message_id.map(str::to_owned),
            deliver_at_ms: input.deliver_at,
            ..Default::default()
        };
        let mut request = tonic::Request::new(v1::SendRequest {
            topic: self.topic.clone(),
            records: vec![record],
            ..Default::default()
        });
        for (name, value) in input.trace() {
            request.metadata_mut().insert(name, value.parse().unwrap());
        }
        let mut client = MessagingClient::new(channel(self.node).await)
            .send_compressed(tonic::codec::CompressionEncoding::Gzip);
        client.send(request).await.map(drop).map_err(grpc_error)
    }
}

pub(in crate::node::tests) fn schedule(topic: &str, value: &str, headers: Vec<v1::Header>) -> v1::Schedule {
    let (name, every) = (topic.to_owned(), Some(prost_types::Duration { seconds: 86_400, nanos: 0 }));
    v1::Schedule {
        topic: name.clone(),
        name,
        every,
        value: Some(value.to_owned().into()),
        headers,
        ..Default::default()
    }
}

pub(in crate::node::tests) async fn run_schedule(node: &Node, schedule: v1::Schedule) -> Result<(), String> {
    let (mut client, name) = (QueueClient::new(channel(node).await), schedule.name.clone());
    client
        .create_schedule(v1::CreateScheduleRequest { schedule: Some(schedule), ..Default::default() })
        .await
        .map_err(grpc_error)?;
    client.run_schedule(v1::RunScheduleRequest { name }).await.map(drop).map_err(grpc_error)
}
