//! Errors in the format of Confluent's REST API: `{"error_code": 40401, "message": "…"}`.

use axum::response::{IntoResponse, Response};
use flotilla_broker::admin;
use flotilla_types::error::Describe;
use flotilla_types::{Action, Failure, Reason, SchemaReason};
use http::{HeaderValue, StatusCode, header};
use serde_json::json;

/// The default media type of responses.
pub(super) const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const MESSAGE_MAX_BYTES: usize = 4096;

/// The first three digits of a code are its HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Code {
    BadRequest = 400,
    Unauthenticated = 401,
    Forbidden = 40301,
    NotFound = 404,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    LevelNotConfigured = 40408,
    ModeNotConfigured = 40409,
    MethodNotAllowed = 405,
    NotAcceptable = 406,
    SlowRequest = 408,
    Incompatible = 409,
    Gone = 410,
    TooLarge = 413,
    UnsupportedMediaType = 415,
    UnknownHost = 421,
    Unprocessable = 422,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    TlsRequired = 426,
    Overloaded = 429,
    Store = 50001,
    Timeout = 50002,
    Forwarding = 50003,
    Unavailable = 503,
    DeadlineExceeded = 504,
}

impl Code {
    pub fn status(self) -> StatusCode {
        let code = self as u16;
        StatusCode::from_u16(if code < 1000 { code } else { code / 100 })
            .expect("the status has three digits")
    }
}

#[derive(Debug)]
pub(super) struct Error {
    pub code: Code,
    pub failure: Box<Failure>,
}

impl Error {
    /// An error in the request.
    pub fn new(code: Code, message: impl AsRef<str>) -> Self {
        let reason = match code.status() {
            StatusCode::UNAUTHORIZED => Reason::Unauthenticated,
            StatusCode::FORBIDDEN => Reason::PermissionDenied,
            StatusCode::NOT_FOUND => Reason::NotFound,
            StatusCode::TOO_MANY_REQUESTS => Reason::Overloaded,
            _ => Reason::InvalidArgument,
        };
        let message = flotilla_types::text::abbreviate(message.as_ref(), MESSAGE_MAX_BYTES);
        Self { code, failure: Box::new(Failure::new(reason, message)) }
    }

    /// The refusal of a connection limit.
    pub fn unavailable(failure: Failure) -> Self {
        Self { code: Code::Unavailable, failure: Box::new(failure) }
    }

    /// Replaces a code that has another meaning for the current request.
    pub fn recode(self, from: Code, to: Code) -> Self {
        if self.code == from { Self { code: to, ..self } } else { self }
    }

    pub fn to_response(&self) -> Response {
        let suffix = if self.failure.outcome_unknown { "; the request may have taken effect" } else { "" };
        let body =
            json!({"error_code": self.code as u16, "message": format!("{}{suffix}", self.failure.message)});
        self.respond(MEDIA_TYPE, body.to_string())
    }

    /// A response with the status and the headers of this error.
    pub fn respond(&self, media_type: &'static str, body: String) -> Response {
        let mut response = (self.code.status(), [(header::CONTENT_TYPE, media_type)], body).into_response();
        let headers = response.headers_mut();
        if self.code == Code::Unauthenticated {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"flotilla\""));
        }
        if let Some(backoff) = self.failure.retry_after {
            headers.insert(header::RETRY_AFTER, backoff.as_secs().max(1).into());
        }
        response
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        let has = |key: &str, prefix: &str| {
            failure.metadata.iter().any(|(name, value)| *name == key && value.starts_with(prefix))
        };
        let code = match failure.reason {
            _ if SchemaReason::of(&failure) == Some(SchemaReason::Incompatible) => Code::Incompatible,
            Reason::Unauthenticated => Code::Unauthenticated,
            Reason::PermissionDenied => Code::Forbidden,
            Reason::NotFound if has("resource", "subject") => Code::SubjectNotFound,
            Reason::NotFound => Code::VersionNotFound,
            Reason::InvalidArgument if has("field", "schema.") => Code::InvalidSchema,
            Reason::InvalidArgument => Code::NotPermitted,
            Reason::QuotaExceeded if failure.action == Action::Fail => Code::NotPermitted,
            Reason::QuotaExceeded | Reason::Overloaded => Code::Overloaded,
            Reason::RequestTimedOut => Code::Timeout,
            Reason::NotLeader | Reason::LeaderNotAvailable => Code::Forwarding,
            _ => Code::Store,
        };
        Self { code, failure: Box::new(failure) }
    }
}

impl From<admin::Error> for Error {
    fn from(error: admin::Error) -> Self {
        error.describe().into()
    }
}
