//! Record filters: AMQP-style routing patterns, and a subset of CEL on a record's key, headers and timestamp.
//!
//! A [`Filter`] is one expression, in which routing patterns are arguments of the function `route`. The language has no
//! loops and no access to values, so evaluation is linear in the size of the key and the headers.
//!
//! Groups store their filters as text. A text that a released version accepts must keep its meaning and its canonical
//! form.
//!
//! ```
//! use flotilla_filter::Filter;
//!
//! let filter = Filter::routes(["us.#", "eu.*.paid"])?.and(&Filter::parse("headers.tier=='gold'")?)?;
//! assert_eq!(filter.as_str(), r#"route("eu.*.paid", "us.#") && headers["tier"] == "gold""#);
//! # Ok::<(), flotilla_filter::Error>(())
//! ```
//!
//! Patterns are not a field of the `Filter` message, because an older node would ignore an unknown field and return every
//! record. Full CEL has comprehensions, and its Rust implementation has no cost limit. A missing header follows CEL's rules
//! for errors, but a missing routing key is the empty key, as in AMQP, or the pattern `#` would skip records. This is a
//! separate crate so that `types` and `machine` do not depend on a regular expression engine.

#![warn(missing_docs)]

mod error;
mod expression;
pub mod key_hash;
mod lexer;
mod parser;
mod print;
mod route;
#[cfg(test)]
mod tests;
mod warnings;

pub use error::Error;
pub use route::{ROUTE_MAX_BYTES, ROUTING_KEY};

use expression::Expression;
use flotilla_types::error::Describe;
use flotilla_types::{Failure, TimestampMs};
use print::Quoted;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// Maximum size of a filter, both as written and in its canonical form.
pub const MAX_BYTES: usize = 4096;

/// A parsed filter. Clones share it. Two filters are equal if their [canonical forms](Self::as_str) are.
#[derive(Clone)]
pub struct Filter(Arc<Parsed>);

struct Parsed {
    expression: Expression,
    canonical: String,
}

impl Filter {
    /// Parses an expression such as `route("eu.#") && headers["tier"] == "gold"`.
    pub fn parse(text: &str) -> Result<Self, Error> {
        check_size("it has", text)?;
        let expression = parser::parse(text).map_err(|error| Error::new("filter", text, error))?;
        let canonical = expression.to_string();
        check_size("its canonical form has", &canonical)?;
        Ok(Self(Arc::new(Parsed { expression, canonical })))
    }

    /// Selects records whose routing key matches any of the patterns. Words are separated by dots; `*` matches one word,
    /// and `#` any number of words.
    pub fn routes(patterns: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self, Error> {
        let mut arguments = Vec::new();
        for pattern in patterns {
            let pattern = pattern.as_ref();
            route::Pattern::new(pattern).map_err(|error| {
                Error::new(&format!("routing pattern {:?}", error::excerpt(pattern)), pattern, error)
            })?;
            arguments.push(Quoted(pattern.as_bytes()).to_string());
        }
        Self::parse(&format!("route({})", arguments.join(", ")))
    }

    /// Selects records that have one of these keys.
    pub fn keys(keys: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Result<Self, Error> {
        let mut list = String::new();
        for key in keys {
            list.push_str(&format!("{},", Quoted(within_limit(key.as_ref()))));
            check_size("its keys have at least", &list)?;
        }
        Self::parse(&format!("key in [{list}]"))
    }

    /// Selects records that have a header with this name and value.
    pub fn header_equals(name: &str, value: impl AsRef<[u8]>) -> Result<Self, Error> {
        let (name, value) = (within_limit(name.as_bytes()), within_limit(value.as_ref()));
        let text = format!("headers[{}] == {}", Quoted(name), Quoted(value));
        check_size("it has at least", &text)?;
        Self::parse(&text)
    }

    /// Selects records that match both filters. The limits apply to the combination.
    pub fn and(&self, other: &Self) -> Result<Self, Error> {
        Self::parse(&format!("({self}) && ({other})"))
    }

    /// The canonical form, which does not depend on spacing, quoting, or the order of patterns and list elements.
    pub fn as_str(&self) -> &str {
        &self.0.canonical
    }

    /// Describes probable mistakes in a valid filter, such as a timestamp in seconds. Show them to the filter's author.
    pub fn warnings(&self) -> Vec<String> {
        warnings::of(&self.0.expression)
    }

    /// Fails if the filter has a [probable mistake](Self::warnings). A group would skip records because of it for ever.
    pub fn check(&self) -> Result<(), Error> {
        self.warnings().first().map_or(Ok(()), |warning| Err(Error::mistake(warning)))
    }

    /// The cost of [`matches`](Self::matches): the maximum number of passes over a record's key and headers. `None` if it
    /// is higher than one for each term, because of a regular expression or a `#` before the end of a pattern.
    pub fn passes(&self) -> Option<usize> {
        self.0.expression.passes()
    }

    /// Whether a serialized `flotilla.v1.Record` matches. A record that cannot be decoded matches, so that its reader
    /// reports it.
    pub fn matches(&self, record: &[u8], base_timestamp: TimestampMs) -> bool {
        !matches!(self.0.expression.evaluate(record, base_timestamp), Ok(Some(false) | None))
    }
}

/// Like [`Filter::check`], for the text that a group is about to store. Its current filter always passes.
pub fn check_change(current: Option<&str>, new: Option<&str>) -> Result<(), Failure> {
    let changed = new.filter(|_| new != current).and_then(|text| Filter::parse(text).ok());
    changed.map_or(Ok(()), |filter| filter.check().map_err(|error| error.describe()))
}

/// Avoids quoting megabytes of input. What remains of longer input still exceeds the limit when quoted.
fn within_limit(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.len().min(MAX_BYTES)]
}

fn check_size(subject: &str, text: &str) -> Result<(), Error> {
    if text.len() <= MAX_BYTES {
        return Ok(());
    }
    let message = format!(
        "{subject} {} bytes, limit {MAX_BYTES}; use a prefix or a pattern instead of a long list",
        text.len()
    );
    Err(Error::new("filter", text, error::Syntax::new(MAX_BYTES, message)))
}

impl FromStr for Filter {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        Self::parse(text)
    }
}

impl PartialEq for Filter {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for Filter {}

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Filter({self})")
    }
}
