//! The fallback for requests to a service that this node does not have.

use axum::response::IntoResponse;
use http::{Request, Response};

/// Responds with the name of the unknown method.
pub(super) async fn respond(request: Request<axum::body::Body>) -> Response<axum::body::Body> {
    let path = request.uri().path().trim_start_matches('/');
    let shown = crate::telemetry::escape(path, 128);
    let status = tonic::Status::unimplemented(format!("unknown method {shown}"));
    status.into_http::<tonic::body::Body>().map(axum::body::Body::new).into_response()
}
