//! In-process nodes, and a client that connects to them through duplex streams.

mod access;
mod acls;
mod admin;
mod batches;
mod budget;
mod cluster;
mod compaction;
mod configs;
mod connection;
mod consumers;
mod defaults;
mod effects;
mod fetch_sessions;
mod followers;
mod groups;
mod limits;
mod metadata;
mod quotas;
mod records;
mod sasl;
mod scram;
mod shares;
mod topics;
mod transactions;
mod versions;

use crate::{Authenticator, ConnectionError, Metrics, Options, Service};
use bytes::{BufMut, Bytes};
use flotilla_broker::testing::{self, Node, TestClock};
use flotilla_broker::{Broker, Config, Context};
use flotilla_testkit::eventually;
use flotilla_types::Tracer;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    FetchRequest, MetadataRequest, ProduceRequest, RequestHeader, ResponseHeader, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use kafka_protocol::records::{Record, RecordBatchDecoder};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::Notify;
use tokio::task::JoinSet;

const TOPIC: &str = "orders";
/// The capacity of a connection in each direction.
const STREAM_BYTES: usize = 3000;

async fn service(broker: &Arc<Broker>) -> Service {
    broker.advertise_kafka(Some(format!("[::1]:{}", 9000 + broker.node().get())));
    eventually("the expected state", || {
        broker.kafka_ready().is_ok() && broker.routes().kafka_addresses.contains_key(&broker.node())
    })
    .await;
    broker.await_access().await;
    let options = Options {
        auto_create_topics: false,
        follower_reads: true,
        idle_timeout: Duration::from_secs(120),
        buffer_bytes: 256 << 20,
        data_dir: "/data".to_owned(),
    };
    Service::new(Arc::clone(broker), options, Arc::new(TestClock::new()), Tracer::off(), Metrics::default())
}

/// Starts a node with three partitions of [`TOPIC`].
async fn start_with(config: Config) -> (Node, Client) {
    let node = Node::start(config).await;
    node.topic(TOPIC, 3, Default::default()).await;
    let client = Client::connect(service(&node.broker).await, testing::context());
    (node, client)
}

async fn start() -> (Node, Client) {
    start_with(testing::config()).await
}

/// Like `start`, with an administrator's connection, once the cluster has the highest feature level.
async fn start_latest() -> (Node, Client) {
    let (node, client) = start().await;
    node.await_level(flotilla_types::FeatureLevel::LATEST).await;
    (node, Client::connect(Arc::clone(&client.service), testing::administrator()))
}

struct Client {
    service: Arc<Service>,
    stream: DuplexStream,
    shutdown: Arc<Notify>,
    served: JoinSet<Result<(), ConnectionError>>,
    correlation_id: i32,
}

impl Client {
    fn connect(service: impl Into<Arc<Service>>, authenticator: impl Authenticator + 'static) -> Self {
        Self::connect_to(service, "", authenticator)
    }

    fn connect_to(
        service: impl Into<Arc<Service>>,
        listener: &'static str,
        authenticator: impl Authenticator + 'static,
    ) -> Self {
        let (stream, accepted) = tokio::io::duplex(STREAM_BYTES);
        let mut client = Self {
            service: service.into(),
            stream,
            shutdown: Arc::default(),
            served: JoinSet::new(),
            correlation_id: 0,
        };
        let (service, shutdown) = (Arc::clone(&client.service), Arc::clone(&client.shutdown));
        client.served.spawn(async move {
            service.serve(accepted, listener, authenticator, shutdown.notified()).await
        });
        client
    }

    fn another(&self) -> Self {
        Self::connect(Arc::clone(&self.service), testing::context())
    }

    async fn write_frame(&mut self, frame: &[u8]) {
        self.stream.write_u32(frame.len() as u32).await.unwrap();
        self.stream.write_all(frame).await.unwrap();
    }

    async fn read_frame(&mut self) -> Bytes {
        let mut frame = vec![0; self.stream.read_u32().await.unwrap() as usize];
        self.stream.read_exact(&mut frame).await.unwrap();
        frame.into()
    }

    /// Returns the correlation id.
    async fn send<R: Request>(&mut self, version: i16, request: &R) -> i32 {
        self.correlation_id += 1;
        let frame = encode_request(version, self.correlation_id, request);
        self.write_frame(&frame).await;
        self.correlation_id
    }

