//! Client requests on nodes that never had a replica, that lose it during the request, or that had one.

use crate::broker::Broker;
use crate::fetch::{self, Isolation};
use crate::groups::{CommitOffsets, FetchOffsets, Heartbeat, Holder, ListGroups, Subscription};
use crate::offsets::{self, Position, Query};
use crate::queue::{ListLetters, Open, Outcome, Pull, Room, Settlement, StreamOptions};
use crate::testing::{Cluster, batch, context, create, fetch_request, group_heartbeat, offset_commit};
use crate::transactions::{InitProducer, ListTransactions, TransactionOffsets};
use flotilla_types::error::Describe;
use flotilla_types::{
    Failure, GroupId, NodeId, Offset, PartitionId, Reason, ShardId, TopicName, TransactionalId,
};
use std::cell::Cell;
use std::time::Duration;

const LONG_POLL: Duration = Duration::from_secs(10);
/// The errors after which a client retries.
const RETRIABLE: [Reason; 5] = [
    Reason::NotLeader,
    Reason::LeaderNotAvailable,
    Reason::NotCoordinator,
    Reason::CoordinatorLoading,
    Reason::RequestTimedOut,
];

/// Whether a successful response has the expected content.
type Checked = Result<bool, Reason>;

fn check<T>(result: Result<T, impl Describe>, is_expected: impl FnOnce(T) -> bool) -> Checked {
    result.map(is_expected).map_err(|error| error.describe().reason)
}

fn check_partition(error: Option<Failure>) -> Checked {
    error.map_or(Ok(true), |failure| Err(failure.reason))
}

fn topic() -> TopicName {
    TopicName::new("orders").unwrap()
}

fn group(name: &str) -> GroupId {
    GroupId::new(name).unwrap()
}

fn open() -> Open {
    Open {
        group: group("workers"),
        member: None,
        partitions: vec![(topic(), PartitionId(0))],
        held: Vec::new(),
        filter: None,
        options: StreamOptions::default(),
    }
}

fn pull() -> Pull {
    Pull {
        group: group("workers"),
        topic: topic(),
        max_records: 1,
        max_wait: LONG_POLL,
        side: crate::queue::Side::Stable,
        lease: None,
    }
}

/// Epoch 0 joins the group.
fn heartbeat(name: &str, member_epoch: u64) -> Heartbeat {
    let subscription = Subscription { topics: vec![topic()], ..Subscription::default() };
    Heartbeat {
        subscription: (member_epoch == 0).then_some(subscription),
        max_wait: if member_epoch == 0 { Duration::ZERO } else { LONG_POLL },
        ..group_heartbeat(group(name), "a", member_epoch)
    }
}

fn commit() -> CommitOffsets {
    let offset = offset_commit(topic().as_str(), 0, 1);
    CommitOffsets {
        group: group("readers"),
        member: None,
        number: 0,
        transaction: None,
        offsets: vec![offset],
    }
}

async fn produce(broker: &Broker) -> Checked {
    let request = batch(&topic(), &["a record"], None);
    let permit = broker.admit(request.body.len(), request.timeout).await.unwrap();
    check(broker.produce(&context(), request, permit).await.await, |_| true)
}

async fn fetch(broker: &Broker, max_wait: Duration) -> Checked {
    let request = fetch::Request { max_wait, ..fetch_request(&[(&topic(), 0, 0)]) };
    check_partition(broker.fetch(&context(), request).await.unwrap().partitions.remove(0).error)
}

/// Moves a shard, and waits until only these nodes run it and every node knows its leader.
async fn move_to(cluster: &Cluster, shard: ShardId, to: &[NodeId]) {
    cluster.broker(NodeId(1)).move_replicas(&context(), shard, to.to_vec()).await.unwrap();
    let is_settled = |cluster: &Cluster| {
        cluster.brokers().all(|broker| {
            let leader = broker.routes().placed().find(|placed| placed.shard == shard).unwrap().leader;
            broker.core.shard(shard).is_some() == to.contains(&broker.node())
                && leader.is_some_and(|(node, _)| {
                    to.contains(&node) && cluster.broker(node).core.led(shard).is_some()
                })
        })
    };
    cluster.until("the end of the move", is_settled).await;
}

