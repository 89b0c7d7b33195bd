//! Kafka producers: one epoch for many transactions, delayed requests, takeovers and leader changes.

use super::{State, end, group, hold, id, reason, request, send, topic, until_seen};
use crate::Broker;
use crate::admin::CreateTopic;
use crate::context::Context;
use crate::groups::classic::{self, Identity};
use crate::groups::{Heartbeat, Subscription};
use crate::produce::{KafkaRequest, KafkaSession};
use crate::testing::{Cluster, context, create, group_heartbeat, offset_commit};
use crate::transactions::Holder;
use crate::transactions::kafka::Error;
use crate::transactions::lead::look;
use flotilla_types::error::Describe;
use flotilla_types::record::kafka::testing;
use flotilla_types::{NodeId, Offset, PartitionId, Principal, Reason};
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT_MS: i32 = 300_000;

async fn start(nodes: u32) -> Cluster {
    let cluster = Cluster::start(nodes, |config| config.groups.coordinators = 1).await;
    let orders = CreateTopic { partition_count: 3, replication_factor: nodes, ..create("orders") };
    cluster.broker(NodeId(1)).create_topic(&context(), orders).await.unwrap();
    for partition in 0..3 {
        until_seen(&cluster, partition, 0, 0).await;
    }
    cluster
}

/// A producer with one connection to its coordinator.
struct Client {
    broker: Arc<Broker>,
    context: Context,
    session: KafkaSession,
    holder: Holder,
}

impl Client {
    fn new(broker: &Arc<Broker>, holder: &Holder) -> Self {
        Self {
            broker: broker.clone(),
            context: context(),
            session: KafkaSession::default(),
            holder: holder.clone(),
        }
    }

    async fn start(cluster: &Cluster, timeout_ms: i32) -> Self {
        let broker = cluster.broker(cluster.transaction_coordinator(&id("t")).await);
        let (producer, epoch) =
            broker.init_kafka_transactional(&context(), &id("t"), timeout_ms, None).await.unwrap();
        Self::new(broker, &Holder { id: id("t"), producer, epoch })
    }

    fn reconnect(&self) -> Self {
        Self::new(&self.broker, &self.holder)
    }

    async fn bump(&self) -> Result<Self, Error> {
        let claim = Some((self.holder.producer, self.holder.epoch));
        let (producer, epoch) =
            self.broker.init_kafka_transactional(&self.context, &id("t"), TIMEOUT_MS, claim).await?;
        Ok(Self::new(&self.broker, &Holder { id: id("t"), producer, epoch }))
    }

    async fn add(&self, partitions: &[i32]) -> Result<(), Error> {
        let partitions: Vec<_> = partitions.iter().map(|index| ("orders".to_owned(), *index)).collect();
        self.broker.add_kafka_partitions(&self.context, &self.session, &self.holder, &partitions).await
    }

    async fn add_group(&self) -> Result<(), Error> {
        self.broker.add_kafka_group(&self.context, &self.session, &self.holder, &group()).await
    }

    async fn commit_offset(&self, offset: i64) -> Result<(), Error> {
        self.commit_offset_as("", -1, offset).await
    }

    async fn commit_offset_as(&self, member: &str, generation: i32, offset: i64) -> Result<(), Error> {
        let Self { broker, context, session, holder } = self;
        let identity = Identity { member: member.to_owned(), instance: None, generation };
        let offsets = vec![offset_commit("orders", 0, offset)];
        let mut results = broker
            .commit_kafka_transaction_offsets(context, session, holder, &group(), identity, offsets)
            .await?;
        Ok(results.remove(0)?)
    }

    async fn stable_offset(&self) -> Result<Option<i64>, classic::Error> {
        let partitions = Some(vec![("orders".to_owned(), 0)]);
        let mut fetched = self.broker.fetch_kafka_offsets(&self.context, &group(), partitions, true).await?;
        Ok(fetched.remove(0).result?.map(|commit| commit.offset))
    }

    async fn end(&self, commit: bool) -> Result<(), Error> {
        self.broker.end_kafka_transaction(&self.context, &self.session, &self.holder, commit).await
    }

