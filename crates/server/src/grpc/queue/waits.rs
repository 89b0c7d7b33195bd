//! `Queue.WaitJobs`: a long poll for the final states of jobs.

use super::jobs::to_wire;
use super::wire::group_id;
use crate::grpc::call::Changes;
use crate::grpc::{Api, count};
use flotilla_broker::queue::{Error, JobAddress};
use flotilla_proto::convert::{self, Invalid, duration_from_wire};
use flotilla_proto::v1;
use flotilla_proto::v1::wait_jobs_request::Address;
use flotilla_types::{GroupId, Offset, PartitionId, TopicName};
use std::time::Duration;
use tonic::{Request, Response, Status};

const CALL: &str = "WaitJobs";
/// The most that a wait adds to the default deadline.
const EXTENSION_MAX: Duration = Duration::from_secs(3_600);

/// An address without a topic is in the queue's default topic.
type Position = (Option<TopicName>, PartitionId, Offset);

pub(super) async fn serve(
    api: &Api,
    request: Request<v1::WaitJobsRequest>,
) -> Result<Response<v1::WaitJobsResponse>, Status> {
    let parsed = parse(request.get_ref());
    let extension = parsed.as_ref().map_or(Duration::ZERO, |(.., max_wait)| EXTENSION_MAX.min(*max_wait));
    let context = api.calls.context_with(&request, extension);
    drop(request);
    let (group, positions, max_wait) = api.calls.checked(CALL, &context, parsed)?;
    let work = async {
        let (mut addresses, mut default) = (Vec::with_capacity(positions.len()), None);
        for (topic, partition, offset) in positions {
            let topic = match topic.or_else(|| default.clone()) {
                Some(topic) => topic,
                None => {
                    let topic = api.broker.queue_topic(&context, &group, None).await?;
                    default = Some(topic.clone());
                    topic
                }
            };
            addresses.push(JobAddress { topic, partition, offset });
        }
        let jobs = api.broker.wait_jobs(&context, &group, &addresses, max_wait).await?;
        let jobs = addresses.iter().zip(jobs).map(|(address, job)| to_wire(&address.topic, job)).collect();
        Ok::<_, Error>(v1::WaitJobsResponse { jobs })
    };
    api.calls.unary(CALL, &context, Changes::Nothing, work).await
}

fn parse(wire: &v1::WaitJobsRequest) -> Result<(GroupId, Vec<Position>, Duration), Invalid> {
    let position = |address: &Address| -> Result<Position, Invalid> {
        let topic = (!address.topic.is_empty()).then(|| convert::topic_name(&address.topic)).transpose()?;
        Ok((topic, convert::partition_id(address.partition)?, Offset(count("jobs.offset", address.offset)?)))
    };
    let positions = wire.jobs.iter().map(position).collect::<Result<_, _>>()?;
    let max_wait = wire.max_wait.map(|wait| duration_from_wire("max_wait", wait)).transpose()?;
    Ok((group_id(&wire.group_id)?, positions, max_wait.unwrap_or_default()))
}
