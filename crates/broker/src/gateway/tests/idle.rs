//! The traffic between nodes that an idle consumer causes does not depend on the number of its partitions.

use super::*;
use crate::context::Context;
use crate::queue::{Open, Pull, Room, Side, StreamOptions};
use crate::testing::fetch_request;
use futures::StreamExt;
use futures::future::join_all;
use tokio::time::sleep;

const POLL: Duration = Duration::from_millis(500);
/// Long enough to join a group, and for the shards to quiesce afterwards.
const WARM_UP: Duration = Duration::from_secs(6);
const MEASURED: Duration = Duration::from_secs(6);

/// The client libraries use `Fetch`, and HTTP uses `Read` and `Pull`. `Subscribe` is a member of a consumer group.
#[derive(Clone, Copy, Debug)]
enum Consumer {
    Fetch,
    ForwardedFetch,
    Kafka,
    Read,
    Subscribe,
    Pull,
    WorkerStream,
}

impl Consumer {
    const ALL: [Self; 7] = [
        Self::Fetch,
        Self::ForwardedFetch,
        Self::Kafka,
        Self::Read,
        Self::Subscribe,
        Self::Pull,
        Self::WorkerStream,
    ];

    /// Sends one long poll to a node, or opens a stream there and waits for a record.
    async fn poll(self, broker: &Arc<Broker>, partitions: u32) {
        let (topic, group) = (orders(), GroupId::new(&format!("{self:?}")).unwrap());
        let context = Context { forwarding: matches!(self, Self::ForwardedFetch), ..context() };
        let is_local =
            |number| broker.gateway.leader_of(&(orders(), PartitionId(number))).unwrap() == broker.node();
        let numbers: Vec<_> =
            (0..partitions).filter(|number| context.forwarding || is_local(*number)).collect();
        assert!(!numbers.is_empty(), "each node leads a partition");
        let mut request =
            fetch_request(&numbers.iter().map(|number| (&topic, *number, 0)).collect::<Vec<_>>());
        request.max_wait = POLL;
        match self {
            Self::Fetch | Self::ForwardedFetch => {
                let results = broker.fetch(&context, request).await.unwrap().partitions;
                assert!(results.iter().all(|result| result.is_idle()), "{results:?}");
            }
            Self::Kafka => {
                let results = broker.fetch_kafka(&context, request).await;
                assert!(results.iter().all(|result| result.is_idle()), "{results:?}");
            }
            Self::Read => {
                assert!(read(broker, Read { max_wait: POLL, ..after("") }).await.unwrap().is_at_end);
            }
            Self::Subscribe => {
                let request = Subscribe { group, ..subscribe::request() };
                let acks = futures::stream::pending().boxed();
                let mut updates = Arc::clone(broker).subscribe(&context, request, acks).await.unwrap();
                while updates.recv().await.unwrap().unwrap().records.is_empty() {}
            }
            Self::Pull => {
                let pull =
                    Pull { group, topic, max_records: 1, max_wait: POLL, lease: None, side: Side::Stable };
                assert!(broker.pull(&context, pull).await.unwrap().is_empty());
            }
            Self::WorkerStream => {
                let partitions = numbers.iter().map(|number| (orders(), PartitionId(*number))).collect();
                let options = StreamOptions::default();
                let open = Open { group, member: None, partitions, held: Vec::new(), filter: None, options };
                let stream = broker.open_worker_stream(&context, open).await.unwrap();
                broker
                    .next_worker_event(&context, &stream, Room { records: 1, bytes: 1 << 20 })
                    .await
                    .unwrap();
            }
        }
    }

    async fn run(self, broker: &Arc<Broker>, partitions: u32) {
        loop {
            self.poll(broker, partitions).await;
        }
    }
}

const COUNTERS: [&str; 3] = ["frames", "read barriers", "forwarded requests"];

fn counters(cluster: &Cluster) -> [u64; 3] {
    let barriers = cluster.brokers().map(|of| of.core.serving().unwrap().host.metrics().read_barriers.get());
    [cluster.frames(), barriers.sum(), cluster.brokers().map(|of| of.metrics().forwarded.get()).sum()]
}

/// The growth of the counters with each consumer.
async fn measure(partitions: u32) -> Vec<[u64; 3]> {
    let mut cluster = Cluster::start_quiescing(3, |_| {}).await;
    add_topic(
        &cluster,
        CreateTopic { partition_count: partitions, replication_factor: 3, ..create("orders") },
    )
    .await;
    let mut rows = Vec::new();
    for consumer in Consumer::ALL {
        // The members of a group would have other leaders in each cluster.
        let nodes = if matches!(consumer, Consumer::Subscribe) { 1 } else { 3 };
        let growth = async {
            sleep(WARM_UP).await;
            let before = counters(&cluster);
            sleep(MEASURED).await;
            let after = counters(&cluster);
            std::array::from_fn(|index| after[index] - before[index])
        };
        tokio::select! {
            row = growth => rows.push(row),
            _ = join_all(cluster.brokers().take(nodes).map(|broker| consumer.run(broker, partitions))) => unreachable!(),
        }
    }
    for node in cluster.ids() {
        cluster.kill(node);
    }
    rows
}

#[tokio::test(start_paused = true)]
async fn idle_partitions_cause_no_traffic_between_nodes() {
    const ADDED: u32 = 30;
    let (few, many) = (measure(6).await, measure(6 + ADDED).await);
    let mut growing = Vec::new();
    for ((consumer, few), many) in Consumer::ALL.into_iter().zip(few).zip(many) {
        for ((name, few), many) in COUNTERS.into_iter().zip(few).zip(many) {
            // The margin is for the phases of timers.
            if many >= few + u64::from(ADDED) / 2 {
                growing.push(format!("{consumer:?}: {many} {name} instead of {few}"));
            }
        }
    }
    assert!(growing.is_empty(), "{growing:#?}");
}
