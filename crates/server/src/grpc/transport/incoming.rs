//! The body of a request. Reading it replenishes the client's windows.

use super::activity::Activity;
use bytes::Bytes;
use h2::{Reason, RecvStream, StreamId};
use http_body::{Body, Frame};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tonic::Status;

#[derive(Debug)]
pub(super) struct Incoming {
    stream: RecvStream,
    id: StreamId,
    activity: Arc<Activity>,
}

impl Incoming {
    pub fn new(mut stream: RecvStream, activity: &Arc<Activity>) -> Self {
        let id = stream.stream_id();
        activity.add_body(id, stream.flow_control().clone());
        Self { stream, id, activity: Arc::clone(activity) }
    }
}

impl Body for Incoming {
    type Data = Bytes;
    type Error = Status;

    /// gRPC requests have no trailers, so the body ends with its data.
    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(match ready!(self.stream.poll_data(cx)) {
            Some(Ok(data)) => {
                // Recorded first, because the release wakes the connection's task, which checks the count.
                self.activity.record_read(data.len());
                self.stream.flow_control().release_capacity(data.len()).ok();
                Some(Ok(Frame::data(data)))
            }
            // A reset with NO_ERROR ends a body without failing it (RFC 9113, 8.1).
            Some(Err(error)) if error.reason() != Some(Reason::NO_ERROR) => Some(Err(error.into())),
            Some(Err(_)) | None => None,
        })
    }

    fn is_end_stream(&self) -> bool {
        self.stream.is_end_stream()
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        self.activity.remove_body(self.id);
    }
}
