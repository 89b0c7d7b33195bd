//! The HTTP API for records and queues, below `/v1`. Records have the JSON form of the CLI.

mod decoded;
mod depth;
mod error;
mod jobs;
mod json;
mod parameters;
mod queues;
mod records;

pub(super) use error::to_response;
pub(super) use parameters::WAIT_MAX;

use super::body::SizeLimit;
use super::error::{Code, Error};
use super::long_polls::LongPolls;
use super::route::Route;
use bytes::Bytes;
use flotilla_broker::{Broker, Context};
use flotilla_types::{Offset, PartitionId};
use http::request::Parts;
use json::parse;
use parameters::Parameters;

/// The largest record fits even if all of its bytes are escaped.
pub(super) const BODY: SizeLimit = SizeLimit {
    max_bytes: flotilla_export::json::ENCODED_MAX_BYTES,
    remedy: "send fewer records in each request",
};
pub(crate) const OPENAPI: &str = include_str!("api/openapi.json");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    OpenApi,
    Send,
    Read,
    SendJobs,
    Pull,
    Settle,
    ListJobs,
    GetJob,
    Wait,
    Cancel,
    Reschedule,
    Depth,
}

pub(crate) const ROUTES: &[(&str, Call)] = &[
    ("GET /v1/openapi.json", Call::OpenApi),
    ("POST /v1/topics/{topic}/records", Call::Send),
    ("GET /v1/topics/{topic}/records", Call::Read),
    ("POST /v1/queues/{group}/jobs", Call::SendJobs),
    ("POST /v1/queues/{group}/pull", Call::Pull),
    ("POST /v1/queues/{group}/settle", Call::Settle),
    ("GET /v1/queues/{group}/jobs", Call::ListJobs),
    ("GET /v1/queues/{group}/jobs/{topic}/{partition}/{offset}", Call::GetJob),
    ("GET /v1/queues/{group}/jobs/{partition}/{offset}", Call::GetJob),
    ("POST /v1/queues/{group}/wait", Call::Wait),
    ("POST /v1/queues/{group}/cancel", Call::Cancel),
    ("POST /v1/queues/{group}/reschedule", Call::Reschedule),
    ("GET /v1/queues/{group}/depth", Call::Depth),
];

impl Call {
    /// The query parameters of a call.
    const fn query_parameters(self) -> &'static [&'static str] {
        match self {
            Self::Send => &["raw"],
            Self::SendJobs => &["topic", "raw"],
            Self::Read => {
                &["from", "cursor", "limit", "wait", "partition", "filter", "max_bytes", "skip_deleted"]
            }
            Self::ListJobs => {
                &["topic", "key", "key_encoding", "message_id", "filter", "state", "limit", "page_token"]
            }
            Self::Depth => &["topic"],
            Self::OpenApi
            | Self::Pull
            | Self::Settle
            | Self::GetJob
            | Self::Wait
            | Self::Cancel
            | Self::Reschedule => &[],
        }
    }

    pub(super) const fn is_long_poll(self) -> bool {
        matches!(self, Self::Read | Self::Pull | Self::Wait)
    }
}

pub(super) fn matches(head: &Parts) -> bool {
    head.uri.path().split('/').nth(1) == Some("v1")
}

pub(super) fn find(head: &Parts, is_enabled: bool) -> Result<Route<Call>, Error> {
    if !is_enabled {
        return Err(Error::new(
            Code::NotFound,
            "the HTTP API is disabled on this node; set listen.api = true",
        ));
    }
    Route::find(ROUTES, &head.method, head.uri.path(), |_| "GET /v1/openapi.json lists the paths")
}

/// Returns a JSON document. The `Content-Type` of the request is ignored, because `curl -d` sends that of a form.
pub(super) async fn handle(
    broker: &Broker,
    long_polls: &LongPolls,
    context: &Context,
    route: &Route<Call>,
    head: &Parts,
    body: Vec<u8>,
) -> Result<Bytes, Error> {
    let query = head.uri.query().unwrap_or_default();
    let topic = || {
        parameters::name(
            "topic",
            route.parameter("topic").unwrap_or_default(),
            flotilla_types::TopicName::new,
        )
    };
    let group = || {
        parameters::name("group", route.parameter("group").unwrap_or_default(), flotilla_types::GroupId::new)
    };
    let parameters = Parameters::parse(query, route.call.query_parameters())?;
    let line = |document: serde_json::Value| Bytes::from(format!("{document}\n"));
    match route.call {
        Call::OpenApi => Ok(Bytes::from_static(OPENAPI.as_bytes())),
        Call::Send => {
            records::send(broker, context, (topic()?, None), &parameters, body).await.map(Bytes::from)
        }
        Call::SendJobs => {
            let group = group()?;
            let topic = queues::topic(broker, context, &group, parameters.optional("topic")).await?;
            records::send(broker, context, (topic, Some(&group)), &parameters, body).await.map(Bytes::from)
        }
        Call::Read => records::read(broker, long_polls, context, topic()?, &parameters).await,
        Call::Pull => queues::pull(broker, long_polls, context, group()?, parse(&body)?).await,
        Call::Settle => queues::settle(broker, context, &group()?, parse(&body)?).await.map(Bytes::from),
        Call::ListJobs => jobs::list(broker, context, &group()?, &parameters).await.map(line),
        Call::GetJob => {
            let partition = PartitionId(parameters::integer(
                "partition",
                route.parameter("partition").unwrap_or_default(),
            )?);
            let offset =
                Offset(parameters::integer("offset", route.parameter("offset").unwrap_or_default())?);
            jobs::get(broker, context, &group()?, route.parameter("topic"), (partition, offset))
                .await
                .map(line)
        }
        Call::Wait => jobs::wait(broker, long_polls, context, &group()?, parse(&body)?).await.map(line),
        Call::Cancel => jobs::cancel(broker, context, group()?, parse(&body)?).await.map(line),
        Call::Reschedule => jobs::reschedule(broker, context, group()?, parse(&body)?).await.map(line),
        Call::Depth => depth::get(broker, context, &group()?, &parameters).await.map(line),
    }
}
