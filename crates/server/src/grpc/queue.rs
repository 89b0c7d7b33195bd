//! `flotilla.v1.Queue`: records for the workers of queue groups, their settlements, dead letters and schedules.

pub(super) mod groups;
mod jobs;
mod names;
pub(super) mod overview;
mod receive;
pub(super) mod schedules;
mod waits;
pub(super) mod wire;

use super::transport::frames;
use crate::grpc::call::Changes;
use crate::grpc::requests::Messages;
use crate::grpc::{Api, size};
use crate::shutdown::Phase;
use flotilla_broker::queue::{Error, LetterPage, LetterRun, Outcome, Settlement, check_settlement_count};
use flotilla_broker::schedules::ScheduleChange;
use flotilla_broker::{Context, Pulled, admin};
use flotilla_proto::convert::{Invalid, errors};
use flotilla_proto::v1;
use flotilla_proto::v1::queue_server::Queue;
use flotilla_proto::v1::settle_request::Settlement as WireSettlement;
use flotilla_types::GroupId;
use flotilla_types::error::Describe;
use futures::StreamExt;
use futures::stream::BoxStream;
use std::collections::BTreeSet;
use std::time::Duration;
use tonic::{Request, Response, Status, Streaming};

type ProgressStream = BoxStream<'static, Result<v1::DeadLetterProgress, Status>>;

#[flotilla_macros::service]
impl Queue for Api {
    async fn resolve_queue(
        &self,
        request: Request<v1::ResolveQueueRequest>,
    ) -> Result<Response<v1::ResolveQueueResponse>, Status> {
        let (context, group) =
            self.calls.accept("ResolveQueue", request, |of| wire::group_id(&of.group_id))?;
        let work =
            async { self.broker.resolve_queue(&context, &group, true).await.map(wire::resolved_to_wire) };
        self.calls.unary("ResolveQueue", &context, Changes::Nothing, work).await
    }

    async fn wait_jobs(
        &self,
        request: Request<v1::WaitJobsRequest>,
    ) -> Result<Response<v1::WaitJobsResponse>, Status> {
        waits::serve(self, request).await
    }

    type ReceiveStream = BoxStream<'static, Result<v1::ReceiveResponse, Status>>;

    async fn receive(
        &self,
        request: Request<Streaming<v1::ReceiveRequest>>,
    ) -> Result<Response<Self::ReceiveStream>, Status> {
        let context = self.calls.stream_context(&request);
        Ok(frames::streaming(
            self.broker.read_memory(),
            receive::serve(self.clone(), context, Messages::of(&request)),
        ))
    }

    async fn pull(&self, request: Request<v1::PullRequest>) -> Result<Response<v1::PullResponse>, Status> {
        let wait = Duration::from_millis(request.get_ref().max_wait_ms.max(0) as u64);
        // A long poll may take as long as it says, on top of what any call may take.
        let context = self.calls.context_with(&request, wait);
        let canary = request.get_ref().canary;
        let pull = self.calls.checked("Pull", &context, wire::pull(request.into_inner()))?;
        let work = async {
            let Pulled { deliveries, warnings } = self.broker.pull_queue(&context, pull).await?;
            let deliveries = deliveries.into_iter().map(wire::delivery_to_wire).collect();
            Ok::<_, Error>(v1::PullResponse { deliveries, canary, warnings })
        };
        let response = self.calls.unary("Pull", &context, Changes::State, work).await?;
        Ok(frames::unary(self.broker.read_memory(), response))
    }

    async fn settle(
        &self,
        request: Request<v1::SettleRequest>,
    ) -> Result<Response<v1::SettleResponse>, Status> {
        let (context, (group, settlements)) = self
            .calls
            .accept("Settle", request, |wire| Ok((wire::group_id(&wire.group_id)?, wire.settlements)))?;
        let work = self.settle_each(&context, &group, settlements);
        self.calls.unary("Settle", &context, Changes::State, work).await
    }

