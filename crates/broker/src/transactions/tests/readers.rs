//! What readers of committed records find next to records that are open, aborted, trimmed or kept only in part.

use super::*;
use crate::admin::Trim;
use crate::offsets::{self, Position, Query};
use crate::retention::retain_once;
use crate::testing::{Node, config};
use flotilla_store::DiskUsage;
use flotilla_types::topic::TopicSettings;
use flotilla_types::{Clock, Offset};

async fn node() -> Node {
    let mut config = config();
    config.disk.interval = Duration::from_secs(3600);
    let node = Node::start(config).await;
    node.topic("orders", 1, TopicSettings::default()).await;
    node
}

async fn hold(node: &Node, name: &str) -> Holder {
    let (producer, epoch) = node.broker.init_transactional(&context(), init(name)).await.unwrap();
    Holder { id: id(name), producer, epoch }
}

async fn end(node: &Node, holder: &Holder, commit: bool) -> Holder {
    let ended = node.broker.end_transaction(&context(), holder.clone(), commit).await.unwrap();
    let stable = async {
        while !open(node).is_empty() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), stable).await.expect("the partition is told");
    Holder { producer: ended.0, epoch: ended.1, ..holder.clone() }
}

/// The ids of what is open in the partition.
fn open(node: &Node) -> Vec<String> {
    let shard = node.broker.routes().partitions().next().unwrap().2.shard;
    node.broker.core.shard(shard).unwrap().read(|state| {
        state.partition().unwrap().transactions().open().map(|(_, open)| open.id.to_string()).collect()
    })
}

async fn put(node: &Node, holder: &Holder, sequence: u64, values: &[&str]) -> u64 {
    node.produce(request(holder, 0, sequence, values)).await.unwrap().base_offset.get()
}

async fn plain(node: &Node, value: &str) -> u64 {
    node.produce(batch(&topic(), &[value], None)).await.unwrap().base_offset.get()
}

/// Offsets of the records that a reader gets from here on, and where it goes on.
async fn read(node: &Node, from: u64, isolation: Isolation) -> (Vec<u64>, u64) {
    let (mut offsets, mut next) = (Vec::new(), from);
    loop {
        let asked = fetch::Request { isolation, ..fetch_request(&[(&topic(), 0, next)]) };
        let fetched = node.broker.fetch(&context(), asked).await.unwrap().partitions.remove(0);
        assert!(fetched.error.is_none(), "{fetched:?}");
        for batch in &fetched.batches {
            let all = batch.base_offset.get()..batch.end_offset().get();
            offsets.extend(all.filter(|offset| *offset >= next));
        }
        if fetched.next_offset.get() <= next {
            return (offsets, next);
        }
        next = fetched.next_offset.get();
    }
}

async fn at(node: &Node, position: Position, isolation: Isolation) -> Option<u64> {
    let query = Query { topic: topic(), partition: PartitionId(0), position };
    let asked = offsets::Request { queries: vec![query], isolation };
    let found = node.broker.list_offsets(&context(), asked).await.unwrap().remove(0);
    assert!(found.error.is_none(), "{found:?}");
    found.offset.map(Offset::get)
}

/// All that is written, from the store alone.
async fn stored(node: &Node, to: u64) {
    let shard = node.broker.routes().partitions().next().unwrap().2.shard;
    let shard = node.broker.core.shard(shard).unwrap();
    let written = async {
        while shard.stored_to() < Offset(to) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), written).await.expect("it is written");
    node.forget_tail();
}

async fn trim(node: &Node, before: Option<u64>) {
    let trim = Trim { topic: topic(), partition: PartitionId(0), before: before.map(Offset) };
    let failed = node.broker.trim(&context(), vec![trim]).await.unwrap();
    assert!(failed.is_empty(), "{failed:?}");
}

