//! The errors of SQS. An SDK selects its exception, and decides whether to retry, by the type, the code and the status.

use crate::web::error::{Code, Error as WebError};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use flotilla_types::error::Describe;
use flotilla_types::{Action, Failure, Reason};
use http::{HeaderValue, StatusCode, header};
use serde_json::{Value, json};
use uuid::Uuid;

const MEDIA_TYPE: &str = "application/x-amz-json-1.0";
const MESSAGE_MAX_BYTES: usize = 4096;

macro_rules! kinds {
    ($($kind:ident: $status:literal, $name:literal, $code:literal;)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(in crate::web) enum Kind {
            $($kind),+
        }

        impl Kind {
            /// The status, the type in the body, and the code of the query protocol, which SDKs still report.
            const fn wire(self) -> (u16, &'static str, &'static str) {
                match self {
                    $(Self::$kind => ($status, $name, $code)),+
                }
            }
        }
    };
}

kinds! {
    AccessDenied: 403, "AccessDeniedException", "AccessDenied";
    BatchEntryIdsNotDistinct: 400, "BatchEntryIdsNotDistinct", "AWS.SimpleQueueService.BatchEntryIdsNotDistinct";
    BatchRequestTooLong: 400, "BatchRequestTooLong", "AWS.SimpleQueueService.BatchRequestTooLong";
    EmptyBatchRequest: 400, "EmptyBatchRequest", "AWS.SimpleQueueService.EmptyBatchRequest";
    InvalidAction: 400, "UnknownOperationException", "InvalidAction";
    InvalidAddress: 404, "InvalidAddress", "InvalidAddress";
    InvalidAttributeName: 400, "InvalidAttributeName", "InvalidAttributeName";
    InvalidAttributeValue: 400, "InvalidAttributeValue", "InvalidAttributeValue";
    InvalidBatchEntryId: 400, "InvalidBatchEntryId", "AWS.SimpleQueueService.InvalidBatchEntryId";
    InvalidMessageContents: 400, "InvalidMessageContents", "InvalidMessageContents";
    InvalidParameterValue: 400, "InvalidParameterValueException", "InvalidParameterValue";
    InvalidToken: 403, "UnrecognizedClientException", "InvalidClientTokenId";
    MalformedInput: 400, "SerializationException", "MalformedInput";
    MessageNotInflight: 400, "MessageNotInflight", "AWS.SimpleQueueService.MessageNotInflight";
    MissingParameter: 400, "MissingRequiredParameterException", "MissingParameter";
    OverLimit: 403, "OverLimit", "OverLimit";
    QueueDoesNotExist: 400, "QueueDoesNotExist", "AWS.SimpleQueueService.NonExistentQueue";
    QueueNameExists: 400, "QueueNameExists", "QueueAlreadyExists";
    ReceiptHandleIsInvalid: 404, "ReceiptHandleIsInvalid", "ReceiptHandleIsInvalid";
    // Celery's workers exit after an error below 500.
    RequestThrottled: 503, "RequestThrottled", "RequestThrottled";
    ResourceNotFound: 404, "ResourceNotFoundException", "ResourceNotFoundException";
    ServiceUnavailable: 503, "ServiceUnavailable", "ServiceUnavailable";
    TooManyEntries: 400, "TooManyEntriesInBatchRequest", "AWS.SimpleQueueService.TooManyEntriesInBatchRequest";
    UnsupportedOperation: 400, "UnsupportedOperation", "AWS.SimpleQueueService.UnsupportedOperation";
}

#[derive(Clone, Debug)]
pub(in crate::web) struct Error {
    pub(super) kind: Kind,
    pub failure: Box<Failure>,
}