    async fn list_dead_letters(
        &self,
        request: Request<v1::ListDeadLettersRequest>,
    ) -> Result<Response<v1::ListDeadLettersResponse>, Status> {
        let (context, (group, topic, list)) =
            self.accept_with_topic("ListDeadLetters", request, wire::list).await?;
        let work = async {
            let page = self.broker.list_dead_letters(&context, &group, &topic, list).await?;
            let LetterPage { letters, next, total, .. } = page;
            Ok::<_, Error>(v1::ListDeadLettersResponse {
                dead_letters: letters.into_iter().map(wire::letter_to_wire).collect(),
                next_page_token: next.map(|offset| offset.to_string()).unwrap_or_default(),
                total_count: total as i64,
            })
        };
        let response = self
            .calls
            .unary("ListDeadLetters", &context, Changes::Nothing, work)
            .await
            .map(size::fit_response)?;
        Ok(frames::unary(self.broker.read_memory(), response))
    }

    type ReplayDeadLettersStream = ProgressStream;

    async fn replay_dead_letters(
        &self,
        request: Request<v1::ReplayDeadLettersRequest>,
    ) -> Result<Response<ProgressStream>, Status> {
        const CALL: &str = "ReplayDeadLetters";
        let context = self.calls.stream_context(&request);
        let request = self.with_topic(CALL, &context, request.into_inner()).await?;
        let replay = self.calls.checked(CALL, &context, wire::replay(request))?;
        let wire::Replay { selection, to, rate, validate_only } = replay;
        let run = self.broker.replay_dead_letters(&context, selection, to, rate, validate_only).await;
        self.tell_progress(CALL, context, run)
    }

    type PurgeDeadLettersStream = ProgressStream;

    async fn purge_dead_letters(
        &self,
        request: Request<v1::PurgeDeadLettersRequest>,
    ) -> Result<Response<ProgressStream>, Status> {
        const CALL: &str = "PurgeDeadLetters";
        let context = self.calls.stream_context(&request);
        let request = self.with_topic(CALL, &context, request.into_inner()).await?;
        let purge = self.calls.checked(CALL, &context, wire::purge(request))?;
        let (selection, validate_only) = purge;
        let run = self.broker.purge_dead_letters(&context, selection, validate_only).await;
        self.tell_progress(CALL, context, run)
    }

    async fn stats(&self, request: Request<v1::StatsRequest>) -> Result<Response<v1::StatsResponse>, Status> {
        let (context, (group, topic)) = self.calls.accept("Stats", request, |wire| wire::stats(&wire))?;
        let work = async {
            let partitions = self.broker.queue_stats(&context, &group, topic.as_ref()).await?;
            let partitions = partitions.into_iter().map(wire::stats_to_wire).collect();
            Ok::<_, Error>(v1::StatsResponse { partitions })
        };
        self.calls.unary("Stats", &context, Changes::Nothing, work).await
    }

    async fn get_job(&self, request: Request<v1::GetJobRequest>) -> Result<Response<v1::Job>, Status> {
        let (context, (group, topic, position)) =
            self.accept_with_topic("GetJob", request, |wire| jobs::get(&wire)).await?;
        let work = async {
            self.broker
                .get_job(&context, &group, &topic, position)
                .await
                .map(|job| jobs::to_wire(&topic, job))
        };
        self.calls.unary("GetJob", &context, Changes::Nothing, work).await
    }

    async fn list_jobs(
        &self,
        request: Request<v1::ListJobsRequest>,
    ) -> Result<Response<v1::ListJobsResponse>, Status> {
        let (context, (group, topic, list)) = self.accept_with_topic("ListJobs", request, jobs::list).await?;
        let work = async {
            let page = self.broker.list_jobs(&context, &group, &topic, &list).await?;
            let jobs = page.jobs.into_iter().map(|job| jobs::to_wire(&topic, job)).collect();
            Ok::<_, Error>(v1::ListJobsResponse { jobs, next_page_token: page.next_page_token })
        };
        self.calls.unary("ListJobs", &context, Changes::Nothing, work).await
    }

