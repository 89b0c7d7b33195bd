//! Errors as JSON: `{"error": {"reason": "NOT_FOUND", "message": "…"}}`.

use crate::web::error::{Code, Error};
use axum::response::Response;
use flotilla_types::error::Describe;
use flotilla_types::{Action, Failure, Reason};
use serde_json::{Map, Value, json};

/// A failure of the broker, with the status that corresponds to its gRPC code.
pub(super) fn failed(error: impl Describe) -> Error {
    let failure = error.describe();
    let code = match crate::grpc::status::code(failure.reason) {
        _ if failure.reason == Reason::BatchTooLarge => Code::TooLarge,
        tonic::Code::InvalidArgument => Code::BadRequest,
        tonic::Code::Unauthenticated => Code::Unauthenticated,
        tonic::Code::PermissionDenied => Code::Forbidden,
        tonic::Code::NotFound => Code::NotFound,
        tonic::Code::OutOfRange => Code::Gone,
        tonic::Code::ResourceExhausted => Code::Overloaded,
        tonic::Code::DeadlineExceeded => Code::DeadlineExceeded,
        tonic::Code::Internal => Code::Store,
        tonic::Code::Unimplemented => Code::Unavailable,
        _ if failure.action == Action::Fail => Code::Incompatible,
        _ => Code::Unavailable,
    };
    Error { code, failure: Box::new(failure) }
}

pub(super) fn invalid(message: impl AsRef<str>) -> Error {
    Error::new(Code::BadRequest, message)
}

pub(super) fn to_json(failure: &Failure) -> Value {
    let metadata: Map<_, _> =
        failure.metadata.iter().map(|(key, value)| ((*key).to_owned(), json!(value))).collect();
    json!({
        "reason": failure.reason.name(),
        "message": failure.message,
        "outcome_unknown": failure.outcome_unknown,
        "metadata": metadata,
    })
}

pub(in crate::web) fn to_response(error: &Error) -> Response {
    error.respond("application/json", format!("{}\n", json!({"error": to_json(&error.failure)})))
}
