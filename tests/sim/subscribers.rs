//! `Subscribe` clients that reconnect with work in flight, and send its acknowledgements on their next stream. No commit may
//! pass a record that no client has processed, and in the end all records are committed.

use crate::audit::scan;
use crate::calls::{Caller, context};
use crate::cluster::Cluster;
use flotilla_broker::fetch::Isolation;
use flotilla_broker::gateway::{ReadLimits, Subscribe, Subscribed};
use flotilla_broker::groups::FetchOffsets;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, GroupId, MemberId, PartitionId, TopicName};
use futures::StreamExt;
use futures::channel::mpsc;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// A partition and an offset.
type Position = (u32, u64);
type Processed = Mutex<BTreeSet<Position>>;
type Stream = (mpsc::UnboundedSender<Result<Vec<u64>, Failure>>, Subscribed);

fn group() -> GroupId {
    GroupId::new("subscribers").expect("a name")
}

/// Ends when the producers have stopped and the group has committed all their records.
pub async fn run(cluster: Arc<Cluster>, topic: TopicName, stopped: watch::Receiver<bool>) {
    let processed = Processed::default();
    let clients =
        (0..2).map(|number| subscribe(Caller::new(&cluster, 350 + number), &topic, &processed, &stopped));
    tokio::select! {
        biased;
        () = check_commits(Caller::new(&cluster, 360), &topic, &processed, &stopped) => {}
        _ = futures::future::join_all(clients) => {}
    }
}

async fn subscribe(
    caller: Caller,
    topic: &TopicName,
    processed: &Processed,
    stopped: &watch::Receiver<bool>,
) {
    let mut handlers = FuturesUnordered::<BoxFuture<'static, (u64, Position)>>::new();
    let mut lingering: Option<Stream> = None;
    loop {
        caller.pause(Duration::from_millis(200)).await;
        let Some((broker, life)) = caller.cluster.net.broker(caller.any()) else { continue };
        let request = Subscribe {
            group: group(),
            topics: vec![topic.clone()],
            member: MemberId::new(&format!("subscriber-{}", caller.process)).ok(),
            client_id: String::new(),
            start_at_end: false,
            filter: None,
            max_unacknowledged: 50 * caller.below(3) as usize,
            ack_timeout: Some(Duration::from_secs(10)),
            limits: ReadLimits::default(),
        };
        let (acks, sent) = mpsc::unbounded();
        let Ok(mut updates) = broker.subscribe(&context(), request, sent.boxed()).await else { continue };
        caller
            .cluster
            .trace
            .sometimes("a subscriber reconnected with work in flight", u64::from(!handlers.is_empty()));
        let mut reconnect = std::pin::pin!(caller.pause(Duration::from_secs(4)));
        loop {
            let is_stopped = *stopped.borrow();
            tokio::select! {
                biased;
                () = life.ended() => break,
                () = &mut reconnect, if !is_stopped => break,
                Some((id, position)) = handlers.next() => {
                    processed.lock().insert(position);
                    acks.unbounded_send(Ok(vec![id])).ok();
                }
                update = updates.recv() => {
                    let Some(Ok(update)) = update else { break };
                    let time = Duration::from_millis(if is_stopped { 10 } else { caller.below(2500) });
                    for (id, _, record) in update.records {
                        let (work, position) = (sleep(time + caller.one_way()), (record.partition.get(), record.offset.get()));
                        handlers.push(Box::pin(futures::FutureExt::map(work, move |()| (id, position))));
                    }
                }
            }
        }
        // Behind a proxy, the previous stream may stay open.
        drop(std::mem::replace(&mut lingering, (caller.below(2) == 0).then_some((acks, updates))));
    }
}

async fn check_commits(
    caller: Caller,
    topic: &TopicName,
    processed: &Processed,
    stopped: &watch::Receiver<bool>,
) {
    let (mut checked, mut finished) = (BTreeMap::<u32, u64>::new(), 0);
    while finished < caller.cluster.params.partitions {
        sleep(Duration::from_millis(200)).await;
        let request = FetchOffsets {
            group: group(),
            partitions: Vec::new(),
            member_epoch: None,
            require_stable: false,
        };
        let fetched = caller.ask_any(|broker| async move {
            broker.fetch_offsets(&context(), request).await.map_err(|error| error.describe())
        });
        for commit in fetched.await.into_iter().flat_map(|fetched| fetched.offsets) {
            let (partition, committed) = (commit.partition as u32, commit.offset as u64);
            let mut new = checked.insert(partition, committed).unwrap_or(0)..committed;
            if let Some(offset) = new.find(|offset| !processed.lock().contains(&(partition, *offset))) {
                caller.cluster.find(format!("subscribers: the commit of {committed} in partition {partition} passed offset {offset}, which was not processed"));
            }
        }
        let is_stopped = *stopped.borrow();
        if is_stopped
            && let Ok((_, end, _)) =
                scan(&caller, topic, PartitionId(finished), Isolation::ReadCommitted).await
        {
            finished += u32::from(checked.get(&finished).copied().unwrap_or(0) == end);
        }
    }
}
