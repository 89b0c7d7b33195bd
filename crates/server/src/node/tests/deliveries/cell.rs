//! The topic and the group of one cell, and the requests of its producers and operators.

use super::*;
use flotilla_broker::admin::UpdateTopic;
use flotilla_broker::queue::{Backoff, Job, Policy, Setting, UpdateQueue};
use flotilla_broker::testing;
use flotilla_types::{GroupId, Offset, PartitionId, TopicName};
use prost::Message;
use std::cell::RefCell;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, Ordering};

/// A partition and an offset.
pub(super) type Position = (i32, i64);

pub(super) struct Cell<'a> {
    /// The first node, which receives every request that any node accepts.
    pub node: &'a Node,
    pub channel: Channel,
    /// The gRPC and the Kafka address of each node.
    pub ports: &'a [(SocketAddr, SocketAddr)],
    pub api: Api,
    pub event: Event,
    /// Of the topic and of the group.
    pub name: String,
    /// Reported if the cell times out.
    pub last_step: RefCell<String>,
    /// Each batch has its own producer, so that it can be retried.
    next_producer: AtomicI64,
}

/// A job whose key is also its tenant.
pub(super) fn job(key: &'static str) -> v1::Record {
    let headers = vec![v1::Header { key: "tenant".to_owned(), value: key.into() }];
    v1::Record { key: Some(key.into()), value: Some("job".into()), headers, ..Default::default() }
}

impl<'a> Cell<'a> {
    pub async fn create(
        node: &'a Node,
        ports: &'a [(SocketAddr, SocketAddr)],
        api: Api,
        event: Event,
    ) -> Self {
        let name = format!("{event:?}-{api:?}");
        let replicas = if event.is_replicated() { vec![LEADER, OTHER, NodeId(1)] } else { vec![LEADER] };
        let mut topic = testing::create(&name);
        topic.replication_factor = replicas.len() as u32;
        testing::create_on(&node.broker, topic, replicas).await;
        let (channel, next_producer) = (channel(node).await, AtomicI64::new(1_000_000));
        let cell =
            Self { node, channel, ports, api, event, name, last_step: RefCell::default(), next_producer };
        cell.create_group().await;
        cell
    }

    async fn create_group(&self) {
        let ranking = match self.event {
            Event::FailingTenant => Some(("fair_by", "header:tenant")),
            Event::UrgentJobs => Some(("priority_by", "header:priority")),
            _ => None,
        };
        let policy = Policy {
            lease_ms: if self.event == Event::ExpiredLease { 1_000 } else { LEASE_MS as u64 },
            max_deliveries: ATTEMPTS as u32,
            // Key order excludes a ranking by header, and adding partitions while a job is leased.
            order_by_key: ranking.is_none() && self.event != Event::AddedPartition,
            backoff: Backoff { initial_ms: 1, max_ms: 1, ..Backoff::default() },
            ..Policy::default()
        };
        let unique = (self.event == Event::DuplicateJobs).then_some(("unique", "true"));
        let settings = ranking.into_iter().chain(unique).chain([("dead_letters", "false")]);
        let changes = settings.map(|(name, value)| Setting::parse(name, Some(value)).unwrap()).collect();
        let update = UpdateQueue { group: self.group(), topics: vec![self.topic()], changes, policy };
        until("a group", async || {
            self.node.broker.update_queue_group(&administrator(), update.clone()).await
        })
        .await;
    }

    fn topic(&self) -> TopicName {
        TopicName::new(&self.name).unwrap()
    }

    fn group(&self) -> GroupId {
        GroupId::new(&self.name).unwrap()
    }

    /// The leader of each partition.
    pub fn leaders(&self) -> Result<Vec<NodeId>, String> {
        let routes = self.node.broker.routes();
        let partitions = routes.topics.get(&self.topic()).unwrap().partitions.iter();
        partitions
            .map(|placed| placed.leader.map(|(node, _)| node).ok_or_else(|| "no leader".to_owned()))
            .collect()
    }

    pub async fn transfer(&self, to: NodeId) {
        until("a leader transfer", async || {
            let (broker, topic) = (&self.node.broker, self.topic());
            broker.transfer_leadership(&administrator(), &topic, PartitionId(0), Some(to)).await.is_ok()
                && self.leaders() == Ok(vec![to])
        })
        .await;
    }

    pub async fn add_partition(&self) {
        let update = UpdateTopic {
            name: self.topic(),
            id: None,
            fields: vec!["partition_count".to_owned()],
            config: Default::default(),
            labels: Default::default(),
            partition_count: 2,
            replication_factor: 0,
            validate_only: false,
        };
        until("a new partition", async || {
            self.node.broker.update_topic_on(&administrator(), update.clone(), Some(&[vec![OTHER]])).await
        })
        .await;
        until("its leader", async || self.leaders() == Ok(vec![LEADER, OTHER])).await;
    }

    pub async fn send(&self, key: &'static str) -> Position {
        self.send_all(0, &[job(key)]).await[0]
    }

