//! The queue's gRPC side: streams that hand out by credit, and the calls about dead letters.

use super::{Queue, QueueFault, State, refusal};
use crate::mock::groups::status;
use crate::mock::services::Node;
use crate::mock::{Cluster, TOPIC};
use flotilla_proto::v1;
use flotilla_proto::v1::queue_server::Queue as Service;
use flotilla_proto::v1::receive_request::Request as Told;
use flotilla_proto::v1::receive_response::Response as Tells;
use flotilla_proto::v1::settle_request::Outcome;
use flotilla_types::{Failure, Reason};
use futures::stream::BoxStream;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

type Answer<T> = Result<Response<T>, Status>;
type Stream<T> = BoxStream<'static, Result<T, Status>>;
type Answers = mpsc::Sender<Result<v1::ReceiveResponse, Status>>;

/// One member's stream at one node.
struct Session {
    cluster: Arc<Cluster>,
    node: usize,
    partition: i32,
    number: usize,
    member: String,
    /// What the stream has last reported.
    is_breaker_open: bool,
    /// The number of records that the stream has delivered, and the number that it may.
    delivered: i64,
    limit: i64,
    /// Whether the last search had no credit.
    had_no_credit: bool,
    answers: Answers,
}

impl Session {
    async fn tell(&self, response: Tells) -> Result<(), Status> {
        let gone = |_| Status::cancelled("the client is gone");
        self.answers.send(Ok(v1::ReceiveResponse { response: Some(response) })).await.map_err(gone)
    }

    /// Hands out what there is credit for, as long as this node leads.
    async fn hand_out(&mut self) -> Result<(), Status> {
        let open = self.cluster.queue.lock().is_breaker_open;
        if std::mem::replace(&mut self.is_breaker_open, open) != open {
            self.tell(Tells::Breaker(v1::receive_response::Breaker { open, failures: 10, pause: None }))
                .await?;
        }
        let credit = if open { 0 } else { self.limit - self.delivered };
        let is_new_credit = std::mem::replace(&mut self.had_no_credit, credit <= 0) && credit > 0;
        let (deliveries, lost) = {
            let partitions = self.cluster.partitions.lock();
            let log = &partitions[self.partition as usize];
            if log.leader != Some(self.node) {
                return Err(status(&self.cluster.not_leader(log)));
            }
            let mut queue = self.cluster.queue.lock();
            if queue.is_replaced(self.number, &self.member, self.partition) {
                return Err(Status::cancelled("the member has opened another stream"));
            }
            let lost = queue.lost(&self.member);
            (queue.hand_out(self.partition, log, &self.member, credit), lost)
        };
        if !lost.is_empty() {
            self.tell(Tells::LeaseLost(v1::LeaseLost { delivery_ids: lost })).await?;
        }
        if !deliveries.is_empty() {
            self.delivered += deliveries.len() as i64;
            self.had_no_credit = self.delivered >= self.limit;
            self.tell(Tells::Deliveries(v1::Deliveries { deliveries })).await?;
        } else if is_new_credit {
            self.tell(Tells::Empty(v1::receive_response::Empty {})).await?;
        }
        Ok(())
    }

    async fn settle(&self, request: v1::SettleRequest) -> Result<(), Status> {
        let only_extends = request.settlements.iter().all(|one| one.outcome() == Outcome::Extend);
        let fault = if only_extends { None } else { self.cluster.queue.lock().faults.pop_front() };
        let mut refused = None;
        match &fault {
            Some(QueueFault::Break) => return Err(Status::unavailable("connection reset")),
            Some(QueueFault::Refuse(reason, action)) => {
                refused = Some(refusal(*reason, *action, "by script"));
            }
            _ => {}
        }
        let settled = settle(&mut self.cluster.queue.lock(), &request, refused.as_ref());
        match fault {
            Some(QueueFault::SettleAndBreak) => return Err(Status::unavailable("connection reset")),
            Some(QueueFault::Late(time)) => tokio::time::sleep(time).await,
            _ => {}
        }
        self.tell(Tells::Settled(settled)).await
    }
}

