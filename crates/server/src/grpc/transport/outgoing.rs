//! Sends a response at the pace of the client's windows.

use super::frames::Frames;
use super::payload::{Payload, Payloads};
use bytes::Bytes;
use flotilla_broker::memory::Transfer;
use futures::StreamExt;
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http::Response;
use http_body::Body as _;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use tonic::body::Body;

/// Runs `handler` and sends its response. Drops the handler or the body as soon as the client resets the stream.
pub(super) async fn respond(
    handler: impl Future<Output = Result<Response<Body>, Infallible>>,
    mut sender: SendResponse<Payload>,
    payloads: Payloads,
) -> Result<(), h2::Error> {
    let Ok(response) = {
        let mut handler = pin!(handler);
        poll_fn(|cx| match handler.as_mut().poll(cx) {
            Poll::Ready(response) => Poll::Ready(Ok(response)),
            Poll::Pending => sender.poll_reset(cx).map(reset_error),
        })
        .await?
    };
    let (mut head, mut body) = response.into_parts();
    if let Some(frames) = Frames::take(&mut head.extensions) {
        drop(body);
        let stream = sender.send_response(Response::from_parts(head, ()), false)?;
        return Box::pin(send_records(stream, frames, payloads)).await;
    }
    let mut is_end = body.is_end_stream();
    let mut stream = sender.send_response(Response::from_parts(head, ()), is_end)?;
    while !is_end {
        let next = poll_fn(|cx| match Pin::new(&mut body).poll_frame(cx) {
            Poll::Ready(next) => Poll::Ready(Ok(next)),
            Poll::Pending => stream.poll_reset(cx).map(reset_error),
        });
        match next.await? {
            Some(Ok(frame)) => match frame.into_data() {
                Ok(data) => {
                    if !data.is_empty() {
                        // h2 raises the reservation to the size of the data. Reserving before there is data would take
                        // capacity from the other streams.
                        stream.reserve_capacity(1);
                        poll_fn(|cx| poll_capacity(&mut stream, cx)).await?;
                    }
                    is_end = body.is_end_stream();
                    stream.send_data(Payload::untracked(data), is_end)?;
                }
                Err(frame) => return stream.send_trailers(frame.into_trailers().unwrap_or_default()),
            },
            Some(Err(status)) => {
                stream.send_reset(Reason::INTERNAL_ERROR);
                return Err(status.into());
            }
            None => return stream.send_data(Payload::untracked(Bytes::new()), true),
        }
    }
    Ok(())
}

/// Passes h2 only what the windows allow, so that a client that does not read is noticed.
async fn send_records(
    mut stream: SendStream<Payload>,
    Frames { mut body, memory }: Frames,
    payloads: Payloads,
) -> Result<(), h2::Error> {
    let transfer = Transfer::default();
    let status = loop {
        let next = poll_fn(|cx| match body.poll_next_unpin(cx) {
            Poll::Ready(next) => Poll::Ready(Ok(next)),
            Poll::Pending => stream.poll_reset(cx).map(reset_error),
        });
        let mut data = match next.await?.unwrap_or_else(|| Err(tonic::Status::ok(""))) {
            Ok(data) => data,
            Err(status) => break status,
        };
        transfer.queue(data.len());
        let send = async {
            while !data.is_empty() {
                stream.reserve_capacity(data.len());
                poll_fn(|cx| poll_capacity(&mut stream, cx)).await?;
                let part = data.split_to(stream.capacity().min(data.len()));
                transfer.advance(part.len());
                stream.send_data(payloads.track(part, memory.as_ref()), false)?;
            }
            Ok::<_, h2::Error>(())
        };
        tokio::select! {
            biased;
            sent = send => sent?,
            Some(()) = futures::future::OptionFuture::from(memory.as_ref().map(|of| of.await_stall(&transfer))) => {
                // Clients report this as RESOURCE_EXHAUSTED. A status cannot interrupt a message.
                stream.send_reset(Reason::ENHANCE_YOUR_CALM);
                return Err(Reason::ENHANCE_YOUR_CALM.into());
            }
        }
    };
    let mut trailers = http::HeaderMap::new();
    status.add_header(&mut trailers)?;
    stream.send_trailers(trailers)
}

/// Ready when the client's windows and the send buffer are not full.
fn poll_capacity(stream: &mut SendStream<Payload>, cx: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
    while stream.capacity() == 0 {
        ready!(stream.poll_capacity(cx)).unwrap_or_else(|| Err(Reason::STREAM_CLOSED.into()))?;
    }
    Poll::Ready(Ok(()))
}

fn reset_error<T>(reset: Result<Reason, h2::Error>) -> Result<T, h2::Error> {
    Err(reset?.into())
}
