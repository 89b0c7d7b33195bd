//! The error for a `Send` that exceeds the message size limit.

use crate::grpc::status;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use flotilla_types::{Failure, Reason};
use tonic::{Code, Status};

/// Middleware that reports an oversized `Send` like any other invalid request. tonic reports it as `OUT_OF_RANGE`.
pub(super) async fn explain(request: Request, next: Next) -> Response {
    let is_send = request.uri().path() == "/flotilla.v1.Messaging/Send";
    let response = next.run(request).await;
    match is_send.then(|| Status::from_header_map(response.headers())).flatten() {
        Some(refused) if refused.code() == Code::OutOfRange => {
            let message =
                format!("the request is too large; send fewer records in each call ({})", refused.message());
            let response = status::from_failure(&Failure::new(Reason::BatchTooLarge, message))
                .into_http::<tonic::body::Body>();
            response.map(axum::body::Body::new).into_response()
        }
        _ => response,
    }
}