fn settle(queue: &mut Queue, request: &v1::SettleRequest, refused: Option<&v1::Error>) -> v1::SettleResponse {
    let result = |one: &v1::settle_request::Settlement| v1::SettleResult {
        cancel_requested: false,
        delivery_id: one.delivery_id.clone(),
        error: refused.cloned().or_else(|| queue.settle(one)),
    };
    v1::SettleResponse { results: request.settlements.iter().map(result).collect() }
}

async fn serve(
    cluster: Arc<Cluster>,
    node: usize,
    mut requests: Streaming<v1::ReceiveRequest>,
    answers: Answers,
) -> Result<(), Status> {
    let first = requests.message().await?.and_then(|first| first.request);
    let Some(Told::Open(open)) = first else { return Err(Status::invalid_argument("the first is no Open")) };
    if open.group_id == "consumers" {
        return Err(status(&Failure::new(Reason::GroupTypeMismatch, "group consumers is a consumer group")));
    }
    cluster.queue.lock().names.check_worker(&open)?;
    let (partition, member) = (open.partitions[0].partition, open.member_id.clone());
    let limit = open.credit.map_or(0, |credit| credit.records);
    let (number, state) = {
        let mut queue = cluster.queue.lock();
        let created = queue.group(&open.group_id).is_none();
        if created && open.require_group {
            return Err(status(&Failure::new(Reason::NotFound, "no such queue group")));
        }
        let custom_policy = queue.policies.get(&open.group_id).cloned();
        let state = open.report_group.then_some(v1::receive_response::GroupState {
            created,
            custom_policy,
            ..Default::default()
        });
        (queue.open(open), state)
    };
    let mut session = Session {
        cluster,
        node,
        partition,
        number,
        member,
        is_breaker_open: false,
        delivered: 0,
        limit,
        had_no_credit: true,
        answers,
    };
    if let Some(state) = state {
        session.tell(Tells::Group(state)).await?;
    }
    loop {
        session.hand_out().await?;
        let request = tokio::time::timeout(Duration::from_millis(2), requests.message()).await;
        match request {
            Err(_) => {} // nothing was said
            Ok(request) => match request?.and_then(|request| request.request) {
                Some(Told::CreditLimit(limit)) => session.limit = limit.records,
                Some(Told::Settle(request)) => session.settle(request).await?,
                Some(Told::Credit(_)) => return Err(Status::invalid_argument("credit instead of a limit")),
                Some(Told::Open(_)) => return Err(Status::invalid_argument("a second Open")),
                None => return Ok(()),
            },
        }
    }
}

#[async_trait::async_trait]
impl Service for Node {
    type ReceiveStream = Stream<v1::ReceiveResponse>;
    type ReplayDeadLettersStream = Stream<v1::DeadLetterProgress>;
    type PurgeDeadLettersStream = Stream<v1::DeadLetterProgress>;

