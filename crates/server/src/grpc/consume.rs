//! `Log.Consume`: a loop of fetches that the client controls with credit.
//!
//! A batch may overdraw the credit, because one that is larger than the client's window would otherwise block the stream
//! forever. There is no group fencing, because a partition's leader does not know a group's members. The group fields of
//! `Open` remain so that generated code compiles, and a request that sets them is rejected.

mod subscription;

use crate::grpc::requests::Messages;
use crate::grpc::status::STOPPING;
use crate::grpc::{Api, filter};
use crate::shutdown::Phase;
use flotilla_broker::Context;
use flotilla_broker::fetch::{self, FetchedPartition};
use flotilla_proto::convert::Invalid;
use flotilla_proto::v1;
use flotilla_proto::v1::consume_request::Request;
use flotilla_types::error::Describe;
use futures::StreamExt;
use futures::stream::BoxStream;
use std::sync::Arc;
use subscription::{KEEPALIVE_INTERVAL, Step, Subscription};
use tokio::task::JoinSet;
use tonic::Status;

/// Serves a client until it cancels the call, or has half-closed and can receive no more records.
pub(super) fn serve(
    api: Api,
    context: Context,
    requests: Messages<v1::ConsumeRequest>,
) -> BoxStream<'static, Result<v1::ConsumeResponse, Status>> {
    // Fetches do not wait on a draining node or after their deadline, so the loop must see neither.
    let closing = api.stream_end(&context, Phase::Draining);
    let context = Context { deadline: None, ..context };
    let stream = Stream { api, context, requests, closing, has_half_closed: false, task: JoinSet::new() };
    let responses = futures::stream::try_unfold((stream, None), |(mut stream, subscription)| async move {
        let mut subscription = match subscription {
            Some(subscription) => subscription,
            None => stream.open().await?,
        };
        let response = stream.next(&mut subscription).await?;
        Ok(response.map(|response| (response, (stream, Some(subscription)))))
    });
    responses.boxed()
}

struct Stream {
    api: Api,
    context: Context,
    requests: Messages<v1::ConsumeRequest>,
    closing: crate::grpc::StreamEnd,
    has_half_closed: bool,
    /// The current step. It has its own task, because it may hold a slot of the read pool, and the stream is not polled
    /// while the client does not read.
    task: JoinSet<Result<Vec<FetchedPartition>, fetch::Error>>,
}

impl Stream {
    async fn open(&mut self) -> Result<Subscription, Status> {
        let first = tokio::select! {
            reason = &mut self.closing => return Err(Status::unavailable(reason)),
            first = self.requests.message() => first?,
        };
        let Some(Request::Open(mut open)) = first.and_then(|first| first.request) else {
            return self.checked(Err(Invalid::new("open", "is missing in the first message")));
        };
        let filter = self.checked(filter::from_wire(open.filter.take()))?;
        self.checked(Subscription::new(open, filter))
    }

    async fn next(&mut self, subscription: &mut Subscription) -> Result<Option<v1::ConsumeResponse>, Status> {
        loop {
            if let Some(response) = subscription.take_response() {
                return Ok(Some(response));
            }
            let step = subscription.step();
            if step == Step::Idle && self.has_half_closed {
                return Ok(None);
            }
            if self.task.is_empty() {
                self.start(step, subscription.request());
            }
            tokio::select! {
                reason = &mut self.closing => return Err(Status::unavailable(reason)),
                Some(result) = self.task.join_next() => {
                    subscription.complete(self.checked(result.map_err(|_| Status::unavailable(STOPPING))?)?);
                }
                // Validation enforces the limit on partitions, so it completes before another seek can add more.
                message = self.requests.message(), if !self.has_half_closed && step != Step::Validate => {
                    match message? {
                        Some(message) => self.checked(subscription.apply(message))?,
                        None => self.has_half_closed = true,
                    }
                    if subscription.step() != step {
                        self.task = JoinSet::new();
                    }
                }
            }
        }
    }

    fn start(&mut self, step: Step, request: fetch::Request) {
        let (broker, context) = (Arc::clone(&self.api.broker), self.context.clone());
        self.task.spawn(async move {
            match step {
                Step::Fetch => return Ok(broker.fetch(&context, request).await?.partitions),
                Step::Idle => tokio::time::sleep(KEEPALIVE_INTERVAL).await,
                Step::Validate => {}
            }
            broker.validate_fetch(&context, request).await
        });
    }

    fn checked<T>(&self, result: Result<T, impl Describe>) -> Result<T, Status> {
        self.api.calls.checked("Consume", &self.context, result)
    }
}
