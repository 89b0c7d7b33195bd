//! A deposed leader serves nothing from memory, whether or not it has noticed that it is cut off.

use super::*;
use crate::admin::{self, CreateTopic, Trim};
use crate::fetch::offsets::{Position, Query, Request as ListOffsets};
use crate::fetch::{self, Isolation};
use crate::forward::Component;
use crate::groups::ends::{GetEnds, Want};
use crate::groups::{FetchOffsets, Heartbeat, ListGroups, Subscription};
use crate::queue::manager::{policy::GetPolicy, read::ReadRecords};
use crate::testing::{Cluster, create, fetch_request, group_heartbeat};
use flotilla_types::NodeId;

/// A liveness timeout that outlasts a test.
const NEVER_MS: u64 = 3_600_000;

/// A cluster in which one node led all shards and was then cut off.
struct Deposed {
    _cluster: Cluster,
    old: Arc<Broker>,
    /// Offset 0, which the old leader delivered. Offset 1 is available in its memory.
    held: Delivery,
    stream: Receiver,
    member_epoch: u64,
}

fn consumers() -> GroupId {
    GroupId::new("consumers").unwrap()
}

/// A queue group that has settled all records of the old leader.
fn idle() -> GroupId {
    GroupId::new("idle").unwrap()
}

fn heartbeat(member_epoch: u64) -> Heartbeat {
    let subscription = Subscription { topics: vec![topic()], ..Subscription::default() };
    Heartbeat { subscription: Some(subscription), ..group_heartbeat(consumers(), "a", member_epoch) }
}

fn shards(broker: &Broker) -> Vec<Arc<flotilla_raft::Shard>> {
    broker.core.serving().unwrap().host.shards()
}

async fn produce(broker: &Broker, values: &[&str]) -> Option<()> {
    let request = batch(&topic(), values, None);
    let permit = broker.admit(request.body.len(), request.timeout).await.ok()?;
    broker.produce(&context(), request, permit).await.await.ok().map(|_| ())
}

async fn depose(liveness_timeout_ms: u64) -> Deposed {
    let config = |config: &mut crate::Config| config.balance_delay = Duration::from_secs(3600);
    let cluster = Cluster::start_with_liveness(3, liveness_timeout_ms, config).await;
    let old = cluster.broker(NodeId(1)).clone();
    old.create_topic(&context(), CreateTopic { replication_factor: 3, ..create("orders") }).await.unwrap();
    let leads_all = async || {
        for shard in cluster.brokers().flat_map(|broker| shards(broker)) {
            if shard.leadership().is_leader {
                let _ = shard.transfer_leadership(NodeId(1)).await;
            }
        }
        shards(&old).iter().all(|shard| shard.leadership().is_leader).then_some(())
    };
    until("one leader of all shards", leads_all).await;
    until("an append", async || produce(&old, &["a", "b"]).await).await;
    for _ in 0..2 {
        let delivery = old.pull(&context(), Pull { group: idle(), ..pull(1) }).await.unwrap().remove(0);
        let settled = old.settle(&context(), &idle(), vec![says(&delivery, Outcome::Acknowledge)]).await;
        assert!(settled.unwrap()[0].is_none());
    }
    let held = take(&old, 1).await.remove(0);
    let stream = old.receive(&context(), open("listener", Vec::new())).await.unwrap();
    let member_epoch = old.heartbeat(&context(), heartbeat(0)).await.unwrap().member_epoch;

    cluster.silence(NodeId(1));
    let others = [NodeId(2), NodeId(3)].map(|id| cluster.broker(id).clone());
    let all_replaced = |cluster: &Cluster| {
        if liveness_timeout_ms == NEVER_MS {
            // Repeated, because a frame that was in flight restores the connection.
            cluster.report_down(NodeId(1));
        }
        shards(&old).iter().all(|shard| others.iter().any(|broker| broker.core.led(shard.id()).is_some()))
    };
    cluster.until("new leaders", all_replaced).await;
    assert!(produce(&others[0], &["c"]).await.or(produce(&others[1], &["c"]).await).is_some());
    Deposed { _cluster: cluster, old, held, stream, member_epoch }
}

