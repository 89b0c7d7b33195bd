//! Determines the cause of a failed request from its status and S3 error code.
//!
//! The rest of a response is never reported, because it can quote the access key and the session token.

use flotilla_store::bucket::Cause;
use flotilla_tls::probe::describe;
use object_store::RetryError;
use std::error::Error;

const CODE_MAX_BYTES: usize = 64;

pub(super) fn classify(error: object_store::Error) -> Cause {
    if matches!(error, object_store::Error::AlreadyExists { .. }) {
        return Cause::AlreadyExists;
    }
    let first: &(dyn Error + 'static) = &error;
    let mut sources = std::iter::successors(Some(first), |&error| error.source());
    let response = sources.find_map(|error| error.downcast_ref::<RetryError>());
    let Some((status, body)) = response.and_then(|response| Some((response.status()?, response.body())))
    else {
        return Cause::Unavailable(describe(&error));
    };
    let code = body.and_then(error_code).unwrap_or_default();
    let named = if code.is_empty() { format!("status {status}") } else { code.to_owned() };
    match (status.as_u16(), code) {
        // Any other 404 may come from a proxy or a wrong endpoint, and must not count as a lost object.
        (_, "NoSuchKey") => Cause::NotFound,
        (_, "NoSuchBucket") => Cause::NoBucket,
        (416, _) => Cause::Corrupt("it ends before the requested range".to_owned()),
        (507, _) => Cause::Full,
        _ if code.contains("QuotaExceeded") || code.contains("StorageFull") => Cause::Full,
        (_, "InvalidAccessKeyId") => Cause::Denied(format!("{named}: the access key is unknown")),
        (_, "SignatureDoesNotMatch") => Cause::Denied(format!("{named}: the secret key is wrong")),
        (_, "RequestTimeTooSkewed") => Cause::Denied(format!("{named}: this node's clock is wrong")),
        (_, "AuthorizationHeaderMalformed") => Cause::Denied(format!("{named}: archive.region may be wrong")),
        (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken") => Cause::Denied(named),
        (300..=399 | 404, _) => {
            Cause::Unavailable(format!("{named}; check archive.endpoint and archive.region"))
        }
        _ => Cause::Unavailable(named),
    }
}

fn error_code(body: &str) -> Option<&str> {
    let (code, _) = body.split_once("<Code>")?.1.split_once("</Code>")?;
    Some(code.trim()).filter(|code| code.len() <= CODE_MAX_BYTES && crate::settings::is_name(code))
}
