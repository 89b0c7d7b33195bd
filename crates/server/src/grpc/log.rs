//! `flotilla.v1.Log`: append and read.

use super::transport::frames;
use crate::grpc::call::Changes;
use crate::grpc::fetch_wire::{fetch_from_wire, fetched_to_wire, isolation};
use crate::grpc::requests::Messages;
use crate::grpc::{Api, consume, fetch_frames, filter, produce};
use flotilla_broker::{Fetched, fetch, offsets};
use flotilla_proto::convert::{self, Invalid, errors};
use flotilla_proto::v1;
use flotilla_proto::v1::log_server::Log;
use futures::stream::BoxStream;
use std::time::Duration;
use tonic::{Request, Response, Status, Streaming};

#[flotilla_macros::service]
impl Log for Api {
    type ProduceStream = BoxStream<'static, Result<v1::ProduceResponse, Status>>;

    async fn produce(
        &self,
        request: Request<Streaming<v1::ProduceRequest>>,
    ) -> Result<Response<Self::ProduceStream>, Status> {
        let context = self.calls.stream_context(&request);
        Ok(Response::new(produce::serve(self.clone(), context, Messages::of(&request))))
    }

    async fn fetch(&self, request: Request<v1::FetchRequest>) -> Result<Response<v1::FetchResponse>, Status> {
        let wait = Duration::from_millis(request.get_ref().max_wait_ms.max(0) as u64);
        // A long poll may take as long as it says, on top of what any call may take.
        let context = self.calls.context_with(&request, wait);
        let mut wire = request.into_inner();
        let filter = self.calls.checked("Fetch", &context, filter::from_wire(wire.filter.take()))?;
        let asked = fetch_from_wire(wire, filter, &self.broker.routes());
        let asked = self.calls.checked("Fetch", &context, asked)?;
        let work = async {
            let Fetched { partitions, throttle_time } = self.broker.fetch(&context, asked).await?;
            let partitions = partitions.into_iter().map(fetched_to_wire).collect();
            Ok::<_, fetch::Error>(v1::FetchResponse {
                partitions,
                throttle_time_ms: throttle_time.as_millis() as i64,
            })
        };
        self.calls
            .unary("Fetch", &context, Changes::Nothing, work)
            .await
            .map(|response| fetch_frames::respond(self.broker.read_memory(), response))
    }

    type ConsumeStream = BoxStream<'static, Result<v1::ConsumeResponse, Status>>;

    async fn consume(
        &self,
        request: Request<Streaming<v1::ConsumeRequest>>,
    ) -> Result<Response<Self::ConsumeStream>, Status> {
        let context = self.calls.stream_context(&request);
        Ok(frames::streaming(
            self.broker.read_memory(),
            consume::serve(self.clone(), context, Messages::of(&request)),
        ))
    }

    async fn list_offsets(
        &self,
        request: Request<v1::ListOffsetsRequest>,
    ) -> Result<Response<v1::ListOffsetsResponse>, Status> {
        let (context, asked) = self.calls.accept("ListOffsets", request, offsets_from_wire)?;
        let work = async {
            let found = self.broker.list_offsets(&context, asked).await?;
            Ok::<_, fetch::Error>(v1::ListOffsetsResponse {
                results: found.into_iter().map(found_to_wire).collect(),
            })
        };
        self.calls.unary("ListOffsets", &context, Changes::Nothing, work).await
    }
}

fn offsets_from_wire(wire: v1::ListOffsetsRequest) -> Result<offsets::Request, Invalid> {
    let query = |wire: v1::list_offsets_request::Query| {
        Ok(offsets::Query {
            topic: convert::topic_name(&wire.topic)?,
            partition: convert::partition_id(wire.partition)?,
            position: match convert::log::position_from_wire(wire.position)? {
                convert::log::Position::Earliest => offsets::Position::Earliest,
                convert::log::Position::Latest => offsets::Position::Latest,
                convert::log::Position::At(time) => offsets::Position::At(time),
            },
        })
    };
    Ok(offsets::Request {
        queries: wire.queries.into_iter().map(query).collect::<Result<_, Invalid>>()?,
        isolation: isolation(wire.isolation_level)?,
    })
}

/// An offset of -1 means: nothing was appended at that time or later.
fn found_to_wire(found: offsets::Found) -> v1::list_offsets_response::Result {
    let gaps = found.skipped.0.iter().map(|(start, end)| v1::list_offsets_response::Gap {
        start_offset: start.get() as i64,
        end_offset: end.get() as i64,
    });
    v1::list_offsets_response::Result {
        topic: found.topic.as_str().to_owned(),
        partition: found.partition.get() as i32,
        error: found.error.as_ref().map(errors::to_wire),
        offset: found.offset.map_or(-1, |offset| offset.get() as i64),
        timestamp_ms: found.timestamp.unwrap_or(-1),
        leader_epoch: found.leader_epoch.get() as i64,
        gaps: gaps.collect(),
    }
}
