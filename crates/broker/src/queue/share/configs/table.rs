//! The names, defaults and accepted values of Kafka's group configs.

use super::parse_reset;
use crate::groups::kafka as consumer;
use flotilla_machine::queue::{Backoff, Definition, Policy};
use flotilla_types::TopicName;

pub(super) const OFFSET_RESET: &str = "share.auto.offset.reset";
pub(super) const OFFSET_RESETS: &str = "latest, earliest or by_duration:PnDTnHnMnS";
pub(super) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
pub(super) const SESSION_TIMEOUT: &str = "share.session.timeout.ms";
pub(super) const HEARTBEAT_INTERVAL: &str = "share.heartbeat.interval.ms";
pub(in crate::queue::share) const RENEW_ENABLE: &str = "share.renew.acknowledge.enable";

/// A config that is a field of the definition.
pub(super) struct Field {
    pub name: &'static str,
    pub help: &'static str,
    pub expected: &'static str,
    pub get: fn(&Definition) -> String,
    pub set: fn(&mut Definition, &str) -> Option<()>,
}

/// In the order in which they are applied.
pub(super) const FIELDS: [Field; 10] = [
    Field {
        name: "share.record.lock.duration.ms",
        help: "How long a consumer may hold a record without renewing its lock",
        expected: "a number of milliseconds",
        get: |group| group.policy.lease_ms.to_string(),
        set: |group, text| text.parse().ok().map(|value| group.policy.lease_ms = value),
    },
    Field {
        name: "share.delivery.count.limit",
        help: "The number of attempts after which a record is not delivered again",
        expected: "a number of attempts",
        get: |group| group.policy.max_deliveries.to_string(),
        set: |group, text| text.parse().ok().map(|value| group.policy.max_deliveries = value),
    },
    Field {
        name: "share.partition.max.record.locks",
        help: "The most records of one partition that consumers hold at a time",
        expected: "a number of records",
        get: |group| group.policy.max_in_flight.to_string(),
        set: |group, text| text.parse().ok().map(|value| group.policy.max_in_flight = value),
    },
    Field {
        name: DEAD_LETTER_TOPIC,
        help: "The topic for failed records; setting it enables dead letters",
        expected: "a topic name",
        get: |group| group.policy.dead_letter_topic.as_ref().map(ToString::to_string).unwrap_or_default(),
        set: |group, text| {
            group.policy.dead_letter_topic =
                if text.is_empty() { None } else { Some(TopicName::new(text).ok()?) };
            Some(())
        },
    },
    Field {
        name: "errors.deadletterqueue.copy.record.enable",
        help: "Whether a dead letter has the key and the value of its record",
        expected: "true or false",
        get: |group| group.policy.copy_value.to_string(),
        set: |group, text| parse_flag(text).map(|value| group.policy.copy_value = value),
    },
    Field {
        name: "share.release.backoff.ms",
        help: "The backoff after a record's first release",
        expected: "a number of milliseconds",
        get: |group| group.policy.backoff.initial_ms.to_string(),
        set: |group, text| text.parse().ok().map(|value| group.policy.backoff.initial_ms = value),
    },
    Field {
        name: "share.release.backoff.max.ms",
        help: "The longest backoff after a release",
        expected: "a number of milliseconds",
        get: |group| group.policy.backoff.max_ms.to_string(),
        set: |group, text| text.parse().ok().map(|value| group.policy.backoff.max_ms = value),
    },
    Field {
        name: "share.release.backoff.mode",
        help: "How the backoff grows with each release",
        expected: "off, fixed or exponential",
        get: |group| backoff_mode(&group.policy),
        set: |group, text| set_backoff_mode(&mut group.policy, text),
    },
    Field {
        name: "share.retention.hold.enable",
        help: "Whether retention by time waits for the records that the group has not settled",
        expected: "true or false",
        get: |group| group.settings.holds_retention().to_string(),
        set: |group, text| set_flag(&mut group.settings.hold_retention, text),
    },
    Field {
        name: "errors.deadletterqueue.enable",
        help: "Whether failed records are stored as dead letters",
        expected: "true or false",
        get: |group| group.stores_dead_letters().to_string(),
        set: |group, text| set_flag(&mut group.settings.dead_letters, text),
    },
];

fn parse_flag(text: &str) -> Option<bool> {
    text.to_ascii_lowercase().parse().ok()
}

/// Sets a setting whose default is true.
fn set_flag(setting: &mut Option<bool>, text: &str) -> Option<()> {
    parse_flag(text).map(|value| *setting = (!value).then_some(false))
}

/// A config that is read from the controller where it applies.
pub(super) struct Stored {
    pub name: &'static str,
    pub help: &'static str,
    pub default: &'static str,
    pub expected: &'static str,
    pub is_valid: fn(&str) -> bool,
}

pub(super) const STORED: [Stored; 9] = [
    Stored {
        name: OFFSET_RESET,
        help: "Where the group starts when it first subscribes to a topic",
        default: "latest",
        expected: OFFSET_RESETS,
        is_valid: |text| parse_reset(text).is_ok(),
    },
    // Its default and its bounds are settings of the node.
    milliseconds(consumer::SESSION_TIMEOUT, "", "How long a consumer remains a member without a heartbeat"),
    milliseconds(consumer::HEARTBEAT_INTERVAL, "1000", "The time between the heartbeats of a consumer"),
    Stored {
        name: "share.isolation.level",
        help: "Share consumers receive only committed records",
        default: "read_committed",
        expected: "read_committed",
        is_valid: |text| text == "read_committed",
    },
    milliseconds(SESSION_TIMEOUT, "45000", "How long a share consumer remains a member without a heartbeat"),
    milliseconds(HEARTBEAT_INTERVAL, "5000", "The time between the heartbeats of a share consumer"),
    Stored {
        is_valid: |text| text.parse::<i32>().is_ok(),
        ..milliseconds("share.assignment.interval.ms", "0", NO_ASSIGNOR)
    },
    flag("share.assignor.offload.enable", "false", NO_ASSIGNOR),
    flag(RENEW_ENABLE, "true", "Whether share consumers may renew their locks"),
];
const NO_ASSIGNOR: &str =
    "Does not apply: no assignment is computed, because every member gets all partitions";

const fn milliseconds(name: &'static str, default: &'static str, help: &'static str) -> Stored {
    Stored {
        name,
        help,
        default,
        expected: "a number of milliseconds",
        is_valid: |text| text.parse::<u32>().is_ok(),
    }
}

const fn flag(name: &'static str, default: &'static str, help: &'static str) -> Stored {
    Stored { name, help, default, expected: "true or false", is_valid: |text| text.parse::<bool>().is_ok() }
}

fn backoff_mode(policy: &Policy) -> String {
    let mode = match policy.backoff {
        Backoff { initial_ms: 0, .. } => "off",
        Backoff { multiplier, .. } if multiplier <= 1.0 => "fixed",
        _ => "exponential",
    };
    mode.to_owned()
}

fn set_backoff_mode(policy: &mut Policy, mode: &str) -> Option<()> {
    let (backoff, default) = (&mut policy.backoff, Backoff::default());
    let initial_ms =
        if backoff.initial_ms == 0 { default.initial_ms.min(backoff.max_ms) } else { backoff.initial_ms };
    (backoff.initial_ms, backoff.multiplier) = match mode {
        "off" => (0, backoff.multiplier),
        "fixed" => (initial_ms, 1.0),
        "exponential" if backoff.multiplier > 1.0 => (initial_ms, backoff.multiplier),
        "exponential" => (initial_ms, default.multiplier),
        _ => return None,
    };
    Some(())
}
