//! Reports the parts of a large packet as they arrive, so that a slow link is not mistaken for a stalled one.

use http_body_util::BodyExt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

/// Above any MTU, so that small TCP segments alone do not count.
const PART_BYTES: usize = 64 << 10;

/// The bytes of a request's body that have arrived since the last report.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress(Arc<AtomicUsize>);

impl Progress {
    /// Awaits the body's next message, and passes the size of each part of it to `report`.
    pub async fn watch<T>(&self, message: impl Future<Output = T>, report: impl Fn(usize)) -> T {
        self.0.store(0, Ordering::Relaxed);
        let mut message = pin!(message);
        std::future::poll_fn(move |context| {
            let polled = message.as_mut().poll(context);
            if self.0.load(Ordering::Relaxed) >= PART_BYTES {
                report(self.0.swap(0, Ordering::Relaxed));
            }
            polled
        })
        .await
    }
}

/// A service whose requests have their progress as an extension.
#[derive(Clone, Debug)]
pub struct WithProgress<S>(pub(super) S);

impl<S: NamedService> NamedService for WithProgress<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: Service<http::Request<Body>>> Service<http::Request<Body>> for WithProgress<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> S::Future {
        let progress = Progress::default();
        request.extensions_mut().insert(progress.clone());
        self.0.call(request.map(|body| {
            Body::new(body.map_frame(move |frame| {
                progress.0.fetch_add(frame.data_ref().map_or(0, bytes::Bytes::len), Ordering::Relaxed);
                frame
            }))
        }))
    }
}
