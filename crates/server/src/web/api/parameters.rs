//! The parameters in the path and in the query of a request.

use super::error::invalid;
use crate::web::error::Error;
use flotilla_types::{TopicName, duration};
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

/// The time that a long poll may add to `limits.deadline`.
pub(in crate::web) const WAIT_MAX: Duration = Duration::from_secs(60);

pub(super) struct Parameters(BTreeMap<&'static str, String>);

impl Parameters {
    pub fn parse(query: &str, known: &[&'static str]) -> Result<Self, Error> {
        let mut values = BTreeMap::new();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let Some(name) = known.iter().find(|known| **known == name) else {
                let expected = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                return Err(invalid(format!("unknown query parameter {name:.80}, expected {expected}")));
            };
            // A position has no spaces, so its plus sign is literal.
            let value = if *name == "from" { value.to_owned() } else { value.replace('+', " ") };
            let value = percent_decode_str(&value)
                .decode_utf8()
                .map_err(|_| invalid(format!("{name} is not UTF-8")))?;
            if values.insert(*name, value.into_owned()).is_some() {
                return Err(invalid(format!("query parameter {name} is repeated")));
            }
        }
        Ok(Self(values))
    }

    pub fn optional(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Empty if it is absent.
    pub fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub fn number(&self, name: &str) -> Result<Option<u32>, Error> {
        self.optional(name).map(|text| integer(name, text)).transpose()
    }

    pub fn flag(&self, name: &str) -> Result<bool, Error> {
        match self.0.get(name).map(|text| text.to_ascii_lowercase()).as_deref() {
            None | Some("false" | "0") => Ok(false),
            Some("" | "true" | "1") => Ok(true),
            Some(text) => Err(invalid(format!("{name} is \"{text:.80}\", expected true or false"))),
        }
    }
}

pub(super) fn name<T, E: Display>(
    field: &str,
    text: &str,
    new: fn(&str) -> Result<T, E>,
) -> Result<T, Error> {
    new(text).map_err(|error| invalid(format!("{field}: {error}")))
}

/// The optional topic of a request to a queue.
pub(super) fn topic(text: Option<&str>) -> Result<Option<TopicName>, Error> {
    text.map(|text| name("topic", text, TopicName::new)).transpose()
}

pub(super) fn integer<T: FromStr>(field: &str, text: &str) -> Result<T, Error> {
    text.parse().map_err(|_| invalid(format!("{field} is \"{text:.80}\", expected an integer of at least 0")))
}

pub(super) fn time(field: &str, text: &str) -> Result<Duration, Error> {
    name(field, text, duration::parse)
}

/// The duration of a long poll. Empty text means no wait.
pub(super) fn wait(text: &str) -> Result<Duration, Error> {
    if text.is_empty() { Ok(Duration::ZERO) } else { Ok(time("wait", text)?.min(WAIT_MAX)) }
}

/// The number of records. 0 selects the default.
pub(super) fn limit(limit: Option<u32>, max: u32) -> Result<u32, Error> {
    match limit {
        Some(limit) if !(1..=max).contains(&limit) => {
            Err(invalid(format!("limit is {limit}, expected 1 to {max}")))
        }
        limit => Ok(limit.unwrap_or(0)),
    }
}
