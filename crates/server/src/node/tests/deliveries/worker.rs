//! A worker that uses one of the APIs. It requests one job at a time, and follows a new leader only when it has a request.

use super::share::Session;
use super::stream::Stream;
use super::*;
use crate::node::tests::sqs::{delivery_id, sqs};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};

/// The longest wait of one request for jobs.
pub(super) const POLL_MS: i32 = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Api {
    Stream,
    Forwarded,
    Pull,
    Http,
    Sqs,
    Share,
}

impl Api {
    pub const ALL: [Self; 6] =
        [Self::Stream, Self::Forwarded, Self::Pull, Self::Http, Self::Sqs, Self::Share];
}

#[derive(Clone, Debug)]
pub(super) struct Leased {
    pub position: Position,
    pub attempt: i32,
    /// Empty for a share consumer.
    pub id: Bytes,
}

impl From<v1::Delivery> for Leased {
    fn from(delivery: v1::Delivery) -> Self {
        Self {
            position: (delivery.partition, delivery.offset),
            attempt: delivery.delivery_count,
            id: delivery.delivery_id,
        }
    }
}

pub(super) struct Worker<'a> {
    cell: &'a Cell<'a>,
    member: &'static str,
    /// By partition, with the leader for which each was opened.
    streams: BTreeMap<i32, (NodeId, Stream)>,
    sessions: BTreeMap<i32, (NodeId, Session)>,
    /// The delivery IDs of the unsettled jobs, including those in `received`.
    held: BTreeMap<Position, Bytes>,
    received: VecDeque<Leased>,
}

impl<'a> Worker<'a> {
    pub fn new(cell: &'a Cell<'a>, member: &'static str) -> Self {
        Self {
            cell,
            member,
            streams: BTreeMap::new(),
            sessions: BTreeMap::new(),
            held: BTreeMap::new(),
            received: VecDeque::new(),
        }
    }

    /// Requests jobs from every partition while none is available.
    pub async fn connect(&mut self) {
        let cell = self.cell;
        until("a connection", async || cell.note("connect", self.poll().await)).await;
        assert!(self.received.is_empty(), "{:?}", self.received);
    }

    pub async fn next(&mut self) -> Leased {
        let (cell, step) =
            (self.cell, format!("a poll of {}, which holds {:?}", self.member, self.held.keys()));
        until("a job", async || -> Result<Leased, String> {
            if self.received.is_empty() {
                cell.note(&step, self.poll().await)?;
            }
            self.received.pop_front().ok_or_else(|| "none is available".to_owned())
        })
        .await
    }

    pub async fn expect(&mut self, position: Position, attempt: i32) {
        let next = self.next().await;
        assert_eq!((next.position, next.attempt), (position, attempt), "the next job of {}", self.member);
    }

    /// Expects the first attempt of a job, and acknowledges it.
    pub async fn process(&mut self, position: Position) {
        self.expect(position, 1).await;
        self.acknowledge(position).await;
    }

    pub async fn acknowledge(&mut self, position: Position) {
        let cell = self.cell;
        until("an acknowledgement", async || {
            match cell.note("acknowledge", self.settle(position, Outcome::Ack).await) {
                // An election may lose the response.
                Err(error)
                    if !cell.event.is_replicated() || cell.state(position).await == JobState::Running =>
                {
                    Err(error)
                }
                _ => Ok(()),
            }
        })
        .await;
        self.held.remove(&position);
        assert_eq!(cell.state(position).await, JobState::Finished);
    }

    pub async fn fail(&mut self, position: Position) {
        self.settle(position, Outcome::Retry).await.unwrap();
        self.held.remove(&position);
    }

    async fn poll(&mut self) -> Result<(), String> {
        let is_per_partition = !matches!(self.cell.api, Api::Pull | Api::Http | Api::Sqs);
        let partitions = if is_per_partition { self.cell.leaders()?.len() as i32 } else { 1 };
        for partition in 0..partitions {
            let jobs = match self.cell.api {
                Api::Stream | Api::Forwarded => self.stream(partition).await?.receive().await,
                Api::Share => self.session(partition).await?.fetch().await,
                Api::Pull => self.pull().await,
                Api::Http => self.pull_http().await,
                Api::Sqs => self.receive_message().await,
            }?;
            self.held.extend(jobs.iter().map(|job| (job.position, job.id.clone())));
            self.received.extend(jobs);
        }
        Ok(())
    }

    async fn pull(&self) -> Result<Vec<Leased>, String> {
        let (group_id, topic) = (self.cell.name.clone(), self.cell.name.clone());
        let request =
            v1::PullRequest { group_id, topic, max_records: 1, max_wait_ms: POLL_MS, ..Default::default() };
        let response = QueueClient::new(self.cell.channel.clone()).pull(request).await.map_err(grpc_error)?;
        Ok(response.into_inner().deliveries.into_iter().map(Leased::from).collect())
    }

