//! Reads from followers, through the broker's API and through Kafka's Fetch with and without a session.

use super::*;
use Outcome::{Failed, Records, Redirect};
use flotilla_broker::admin::{CreateTopic, Trim};
use flotilla_broker::fetch::{self, Isolation};
use flotilla_broker::testing::Cluster;
use flotilla_broker::transactions::{Holder, InitProducer};
use flotilla_testkit::until;
use flotilla_types::{FeatureLevel, NodeId, Offset, PartitionId, ProducerStamp, Sequence, TransactionalId};

/// Node 1 is the leader, in rack a. Node 2 is in rack b, and node 3 has no rack.
const LEADER: u32 = 1;
const FOLLOWER: u32 = 2;
const LONG: Duration = Duration::from_secs(20);

const OFFSET_OUT_OF_RANGE: i16 = 1;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
const FENCED_LEADER_EPOCH: i16 = 74;
const OFFSET_NOT_AVAILABLE: i16 = 78;

#[derive(Clone, Copy, Debug)]
enum Api {
    Native,
    Kafka(i16),
    /// The second request of a session, which lists no partition.
    Session,
}

const APIS: [Api; 4] = [Api::Native, Api::Kafka(11), Api::Kafka(16), Api::Session];

#[derive(Debug, PartialEq)]
enum Outcome {
    Records(Vec<u64>),
    Redirect(u32),
    Failed(i16),
}

#[derive(Clone, Copy, Debug)]
struct Read {
    node: u32,
    rack: &'static str,
    offset: u64,
    isolation: Isolation,
    wait: Duration,
    /// Added to the current leader epoch.
    epoch: i32,
}

const fn at(node: u32, offset: u64) -> Read {
    Read { node, rack: "b", offset, isolation: Isolation::ReadCommitted, wait: Duration::ZERO, epoch: 0 }
}

struct Zones {
    cluster: Cluster,
    services: Vec<Arc<Service>>,
    context: Context,
}

impl Zones {
    /// The partition has the records 0 and 1.
    async fn start(nodes: usize) -> Self {
        let config = Config { balance_moves: 0, ..testing::config() };
        let cluster = Cluster::start_in_racks(nodes, &["a", "b"], config).await;
        let is_ready = |broker: &Arc<Broker>| broker.has_level(FeatureLevel::LATEST) && broker.is_ready();
        cluster.until("ready nodes", |cluster| cluster.brokers().all(is_ready)).await;
        let services = futures::future::join_all(cluster.brokers().map(service)).await;
        let has_addresses = |broker: &Arc<Broker>| broker.routes().kafka_addresses.len() == services.len();
        cluster.until("the addresses", |cluster| cluster.brokers().all(has_addresses)).await;
        let topic = CreateTopic { replication_factor: 3, ..testing::create(TOPIC) };
        testing::create_on(cluster.broker(NodeId(1)), topic, [1, 2, 3].map(NodeId).to_vec()).await;
        let services = services.into_iter().map(Arc::new).collect();
        let zones = Self { cluster, services, context: testing::context() };
        zones.lead(LEADER).await;
        zones.write(None).await;
        zones.write(None).await;
        zones
    }

    fn broker(&self, node: u32) -> &Broker {
        self.cluster.broker(NodeId(node))
    }

    async fn lead(&self, node: u32) {
        let (context, topic) = (testing::context(), testing::create(TOPIC).name);
        let transfer = async || {
            self.broker(node).transfer_leadership(&context, &topic, PartitionId(0), Some(NodeId(node))).await
        };
        until("a transfer", transfer).await;
        let knows = |broker: &Arc<Broker>| {
            let leader = broker.routes().topics.get(TOPIC).and_then(|topic| topic.partitions[0].leader);
            leader.is_some_and(|(leader, _)| leader == NodeId(node))
        };
        self.cluster.until("the leader", |cluster| cluster.brokers().all(knows)).await;
    }

    async fn write(&self, transaction: Option<&Holder>) {
        let stamp = transaction.map(|of| ProducerStamp {
            id: of.producer,
            epoch: of.epoch,
            base_sequence: Sequence(0),
        });
        let mut request = testing::batch(&testing::create(TOPIC).name, &["value"], stamp);
        request.transactional_id = transaction.map(|of| of.id.clone());
        (request.header.transactional, request.has_checksum) = (transaction.is_some(), false);
        let leader = self.broker(LEADER);
        let permit = leader.admit(request.body.len(), request.timeout).await.unwrap();
        leader.produce(&testing::context(), request, permit).await.await.unwrap();
    }