/// Repeats a request until the move has ended.
async fn repeat(name: &str, has_moved: &Cell<bool>, request: impl AsyncFn() -> Checked) {
    while !has_moved.get() {
        if let Err(reason) = request().await {
            assert!(RETRIABLE.contains(&reason), "{name}: {reason:?}");
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// The requests that only the partition's leader serves.
async fn leader_requests(broker: &Broker) -> Vec<(&'static str, Checked)> {
    let query = Query { topic: topic(), partition: PartitionId(0), position: Position::At(0) };
    let list = offsets::Request { queries: vec![query], isolation: Isolation::ReadCommitted };
    let listed = broker.list_offsets(&context(), list).await.unwrap().remove(0);
    vec![
        ("produce", produce(broker).await),
        ("fetch", fetch(broker, Duration::ZERO).await),
        ("list offsets", check_partition(listed.error)),
        ("receive", check(broker.receive(&context(), open()).await, |_| true)),
    ]
}

/// The requests that every node forwards. The partition has one record that no worker has received.
async fn forwarded_requests(broker: &Broker) -> Vec<(&'static str, Checked)> {
    let (context, workers, readers) = (&context(), &group("workers"), || group("readers"));
    let id = broker.pull(context, pull()).await.unwrap().remove(0).id;
    let settlement = Settlement {
        id,
        outcome: Outcome::Acknowledge,
        delay: None,
        reason: String::new(),
        unprocessed: false,
    };
    let id = TransactionalId::new("billing").unwrap();
    let init = InitProducer { id: id.clone(), timeout: None, claim: None, request: 0 };
    let (producer, epoch) = broker.init_transactional(context, init).await.unwrap();
    let holder = Holder { id: id.clone(), producer, epoch };
    let add = TransactionOffsets { holder: holder.clone(), offsets: commit() };
    let committed =
        FetchOffsets { group: readers(), partitions: Vec::new(), member_epoch: None, require_stable: false };
    let join = heartbeat(&format!("via-{}", broker.node()), 0);
    let letters = broker.list_dead_letters(context, workers, &topic(), ListLetters::default()).await;
    let transactions = broker.list_transactions(context, ListTransactions::default()).await;
    let queues = broker.list_queue_groups(context, ListGroups::default()).await;
    let groups = broker.list_groups(context, ListGroups::default()).await;
    vec![
        ("settle", check(broker.settle(context, workers, vec![settlement]).await, |all| all[0].is_none())),
        (
            "queue stats",
            check(broker.queue_stats(context, workers, None).await, |all| all[0].summary.is_ok()),
        ),
        ("get queue group", check(broker.get_queue_group(context, workers).await, |found| found.is_some())),
        ("list queue groups", check(queues, |page| page.groups.len() == 1)),
        ("list dead letters", check(letters, |_| true)),
        ("heartbeat", check(broker.heartbeat(context, join).await, |joined| joined.member_epoch > 0)),
        ("commit offsets", check(broker.commit_offsets(context, commit()).await, |failed| failed.is_empty())),
        (
            "fetch offsets",
            check(broker.fetch_offsets(context, committed).await, |all| all.offsets.len() == 1),
        ),
        ("get group", check(broker.get_group(context, readers()).await, |_| true)),
        ("explain group", check(broker.explain_group(context, readers()).await, |_| true)),
        ("list groups", check(groups, |page| !page.groups.is_empty())),
        ("add offsets", check(broker.add_offsets(context, add).await, |failed| failed.is_empty())),
        ("get transaction", check(broker.get_transaction(context, id).await, |_| true)),
        ("end transaction", check(broker.end_transaction(context, holder, true).await, |_| true)),
        ("list transactions", check(transactions, |page| page.transactions.len() == 1)),
    ]
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_replica_redirects_or_forwards_every_request() {
    let cluster = Cluster::start(5, |config| config.groups.coordinators = 1).await;
    cluster.broker(NodeId(1)).create_topic(&context(), create("orders")).await.unwrap();
    let routes = cluster.broker(NodeId(1)).routes();
    let (partition, coordinator) = (routes.topics[&topic()].partitions[0].shard, &routes.coordinators[0]);
    // One node leads both shards and then loses both replicas. Each shard is never on some other node.
    let first = cluster.coordinator(&group("members")).await;
    let mut others: Vec<NodeId> = cluster.ids().into_iter().filter(|node| *node != first).collect();
    others.sort_by_key(|node| !coordinator.replicas.contains(node));
    let second = others[0];
    move_to(&cluster, partition, &[first]).await;

    let (broker, has_moved) = (cluster.broker(first), Cell::new(false));
    let replica = broker.core.shard(partition).unwrap();
    let receiver = broker.receive(&context(), open()).await.unwrap();
    let epoch = broker.heartbeat(&context(), heartbeat("members", 0)).await.unwrap().member_epoch;
    let room = Room { records: 1, bytes: 1 << 20 };
    tokio::join!(
        repeat("fetch", &has_moved, async || fetch(broker, LONG_POLL).await),
        repeat("pull", &has_moved, async || check(broker.pull(&context(), pull()).await, |_| true)),
        repeat("receive", &has_moved, async || {
            check(broker.receive_next(&context(), &receiver, room).await, |_| true)
        }),
        repeat("heartbeat", &has_moved, async || {
            check(broker.heartbeat(&context(), heartbeat("members", epoch)).await, |_| true)
        }),
        repeat("describe group", &has_moved, async || {
            check(broker.describe_group(&context(), group("workers")).await, |_| true)
        }),
        async {
            move_to(&cluster, partition, &[second]).await;
            move_to(&cluster, coordinator.shard, &others[..3]).await;
            has_moved.set(true);
        },
    );
    drop(receiver);

    // Reads that had located the replica before its deletion.
    let read = broker.reader.read_committed_stored(&replica, Offset(0), Offset(1), 1 << 20).await;
    assert_eq!(check(read, |_| true), Err(Reason::LeaderNotAvailable));
    assert_eq!(check(broker.reader.offset_at(partition, 0).await, |_| true), Err(Reason::LeaderNotAvailable));

    for broker in cluster.brokers().filter(|broker| broker.node() != second) {
        assert_eq!(produce(cluster.broker(second)).await, Ok(true));
        for (name, result) in leader_requests(broker).await {
            assert_eq!(result, Err(Reason::NotLeader), "{name} on node {}", broker.node());
        }
        for (name, result) in forwarded_requests(broker).await {
            assert_eq!(result, Ok(true), "{name} on node {}", broker.node());
        }
    }

    // A new replica on the first node serves what was written without it.
    move_to(&cluster, partition, &[first]).await;
    for (name, result) in leader_requests(broker).await {
        assert_eq!(result, Ok(true), "{name}");
    }
    let fetched = broker.fetch(&context(), fetch_request(&[(&topic(), 0, 0)])).await.unwrap();
    assert_eq!(fetched.partitions[0].next_offset, Offset(5));
}
