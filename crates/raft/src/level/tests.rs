//! The level checks on two nodes in one process.

use crate::memory::{MemoryNetwork, Process};
use crate::types::Data;
use crate::wire::{self, FrameKind};
use crate::{AppliedEntry, Config, Frame, Host, Inbound, Leadership, Observer, ProposeError, Shard};
use bytes::Bytes;
use flotilla_machine::Kind;
use flotilla_store::{Identity, MemoryStore, NodeLevel};
use flotilla_types::random::Seeded;
use flotilla_types::time::SystemClock;
use flotilla_types::{ClusterId, FeatureLevel, LevelRange, NodeId, ShardId};
use std::sync::Arc;
use std::time::Duration;

const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];
const SHARD: ShardId = ShardId::FIRST_PARTITION;
const OLD_BUILD: LevelRange = LevelRange::up_to(FeatureLevel::OLDEST);

struct Unobserved;

impl Observer for Unobserved {
    fn applied(&self, _: ShardId, _: &[AppliedEntry<'_>]) {}

    fn leadership(&self, _: ShardId, _: &Leadership) {}

    fn broken(&self, _: ShardId, _: crate::BrokenCause, _: &str) {}

    fn fatal(&self, _: ShardId, _: &str) {}
}

/// Keep the host: the network holds it weakly.
async fn start(network: &Arc<MemoryNetwork>, node: NodeId, supported: LevelRange) -> Arc<Host> {
    let store = MemoryStore::new(Identity::new(ClusterId(uuid::Uuid::from_u128(1)), node));
    let store = Arc::new(store.with_level(NodeLevel::in_memory(supported, FeatureLevel::OLDEST)));
    let transport = Arc::new(network.transport(node, &NODES, Process::default()));
    let (clock, random) = (Arc::new(SystemClock::new()), Arc::new(Seeded::new(1)));
    let host = Host::start(Config::default(), node, store, transport, Arc::new(Unobserved), clock, random);
    let host = host.await.unwrap();
    network.connect(node, &host);
    host
}

async fn lead_alone(host: &Arc<Host>) -> Arc<Shard> {
    let shard = host.start_shard(SHARD, Kind::Partition, Some(vec![NODES[0]])).await.unwrap();
    shard.watch_leadership().wait_for(|leadership| leadership.is_leader).await.unwrap();
    shard
}

#[tokio::test(start_paused = true)]
async fn a_command_above_the_level_is_refused_before_it_is_written() {
    let network = Arc::default();
    let host = start(&network, NODES[0], LevelRange::SUPPORTED).await;
    let _old = start(&network, NODES[1], OLD_BUILD).await;
    let shard = lead_alone(&host).await;
    let last = shard.log.last();
    let refused = shard.offer(Data::new(Bytes::from_static(&[1, 255]), Bytes::new()), false).await;
    let Err(ProposeError::LevelTooLow(error)) = refused else { panic!("{refused:?}") };
    assert!(error.to_string().contains("node 2 supports only level 17"), "{error}");
    assert_eq!(shard.log.last(), last);
}

#[tokio::test(start_paused = true)]
async fn a_frame_raises_the_level_of_its_receiver_only_if_the_build_supports_it() {
    for (supported, expected) in
        [(LevelRange::SUPPORTED, FeatureLevel::LATEST), (OLD_BUILD, FeatureLevel::OLDEST)]
    {
        let host = start(&Arc::default(), NODES[0], supported).await;
        // Its header is invalid, so it is counted if it is processed.
        let frame = wire::frame(FrameKind::Answer, SHARD, Bytes::new());
        host.receive(NODES[1], Frame { level: FeatureLevel::LATEST, ..frame });
        assert_eq!(host.level(), expected);
        assert_eq!(host.metrics().frames_malformed.get(), u64::from(expected == FeatureLevel::LATEST));
    }
}

#[tokio::test(start_paused = true)]
async fn the_level_reaches_peers_without_the_controller() {
    let network = Arc::default();
    let one = start(&network, NODES[0], LevelRange::SUPPORTED).await;
    let two = start(&network, NODES[1], LevelRange::SUPPORTED).await;
    assert!(one.adopt_level(FeatureLevel::LATEST));
    let raised = two.links.level.exceeds(FeatureLevel::OLDEST);
    tokio::time::timeout(Duration::from_secs(60), raised).await.expect("liveness frames carry the level");
}
