//! Request headers for a collector. They usually hold API keys, so neither errors nor output contain them.

use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

const HEADERS_MAX: usize = 100;
const REDACTED: &str = "***";
/// Shorter values, such as a tenant number, would match all over a message.
const SECRET_MIN_BYTES: usize = 3;
/// Set by the transport or forbidden in HTTP/2, like all names that start with `grpc-`.
const RESERVED: [&str; 9] = [
    "connection",
    "content-length",
    "content-type",
    "host",
    "keep-alive",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];

/// Headers that are sent with every export. Serialization and `Debug` redact them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Headers(Vec<(HeaderName, HeaderValue)>);

impl Headers {
    /// Parses `name=value,name=value` with percent-encoded values. Returns the valid entries and the first error.
    pub(crate) fn parse(text: &str) -> (Self, Option<String>) {
        let (mut headers, mut first_error) = (Self::default(), None);
        for (index, entry) in text.split(',').enumerate().filter(|(_, entry)| !entry.trim().is_empty()) {
            let added = entry.split_once('=').ok_or("is not name=value").and_then(|(name, value)| {
                headers.add(name.trim(), &percent_decode_str(value.trim()).decode_utf8_lossy())
            });
            if let Err(why) = added {
                first_error.get_or_insert_with(|| format!("header {} {why}", index + 1));
            }
        }
        (headers, first_error)
    }

    /// Adds a header. The error completes a sentence whose subject is the header.
    pub fn add(&mut self, name: &str, value: &str) -> Result<(), &'static str> {
        let name: HeaderName = name.parse().map_err(|_| "has an invalid name")?;
        if RESERVED.contains(&name.as_str()) || name.as_str().starts_with("grpc-") {
            return Err("has a name that is reserved for gRPC");
        }
        if self.0.len() == HEADERS_MAX {
            return Err("exceeds the limit of 100 headers");
        }
        let mut value: HeaderValue =
            value.trim().parse().map_err(|_| "has a control character in its value")?;
        value.set_sensitive(true);
        self.0.push((name, value));
        Ok(())
    }

    /// Whether there are no headers.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn to_map(&self) -> HeaderMap {
        self.0.iter().cloned().collect()
    }

    /// Removes the values from a collector's message, which may quote a key that it rejected.
    pub(crate) fn redact(&self, message: &str) -> String {
        let values = self.0.iter().filter_map(|(_, value)| std::str::from_utf8(value.as_bytes()).ok());
        // The token of `Bearer TOKEN` may be quoted alone.
        let mut secrets: Vec<&str> = values.flat_map(str::split_whitespace).collect();
        secrets.retain(|secret| secret.len() >= SECRET_MIN_BYTES);
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        secrets.into_iter().fold(message.to_owned(), |message, secret| message.replace(secret, "***"))
    }
}

impl fmt::Debug for Headers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Headers({})", self.0.len())
    }
}

impl Serialize for Headers {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(if self.is_empty() { "" } else { REDACTED })
    }
}

impl<'de> Deserialize<'de> for Headers {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        const EXPECTED: &str = "expected a string such as \"name=value,name=value\"";
        let text = String::deserialize(deserializer).map_err(|_| D::Error::custom(EXPECTED))?;
        match Self::parse(&text) {
            (headers, None) => Ok(headers),
            (_, Some(why)) => Err(D::Error::custom(format!("{why}, {EXPECTED}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_entries_are_decoded_and_invalid_ones_are_identified_by_position() {
        for (entry, error) in [
            ("", None),
            ("secret", Some("header 2 is not name=value")),
            ("Authorization: Basic secret==", Some("header 2 has an invalid name")),
            ("grpc-timeout=secret", Some("header 2 has a name that is reserved for gRPC")),
            ("b=sec%0Aret", Some("header 2 has a control character in its value")),
        ] {
            let (headers, found) = Headers::parse(&format!(" Key = Basic%20a%2Cb== ,{entry}"));
            assert_eq!(found.as_deref(), error);
            assert_eq!(headers.to_map()["key"], "Basic a,b==");
            assert_eq!(format!("{headers:?}"), "Headers(1)");
        }
    }
}