    async fn read(&self, api: Api, read: Read) -> Outcome {
        let routes = self.broker(LEADER).routes();
        let topic = &routes.topics[TOPIC];
        let epoch = crate::ids::epoch(topic.partitions[0].leader.unwrap().1) + read.epoch;
        if matches!(api, Api::Native) {
            return self.read_native(read, epoch).await;
        }
        let service = Arc::clone(&self.services[read.node as usize - 1]);
        let mut request = fetch_request(&[(0, read.offset as i64)])
            .with_rack_id(read.rack.into())
            .with_isolation_level(i8::from(read.isolation == Isolation::ReadCommitted));
        request.topics[0].topic_id = crate::ids::topic_uuid(service.broker.cluster(), topic.id);
        request.topics[0].partitions[0].current_leader_epoch = epoch;
        let mut client = Client::connect(service, self.context.clone());
        let version = if let Api::Kafka(version) = api { version } else { 12 };
        if matches!(api, Api::Session) {
            let id = client.call(version, &request.clone().with_session_epoch(0)).await.session_id;
            request = request.with_session_id(id).with_session_epoch(1).with_topics(Vec::new());
        }
        let response = client.call(version, &request.with_max_wait_ms(read.wait.as_millis() as i32)).await;
        let Some(topic) = response.responses.first() else { return Records(Vec::new()) };
        let partition = &topic.partitions[0];
        let records = decode_records(partition).into_iter().filter(|record| !record.control);
        let offsets: Vec<u64> = records.map(|record| record.offset as u64).collect();
        match (partition.error_code, u32::try_from(partition.preferred_read_replica.0)) {
            (0, Ok(node)) if offsets.is_empty() => Redirect(node),
            (0, _) => Records(offsets),
            (code, _) => Failed(code),
        }
    }

    async fn read_native(&self, read: Read, epoch: i32) -> Outcome {
        let broker = self.broker(read.node);
        let mut request = fetch::Request {
            local_nodes: fetch::nodes_in_rack(&broker.routes(), read.rack),
            isolation: read.isolation,
            max_wait: read.wait,
            ..testing::fetch_request(&[(&testing::create(TOPIC).name, 0, read.offset)])
        };
        request.partitions[0].leader_epoch = crate::ids::term(epoch);
        let scope = crate::errors::Scope::Read;
        let fetched = match broker.fetch(&self.context, request).await {
            Ok(mut fetched) => fetched.partitions.remove(0),
            Err(error) => return Failed(scope.error(&error).code.code()),
        };
        match (fetched.preferred_replica, fetched.error) {
            (Some(replica), _) if fetched.batches.is_empty() => Redirect(replica.node.get()),
            (_, Some(failure)) => Failed(scope.failure(failure).code.code()),
            _ => Records(fetched.batches.iter().map(|batch| batch.base_offset.get()).collect()),
        }
    }

    async fn check(&self, rows: &[(Read, Outcome)]) {
        for (read, expected) in rows {
            for api in APIS {
                assert_eq!(self.read(api, *read).await, *expected, "{api:?} {read:?}");
            }
        }
    }