fn refusal<T, E: Describe>(result: Result<T, E>) -> Option<Reason> {
    result.err().map(|error| error.describe().reason)
}

/// Sends one kind of request to the old leader. Returns why it was refused; `None` if it was served.
async fn send(deposed: &Deposed, request: &str) -> Option<Reason> {
    let Deposed { old, held, stream, member_epoch, .. } = deposed;
    let (context, topic) = (context(), topic());
    let shard = old.routes().topics[&topic].partitions[0].shard;
    let fetch = async |offset| {
        let request = fetch::Request { max_wait: SOON, ..fetch_request(&[(&topic, 0, offset)]) };
        old.fetch(&context, request).await.unwrap().partitions.remove(0).error.map(|failure| failure.reason)
    };
    let list_offsets = async |position| {
        let queries = vec![Query { topic: topic.clone(), partition: PartitionId(0), position }];
        let request = ListOffsets { queries, isolation: Isolation::ReadUncommitted };
        old.list_offsets(&context, request).await.unwrap().remove(0).error.map(|failure| failure.reason)
    };
    // Partitions that a node cannot vouch for are left out of these responses.
    let omitted = |is_omitted: bool| is_omitted.then_some(Reason::LeaderNotAvailable);
    match request {
        "fetch from the start" => fetch(0).await,
        "fetch at the end" => fetch(2).await,
        "fetch beyond the end" => fetch(3).await,
        "earliest offset" => list_offsets(Position::Earliest).await,
        "latest offset" => list_offsets(Position::Latest).await,
        "offset by time" => list_offsets(Position::At(0)).await,
        "pull" => refusal(old.pull(&context, Pull { max_wait: Duration::ZERO, ..pull(1) }).await),
        "empty pull" => {
            refusal(old.pull(&context, Pull { group: idle(), max_wait: Duration::ZERO, ..pull(1) }).await)
        }
        "open stream" => refusal(stream.next(Room { records: 1, bytes: 1 << 20 }).await),
        "reclaim records" => refusal(old.receive(&context, open("w", vec![held.id.clone()])).await),
        "extend lease" => settle(old, says(held, Outcome::Extend)).await,
        "queue statistics" => {
            let mut partitions = old.queue_stats(&context, &group(), Some(&topic)).await.unwrap();
            partitions.remove(0).summary.err().map(|failure| failure.reason)
        }
        "queue policy" => refusal(old.queues.send(old.node(), GetPolicy { group: group(), shard }).await),
        "queue groups" => {
            omitted(old.list_queue_groups(&context, ListGroups::default()).await.unwrap().groups.is_empty())
        }
        "dead letters" => refusal(old.queues.letters_here(shard, &ListLetters::default()).await),
        "original records" => {
            refusal(old.queues.send(old.node(), ReadRecords { shard, offsets: vec![Offset(2)] }).await)
        }
        "log end for commits, seeks and lag" => {
            let request = GetEnds { partitions: vec![(shard, Want::Ends)] };
            omitted(old.groups.send(old.node(), request).await.unwrap().is_empty())
        }
        "partition state" => {
            let page = old.list_partitions(&context, admin::partitions::ListPartitions::default()).await;
            omitted(!page.unwrap().partitions[0].known)
        }
        "trim" => {
            let trim = Trim { topic: topic.clone(), partition: PartitionId(0), before: Some(Offset(3)) };
            old.trim(&context, vec![trim]).await.unwrap().pop().map(|failed| failed.failure.reason)
        }
        "describe topic" => refusal(old.get_topic(&context, &topic).await),
        "create existing topic" => refusal(old.create_topic(&context, create("orders")).await),
        "delete unknown topic" => refusal(old.delete_topic(&context, &create("new").name, None).await),
        "heartbeat" => refusal(old.heartbeat(&context, heartbeat(*member_epoch)).await),
        "committed offsets" => {
            let (group, partitions) = (consumers(), Vec::new());
            let request = FetchOffsets { group, partitions, member_epoch: None, require_stable: false };
            refusal(old.fetch_offsets(&context, request).await)
        }
        "describe group" => refusal(old.get_group(&context, consumers()).await),
        other => panic!("unknown request {other}"),
    }
}