    async fn retry_job(
        &self,
        request: Request<v1::RetryJobRequest>,
    ) -> Result<Response<v1::RetryJobResponse>, Status> {
        let (context, (group, topic, position)) = self
            .accept_with_topic("RetryJob", request, |wire| {
                let v1::RetryJobRequest { group_id, topic, partition, offset } = wire;
                jobs::get(&v1::GetJobRequest { group_id, topic, partition, offset })
            })
            .await?;
        let work = async {
            let state = self.broker.retry_job(&context, &group, &topic, position).await?;
            Ok::<_, Error>(v1::RetryJobResponse { previous_state: state as i32 })
        };
        self.calls.unary("RetryJob", &context, Changes::State, work).await
    }

    async fn list_queues(
        &self,
        request: Request<v1::ListQueuesRequest>,
    ) -> Result<Response<v1::ListQueuesResponse>, Status> {
        let (context, list) = self.calls.accept("ListQueues", request, |wire| overview::list(&wire))?;
        let work = async { self.broker.list_queues(&context, list).await.map(overview::page_to_wire) };
        self.calls.unary("ListQueues", &context, Changes::Nothing, work).await
    }

    async fn delete_queue(
        &self,
        request: Request<v1::DeleteQueueRequest>,
    ) -> Result<Response<v1::DeleteQueueResponse>, Status> {
        let (context, (group, force, validate_only)) =
            self.calls.accept("DeleteQueue", request, |request| {
                Ok((wire::group_id(&request.group_id)?, request.force, request.validate_only))
            })?;
        let work = async {
            self.broker
                .delete_queue(&context, &group, force, validate_only)
                .await
                .map(overview::deleted_to_wire)
        };
        self.calls.unary("DeleteQueue", &context, Changes::State, work).await
    }

    async fn reschedule(
        &self,
        request: Request<v1::RescheduleRequest>,
    ) -> Result<Response<v1::RescheduleResponse>, Status> {
        let (context, (selection, due)) =
            self.accept_with_topic("Reschedule", request, jobs::reschedule).await?;
        let work = async {
            self.broker.reschedule_jobs(&context, &selection, due).await.map(jobs::rescheduled_to_wire)
        };
        self.calls.unary("Reschedule", &context, Changes::State, work).await
    }

    async fn cancel(
        &self,
        request: Request<v1::CancelRequest>,
    ) -> Result<Response<v1::CancelResponse>, Status> {
        let (context, cancel) = self.accept_with_topic("Cancel", request, jobs::cancel).await?;
        let work = async { self.broker.cancel_records(&context, &cancel).await.map(jobs::cancelled_to_wire) };
        self.calls.unary("Cancel", &context, Changes::State, work).await
    }

    async fn create_schedule(
        &self,
        request: Request<v1::CreateScheduleRequest>,
    ) -> Result<Response<v1::Schedule>, Status> {
        let (context, schedules::Creation { spec, validate_only, replace }) =
            self.calls.accept("CreateSchedule", request, schedules::creation)?;
        let work = async {
            let declared = if replace {
                self.broker.replace_schedule(&context, &spec, validate_only).await
            } else {
                self.broker.create_schedule(&context, &spec, validate_only).await
            };
            declared.map(schedules::to_wire)
        };
        self.calls.unary("CreateSchedule", &context, Changes::State, work).await
    }

    async fn list_schedules(
        &self,
        request: Request<v1::ListSchedulesRequest>,
    ) -> Result<Response<v1::ListSchedulesResponse>, Status> {
        let (context, (topic, after)) = self.calls.accept("ListSchedules", request, schedules::listing)?;
        let work = async {
            let found =
                self.broker.list_schedules(&context, schedules::selection(topic.as_ref(), &after)).await?;
            Ok::<_, admin::Error>(schedules::page(found))
        };
        self.calls.unary("ListSchedules", &context, Changes::Nothing, work).await
    }

    async fn pause_schedule(
        &self,
        request: Request<v1::PauseScheduleRequest>,
    ) -> Result<Response<v1::Schedule>, Status> {
        let (context, wire) = self.calls.accept("PauseSchedule", request, Ok::<_, Invalid>)?;
        let change = if wire.paused { ScheduleChange::Pause } else { ScheduleChange::Resume };
        let work =
            async { self.broker.change_schedule(&context, &wire.name, change).await.map(schedules::to_wire) };
        self.calls.unary("PauseSchedule", &context, Changes::State, work).await
    }

