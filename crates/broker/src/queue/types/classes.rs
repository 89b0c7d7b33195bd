//! Validates the settings that decide the order of jobs. `table` applies them.

use super::error::Error;
use crate::forward::RequestError;
use flotilla_machine::queue::{IN_FLIGHT_MAX, Policy, Settings};
use flotilla_types::{Failure, Reason, Selector};

pub(in crate::queue) fn check_classes(policy: &Policy, settings: &Settings) -> Result<(), Error> {
    let invalid = |field: &'static str, why: String| {
        Err(Error::remote(
            Failure::new(Reason::InvalidArgument, format!("{field} is {why}")).with("field", field),
        ))
    };
    for (field, selector) in [("priority_by", &settings.priority_by), ("fair_by", &settings.fair_by)] {
        if let Some(header @ Selector::Header(_)) = selector
            && policy.order_by_key
        {
            let why = format!(
                "{header}, but the group orders by key, so a record cannot overtake others; unset one of them"
            );
            return invalid(field, why);
        }
    }
    match (&settings.priority_by, settings.max_in_flight_per_tenant) {
        (Some(Selector::Key), _) => {
            invalid("priority_by", "key, expected a header, such as header:priority".to_owned())
        }
        (_, Some(limit)) if !(1..=IN_FLIGHT_MAX).contains(&limit) => {
            invalid("max_in_flight_per_tenant", format!("{limit}, expected 1 to {IN_FLIGHT_MAX}"))
        }
        (_, Some(limit)) if settings.fair_by.is_none() => invalid(
            "max_in_flight_per_tenant",
            format!("{limit}, but the group has no tenants; set fair_by, or unset both"),
        ),
        _ => Ok(()),
    }
}
