//! Every way to write or read a record, against every guarantee, on three nodes in this process.
//!
//! Clients use the first node. Each cell has its own topic, which that node leads in a direct row, and another node in a
//! forwarded one. The budgets are small, so that a record of 5 MiB stands for the largest.

pub(super) mod kafka;
mod read;
mod write;

pub(super) use write::{run_schedule, schedule};

use super::sqs::{delivery_id, sqs};
use super::*;
use flotilla_broker::testing::{administrator, exhaust_read_memory};
use flotilla_testkit::until;
use flotilla_types::TopicName;
use flotilla_types::bytesize::ByteSize;
use flotilla_types::topic::Cleanup;
use futures::FutureExt;
use futures::future::join_all;
use read::Reader;
use std::sync::atomic::{AtomicBool, Ordering};
use write::{Input, Writer};

const LARGEST_BYTES: usize = 5 << 20;
const TRACE_ID: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const TRACE: [(&str, &str); 3] = [
    ("traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00"),
    ("tracestate", "vendor=state"),
    ("baggage", "tenant=acme"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Entrance {
    Write(Writer),
    Read(Reader),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guarantee {
    Validation,
    Deduplication,
    LargestRecord,
    Memory,
    TraceContext,
    Reconnect,
    Isolation,
}

/// Why a cell does not apply.
fn exemption(entrance: Entrance, is_forwarded: bool, guarantee: Guarantee) -> Option<&'static str> {
    use {Entrance::*, Guarantee::*};
    Some(match (entrance, guarantee) {
        (Write(Writer::Kafka) | Read(Reader::Kafka | Reader::KafkaShare), _) if is_forwarded => {
            "Kafka clients connect to the leader"
        }
        (Read(_), Deduplication) => "it happens when a record is written",
        (Write(Writer::Kafka), Deduplication) => "a Kafka record has no message ID",
        (Write(Writer::Schedule | Writer::DeadLetter), Deduplication | Reconnect) => {
            "it has no client; the cluster derives its ID and retries it, as the broker's tests of leader changes show"
        }
        (Write(Writer::DeadLetter), Validation) => "a record is often a dead letter because it is invalid",
        (Write(Writer::DeadLetter), Isolation) => "it follows a pull, which fails",
        (Write(Writer::Schedule), LargestRecord) => {
            "the controller stores its record, which has at most 16 KiB"
        }
        (Write(Writer::Console), LargestRecord) => "a form is sized for 1 MiB",
        (Write(Writer::Sqs), LargestRecord) => "SQS limits a message to 1 MiB",
        _ => return None,
    })
}

struct Cell<'a> {
    node: &'a Node,
    entrance: Entrance,
    is_forwarded: bool,
    topic: String,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_entrance_has_every_guarantee() {
    use Guarantee::*;
    let home = tempfile::tempdir().unwrap();
    let mut others = start(home.path(), shrink_budgets).await;
    let (node, mut failed) = (others.remove(0), Vec::new());
    for guarantee in [Validation, Deduplication, LargestRecord, Memory, TraceContext, Reconnect, Isolation] {
        let cells = prepare(&node, guarantee).await;
        if guarantee == Isolation {
            await_voters(&node).await;
            join_all(others.drain(..).map(Node::stop)).await;
            // A request that a leader accepts before it notices has an unknown outcome, and times out.
            let has_leader = || {
                node.broker.routes().partitions().any(|(.., of)| of.replicas.len() > 1 && of.leader.is_some())
            };
            until("the isolation", async || {
                // Wakes the idle partitions.
                join_all(cells.iter().map(|cell| cell.page("", 0))).await;
                !node.broker.is_ready() && !has_leader()
            })
            .await;
        }
        let (mut held, is_held) = (Vec::new(), AtomicBool::new(guarantee == Memory));
        if guarantee == Memory {
            held = exhaust_read_memory(&node.broker);
        }
        let check = async |cell: &Cell<'_>| {
            let checked =
                std::panic::AssertUnwindSafe(Box::pin(cell.check(guarantee, &is_held))).catch_unwind();
            let has_passed = matches!(tokio::time::timeout(PROGRESS / 2, checked).await, Ok(Ok(())));
            (!has_passed)
                .then(|| format!("{guarantee:?} of {:?}, forwarded: {}", cell.entrance, cell.is_forwarded))
        };
        let (writers, readers): (Vec<_>, Vec<_>) =
            cells.iter().partition(|cell| matches!(cell.entrance, Entrance::Write(_)));
        if guarantee == LargestRecord {
            for cell in &cells {
                failed.extend(check(cell).await);
            }
            continue;
        }
        let shed =
            node.broker.metrics().shed.get_or_create_owned(
                &flotilla_broker::telemetry::metrics::BoundLabel { bound: "read_bytes" },
            );
        let (count, writing) = (shed.get() + readers.len() as u64, join_all(writers.into_iter().map(&check)));
        let (read, written) = tokio::join!(join_all(readers.into_iter().map(&check)), async {
            let written = writing.await;
            until("all readers have waited", async || held.is_empty() || shed.get() >= count).await;
            is_held.store(false, Ordering::SeqCst);
            held.clear();
            written
        });
        failed.extend(read.into_iter().chain(written).flatten());
    }
    assert!(failed.is_empty(), "{failed:#?}");
}

fn shrink_budgets(config: &mut Config) {
    let broker = &mut config.broker;
    (broker.read_bytes, broker.produce_in_flight_bytes) = (ByteSize(32 << 20), ByteSize(8 << 20));
    broker.produce_in_flight_shard_bytes = ByteSize(8 << 20);
}

pub(super) async fn start(home: &std::path::Path, change: fn(&mut Config)) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::new();
    for name in ["1", "2", "3"] {
        let (mut config, startup) = match nodes.first() {
            None => (config(&home.join(name)), Startup::InitAll),
            Some(first) => (join::joining(&home.join(name), first), Startup::Existing),
        };
        "127.0.0.1:0".clone_into(&mut config.listen.kafka);
        let broker = &mut config.broker;
        broker.store_baggage = true;
        (broker.plan_interval, broker.balancer.enabled, broker.groups.coordinators) =
            (Duration::from_millis(100), false, 1);
        change(&mut config);
        nodes.push(join::start_ready(&config, startup).await);
    }
    until("Kafka", async || nodes.iter().all(|node| node.broker.kafka_ready().is_ok())).await;
    nodes
}