impl Error {
    /// An error in the request.
    pub(super) fn new(kind: Kind, message: impl AsRef<str>) -> Self {
        let reason = match kind {
            Kind::QueueDoesNotExist | Kind::ResourceNotFound => Reason::NotFound,
            Kind::QueueNameExists => Reason::AlreadyExists,
            _ => Reason::InvalidArgument,
        };
        let message = flotilla_types::text::abbreviate(message.as_ref(), MESSAGE_MAX_BYTES);
        Self { kind, failure: Box::new(Failure::new(reason, message)) }
    }

    pub fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.kind.wire().0).expect("the status has three digits")
    }

    /// Whether SDKs retry a request that fails with it.
    pub(super) const fn is_retried(&self) -> bool {
        matches!(self.kind, Kind::RequestThrottled | Kind::ServiceUnavailable)
    }

    /// Replaces a kind that has another meaning for the current request.
    pub(super) fn rekind(self, from: Kind, to: Kind) -> Self {
        if self.kind == from { Self { kind: to, ..self } } else { self }
    }

    /// The item of a batch's `Failed`.
    pub(super) fn to_entry(&self, id: &str) -> Value {
        json!({"Id": id, "SenderFault": !self.is_retried(), "Code": self.kind.wire().2, "Message": self.failure.message})
    }
}

pub(super) fn invalid(message: impl AsRef<str>) -> Error {
    Error::new(Kind::InvalidParameterValue, message)
}

pub(super) fn failed(error: impl Describe) -> Error {
    error.describe().into()
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        let kind = match failure.reason {
            Reason::Unauthenticated => Kind::InvalidToken,
            Reason::PermissionDenied => Kind::AccessDenied,
            Reason::NotFound | Reason::UnknownTopicOrPartition => Kind::QueueDoesNotExist,
            Reason::GroupTypeMismatch => Kind::QueueNameExists,
            Reason::UnsupportedVersion => Kind::UnsupportedOperation,
            Reason::InvalidRecord => Kind::InvalidMessageContents,
            Reason::QuotaExceeded if failure.action == Action::Fail => Kind::OverLimit,
            Reason::QuotaExceeded | Reason::Overloaded => Kind::RequestThrottled,
            _ if failure.action == Action::Fail && !failure.outcome_unknown => Kind::InvalidParameterValue,
            _ => Kind::ServiceUnavailable,
        };
        Self { kind, failure: Box::new(failure) }
    }
}

impl From<WebError> for Error {
    fn from(WebError { code, failure }: WebError) -> Self {
        match code {
            Code::UnknownHost => Self { kind: Kind::InvalidAddress, failure },
            Code::SlowRequest => Self { kind: Kind::ServiceUnavailable, failure },
            _ => (*failure).into(),
        }
    }
}

pub(in crate::web) fn respond(result: Result<Bytes, Error>, request_id: Uuid) -> Response {
    let mut response = match result {
        Ok(json) => json.into_response(),
        Err(error) => {
            let (_, name, code) = error.kind.wire();
            let fault = if error.status().is_server_error() { "Receiver" } else { "Sender" };
            let suffix =
                if error.failure.outcome_unknown { "; the request may have taken effect" } else { "" };
            let message = format!("{}{suffix}", error.failure.message);
            let body = json!({"__type": format!("com.amazonaws.sqs#{name}"), "message": message});
            (error.status(), [("x-amzn-query-error", format!("{code};{fault}"))], body.to_string())
                .into_response()
        }
    };
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    let request_id = HeaderValue::try_from(request_id.to_string()).expect("a UUID is ASCII");
    response.headers_mut().insert("x-amzn-requestid", request_id);
    response
}

/// The response to every request of the query protocol, in the format that its clients display.
pub(in crate::web) fn xml_refusal() -> Response {
    let body = "<ErrorResponse><Error><Type>Sender</Type><Code>InvalidAction</Code><Message>Flotilla supports only the \
                JSON protocol of SQS; update the AWS SDK to a version from 2024 or later</Message></Error></ErrorResponse>";
    (StatusCode::BAD_REQUEST, [(header::CONTENT_TYPE, "text/xml")], body).into_response()
}
