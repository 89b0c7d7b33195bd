//! Fills in the default topic of a queue, for the requests that omit their topic.

use super::wire::group_id;
use crate::grpc::Api;
use flotilla_broker::Context;
use flotilla_proto::convert::Invalid;
use flotilla_proto::v1;
use tonic::{Request, Status};

/// A request about one topic of a queue.
pub(super) trait OfTopic: Send {
    /// Its fields `group_id` and `topic`.
    fn names(&mut self) -> (&str, &mut String);
}

macro_rules! of_topic {
    ($($request:ident),+) => {$(
        impl OfTopic for v1::$request {
            fn names(&mut self) -> (&str, &mut String) {
                (self.group_id.as_str(), &mut self.topic)
            }
        }
    )+};
}

of_topic!(GetJobRequest, ListJobsRequest, RetryJobRequest, RescheduleRequest, CancelRequest);
of_topic!(ListDeadLettersRequest, ReplayDeadLettersRequest, PurgeDeadLettersRequest);

impl Api {
    /// Like `Calls::accept`, but `parse` gets a request with a topic.
    pub(super) async fn accept_with_topic<W: OfTopic, T>(
        &self,
        call: &'static str,
        request: Request<W>,
        parse: fn(W) -> Result<T, Invalid>,
    ) -> Result<(Context, T), Status> {
        let context = self.calls.context(&request);
        let request = self.with_topic(call, &context, request.into_inner()).await?;
        let parsed = self.calls.checked(call, &context, parse(request))?;
        Ok((context, parsed))
    }

    pub(super) async fn with_topic<W: OfTopic>(
        &self,
        call: &'static str,
        context: &Context,
        mut request: W,
    ) -> Result<W, Status> {
        let (group, topic) = request.names();
        if topic.is_empty() {
            let group = self.calls.checked(call, context, group_id(group))?;
            let found = self.broker.queue_topic(context, &group, None).await;
            *topic = self.calls.checked(call, context, found)?.into();
        }
        Ok(request)
    }
}
