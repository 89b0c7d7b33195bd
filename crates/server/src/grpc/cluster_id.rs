//! Refuses calls that name another cluster, before they are authenticated or read.

use crate::grpc::status;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use flotilla_proto::cluster_id::{HEADER, mismatch};
use flotilla_proto::forwarding;
use flotilla_types::NodeId;
use flotilla_types::endpoint::NODE_HEADER;
use http::HeaderValue;
use std::sync::Arc;

/// Longest part of a header that an error repeats.
const SHOWN_MAX: usize = 64;

/// `own` is this node's cluster id. A call without the header passes.
pub(super) async fn check(
    State((own, node)): State<(Arc<str>, NodeId)>,
    request: Request,
    next: Next,
) -> Response {
    let expected = request.headers().get(HEADER).map(HeaderValue::as_bytes);
    let other = expected.filter(|expected| !expected.eq_ignore_ascii_case(own.as_bytes()));
    let other = other.map(|id| String::from_utf8_lossy(&id[..id.len().min(SHOWN_MAX)]).into_owned());
    let Some(expected) = other else { return next.run(request).await };
    let address = request.uri().authority().map_or("this address", http::uri::Authority::as_str);
    let failure = mismatch(address, &expected, &own);
    let mut refused = status::from_failure(&failure).into_http::<tonic::body::Body>();
    refused.headers_mut().insert(HEADER, HeaderValue::from_str(&own).expect("a UUID is ASCII"));
    refused.headers_mut().insert(NODE_HEADER, node.get().into());
    refused.headers_mut().insert(forwarding::HEADER, HeaderValue::from_static(forwarding::ENABLED));
    refused.map(axum::body::Body::new).into_response()
}
