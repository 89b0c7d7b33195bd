//! A worker's `Receive` stream for one partition.

use super::worker::POLL_MS;
use super::*;
use flotilla_proto::v1::receive_request::{CreditLimit, Open, Request, TenantBreaker};
use flotilla_proto::v1::receive_response::Response;
use futures::channel::mpsc;

pub(super) struct Stream {
    requests: mpsc::UnboundedSender<v1::ReceiveRequest>,
    responses: tonic::Streaming<v1::ReceiveResponse>,
    received: Vec<Leased>,
    delivered: i64,
    cancelled: Vec<Bytes>,
    may_lose_leases: bool,
    has_credit: bool,
    pub has_ended: bool,
}

impl Stream {
    /// Returns once the leader has registered the stream.
    pub async fn open(
        cell: &Cell<'_>,
        member: &str,
        (partition, leader): (i32, NodeId),
        held: Vec<Bytes>,
    ) -> Result<Self, String> {
        let is_forwarded = cell.api == Api::Forwarded;
        let node = if is_forwarded { usize::from(leader == NodeId(1)) } else { leader.get() as usize - 1 };
        let channel = Endpoint::from_shared(format!("http://{}", cell.ports[node].0)).unwrap().connect_lazy();
        let pause = Some(prost_types::Duration { seconds: LEASE_MS / 1000, nanos: 0 });
        let open = Open {
            group_id: cell.name.clone(),
            member_id: member.to_owned(),
            partitions: vec![v1::TopicPartition { topic: cell.name.clone(), partition }],
            held,
            report_group: true,
            credit_limits: true,
            report_cancelled: true,
            tenant_breaker: Some(TenantBreaker { failures: BREAKER_FAILURES, pause, pause_max: pause }),
            ..Default::default()
        };
        let (requests, sent) = mpsc::unbounded();
        requests.unbounded_send(v1::ReceiveRequest { request: Some(Request::Open(open)) }).unwrap();
        let responses = QueueClient::new(channel)
            .receive(forwarding(sent, is_forwarded))
            .await
            .map_err(grpc_error)?
            .into_inner();
        let mut stream = Self {
            requests,
            responses,
            received: Vec::new(),
            delivered: 0,
            cancelled: Vec::new(),
            may_lose_leases: matches!(cell.event, Event::ExpiredLease | Event::RevokedLease),
            has_credit: false,
            has_ended: false,
        };
        stream.read().await?;
        Ok(stream)
    }

    pub async fn receive(&mut self) -> Result<Vec<Leased>, String> {
        if !std::mem::replace(&mut self.has_credit, true) {
            self.send(Request::CreditLimit(CreditLimit { records: self.delivered + 1 }));
        }
        tokio::time::timeout(Duration::from_millis(POLL_MS as u64), self.read()).await.unwrap_or(Ok(None))?;
        self.has_credit = self.received.is_empty();
        Ok(std::mem::take(&mut self.received))
    }

    pub async fn settle(&mut self, request: v1::SettleRequest) -> Result<v1::SettleResponse, String> {
        self.send(Request::Settle(request));
        loop {
            if let Some(response) = self.read().await? {
                return Ok(response);
            }
        }
    }

    pub async fn await_cancellation(&mut self, id: &Bytes) {
        while !self.cancelled.contains(id) {
            self.read().await.unwrap();
        }
    }

    /// If the stream has ended, the next read fails.
    fn send(&self, request: Request) {
        self.requests.unbounded_send(v1::ReceiveRequest { request: Some(request) }).ok();
    }

    async fn read(&mut self) -> Result<Option<v1::SettleResponse>, String> {
        let message = self.responses.message().await;
        self.has_ended = !matches!(message, Ok(Some(_)));
        match message.map_err(grpc_error)?.ok_or("the stream has ended")?.response.unwrap() {
            Response::Settled(response) => return Ok(Some(response)),
            Response::Deliveries(sent) => {
                self.delivered += sent.deliveries.len() as i64;
                self.received.extend(sent.deliveries.into_iter().map(Leased::from));
            }
            Response::LeaseLost(lost) => assert!(self.may_lose_leases, "{lost:?}"),
            Response::Cancelled(notice) => self.cancelled.extend(notice.delivery_ids),
            Response::Group(_) | Response::Idle(_) | Response::Empty(_) | Response::Breaker(_) => {}
        }
        Ok(None)
    }
}