    async fn await_outcome(&self, read: Read, expected: Outcome) {
        let what = format!("{expected:?} for {read:?}");
        until(&what, async || self.read(Api::Native, read).await == expected).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_with_a_rack_reads_committed_records_from_its_follower() {
    let mut zones = Zones::start(3).await;
    zones
        .check(&[
            (at(FOLLOWER, 0), Redirect(LEADER)),
            (Read { rack: "", ..at(LEADER, 0) }, Records(vec![0, 1])),
            (Read { rack: "a", ..at(LEADER, 0) }, Records(vec![0, 1])),
            (Read { rack: "unknown", ..at(LEADER, 0) }, Records(vec![0, 1])),
        ])
        .await;
    zones.await_outcome(at(LEADER, 0), Redirect(FOLLOWER)).await;
    zones
        .check(&[
            (Read { wait: LONG, ..at(LEADER, 2) }, Redirect(FOLLOWER)),
            (at(FOLLOWER, 0), Records(vec![0, 1])),
            (at(FOLLOWER, 2), Records(vec![])),
            (Read { rack: "", ..at(FOLLOWER, 0) }, Failed(NOT_LEADER_OR_FOLLOWER)),
            (Read { rack: "a", ..at(FOLLOWER, 0) }, Redirect(LEADER)),
            (Read { epoch: -1, ..at(FOLLOWER, 0) }, Failed(FENCED_LEADER_EPOCH)),
            (Read { epoch: 1, ..at(FOLLOWER, 0) }, Failed(NOT_LEADER_OR_FOLLOWER)),
            (at(FOLLOWER, 3), Redirect(LEADER)),
            (at(LEADER, 3), Failed(OFFSET_OUT_OF_RANGE)),
        ])
        .await;

    let (leader, context) = (zones.broker(LEADER), testing::context());
    let id = TransactionalId::new("writer").unwrap();
    let init = InitProducer { id: id.clone(), timeout: None, claim: None, request: 0 };
    let (producer, epoch) = leader.init_transactional(&context, init).await.unwrap();
    let transaction = Holder { id, producer, epoch };
    zones.write(Some(&transaction)).await;
    zones.write(None).await;
    let uncommitted = Read { isolation: Isolation::ReadUncommitted, ..at(FOLLOWER, 0) };
    zones.await_outcome(uncommitted, Records(vec![0, 1, 2, 3])).await;
    zones.check(&[(at(FOLLOWER, 0), Records(vec![0, 1])), (uncommitted, Records(vec![0, 1, 2, 3]))]).await;
    leader.end_transaction(&context, transaction, false).await.unwrap();
    zones.check(&[(Read { wait: LONG, ..at(FOLLOWER, 2) }, Records(vec![3]))]).await;

    let trim =
        Trim { topic: testing::create(TOPIC).name, partition: PartitionId(0), before: Some(Offset(1)) };
    leader.trim_partition(&context, &trim).await.unwrap();
    zones.await_outcome(at(FOLLOWER, 0), Redirect(LEADER)).await;
    zones
        .check(&[
            (at(FOLLOWER, 0), Redirect(LEADER)),
            (at(LEADER, 0), Failed(OFFSET_OUT_OF_RANGE)),
            (at(FOLLOWER, 1), Records(vec![1, 3])),
        ])
        .await;

    // The paused clock advances only for timers, such as the one that paces the commit index of other followers.
    let clock = &zones.services[0].clock;
    for (offset, api) in (4..).zip(APIS) {
        let write = async {
            tokio::time::sleep(Duration::from_secs(7)).await;
            zones.write(None).await;
            clock.monotonic()
        };
        let (outcome, written) =
            tokio::join!(zones.read(api, Read { wait: LONG, ..at(FOLLOWER, offset) }), write);
        assert_eq!(outcome, Records(vec![offset]), "{api:?}");
        let waited = clock.monotonic().since(written);
        assert!(waited < Duration::from_millis(10), "{api:?} waited {waited:?}");
    }

    zones.context = Context { principal: flotilla_types::Principal::Named("stranger".into()), ..context };
    zones.check(&[(at(FOLLOWER, 1), Failed(TOPIC_AUTHORIZATION_FAILED))]).await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_cannot_keep_up_sends_its_readers_to_the_leader() {
    for fault in ["lag", "cut", "move"] {
        for api in APIS {
            let zones = Zones::start(if fault == "move" { 4 } else { 3 }).await;
            zones.await_outcome(at(LEADER, 0), Redirect(FOLLOWER)).await;
            let inject = async {
                tokio::time::sleep(Duration::from_millis(100)).await;
                if fault == "move" {
                    let (leader, to) = (zones.broker(LEADER), [1, 4, 3].map(NodeId).to_vec());
                    let shard = leader.routes().topics[TOPIC].partitions[0].shard;
                    return leader.move_replicas(&testing::context(), shard, to).await.unwrap();
                }
                if fault == "cut" {
                    zones.cluster.silence(NodeId(FOLLOWER));
                    return;
                }
                zones.cluster.stall_replication(NodeId(FOLLOWER));
                zones.write(None).await;
                zones.await_outcome(at(FOLLOWER, 3), Failed(OFFSET_NOT_AVAILABLE)).await;
            };
            let (outcome, ()) = tokio::join!(zones.read(api, Read { wait: LONG, ..at(FOLLOWER, 2) }), inject);
            assert_eq!(outcome, Redirect(LEADER), "{fault} {api:?}");
            let offsets = if fault == "lag" { vec![0, 1, 2] } else { vec![0, 1] };
            zones.await_outcome(at(LEADER, 0), Records(offsets.clone())).await;
            assert_eq!(zones.read(api, at(LEADER, 0)).await, Records(offsets.clone()), "{fault} {api:?}");
            if fault != "move" {
                zones.cluster.end_silence();
                zones.await_outcome(at(LEADER, 0), Redirect(FOLLOWER)).await;
                assert_eq!(zones.read(api, at(FOLLOWER, 0)).await, Records(offsets), "{fault} {api:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn kafka_consumers_are_redirected_only_with_the_setting_and_to_their_listener() {
    let mut zones = Zones::start(3).await;
    zones.await_outcome(at(LEADER, 0), Redirect(FOLLOWER)).await;
    let brokers = Client::connect(Arc::clone(&zones.services[0]), testing::context())
        .call(12, &metadata_request(&[TOPIC]))
        .await
        .brokers;
    let racks: Vec<_> = brokers.iter().map(|broker| broker.rack.as_deref()).collect();
    assert_eq!(racks, [Some("a"), Some("b"), None]);

    let enabled = Arc::clone(&zones.services[0]);
    for node in [LEADER, FOLLOWER] {
        let mut disabled = service(zones.cluster.broker(NodeId(node))).await;
        disabled.options.follower_reads = false;
        zones.services[node as usize - 1] = Arc::new(disabled);
        // The follower must serve the consumers of leaders that already have the setting.
        assert_eq!(zones.read(Api::Kafka(12), at(node, 0)).await, Records(vec![0, 1]));
    }
    zones.services[0] = enabled;
    assert_eq!(zones.read(Api::Kafka(12), at(LEADER, 0)).await, Redirect(FOLLOWER));
    zones.broker(FOLLOWER).advertise_kafka(None);
    eventually("no address", || zones.broker(LEADER).routes().kafka_addresses.len() == 2).await;
    assert_eq!(zones.read(Api::Kafka(12), at(LEADER, 0)).await, Records(vec![0, 1]));
}