    /// Sends one record to the partition's leader, and returns its offset.
    async fn send(&self, cluster: &Cluster, partition: u32, sequence: i32) -> Result<u64, Reason> {
        let stamp = (self.holder.producer.get() as i64, self.holder.epoch.to_kafka(), sequence);
        let batch = KafkaRequest {
            waits_for_all: true,
            topic: topic(),
            partition: PartitionId(partition),
            records: testing::transactional(&testing::batch(&["v"], 1, Some(stamp))),
            timeout: Duration::ZERO,
            client_id: None,
            transactional_id: Some(id("t")),
        };
        for _ in 0..1000 {
            for broker in cluster.brokers() {
                let permit = broker.admit(batch.records.len(), Duration::ZERO).await.unwrap();
                let pending = broker.produce_kafka(&self.context, &self.session, batch.clone(), permit).await;
                match pending.await.map_err(|error| error.describe().reason) {
                    Err(Reason::NotLeader | Reason::LeaderNotAvailable | Reason::CoordinatorLoading) => {}
                    result => return result.map(|appended| appended.base_offset.get()),
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        panic!("partition {partition} has no leader");
    }

    /// The errors of all requests that add to a transaction or commit it.
    async fn rejections(&self, cluster: &Cluster) -> [Reason; 5] {
        [
            reason(self.add(&[0]).await),
            reason(self.add_group().await),
            self.send(cluster, 0, 1).await.unwrap_err(),
            reason(self.commit_offset(1).await),
            reason(self.end(true).await),
        ]
    }
}

#[tokio::test(start_paused = true)]
async fn one_epoch_commits_and_aborts_records_and_offsets() {
    let cluster = start(1).await;
    let client = Client::start(&cluster, TIMEOUT_MS).await;
    for (sequence, commit, records, offset) in [(0, true, 1, 0), (1, false, 1, 0), (2, true, 2, 2)] {
        assert_eq!(client.send(&cluster, 0, sequence).await, Err(Reason::InvalidTxnState));
        // Partition 1 gets no batch.
        client.add(&[0, 1]).await.unwrap();
        assert_eq!(client.send(&cluster, 2, 0).await, Err(Reason::InvalidTxnState));
        assert_eq!(reason(client.commit_offset(9).await), Reason::InvalidTxnState);
        client.add_group().await.unwrap();
        assert_eq!(reason(client.commit_offset(-1).await), Reason::InvalidArgument);
        client.commit_offset(i64::from(sequence)).await.unwrap();
        assert_eq!(client.stable_offset().await, Err(classic::Error::UnstableOffsetCommit));
        assert_eq!(client.send(&cluster, 0, sequence).await, Ok(sequence as u64));
        let producers =
            client.broker.describe_kafka_producers(&context(), &topic(), PartitionId(0)).await.unwrap();
        let shown = (producers[0].epoch, producers[0].last_sequence, producers[0].transaction_start);
        assert_eq!(shown, (0, Some(sequence), Some(Offset(sequence as u64))));
        client.end(commit).await.unwrap();
        client.end(commit).await.unwrap();
        assert_eq!(reason(client.end(!commit).await), Reason::InvalidTxnState);
        // This waits for the markers.
        client.add(&[1]).await.unwrap();
        until_seen(&cluster, 0, records, sequence as u64 + 1).await;
        assert_eq!(client.stable_offset().await, Ok(Some(offset)));
    }
    let Err(Error::Partitions(failures)) = client.add(&[0, 3]).await else { panic!("partition 3 was added") };
    assert_eq!((failures[0].is_some(), failures[1].is_some()), (false, true));
    let found = client.broker.describe_kafka_transaction(&context(), &id("t")).await.unwrap();
    assert_eq!((found.state, &found.partitions), (State::Ongoing, &vec![(topic(), PartitionId(1))]));
    assert!(found.abort_fences);
    let listed = crate::transactions::Transaction { abort_fences: false, ..found };
    assert_eq!(client.broker.list_kafka_transactions(&context()).await, Ok(vec![listed]));
}

#[tokio::test(start_paused = true)]
async fn an_abort_by_the_coordinator_requires_a_new_epoch() {
    for (timeout_ms, cause) in
        [(2000, Reason::TransactionTimedOut), (TIMEOUT_MS, Reason::TransactionAbortable)]
    {
        let cluster = start(1).await;
        let client = Client::start(&cluster, timeout_ms).await;
        client.add(&[0]).await.unwrap();
        client.send(&cluster, 0, 0).await.unwrap();
        if cause == Reason::TransactionAbortable {
            client.broker.abort_transaction(&context(), id("t"), None).await.unwrap();
        }
        until_seen(&cluster, 0, 0, 1).await;
        client.end(false).await.unwrap();
        assert_eq!(client.rejections(&cluster).await, [cause; 5]);
        let next = client.bump().await.unwrap();
        next.add(&[0]).await.unwrap();
        assert_eq!(next.send(&cluster, 0, 0).await, Ok(1));
        next.end(true).await.unwrap();
        until_seen(&cluster, 0, 1, 2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn producers_of_both_apis_fence_each_other() {
    let cluster = start(1).await;
    let first = Client::start(&cluster, TIMEOUT_MS).await;
    first.add(&[0]).await.unwrap();
    first.send(&cluster, 0, 0).await.unwrap();
    let second = hold(&cluster, NodeId(1), "t").await;
    send(&cluster, request(&second, 0, 0, &["v"])).await.unwrap();
    assert_eq!(first.rejections(&cluster).await, [Reason::ProducerFenced; 5]);
    let third = Client::start(&cluster, TIMEOUT_MS).await;
    assert_eq!(reason(end(&cluster, NodeId(1), &second, true).await), Reason::ProducerFenced);
    third.add(&[0]).await.unwrap();
    third.send(&cluster, 0, 0).await.unwrap();
    third.end(true).await.unwrap();
    until_seen(&cluster, 0, 1, 3).await;
}

#[tokio::test(start_paused = true)]
async fn requests_on_an_abandoned_connection_do_not_affect_the_next_transaction() {
    let cluster = start(1).await;
    let old = Client::start(&cluster, TIMEOUT_MS).await;
    old.add_group().await.unwrap();
    let new = old.reconnect();
    new.commit_offset(1).await.unwrap();
    new.end(true).await.unwrap();
    assert_eq!(old.add(&[0]).await, Err(Error::StaleConnection));
    new.add_group().await.unwrap();
    for result in
        [old.add_group().await, old.commit_offset(1).await, old.end(true).await, old.end(false).await]
    {
        assert_eq!(result, Err(Error::StaleConnection));
    }
    new.commit_offset(2).await.unwrap();
    new.end(true).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_connection_from_before_the_term_can_send_the_first_offsets_in_any_transaction() {
    let session = KafkaSession::default();
    let cluster = start(1).await;
    let client = Client { session, ..Client::start(&cluster, TIMEOUT_MS).await };
    client.add(&[0]).await.unwrap();
    client.end(true).await.unwrap();
    for offset in 0..2 {
        client.add_group().await.unwrap();
        assert_eq!(client.commit_offset(offset).await, Ok(()));
        client.end(true).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn delayed_copies_of_offsets_that_an_earlier_leadership_accepted_are_rejected() {
    let cluster = start(1).await;
    let first = Client::start(&cluster, TIMEOUT_MS).await;
    let (second, third) = (first.reconnect(), first.reconnect());
    third.add_group().await.unwrap();
    third.commit_offset(1).await.unwrap();
    first.broker.transactions.local.end(first.broker.routes().coordinators[0].shard);
    assert_eq!(first.commit_offset(1).await, Err(Error::StaleConnection));
    let current = first.reconnect();
    current.end(false).await.unwrap();
    current.add_group().await.unwrap();
    assert_eq!(second.commit_offset(1).await, Err(Error::StaleConnection));
    assert_eq!(current.stable_offset().await, Ok(None));
    assert_eq!(current.commit_offset(2).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_group_with_grpc_members_accepts_only_offsets_without_a_member() {
    let cluster = start(1).await;
    let client = Client::start(&cluster, TIMEOUT_MS).await;
    let subscription = Some(Subscription { topics: vec![topic()], ..Subscription::default() });
    let join = Heartbeat { subscription, ..group_heartbeat(group(), "m", 0) };
    let epoch = client.broker.heartbeat(&context(), join).await.unwrap().member_epoch;
    client.add_group().await.unwrap();
    client.commit_offset(1).await.unwrap();
    let rejected = client.commit_offset_as("m", epoch as i32, 2).await;
    assert_eq!(rejected, Err(Error::Group(classic::MembershipError::UnknownMemberId.into())));
    assert_eq!(client.stable_offset().await, Err(classic::Error::UnstableOffsetCommit));
    client.end(true).await.unwrap();
    // This waits for the markers.
    client.add(&[0]).await.unwrap();
    assert_eq!(client.stable_offset().await, Ok(Some(1)));
}

#[tokio::test(start_paused = true)]
async fn a_transaction_continues_on_new_leaders() {
    let mut cluster = start(3).await;
    let client = Client::start(&cluster, TIMEOUT_MS).await;
    for sequence in 0..2 {
        client.end(false).await.unwrap();
        client.add(&[0, 1, 2]).await.unwrap();
        for partition in 0..3 {
            client.send(&cluster, partition, sequence).await.unwrap();
        }
    }
    let leader = cluster.transaction_coordinator(&id("t")).await;
    cluster.kill(leader);
    for partition in 0..3 {
        assert_eq!(client.send(&cluster, partition, 1).await, Ok(1));
        assert_eq!(client.send(&cluster, partition, 2).await, Ok(2));
    }
    let broker = cluster.broker(cluster.transaction_coordinator(&id("t")).await).clone();
    let delayed = Client { broker, ..client };
    assert_eq!(delayed.end(false).await, Err(Error::StaleConnection));
    delayed.reconnect().end(true).await.unwrap();
    for partition in 0..3 {
        until_seen(&cluster, partition, 2, 3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn requests_require_a_valid_timeout_and_a_permission() {
    let cluster = start(1).await;
    let mut client = Client::start(&cluster, 1).await;
    for timeout_ms in [-1, 0, 900_001] {
        let result = client.broker.init_kafka_transactional(&context(), &id("t"), timeout_ms, None).await;
        assert_eq!(reason(result), Reason::InvalidArgument);
    }
    client.broker.core.freshen().await.unwrap();
    client.context.principal = Principal::Named("stranger".into());
    assert_eq!(client.broker.list_kafka_transactions(&client.context).await, Ok(Vec::new()));

    let expected = Reason::PermissionDenied;
    let Client { broker, context, .. } = &client;
    assert_eq!(client.rejections(&cluster).await, [expected; 5]);
    assert_eq!(reason(client.bump().await.map(|next| next.holder)), expected);
    assert_eq!(reason(broker.describe_kafka_transaction(context, &id("t")).await), expected);
    let producers = broker.describe_kafka_producers(context, &topic(), PartitionId(0)).await;
    assert_eq!(producers.unwrap_err().reason, expected);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_request_shares_an_entry_with_the_completion_of_the_previous_transaction() {
    for (next, state) in [
        ("nothing", State::CompleteCommit),
        ("a partition", State::Ongoing),
        ("a group", State::Ongoing),
        ("a new epoch", State::Empty),
        ("a takeover through gRPC", State::Empty),
        ("a stale connection", State::CompleteCommit),
        ("a request that is cancelled", State::CompleteCommit),
    ] {
        let cluster = start(3).await;
        let stale = Client::start(&cluster, TIMEOUT_MS).await;
        let client = stale.reconnect();
        client.add(&[0, 1, 2]).await.unwrap();
        client.send(&cluster, 0, 0).await.unwrap();
        for node in cluster.ids() {
            // The markers take longer than the next request.
            cluster.delay_requests(node, Duration::from_millis(100));
        }
        client.end(true).await.unwrap();
        let transactions = &client.broker.transactions;
        let coordinator = transactions.transaction_coordinator(&id("t")).unwrap();
        let applied = || coordinator.progress().applied.unwrap().index.get();
        let decided = applied();
        match next {
            "a partition" => client.add(&[0]).await.unwrap(),
            "a group" => client.add_group().await.unwrap(),
            "a new epoch" => drop(client.bump().await.unwrap()),
            "a takeover through gRPC" => drop(hold(&cluster, client.broker.node(), "t").await),
            "a stale connection" => assert!(matches!(stale.add(&[0]).await, Err(Error::StaleConnection))),
            "a request that is cancelled" => {
                tokio::time::timeout(Duration::from_millis(1), client.add(&[0])).await.unwrap_err();
            }
            _ => {}
        }
        let current = || look(&coordinator, |all| all.get(&id("t")).unwrap().state()).unwrap();
        cluster.until(next, |_| current() == state && transactions.local.waiters.is_empty()).await;
        until_seen(&cluster, 0, 1, 1).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(applied() - decided, 1, "{next}");
    }
}