async fn restarted(node: Node) -> Node {
    node.broker.shutdown().await;
    let Node { store, .. } = node;
    store.crash();
    let node = Node::start_on(config(), store).await;
    let led = async {
        loop {
            let fetched = node.fetch(&topic(), 0, Duration::ZERO).await;
            match fetched.error.map(|failure| failure.reason) {
                None | Some(Reason::OffsetOutOfRange) => return,
                Some(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(20), led).await.expect("the partition is led again");
    node
}

const COMMITTED: Isolation = Isolation::ReadCommitted;
const ALL: Isolation = Isolation::ReadUncommitted;

#[tokio::test(start_paused = true)]
async fn offsets_by_time_are_of_records_that_the_reader_gets() {
    let node = node().await;
    let mut times = Vec::new();
    let mut later = |node: &Node| {
        node.clock.advance(Duration::from_secs(5));
        times.push(node.clock.wall());
    };
    assert_eq!(plain(&node, "x").await, 0);
    later(&node);
    let holder = hold(&node, "copier").await;
    assert_eq!(put(&node, &holder, 0, &["lost", "lost"]).await, 1);
    let holder = end(&node, &holder, false).await;
    later(&node);
    assert_eq!(put(&node, &holder, 0, &["kept"]).await, 3);
    let holder = end(&node, &holder, true).await;
    later(&node);
    assert_eq!(put(&node, &holder, 0, &["open"]).await, 4);
    later(&node);
    assert_eq!(plain(&node, "y").await, 5);
    for in_memory in [true, false] {
        if !in_memory {
            stored(&node, 6).await;
        }
        for (position, committed, all) in [
            (Position::Earliest, Some(0), Some(0)),
            (Position::Latest, Some(4), Some(6)),
            (Position::At(0), Some(0), Some(0)),
            (Position::At(times[0]), Some(3), Some(1)),
            (Position::At(times[1]), Some(3), Some(3)),
            (Position::At(times[2]), None, Some(4)),
            (Position::At(times[3]), None, Some(5)),
        ] {
            let found = (at(&node, position, COMMITTED).await, at(&node, position, ALL).await);
            assert_eq!(found, (committed, all), "{position:?} in memory: {in_memory}");
        }
    }
    let holder = end(&node, &holder, false).await;
    assert_eq!(at(&node, Position::At(times[2]), COMMITTED).await, Some(5));
    assert_eq!(put(&node, &holder, 0, &["lost"]).await, 6);
    end(&node, &holder, false).await;
    node.clock.advance(Duration::from_secs(5));
    let last = at(&node, Position::At(node.clock.wall()), ALL).await;
    assert_eq!((last, at(&node, Position::Latest, COMMITTED).await), (None, Some(7)));
    assert_eq!(read(&node, 0, COMMITTED).await, (vec![0, 3, 5], 7));
}

#[tokio::test(start_paused = true)]
async fn records_may_be_trimmed_while_their_transaction_is_open() {
    for commit in [false, true] {
        let node = node().await;
        let holder = hold(&node, "copier").await;
        put(&node, &holder, 0, &["a", "b"]).await;
        trim(&node, Some(1)).await;
        assert_eq!(read(&node, 1, COMMITTED).await, (vec![], 1));
        // Nothing of it is left, and what follows waits for its end all the same.
        trim(&node, None).await;
        assert_eq!(plain(&node, "x").await, 2);
        assert_eq!(read(&node, 2, COMMITTED).await, (vec![], 2));
        assert_eq!(put(&node, &holder, 2, &["c"]).await, 3);
        let node = restarted(node).await;
        assert_eq!(open(&node), ["copier"]);
        assert_eq!(read(&node, 2, ALL).await, (vec![2, 3], 4));
        let holder = end(&node, &holder, commit).await;
        let kept = if commit { vec![2, 3] } else { vec![2] };
        assert_eq!(read(&node, 2, COMMITTED).await, (kept, 4));
        // All of the next one goes before its end.
        put(&node, &holder, 0, &["d"]).await;
        trim(&node, None).await;
        end(&node, &holder, commit).await;
        assert_eq!(plain(&node, "y").await, 5);
        assert_eq!(read(&node, 5, COMMITTED).await, (vec![5], 6));
    }
}

#[tokio::test(start_paused = true)]
async fn retention_and_snapshots_keep_what_tells_aborted_records_apart() {
    let node = node().await;
    let mut holder = hold(&node, "copier").await;
    // Aborted and kept in turn; each transaction has two records.
    for number in 0..20 {
        put(&node, &holder, 0, &["a", "b"]).await;
        holder = end(&node, &holder, number % 2 == 1).await;
        if number % 5 == 4 {
            // Housekeeping makes a checkpoint of what is there, which is where the log can be purged to.
            node.skip(Duration::from_secs(24 * 3600));
            retain_once(&node.broker.queues).await;
        }
    }
    // In the midst of an aborted one.
    trim(&node, Some(17)).await;
    let expected = |from: u64| (from..40).filter(|offset| offset / 2 % 2 == 1).collect::<Vec<_>>();
    assert_eq!(read(&node, 17, COMMITTED).await, (expected(17), 40));
    stored(&node, 40).await;
    assert_eq!(read(&node, 17, COMMITTED).await, (expected(17), 40));
    let node = restarted(node).await;
    assert_eq!(read(&node, 17, COMMITTED).await, (expected(17), 40));
    assert_eq!(read(&node, 17, ALL).await.0.len(), 23);
    let shard = node.broker.routes().partitions().next().unwrap().2.shard;
    let known = |node: &Node| {
        let shard = node.broker.core.shard(shard).unwrap();
        shard.read(|state| state.partition().unwrap().transactions().aborted().count())
    };
    assert_eq!(known(&node), 6, "those with a record from 17 on, and no more");
    trim(&node, None).await;
    assert_eq!(known(&node), 0);
}

#[tokio::test(start_paused = true)]
async fn with_a_full_disk_transactions_are_decided_and_told() {
    let node = node().await;
    let (first, second) = (hold(&node, "first").await, hold(&node, "second").await);
    put(&node, &first, 0, &["a"]).await;
    put(&node, &second, 0, &["b"]).await;
    node.broker.core.disk.observe(DiskUsage { total: 100 << 30, free: 1 << 30, used: 0, reserved: 0 });
    node.broker.core.serving().unwrap().host.set_space(flotilla_raft::Space::Exhausted);
    assert_eq!(reason(node.produce(request(&first, 0, 1, &["c"])).await), Reason::DiskFull);
    for (holder, commit) in [(&first, true), (&second, false)] {
        let ended = node.broker.end_transaction(&context(), holder.clone(), commit).await.unwrap();
        assert_eq!(ended.1, holder.epoch.next());
    }
    let told = async {
        while !open(&node).is_empty() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), told).await.expect("the partition is told");
    assert_eq!(read(&node, 0, COMMITTED).await, (vec![0], 2));
    let again = hold(&node, "first").await;
    assert!(again.epoch > first.epoch, "an id is taken over with a full disk too");
    node.broker.core.disk.observe(DiskUsage { total: 100 << 30, free: 50 << 30, used: 0, reserved: 0 });
    node.broker.core.serving().unwrap().host.set_space(flotilla_raft::Space::Available);
    assert_eq!(put(&node, &again, 0, &["d"]).await, 2);
    end(&node, &again, true).await;
    assert_eq!(read(&node, 0, COMMITTED).await, (vec![0, 2], 3));
}

#[tokio::test(start_paused = true)]
async fn lag_ends_where_the_next_reader_would_wait() {
    let node = node().await;
    plain(&node, "x").await;
    let holder = hold(&node, "copier").await;
    put(&node, &holder, 0, &["a", "b"]).await;
    let holder = end(&node, &holder, false).await;
    put(&node, &holder, 0, &["open"]).await;
    let commit = async |offset| {
        let offsets = vec![offset_commit("orders", 0, offset)];
        let commit = CommitOffsets { group: group(), member: None, number: 0, transaction: None, offsets };
        assert_eq!(node.broker.commit_offsets(&context(), commit).await.unwrap(), []);
        let group = node.broker.get_group(&context(), group()).await.unwrap();
        (group.positions[0].end, group.positions[0].lag)
    };
    assert_eq!(commit(1).await, (Some(3), Some(2)), "aborted ones count until they are passed");
    assert_eq!(commit(3).await, (Some(3), Some(0)), "open ones do not count");
    assert_eq!(commit(4).await, (Some(3), Some(0)), "who reads everything may be ahead");
    end(&node, &holder, true).await;
    assert_eq!(commit(3).await, (Some(4), Some(1)));
}
