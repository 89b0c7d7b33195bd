//! Sends a response at the pace of the client's windows.

use bytes::Bytes;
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
    mut sender: SendResponse<Bytes>,
) -> Result<(), h2::Error> {
    let Ok(response) = {
        let mut handler = pin!(handler);
        poll_fn(|cx| match handler.as_mut().poll(cx) {
            Poll::Ready(response) => Poll::Ready(Ok(response)),
            Poll::Pending => sender.poll_reset(cx).map(reset_error),
        })
        .await?
    };
    let (head, mut body) = response.into_parts();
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
                    stream.send_data(data, is_end)?;
                }
                Err(frame) => return stream.send_trailers(frame.into_trailers().unwrap_or_default()),
            },
            Some(Err(status)) => {
                stream.send_reset(Reason::INTERNAL_ERROR);
                return Err(status.into());
            }
            None => return stream.send_data(Bytes::new(), true),
        }
    }
    Ok(())
}

/// Ready when the client's windows and the send buffer are not full.
fn poll_capacity(stream: &mut SendStream<Bytes>, cx: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
    while stream.capacity() == 0 {
        ready!(stream.poll_capacity(cx)).unwrap_or_else(|| Err(Reason::STREAM_CLOSED.into()))?;
    }
    Poll::Ready(Ok(()))
}

fn reset_error<T>(reset: Result<Reason, h2::Error>) -> Result<T, h2::Error> {
    Err(reset?.into())
}