    async fn receive<R: Request>(&mut self, version: i16, correlation_id: i32) -> R::Response {
        let mut frame = self.read_frame().await;
        let header = ResponseHeader::decode(&mut frame, R::Response::header_version(version)).unwrap();
        assert_eq!(header.correlation_id, correlation_id);
        let response = R::Response::decode(&mut frame, version).unwrap();
        assert_eq!(frame.len(), 0);
        response
    }

    async fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        let correlation_id = self.send(version, request).await;
        self.receive::<R>(version, correlation_id).await
    }

    /// Returns the error code and the offset.
    async fn produce(&mut self, request: &ProduceRequest) -> (i16, i64) {
        let response = self.call(11, request).await;
        let partition = &response.responses[0].partition_responses[0];
        (partition.error_code, partition.base_offset)
    }

    async fn fetch(&mut self, request: &FetchRequest) -> Vec<PartitionData> {
        self.call(12, request).await.responses.remove(0).partitions
    }

    /// Waits until the node closes the connection without another response.
    async fn closed(mut self) -> Result<(), ConnectionError> {
        assert_eq!(self.stream.read_to_end(&mut Vec::new()).await.unwrap(), 0);
        self.served.join_next().await.unwrap().unwrap()
    }
}

fn encode_request<R: Request>(version: i16, correlation_id: i32, request: &R) -> Vec<u8> {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some("billing".into()));
    let mut frame = Vec::<u8>::new();
    header.encode(&mut frame, R::header_version(version)).unwrap();
    request.encode(&mut frame, version).unwrap();
    frame
}

fn name(name: &'static str) -> TopicName {
    TopicName(name.into())
}

fn metadata_request(topics: &[&'static str]) -> MetadataRequest {
    let topics = topics.iter().map(|topic| MetadataRequestTopic::default().with_name(Some(name(topic))));
    MetadataRequest::default().with_topics(Some(topics.collect()))
}

fn produce_request(partition: i32, batch: Vec<u8>) -> ProduceRequest {
    let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch.into()));
    let topic = TopicProduceData::default().with_name(name(TOPIC)).with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(5000).with_topic_data(vec![topic])
}

/// Takes partitions and their offsets.
fn fetch_request(positions: &[(i32, i64)]) -> FetchRequest {
    let partitions = positions.iter().map(|&(partition, offset)| {
        FetchPartition::default()
            .with_partition(partition)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(1 << 20)
    });
    let topic = FetchTopic::default().with_topic(name(TOPIC)).with_partitions(partitions.collect());
    FetchRequest::default().with_min_bytes(1).with_topics(vec![topic])
}

fn batch(value: &str) -> Vec<u8> {
    batch_of(&[(0, value)], None)
}

/// Encodes timestamps and values, with a producer id and a sequence.
fn batch_of(records: &[(usize, &str)], producer: Option<(i64, i32)>) -> Vec<u8> {
    fn varint(out: &mut Vec<u8>, value: usize) {
        crate::output::put_varint(out, value * 2);
    }
    let (id, epoch, sequence) = producer.map_or((-1, -1, -1), |(id, sequence)| (id, 0, sequence));
    let mut body = vec![0u8, 0];
    body.put_i32(records.len() as i32 - 1);
    body.put_i64(0);
    body.put_i64(records.iter().map(|record| record.0).max().unwrap() as i64);
    body.put_i64(id);
    body.put_i16(epoch);
    body.put_i32(sequence);
    body.put_i32(records.len() as i32);
    for (index, (timestamp, value)) in records.iter().enumerate() {
        let mut record = vec![0];
        // The third number is the length of the key.
        for number in [*timestamp, index, 0, value.len()] {
            varint(&mut record, number);
        }
        record.extend(value.bytes().chain([0]));
        varint(&mut body, record.len());
        body.extend(record);
    }
    let mut batch = vec![0u8; 8];
    batch.put_i32(body.len() as i32 + 9);
    batch.put_i32(-1);
    batch.put_u8(2);
    batch.put_u32(crc32c::crc32c(&body));
    batch.extend(body);
    batch
}

fn decode_records(partition: &PartitionData) -> Vec<Record> {
    let batches = RecordBatchDecoder::decode_all(&mut partition.records.clone().unwrap()).unwrap();
    batches.into_iter().flat_map(|batch| batch.records).collect()
}

fn values(partition: &PartitionData) -> Vec<Bytes> {
    decode_records(partition).into_iter().map(|record| record.value.unwrap()).collect()
}
