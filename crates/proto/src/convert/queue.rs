//! The rate limit and the canary share of a queue group.

use super::{Invalid, duration_from_wire, duration_to_wire};
use crate::v1;
use flotilla_types::text::abbreviate;
use flotilla_types::{Rate, Selector, Share};

/// Validates a rate limit.
pub fn rate_from_wire(wire: v1::Rate) -> Result<Rate, Invalid> {
    const PERIOD: &str = "group.max_rate.period";
    let period = duration_from_wire(PERIOD, wire.period.ok_or_else(|| Invalid::missing(PERIOD))?)?;
    Rate::new(u32::try_from(wire.records).unwrap_or(0), period).map_err(|error| {
        Invalid::new("group.max_rate", format!("is {} per {period:?}, {error}", wire.records))
    })
}

/// Converts a rate limit.
pub fn rate_to_wire(rate: Rate) -> v1::Rate {
    v1::Rate { records: rate.records().into(), period: Some(duration_to_wire(rate.period())) }
}

/// Validates a canary share.
pub fn share_from_wire(percent: f64) -> Result<Share, Invalid> {
    Share::from_percent(percent)
        .map_err(|error| Invalid::new("group.canary_percent", format!("is {percent:?}, {error}")))
}

/// Parses a selector. An empty text stands for none.
pub fn selector_from_wire(field: &'static str, text: &str) -> Result<Option<Selector>, Invalid> {
    let invalid = |error| Invalid::new(field, format!("is {:?}, {error}", abbreviate(text, 80)));
    (!text.is_empty()).then(|| text.parse().map_err(invalid)).transpose()
}

/// The inverse of [`selector_from_wire`].
pub fn selector_to_wire(selector: Option<&Selector>) -> String {
    selector.map(ToString::to_string).unwrap_or_default()
}