    async fn pull_http(&self) -> Result<Vec<Leased>, String> {
        let page = self
            .post("pull", json!({"topic": self.cell.name, "limit": 1, "wait": format!("{POLL_MS}ms")}))
            .await?;
        let parse = |delivery: &Value| {
            let number = |field: &str| delivery[field].as_i64().unwrap();
            Leased {
                position: (number("partition") as i32, number("offset")),
                attempt: number("delivery_count") as i32,
                id: BASE64_STANDARD.decode(delivery["delivery_id"].as_str().unwrap()).unwrap().into(),
            }
        };
        Ok(page["deliveries"].as_array().unwrap().iter().map(parse).collect())
    }

    async fn receive_message(&self) -> Result<Vec<Leased>, String> {
        let request = json!({"QueueUrl": self.cell.name, "AttributeNames": ["All"]});
        let response = sqs(self.cell.node, "ReceiveMessage", &request, &[]).await?;
        let parse = |message: &Value| {
            let id = message["MessageId"].as_str().unwrap();
            Leased {
                position: (
                    i32::from_str_radix(&id[9..13], 16).unwrap(),
                    i64::from_str_radix(&id[24..], 16).unwrap(),
                ),
                attempt: message["Attributes"]["ApproximateReceiveCount"].as_str().unwrap().parse().unwrap(),
                id: delivery_id(message),
            }
        };
        Ok(response["Messages"].as_array().into_iter().flatten().map(parse).collect())
    }

    async fn post(&self, call: &str, body: Value) -> Result<Value, String> {
        http(self.cell.node, &format!("POST /v1/queues/{}/{call} {body}", self.cell.name), &[]).await
    }

    /// Whether an extension reports a cancellation. A stream must also get a notice.
    pub async fn is_cancelled(&mut self, position: Position) -> bool {
        let is_reported = self.settle(position, Outcome::Extend).await.unwrap();
        if let Some((_, stream)) = self.streams.get_mut(&position.0) {
            stream.await_cancellation(&self.held[&position]).await;
        }
        is_reported
    }

    /// Returns whether the result reports a cancellation.
    pub async fn settle(&mut self, position: Position, outcome: Outcome) -> Result<bool, String> {
        let id = self.held[&position].clone();
        let settlement = v1::settle_request::Settlement {
            delivery_id: id.clone(),
            outcome: outcome.into(),
            ..Default::default()
        };
        let request = v1::SettleRequest { group_id: self.cell.name.clone(), settlements: vec![settlement] };
        let response = match self.cell.api {
            Api::Stream | Api::Forwarded => self.stream(position.0).await?.settle(request).await?,
            Api::Pull => QueueClient::new(self.cell.channel.clone())
                .settle(request)
                .await
                .map_err(grpc_error)?
                .into_inner(),
            Api::Share => {
                return self.session(position.0).await?.settle(position.1, outcome).await.map(|()| false);
            }
            Api::Sqs => {
                let action =
                    if outcome == Outcome::Ack { "DeleteMessage" } else { "ChangeMessageVisibility" };
                let handle = BASE64_URL_SAFE_NO_PAD.encode(&id);
                let request =
                    json!({"QueueUrl": self.cell.name, "ReceiptHandle": handle, "VisibilityTimeout": 0});
                return sqs(self.cell.node, action, &request, &[]).await.map(|_| false);
            }
            Api::Http => {
                let outcome = outcome.as_str_name().trim_start_matches("OUTCOME_").to_lowercase();
                let settlement = json!({"delivery_id": BASE64_STANDARD.encode(&id), "outcome": outcome});
                let response = self.post("settle", json!({"settlements": [settlement]})).await?;
                let is_cancelled = response["results"][0]["cancel_requested"] == true;
                return if response["failed"] == 0 { Ok(is_cancelled) } else { Err(response.to_string()) };
            }
        };
        item_error(response.results[0].error.as_ref()).map(|()| response.results[0].cancel_requested)
    }

    async fn stream(&mut self, partition: i32) -> Result<&mut Stream, String> {
        let leader = self.cell.leaders()?[partition as usize];
        if self.streams.get(&partition).is_none_or(|(node, stream)| *node != leader || stream.has_ended) {
            let held =
                self.held.range((partition, 0)..(partition + 1, 0)).map(|(_, id)| id.clone()).collect();
            let stream = Stream::open(self.cell, self.member, (partition, leader), held).await?;
            self.streams.insert(partition, (leader, stream));
        }
        Ok(&mut self.streams.get_mut(&partition).unwrap().1)
    }

    async fn session(&mut self, partition: i32) -> Result<&mut Session, String> {
        let leader = self.cell.leaders()?[partition as usize];
        if self.sessions.get(&partition).is_none_or(|(node, _)| *node != leader) {
            if let Some((_, previous)) = self.sessions.remove(&partition) {
                previous.close().await;
            }
            let session = Session::open(self.cell, self.member, (partition, leader)).await?;
            self.sessions.insert(partition, (leader, session));
        }
        Ok(&mut self.sessions.get_mut(&partition).unwrap().1)
    }
}