pub(super) async fn await_voters(node: &Node) {
    let has_voters = async || {
        node.broker
            .health(&administrator())
            .await
            .is_ok_and(|health| health.status == flotilla_broker::health::Status::Healthy)
    };
    until("three voters", has_voters).await;
}

async fn prepare(node: &Node, guarantee: Guarantee) -> Vec<Cell<'_>> {
    let entrances = Writer::ALL.map(Entrance::Write).into_iter().chain(Reader::ALL.map(Entrance::Read));
    let mut cells = Vec::new();
    for (entrance, is_forwarded) in entrances.flat_map(|entrance| [(entrance, false), (entrance, true)]) {
        if exemption(entrance, is_forwarded, guarantee).is_none() {
            let deduplicates = matches!(guarantee, Guarantee::Deduplication | Guarantee::Reconnect);
            let suffix = if deduplicates && entrance == Entrance::Write(Writer::Sqs) { ".fifo" } else { "" };
            let topic = format!("{guarantee:?}{}{suffix}", cells.len());
            cells.push(Cell { node, entrance, is_forwarded, topic });
        }
    }
    join_all(cells.iter().map(|cell| cell.prepare(guarantee))).await;
    cells
}

impl Cell<'_> {
    async fn prepare(&self, guarantee: Guarantee) {
        let is_reader = matches!(self.entrance, Entrance::Read(_));
        if is_reader && guarantee == Guarantee::Validation {
            return;
        }
        let replicas = match (self.is_forwarded, guarantee) {
            (true, _) => vec![NodeId(2)],
            (false, Guarantee::Isolation) => [1, 2, 3].map(NodeId).into(),
            (false, _) => vec![NodeId(1)],
        };
        self.create(&self.topic, replicas, guarantee).await;
        match self.entrance {
            Entrance::Write(Writer::DeadLetter) => {
                self.create(&self.source(), vec![NodeId(1)], guarantee).await;
                self.create_queue(&self.source(), Some(&self.topic)).await;
            }
            Entrance::Write(Writer::Sqs) | Entrance::Read(Reader::KafkaShare | Reader::Sqs) => {
                self.create_queue(&self.topic, None).await;
            }
            _ => {}
        }
        if is_reader {
            let input = match guarantee {
                Guarantee::LargestRecord => Input::sized(LARGEST_BYTES),
                Guarantee::Memory => Input::sized(50_000),
                _ => Input { is_traced: true, ..Input::of("first-value") },
            };
            let input = Input { is_retried: true, ..input };
            until("a record", async || self.write(Writer::Produce, &input).await).await;
        }
    }

    async fn create(&self, name: &str, replicas: Vec<NodeId>, guarantee: Guarantee) {
        let mut topic = flotilla_broker::testing::create(name);
        (topic.replication_factor, topic.config.max_batch_bytes) =
            (replicas.len() as u32, Some(LARGEST_BYTES as u32));
        topic.config.cleanup = (guarantee == Guarantee::Validation).then_some(Cleanup::Compact);
        topic.config.dedup_window = (guarantee == Guarantee::Deduplication).then_some(PROGRESS);
        flotilla_broker::testing::create_on(&self.node.broker, topic, replicas).await;
    }

    async fn create_queue(&self, topic: &str, dead_letters: Option<&str>) {
        let name = |name| TopicName::new(name).unwrap();
        let policy = flotilla_broker::queue::Policy {
            dead_letter_topic: dead_letters.map(name),
            order_by_key: topic.contains(".fifo"),
            ..Default::default()
        };
        let group = flotilla_types::GroupId::new(topic).unwrap();
        let update = flotilla_broker::queue::UpdateQueue {
            group,
            topics: vec![name(topic)],
            // It would exclude a compacted topic.
            changes: vec![flotilla_broker::queue::Setting::HoldRetention(Some(dead_letters.is_some()))],
            policy,
        };
        until("a queue group", async || {
            self.node.broker.update_queue_group(&administrator(), update.clone()).await.is_ok()
        })
        .await;
    }

    /// The topic whose dead letters go to that of the cell.
    fn source(&self) -> String {
        format!("{}-source", self.topic)
    }

    async fn check(&self, guarantee: Guarantee, is_memory_held: &AtomicBool) {
        match self.entrance {
            Entrance::Write(writer) => self.check_writer(writer, guarantee).await,
            Entrance::Read(reader) => self.check_reader(reader, guarantee, is_memory_held).await,
        }
    }

    async fn check_writer(&self, writer: Writer, guarantee: Guarantee) {
        let plain = Input::of("first-value");
        let (input, attempts) = match guarantee {
            Guarantee::Validation => {
                let refused = self.write(writer, &plain).await.unwrap_err();
                assert!(refused.contains("has no key") || refused == "Kafka error 87", "{refused}");
                if matches!(writer, Writer::Produce | Writer::Send | Writer::Http) {
                    let refused = self
                        .write(writer, &Input { deliver_at: Some(1_793_527_200), ..plain })
                        .await
                        .unwrap_err();
                    assert!(refused.contains("deliver_at_ms 1793527200 is in seconds"), "{refused}");
                }
                return assert_eq!(self.stored().await, []);
            }
            Guarantee::Isolation => {
                return assert_unavailable(&self.write(writer, &plain).await.unwrap_err());
            }
            Guarantee::Deduplication => (Input { message_id: Some("id"), ..plain }, 2),
            Guarantee::Reconnect => (Input { message_id: Some("id"), is_retried: true, ..plain }, 2),
            Guarantee::LargestRecord => (Input::sized(LARGEST_BYTES), 1),
            Guarantee::Memory => (plain, 1),
            Guarantee::TraceContext => (Input { is_traced: true, ..plain }, 1),
        };
        for _ in 0..attempts {
            self.write(writer, &input).await.unwrap();
        }
        let stored =
            until("the record", async || Some(self.stored().await).filter(|stored| !stored.is_empty())).await;
        assert!(stored.len() == 1 && stored[0].value() == input.value.as_bytes());
        if input.is_traced {
            assert_traced(&format!("{:?}", stored[0].headers));
        }
    }

    async fn check_reader(&self, reader: Reader, guarantee: Guarantee, is_memory_held: &AtomicBool) {
        let first = loop {
            match (self.read(reader, None).await, guarantee) {
                (result, Guarantee::Validation) => {
                    let refused = result.unwrap_err();
                    return assert!(
                        refused.contains(&self.topic)
                            || ["Kafka error 3", "Kafka error 100"].contains(&&*refused),
                        "{refused}"
                    );
                }
                (result, Guarantee::Isolation) => return assert_unavailable(&result.unwrap_err()),
                (Err(error), Guarantee::Memory) => assert!(
                    ["broker.read_bytes", "no records", "Kafka error"]
                        .iter()
                        .any(|text| error.contains(text)),
                    "{error}"
                ),
                (result, _) => break result.unwrap(),
            }
        };
        match guarantee {
            Guarantee::LargestRecord => assert!(first.has_value(LARGEST_BYTES)),
            Guarantee::Memory => assert!(!is_memory_held.load(Ordering::SeqCst) && first.has_value(50_000)),
            Guarantee::TraceContext => assert_traced(&first.text),
            _ => {
                self.write(Writer::Send, &Input::of("second-value")).await.unwrap();
                let mut next = self.read(reader, Some(&first.position)).await.unwrap();
                // These deliver the first record again, because its acknowledgement belongs to the lost connection.
                if matches!(reader, Reader::Subscribe | Reader::KafkaShare) {
                    next = self.read(reader, None).await.unwrap();
                    return assert!(next.text.contains("first-value"), "{next:?}");
                }
                assert!(next.text.contains("second-value") && !next.text.contains("first-value"), "{next:?}");
            }
        }
    }
}

