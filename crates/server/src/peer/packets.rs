//! Reads the packets of a peer's stream.

use super::link::PACKET_MAX_BYTES;
use crate::grpc::transport::reader::{Handover, Reader};
use flotilla_proto::peer::v1::Packet;
use prost::Message;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::{Request, Status, Streaming};
use tower::Service;

/// Above any MTU, so that small TCP segments alone do not count as progress.
const PART_BYTES: usize = 64 << 10;

pub(super) struct Packets(Reader);

impl Packets {
    pub fn of(request: &Request<Streaming<Packet>>) -> Self {
        Self(Handover::take(request.extensions()))
    }

    /// Passes the size of each part of a large packet to `report`, so that a slow link is not mistaken for a stalled one.
    pub async fn next(&mut self, report: impl Fn(usize)) -> Result<Option<Packet>, Status> {
        let Some(prefix) = self.0.prefix().await? else { return Ok(None) };
        if prefix.length > PACKET_MAX_BYTES {
            let message = format!("a packet has {} bytes, limit {PACKET_MAX_BYTES}", prefix.length);
            return Err(Status::out_of_range(message));
        }
        let mut unreported = 0;
        let progress = move |bytes| {
            unreported += bytes;
            if unreported >= PART_BYTES {
                report(std::mem::take(&mut unreported));
            }
        };
        let packet = self.0.payload(prefix.length, progress).await?;
        Packet::decode(packet).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}

/// A service whose streams are read as [`Packets`].
#[derive(Clone, Debug)]
pub struct WithPackets<S>(pub(super) S);

impl<S: NamedService> NamedService for WithPackets<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: Service<http::Request<Body>>> Service<http::Request<Body>> for WithPackets<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> S::Future {
        if request.uri().path().ends_with("/Exchange") {
            let reader = Reader::new(std::mem::take(request.body_mut()));
            Handover::put(request.extensions_mut(), reader);
        }
        self.0.call(request)
    }
}