    async fn run_schedule(
        &self,
        request: Request<v1::RunScheduleRequest>,
    ) -> Result<Response<v1::RunScheduleResponse>, Status> {
        let (context, wire) = self.calls.accept("RunSchedule", request, Ok::<_, Invalid>)?;
        let work = async {
            let sent = self.broker.run_schedule(&context, &wire.name).await?;
            let (partition, offset) = (sent.partition.get() as i32, sent.offset.get() as i64);
            Ok::<_, admin::Error>(v1::RunScheduleResponse { partition, offset })
        };
        self.calls.unary("RunSchedule", &context, Changes::State, work).await
    }

    async fn delete_schedule(
        &self,
        request: Request<v1::DeleteScheduleRequest>,
    ) -> Result<Response<v1::DeleteScheduleResponse>, Status> {
        let (context, wire) = self.calls.accept("DeleteSchedule", request, Ok::<_, Invalid>)?;
        let work = async {
            self.broker.change_schedule(&context, &wire.name, ScheduleChange::Delete).await?;
            Ok::<_, admin::Error>(v1::DeleteScheduleResponse {})
        };
        self.calls.unary("DeleteSchedule", &context, Changes::State, work).await
    }
}

impl Api {
    /// Settles records; a settlement that cannot be read is refused by itself.
    async fn settle_each(
        &self,
        context: &Context,
        group: &GroupId,
        settlements: Vec<WireSettlement>,
    ) -> Result<v1::SettleResponse, Error> {
        // Invalid settlements count too, because each gets a result.
        check_settlement_count(settlements.len())?;
        let ids: Vec<_> = settlements.iter().map(|settlement| settlement.delivery_id.clone()).collect();
        let read: Vec<_> = settlements.into_iter().map(wire::settlement).collect();
        let sound: Vec<Settlement> = read.iter().filter_map(|read| read.clone().ok()).collect();
        let extensions: Vec<_> = sound.iter().filter(|of| of.outcome == Outcome::Extend).cloned().collect();
        let mut answers = self.broker.settle(context, group, sound).await?.into_iter();
        let mut cancelled = BTreeSet::new();
        if !extensions.is_empty() {
            cancelled = self.broker.find_cancelled(context, group, &extensions).await.unwrap_or_default();
        }
        let result = |(delivery_id, read): (_, Result<Settlement, Invalid>)| {
            let failure = match read {
                Ok(_) => answers.next().flatten(),
                Err(invalid) => Some(invalid.describe()),
            };
            if let Some(failure) = &failure {
                self.calls.count("Settle", failure);
            }
            let cancel_requested = failure.is_none() && cancelled.contains(&delivery_id);
            v1::SettleResult { delivery_id, cancel_requested, error: failure.as_ref().map(errors::to_wire) }
        };
        Ok(size::fit(v1::SettleResponse { results: ids.into_iter().zip(read).map(result).collect() }))
    }

    /// Goes on with a run for as long as the caller listens.
    fn tell_progress(
        &self,
        call: &'static str,
        context: Context,
        run: Result<LetterRun, Error>,
    ) -> Result<Response<ProgressStream>, Status> {
        let run = run.map_err(|error| self.calls.refuse(call, &context, &error.describe()))?;
        let (api, closing) = (self.clone(), self.stream_end(&context, Phase::Closing));
        let told = futures::stream::try_unfold((run, closing), move |(mut run, mut closing)| {
            let (api, context) = (api.clone(), context.clone());
            async move {
                let progress = tokio::select! {
                    biased;
                    why = &mut closing => return Err(Status::unavailable(why)),
                    progress = run.next() => progress,
                };
                let progress = progress.transpose();
                let progress =
                    progress.map_err(|error| api.calls.refuse(call, &context, &error.describe()))?;
                Ok(progress.map(|progress| (wire::progress_to_wire(progress, &run), (run, closing))))
            }
        });
        Ok(Response::new(told.boxed()))
    }
}
