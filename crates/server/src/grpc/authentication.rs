//! Middleware that passes the `authorization` header of each request to [`crate::auth`].
//!
//! It runs before any service, so it also covers reflection and methods that this version does not implement.

use super::status;
use crate::auth::{Authenticator, Bearer, Credentials};
use crate::listener::Client;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use flotilla_broker::Denied;
use flotilla_types::Failure;
use flotilla_types::error::Describe;
use http::{HeaderMap, header};
use std::sync::Arc;

/// Load balancers call the health service without credentials. It reveals only whether the node is serving.
const HEALTH: &str = "/grpc.health.v1.Health/";

/// Adds the [`crate::auth::Caller`] to the request's extensions, or responds with the error.
pub(super) async fn authenticate(
    State(authenticator): State<Authenticator>,
    request: Request,
    next: Next,
) -> Response {
    if request.uri().path().starts_with(HEALTH) {
        return next.run(request).await;
    }
    let (mut head, body) = request.into_parts();
    let client = head.extensions.get::<Arc<Client>>().expect("the transport adds it to every request");
    let credentials = Credentials { bearer: bearer(&head.headers), client };
    let admitted = authenticator.admit(credentials, head.uri.path()).await;
    match admitted {
        Ok(caller) => {
            head.extensions.insert(caller);
            next.run(Request::from_parts(head, body)).await
        }
        Err(denied) => {
            let response = status::from_failure(&failure(&denied)).into_http::<tonic::body::Body>();
            response.map(axum::body::Body::new).into_response()
        }
    }
}

/// Describes a denial. For malformed credentials, the message names the expected header.
fn failure(denied: &Denied) -> Failure {
    let mut failure = denied.describe();
    if *denied == Denied::Malformed {
        "authorization header must be Bearer followed by one token".clone_into(&mut failure.message);
    }
    failure
}

fn bearer(headers: &HeaderMap) -> Bearer<'_> {
    let mut values = headers.get_all(header::AUTHORIZATION).iter();
    let Some(value) = values.next() else { return Bearer::Absent };
    match (value.to_str().ok().and_then(|text| text.split_once(' ')), values.next()) {
        (Some((scheme, token)), None) if scheme.eq_ignore_ascii_case("bearer") => Bearer::Token(token.trim()),
        _ => Bearer::Malformed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_malformed_credentials_have_a_message_for_grpc() {
        let malformed = failure(&Denied::Malformed);
        assert_eq!(malformed.message, "authorization header must be Bearer followed by one token");
        assert_eq!(malformed.metadata, [("token", "malformed".to_owned())]);
        assert_eq!(failure(&Denied::UnknownToken).message, "token is unknown");
    }
}
