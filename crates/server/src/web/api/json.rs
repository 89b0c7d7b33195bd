//! Parses the body of a request.

use super::error::invalid;
use crate::web::error::Error;
use serde::de::DeserializeOwned;

/// Editors on Windows start a file with a byte order mark.
pub(super) fn without_mark(body: &[u8]) -> &[u8] {
    body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body)
}

pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Error> {
    let body = without_mark(body);
    if body.starts_with(b"\xff\xfe") || body.starts_with(b"\xfe\xff") {
        return Err(invalid("the body is encoded in UTF-16, expected UTF-8"));
    }
    if body.starts_with(b"\x1f\x8b") {
        return Err(invalid("the body is compressed with gzip, expected plain JSON"));
    }
    // serde would read the fields of a struct from an array.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(invalid("the body is not a JSON object; GET /v1/openapi.json describes it"));
    }
    serde_json::from_slice(body).map_err(|error| {
        invalid(if error.is_data() {
            format!("invalid body: {error}")
        } else {
            format!("malformed JSON: {error}")
        })
    })
}
