//! Parses the body of a request.

use super::error::invalid;
use crate::web::error::Error;
use serde::de::DeserializeOwned;
use std::borrow::Cow;

/// Accepts UTF-8, and UTF-16 with a byte order mark. Line endings are kept, because values are stored as they are sent.
pub(super) fn decode(body: &[u8]) -> Result<Cow<'_, str>, Error> {
    match encoding_rs::UTF_8.decode(body) {
        (text, _, false) => Ok(text),
        (_, encoding, true) => {
            Err(invalid(format!("the body is not {} text, expected uncompressed JSON", encoding.name())))
        }
    }
}

pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Error> {
    let body = decode(body)?;
    // serde would read the fields of a struct from an array.
    if !body.trim_ascii_start().starts_with('{') {
        return Err(invalid("the body is not a JSON object; GET /v1/openapi.json describes it"));
    }
    serde_json::from_str(&body).map_err(|error| {
        invalid(if error.is_data() {
            format!("invalid body: {error}")
        } else {
            format!("malformed JSON: {error}")
        })
    })
}
