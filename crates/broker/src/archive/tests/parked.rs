//! Parked jobs through every event that rebuilds a replica, in a topic whose log has passed them.

use super::restores::{finish, restore};
use super::site::{SECOND, Site, VALUE, orders, restore_orders, tiered};
use crate::archive::restore::RestoreTopic;
use crate::forward::Component;
use crate::membership::RegisterStore;
use crate::membership::moves::MoveReplicas;
use crate::testing::{batch_of, body, context, record};
use flotilla_machine::partitions::Partition;
use flotilla_machine::queue::parked::{Index, Key};
use flotilla_store::{Identity, MemoryStore, Store};
use flotilla_testkit::until;
use flotilla_types::record::field::DELIVER_AT_MS;
use flotilla_types::{Compression, Generation, JobWrite, LevelRange, NodeId, Offset, TimestampMs};

const DELAY_MS: i64 = 150_000;

#[derive(Clone, Copy, Debug)]
enum Event {
    PowerCut,
    EmptyDisk,
    Move,
    WrongRow,
    TopicRestore,
    ClusterRestore,
}

fn parked(state: &Partition) -> u64 {
    state.queues().iter().map(|(_, queue)| queue.parking().totals().jobs()).sum()
}

/// Writes delayed jobs between settled ones. Returns their offsets and their due time.
async fn fill(site: &Site) -> (Vec<u64>, TimestampMs) {
    site.create_queue().await;
    let (mut delayed, due) = (Vec::new(), site.broker().core.clock.wall() + DELAY_MS);
    let mut job = record(VALUE, None);
    flotilla_types::record::add_number(&mut job, DELIVER_AT_MS, due);
    for _ in 0..4 {
        let batch = batch_of(&orders(), &body(std::slice::from_ref(&job)), 1, Compression::None, None);
        delayed.push(site.produce(batch).await.unwrap());
        let written = site.write(10).await;
        assert_eq!(site.work(10).await, written);
    }
    site.await_state("the parked jobs", |state| parked(state) == 4).await;
    site.await_sealed().await;
    site.flush().await;
    (delayed, due)
}

/// Leaves the partition with only this replica, so that its rows are used.
async fn move_to(site: &Site, node: NodeId) {
    let shard = site.leader().await.1.id();
    site.broker().membership.call(MoveReplicas { shard, to: vec![node] }).await.unwrap();
    site.cluster.until("the end of the move", |cluster| cluster.broker(node).core.led(shard).is_some()).await;
}

async fn damage_and_scrub(site: &Site, offset: Offset) {
    let (leader, shard) = site.leader().await;
    let node = site.cluster.ids().into_iter().find(|node| *node != leader.core.info.id).unwrap();
    let id = site.state().await.queues().iter().map(|(_, queue)| queue.parking().id()).next().unwrap();
    let deletion = JobWrite::Delete(Key::new(Index::Jobs, 0, offset).encode(id));
    let (done, written) = tokio::sync::oneshot::channel();
    let write = flotilla_store::Write::LocalJobs { shard: shard.id(), writes: vec![deletion] };
    site.cluster.store(node).submit(write, Box::new(move |result| _ = done.send(result.map(drop))));
    written.await.unwrap().unwrap();
    let (mut damaged, mut token) = (Vec::new(), String::new());
    loop {
        let page = site.broker().scrub(&context(), Some(&orders()), &token).await.unwrap();
        damaged.extend(
            page.replicas.iter().filter(|replica| replica.damage.is_some()).map(|replica| replica.node),
        );
        token = page.next_page_token;
        if token.is_empty() {
            break;
        }
    }
    assert_eq!(damaged, [node]);
    use_rebuilt(site, node).await;
}

async fn replace_disk(site: &mut Site) {
    let (leader, survivor) = (site.leader().await.0.core.info.id, site.broker().core.info.id);
    let node = site.cluster.ids().into_iter().find(|node| ![leader, survivor].contains(node)).unwrap();
    let identity = Identity::new(site.cluster.store(node).identity().cluster, node);
    site.cluster.kill(node);
    let request = RegisterStore { node, store: identity.store, last_batch: None, replaced_batch: 0 };
    // The controller may have to elect a leader.
    tokio::time::sleep(5 * SECOND).await;
    let registration = site.broker().register_store(request).await.unwrap().unwrap();
    site.cluster.restart_on(node, MemoryStore::new(identity), registration).await;
    use_rebuilt(site, node).await;
}

async fn use_rebuilt(site: &Site, node: NodeId) {
    let shard = site.leader().await.1.id();
    let replica = || site.cluster.broker(node).core.shard(shard);
    let is_rebuilt = |shard: std::sync::Arc<flotilla_raft::Shard>| {
        shard.replica_id().generation != Generation::FIRST
            && shard.read(|state| state.partition().map(parked)) == Some(4)
    };
    until("the rebuilt replica", async || replica().is_some_and(is_rebuilt)).await;
    tokio::time::sleep(5 * SECOND).await;
    move_to(site, node).await;
}

async fn check(event: Event) {
    let mut site = Site::start_with(3, tiered(), |_| {}).await;
    let (delayed, due) = fill(&site).await;
    match event {
        Event::PowerCut => {
            let nodes = site.cluster.ids();
            for node in &nodes {
                site.cluster.store(*node).crash();
                site.cluster.kill(*node);
            }
            for node in nodes {
                site.cluster.restart(node, LevelRange::SUPPORTED).await;
            }
        }
        Event::EmptyDisk => replace_disk(&mut site).await,
        Event::Move => {
            site.cluster.join(NodeId(4)).await;
            move_to(&site, NodeId(4)).await;
        }
        Event::WrongRow => damage_and_scrub(&site, Offset(delayed[1])).await,
        Event::TopicRestore => {
            site.broker().delete_topic(&context(), &orders(), None).await.unwrap();
            site.flush().await;
            let request = RestoreTopic { with_offsets: true, ..restore_orders() };
            site.broker().restore_topic(&context(), &request).await.unwrap();
            finish(&site, Some(&orders())).await;
        }
        Event::ClusterRestore => {
            site = restore(site.lose(), 7).await;
            site.cluster.join(NodeId(2)).await;
            site.cluster.join(NodeId(3)).await;
            finish(&site, None).await;
        }
    }
    site.await_state("the parked jobs", |state| parked(state) == 4).await;
    let now = || site.broker().core.clock.wall();
    assert!(now() < due - 20_000, "{event:?} took too long for this test");
    while now() < due - 10_000 {
        assert_eq!(site.pull(10, 5 * SECOND).await.len(), 0, "{event:?}: a job is early or was settled");
    }
    assert_eq!(site.work(4).await, delayed, "{event:?}");
    assert!(now() >= due && site.pull(10, SECOND).await.is_empty(), "{event:?}");
    site.await_remote().await;
}

#[tokio::test(start_paused = true)]
async fn parked_jobs_survive_a_power_cut_an_empty_disk_a_move_and_a_wrong_row() {
    for event in [Event::PowerCut, Event::EmptyDisk, Event::Move, Event::WrongRow] {
        Box::pin(check(event)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn parked_jobs_survive_a_restore() {
    for event in [Event::TopicRestore, Event::ClusterRestore] {
        Box::pin(check(event)).await;
    }
}
