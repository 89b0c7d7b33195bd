//! What is wrong with a heartbeat by itself.

use super::super::pattern::Pattern;
use super::super::{Error, Heartbeat, Leave, Subscription};
use crate::forward::RequestError;
use flotilla_types::{Failure, Reason, limits};

/// Refuses invalid requests without asking the coordinator.
pub(super) fn check(heartbeat: &Heartbeat) -> Result<(), Error> {
    if heartbeat.leave == Some(Leave::Temporarily) && heartbeat.instance.is_none() {
        return Err(Error::invalid("leave", "LEAVE_TEMPORARILY", "requires an instance_id"));
    }
    let Some(subscription) = &heartbeat.subscription else {
        if heartbeat.member_epoch == 0 && heartbeat.leave.is_none() {
            return Err(Error::invalid("subscription", "", "required when joining"));
        }
        return Ok(());
    };
    check_subscription(subscription)?;
    if subscription.topics.is_empty() && subscription.pattern.is_empty() {
        return Err(Error::invalid("subscription.topics", "", "expected topics or a pattern"));
    }
    Ok(())
}

/// Checks the limits and the pattern.
pub(crate) fn check_subscription(subscription: &Subscription) -> Result<(), Error> {
    for (field, text) in [
        ("subscription.assignor", &subscription.assignor),
        ("subscription.rack_id", &subscription.rack),
        ("subscription.client_id", &subscription.client_id),
    ] {
        if text.len() > limits::NAME_MAX_LEN {
            let message = format!("{field} has {} bytes, limit {}", text.len(), limits::NAME_MAX_LEN);
            return Err(Error::remote(Failure::new(Reason::InvalidArgument, message).with("field", field)));
        }
    }
    let count = subscription.topics.len();
    if count > limits::SUBSCRIPTION_MAX_TOPICS {
        let expected = format!("expected at most {}", limits::SUBSCRIPTION_MAX_TOPICS);
        return Err(Error::invalid("subscription.topics", &count.to_string(), expected));
    }
    if !subscription.pattern.is_empty() {
        Pattern::new(&subscription.pattern)
            .map_err(|why| Error::invalid("subscription.topic_regex", &subscription.pattern, why))?;
    }
    Ok(())
}