const REQUESTS: &[(&str, Reason)] = &[
    ("fetch from the start", Reason::LeaderNotAvailable),
    ("fetch at the end", Reason::LeaderNotAvailable),
    ("fetch beyond the end", Reason::LeaderNotAvailable),
    ("earliest offset", Reason::LeaderNotAvailable),
    ("latest offset", Reason::LeaderNotAvailable),
    ("offset by time", Reason::LeaderNotAvailable),
    ("pull", Reason::LeaderNotAvailable),
    ("open stream", Reason::LeaderNotAvailable),
    ("reclaim records", Reason::LeaderNotAvailable),
    ("extend lease", Reason::LeaderNotAvailable),
    ("queue statistics", Reason::LeaderNotAvailable),
    ("queue policy", Reason::LeaderNotAvailable),
    ("empty pull", Reason::LeaderNotAvailable),
    ("queue groups", Reason::LeaderNotAvailable),
    ("dead letters", Reason::LeaderNotAvailable),
    ("original records", Reason::LeaderNotAvailable),
    ("log end for commits, seeks and lag", Reason::LeaderNotAvailable),
    ("partition state", Reason::LeaderNotAvailable),
    ("trim", Reason::LeaderNotAvailable),
    ("describe topic", Reason::LeaderNotAvailable),
    ("create existing topic", Reason::LeaderNotAvailable),
    ("delete unknown topic", Reason::LeaderNotAvailable),
    ("heartbeat", Reason::CoordinatorLoading),
    ("committed offsets", Reason::CoordinatorLoading),
    ("describe group", Reason::CoordinatorLoading),
];

async fn assert_all_refused(deposed: &Deposed) {
    let mut wrong = Vec::new();
    for (request, expected) in REQUESTS {
        let reason = send(deposed, request).await;
        if reason != Some(*expected) {
            wrong.push(format!("{request}: {reason:?}, expected {expected:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Like a process that resumes after a pause.
#[tokio::test(start_paused = true)]
async fn a_leader_that_has_not_noticed_its_isolation_refuses_every_read() {
    let deposed = depose(NEVER_MS).await;
    assert_all_refused(&deposed).await;
    assert!(shards(&deposed.old).iter().all(|shard| shard.leadership().can_serve()), "it has not noticed");
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_refuses_every_read_and_advertises_no_leadership() {
    let deposed = depose(700).await;
    let old = &deposed.old;
    until("an unready node", async || (!old.is_ready()).then_some(())).await;
    assert_all_refused(&deposed).await;
    assert!(old.routes().placed().all(|placed| placed.leader.is_none()));
    assert_eq!(old.routes().controller, None);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_fetch_ends_when_its_leader_loses_the_majority() {
    let cluster = Cluster::start(3, |_| ()).await;
    let create = CreateTopic { replication_factor: 3, ..create("orders") };
    cluster.broker(NodeId(1)).create_topic(&context(), create).await.unwrap();
    let leads =
        |broker: &&Arc<Broker>| broker.core.locate(&broker.routes(), &topic(), PartitionId(0), None).is_ok();
    let leader = until("a leader", async || cluster.brokers().find(leads).cloned()).await;
    let request = fetch::Request { max_wait: SOON, ..fetch_request(&[(&topic(), 0, 0)]) };
    let cut = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.silence(leader.node());
    };
    let context = context();
    let fetch = tokio::time::timeout(Duration::from_secs(3), leader.fetch(&context, request));
    let (fetched, ()) = tokio::join!(fetch, cut);
    let error = fetched.expect("the fetch ends early").unwrap().partitions.remove(0).error;
    assert_eq!(error.map(|failure| failure.reason), Some(Reason::LeaderNotAvailable));
}