#[track_caller]
fn assert_traced(text: &str) {
    assert!([TRACE_ID, TRACE[1].1, TRACE[2].1].iter().all(|part| text.contains(part)), "{text}");
}

/// A client can recognize that it should retry elsewhere.
#[track_caller]
fn assert_unavailable(error: &str) {
    let signs =
        ["Unavailable", "LeaderNotAvailable", "NotLeader", "HTTP 503", "Kafka error 6", "Kafka error 5"];
    assert!(
        signs.iter().any(|sign| error.starts_with(sign)) && !error.contains("whole session"),
        "{error:.300}"
    );
}

/// Requests forwarding, which the first node needs only in forwarded rows.
pub(super) fn forwarding<T>(message: T, is_forwarded: bool) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    if is_forwarded {
        request.metadata_mut().insert(flotilla_proto::forwarding::HEADER, "true".parse().unwrap());
    }
    request
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
pub(super) fn grpc_error(status: tonic::Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}

pub(super) fn item_error(error: Option<&v1::Error>) -> Result<(), String> {
    error.map_or(Ok(()), |error| Err(format!("{:?}: {}", error.reason(), error.message)))
}

pub(super) async fn http(node: &Node, line: &str, headers: &[&str]) -> Result<serde_json::Value, String> {
    let (status, body) = web::rest(node, line, headers).await;
    if status < 400 { Ok(body) } else { Err(format!("HTTP {status}: {body}")) }
}