    #[expect(clippy::disallowed_methods, reason = "the nodes use the system clock")]
    pub async fn send_delayed(&self, key: &'static str, delay: Duration) -> Position {
        let due = (std::time::SystemTime::now() + delay).duration_since(std::time::UNIX_EPOCH).unwrap();
        self.send_all(0, &[v1::Record { deliver_at_ms: Some(due.as_millis() as i64), ..job(key) }]).await[0]
    }

    pub async fn send_all(&self, partition: i32, records: &[v1::Record]) -> Vec<Position> {
        let producer_id = self.next_producer.fetch_add(1, Ordering::Relaxed);
        self.produce(partition, records, &v1::TransactionContext { producer_id, ..Default::default() }).await
    }

    pub async fn send_in_transaction(&self, key: &'static str) -> (v1::TransactionContext, Position) {
        let request = v1::InitProducerRequest {
            transactional_id: Some(self.name.clone()),
            transaction_timeout: PROGRESS.try_into().ok(),
            ..Default::default()
        };
        let mut client = TransactionsClient::new(self.channel.clone());
        let producer =
            until("a producer", async || client.init_producer(request.clone()).await).await.into_inner();
        let transaction = v1::TransactionContext {
            transactional_id: self.name.clone(),
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
        };
        let position = self.produce(0, &[job(key)], &transaction).await[0];
        (transaction, position)
    }

    pub async fn commit(&self, transaction: v1::TransactionContext) {
        let request = v1::EndTransactionRequest { transaction: Some(transaction), commit: true };
        let mut client = TransactionsClient::new(self.channel.clone());
        until("a commit", async || client.end_transaction(request.clone()).await).await;
    }

    async fn produce(
        &self,
        partition: i32,
        records: &[v1::Record],
        producer: &v1::TransactionContext,
    ) -> Vec<Position> {
        let transactional_id = Some(producer.transactional_id.clone()).filter(|id| !id.is_empty());
        let stamp = ProducerStamp {
            id: ProducerId(producer.producer_id as u64),
            epoch: ProducerEpoch(producer.producer_epoch as u64),
            base_sequence: Sequence(0),
        };
        let header = BatchHeader {
            producer: Some(stamp),
            transactional: transactional_id.is_some(),
            ..BatchHeader::new(records.len() as u32)
        };
        let body =
            Bytes::from(testing::body(&records.iter().map(Message::encode_to_vec).collect::<Vec<_>>()));
        let batch = Batch { header: header.with_checksum(&body), body };
        let batch = Some(flotilla_proto::convert::records::batch_to_wire(&batch));
        let request = v1::ProduceRequest {
            topic: self.name.clone(),
            partition,
            batch,
            transactional_id,
            ..Default::default()
        };
        let first =
            until("stored jobs", async || self.note("produce", self.try_produce(request.clone()).await))
                .await;
        (first..).take(records.len()).map(|offset| (partition, offset)).collect()
    }

    async fn try_produce(&self, request: v1::ProduceRequest) -> Result<i64, String> {
        let requests = forwarding(tokio_stream::once(request), true);
        let responses = LogClient::new(self.channel.clone()).produce(requests).await.map_err(grpc_error)?;
        let response = responses.into_inner().message().await.map_err(grpc_error)?.ok_or("no response")?;
        item_error(response.error.as_ref())?;
        Ok(response.base_offset)
    }

    /// Returns the numbers of waiting and of leased jobs that it has cancelled.
    pub async fn cancel(&self, key: &'static str) -> (i64, i64) {
        let (group_id, topic) = (self.name.clone(), self.name.clone());
        let request = v1::CancelRequest { group_id, topic, key: Some(key.into()), ..Default::default() };
        let response = QueueClient::new(self.channel.clone()).cancel(request).await.unwrap().into_inner();
        assert!(response.covers_leased && response.next_page_token.is_empty(), "{response:?}");
        (response.cancelled, response.leased)
    }

    /// Cancels a leased job at once.
    pub async fn revoke(&self, (partition, offset): Position) {
        let (group_id, topic) = (self.name.clone(), self.name.clone());
        let positions = vec![v1::cancel_request::Position { partition, offset }];
        let request =
            v1::CancelRequest { group_id, topic, positions, revoke_leases: true, ..Default::default() };
        let response = QueueClient::new(self.channel.clone()).cancel(request).await.unwrap().into_inner();
        assert_eq!((response.cancelled, response.leased), (1, 0));
    }

    pub async fn get(&self, (partition, offset): Position) -> Job {
        let (group, topic) = (self.group(), self.topic());
        let position = (PartitionId(partition as u32), Offset(offset as u64));
        until("a job", async || self.node.broker.get_job(&administrator(), &group, &topic, position).await)
            .await
    }

    pub async fn state(&self, position: Position) -> JobState {
        self.get(position).await.state
    }

    pub fn note<T: std::fmt::Debug>(&self, step: &str, result: T) -> T {
        self.last_step.replace(format!("{step}: {result:?}"));
        result
    }
}