    async fn receive(&self, request: Request<Streaming<v1::ReceiveRequest>>) -> Answer<Self::ReceiveStream> {
        self.cluster.hear("receive", &request);
        let (answers, stream) = mpsc::channel(64);
        let (cluster, node, requests) = (Arc::clone(&self.cluster), self.node, request.into_inner());
        tokio::spawn(async move {
            if let Err(status) = serve(cluster, node, requests, answers.clone()).await {
                let _ = answers.send(Err(status)).await;
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }

    async fn resolve_queue(
        &self,
        request: Request<v1::ResolveQueueRequest>,
    ) -> Answer<v1::ResolveQueueResponse> {
        self.cluster.hear("resolve_queue", &request);
        self.cluster.queue.lock().names.resolve(&request.get_ref().group_id).map(Response::new)
    }

    async fn wait_jobs(&self, request: Request<v1::WaitJobsRequest>) -> Answer<v1::WaitJobsResponse> {
        let jobs = super::waits::wait(&self.cluster, self.node, request.into_inner()).await?;
        Ok(Response::new(v1::WaitJobsResponse { jobs }))
    }

    async fn pull(&self, _: Request<v1::PullRequest>) -> Answer<v1::PullResponse> {
        Err(Status::unimplemented("not here"))
    }

    async fn settle(&self, request: Request<v1::SettleRequest>) -> Answer<v1::SettleResponse> {
        Ok(Response::new(settle(&mut self.cluster.queue.lock(), &request.into_inner(), None)))
    }

    async fn list_dead_letters(
        &self,
        request: Request<v1::ListDeadLettersRequest>,
    ) -> Answer<v1::ListDeadLettersResponse> {
        let request = request.into_inner();
        let mut found = chosen(&self.cluster.queue.lock(), &request.filter, &[]);
        let total_count = found.len() as i64;
        let from: i64 = request.page_token.parse().unwrap_or(0);
        found.retain(|letter| letter.stored_offset >= from);
        found.sort_by_key(|letter| letter.stored_offset);
        let next = found.get(request.page_size as usize).map(|letter| letter.stored_offset.to_string());
        found.truncate(request.page_size as usize);
        let next_page_token = next.unwrap_or_default();
        Ok(Response::new(v1::ListDeadLettersResponse { dead_letters: found, next_page_token, total_count }))
    }

    async fn replay_dead_letters(
        &self,
        request: Request<v1::ReplayDeadLettersRequest>,
    ) -> Answer<Self::ReplayDeadLettersStream> {
        let request = request.into_inner();
        let mut queue = self.cluster.queue.lock();
        let found = chosen(&queue, &request.filter, &request.stored_offsets);
        for letter in found.iter().filter(|_| !request.validate_only) {
            let entry = queue.entries.get_mut(&(letter.partition, letter.offset)).unwrap();
            (entry.state, entry.failures) = (State::Available, 0);
            queue.dead.retain(|kept| kept != letter);
        }
        Ok(Response::new(progress(found.len(), request.validate_only)))
    }

    async fn purge_dead_letters(
        &self,
        request: Request<v1::PurgeDeadLettersRequest>,
    ) -> Answer<Self::PurgeDeadLettersStream> {
        let request = request.into_inner();
        let mut queue = self.cluster.queue.lock();
        let found = chosen(&queue, &request.filter, &request.stored_offsets);
        queue.dead.retain(|kept| request.validate_only || !found.contains(kept));
        Ok(Response::new(progress(found.len(), request.validate_only)))
    }

    async fn get_job(&self, _: Request<v1::GetJobRequest>) -> Answer<v1::Job> {
        Err(Status::unimplemented("get_job"))
    }

    async fn retry_job(&self, _: Request<v1::RetryJobRequest>) -> Answer<v1::RetryJobResponse> {
        Err(Status::unimplemented("retry_job"))
    }

    /// Has two pages of one queue each.
    async fn list_queues(&self, request: Request<v1::ListQueuesRequest>) -> Answer<v1::ListQueuesResponse> {
        let (group_id, next) =
            if request.get_ref().page_token.is_empty() { ("a", "next") } else { ("b", "") };
        let queues = vec![v1::QueueOverview { group_id: group_id.to_owned(), ..Default::default() }];
        Ok(Response::new(v1::ListQueuesResponse { queues, next_page_token: next.to_owned() }))
    }

    async fn delete_queue(&self, _: Request<v1::DeleteQueueRequest>) -> Answer<v1::DeleteQueueResponse> {
        Err(Status::unimplemented("delete_queue"))
    }

    /// Each page scans at most two of 20 offsets. The jobs are at 0, 1, 10 and 11.
    async fn list_jobs(&self, request: Request<v1::ListJobsRequest>) -> Answer<v1::ListJobsResponse> {
        let request = request.into_inner();
        let from: i64 = request.page_token.parse().unwrap_or(0);
        let to = (from + i64::from(request.page_size.min(2))).min(20);
        let jobs = (from..to)
            .filter(|offset| offset % 10 < 2)
            .map(|offset| v1::Job { offset, ..Default::default() });
        let next_page_token = if to < 20 { to.to_string() } else { String::new() };
        Ok(Response::new(v1::ListJobsResponse { jobs: jobs.collect(), next_page_token }))
    }

    /// Has two equal pages.
    async fn reschedule(&self, request: Request<v1::RescheduleRequest>) -> Answer<v1::RescheduleResponse> {
        let next_page_token = if request.get_ref().page_token.is_empty() { "next" } else { "" }.to_owned();
        Ok(Response::new(v1::RescheduleResponse { rescheduled: 2, leased: 1, next_page_token }))
    }

    async fn cancel(&self, _: Request<v1::CancelRequest>) -> Answer<v1::CancelResponse> {
        Err(Status::unimplemented("cancel"))
    }

    async fn create_schedule(&self, _: Request<v1::CreateScheduleRequest>) -> Answer<v1::Schedule> {
        Err(Status::unimplemented("create_schedule"))
    }

    async fn list_schedules(
        &self,
        _: Request<v1::ListSchedulesRequest>,
    ) -> Answer<v1::ListSchedulesResponse> {
        Err(Status::unimplemented("list_schedules"))
    }

    async fn pause_schedule(&self, _: Request<v1::PauseScheduleRequest>) -> Answer<v1::Schedule> {
        Err(Status::unimplemented("pause_schedule"))
    }

    async fn run_schedule(&self, _: Request<v1::RunScheduleRequest>) -> Answer<v1::RunScheduleResponse> {
        Err(Status::unimplemented("run_schedule"))
    }

    async fn delete_schedule(
        &self,
        _: Request<v1::DeleteScheduleRequest>,
    ) -> Answer<v1::DeleteScheduleResponse> {
        Err(Status::unimplemented("delete_schedule"))
    }

    async fn stats(&self, request: Request<v1::StatsRequest>) -> Answer<v1::StatsResponse> {
        let asked = request.into_inner().topic;
        if !asked.is_empty() && asked != TOPIC {
            return Err(status(&Failure::new(Reason::NotFound, "no such topic")));
        }
        let (partitions, queue) = (self.cluster.partitions.lock(), self.cluster.queue.lock());
        let stats = partitions.iter().enumerate().map(|(number, log)| {
            let partition = number as i32;
            let entries = queue.entries.iter().filter(|((of, _), _)| *of == partition);
            let count =
                |is: fn(&State) -> bool| entries.clone().filter(|(_, entry)| is(&entry.state)).count() as i64;
            let over = count(|state| matches!(state, State::Settled | State::Dead));
            let acquired = count(|state| matches!(state, State::Acquired(_)));
            let available = log.next_offset as i64 - over - acquired;
            let oldest_age =
                (available + acquired > 0).then_some(prost_types::Duration { seconds: 90, nanos: 0 });
            let error = log
                .leader
                .is_none()
                .then(|| flotilla_proto::convert::errors::to_wire(&self.cluster.not_leader(log)));
            v1::stats_response::PartitionStats {
                topic: TOPIC.to_owned(),
                partition,
                error,
                available,
                acquired,
                oldest_age,
                ..Default::default()
            }
        });
        Ok(Response::new(v1::StatsResponse { partitions: stats.collect() }))
    }
}

/// Dead letters by cause (`cause=REJECTED`) or by place.
fn chosen(queue: &Queue, filter: &str, offsets: &[i64]) -> Vec<v1::DeadLetter> {
    let is_chosen = |letter: &&v1::DeadLetter| {
        let cause = letter.cause().as_str_name().trim_start_matches("CAUSE_");
        let by_cause = filter.strip_prefix("cause=").is_none_or(|wanted| wanted == cause);
        by_cause && (offsets.is_empty() || offsets.contains(&letter.stored_offset))
    };
    queue.dead.iter().filter(is_chosen).cloned().collect()
}

fn progress(matched: usize, only_counted: bool) -> Stream<v1::DeadLetterProgress> {
    let matched = matched as i64;
    let done = if only_counted { 0 } else { matched };
    let begins = v1::DeadLetterProgress { matched, ..Default::default() };
    let ends = v1::DeadLetterProgress { matched, done, finished: true, ..Default::default() };
    Box::pin(futures::stream::iter([Ok(begins), Ok(ends)]))
}
