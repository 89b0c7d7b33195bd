//! The attributes of an SQS queue that have no counterpart in a queue's policy, because they concern only SQS requests.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// The valid delays of a message, in seconds.
pub const DELAY_SECONDS: RangeInclusive<u32> = 0..=900;
/// The valid durations of a long poll, in seconds.
pub const WAIT_SECONDS: RangeInclusive<u32> = 0..=20;
/// The largest message, and the largest batch.
pub const MESSAGE_MAX_BYTES: u32 = 1 << 20;

/// The `max_batch_bytes` of the topics that SQS creates. The largest message fits with the headers that do not count toward it.
pub const BATCH_MAX_BYTES: u32 = MESSAGE_MAX_BYTES + (64 << 10);
/// The empty header of every message that was sent through SQS. Only these expire with the queue's retention period.
pub const MESSAGE_HEADER: &str = "sqs.message";
/// The `max_retention_delay` of the topics that SQS creates. It enables the expiry of their messages.
pub const RETENTION_DELAY: std::time::Duration = std::time::Duration::from_secs(1);

const BOOLEANS: [&str; 2] = ["false", "true"];
const SCOPES: [&str; 2] = ["queue", "messageGroup"];
const THROUGHPUT_LIMITS: [&str; 2] = ["perQueue", "perMessageGroupId"];

/// Written as the attributes that differ from their defaults, such as `DelaySeconds=5 MaximumMessageSize=4096`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
#[non_exhaustive]
pub struct SqsAttributes {
    /// The delay of a message that has none of its own.
    pub delay_seconds: u32,
    /// The wait of a receive that specifies none.
    pub wait_seconds: u32,
    /// The limit on a message's body and attributes together.
    pub max_message_bytes: u32,
    /// Whether a message without a deduplication ID gets the hash of its body.
    pub deduplicates_content: bool,
    /// Whether deduplication IDs are compared only within a message group.
    pub deduplicates_per_group: bool,
    /// Only reported, because FIFO queues have no throughput quota.
    pub has_throughput_per_group: bool,
}

/// Why an attribute cannot be set.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidAttribute {
    /// It is not among [`SqsAttributes::entries`].
    #[error("unknown attribute")]
    Name,
    /// Contains the valid values.
    #[error("expected {0}")]
    Value(String),
}

impl Default for SqsAttributes {
    fn default() -> Self {
        Self {
            delay_seconds: 0,
            wait_seconds: 0,
            max_message_bytes: MESSAGE_MAX_BYTES,
            deduplicates_content: false,
            deduplicates_per_group: false,
            has_throughput_per_group: false,
        }
    }
}

impl SqsAttributes {
    /// Changes the attribute that has this name in SQS.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), InvalidAttribute> {
        match name {
            "DelaySeconds" => self.delay_seconds = number(value, DELAY_SECONDS)?,
            "ReceiveMessageWaitTimeSeconds" => self.wait_seconds = number(value, WAIT_SECONDS)?,
            "MaximumMessageSize" => self.max_message_bytes = number(value, 1024..=MESSAGE_MAX_BYTES)?,
            "ContentBasedDeduplication" => self.deduplicates_content = boolean(value)?,
            "DeduplicationScope" => self.deduplicates_per_group = is_second(value, SCOPES)?,
            "FifoThroughputLimit" => self.has_throughput_per_group = is_second(value, THROUGHPUT_LIMITS)?,
            _ => return Err(InvalidAttribute::Name),
        }
        Ok(())
    }

    /// The name and the value of each attribute, and whether only FIFO queues have it.
    pub fn entries(&self) -> [(&'static str, String, bool); 6] {
        let choice = |names: [&str; 2], is_second: bool| names[usize::from(is_second)].to_owned();
        [
            ("DelaySeconds", self.delay_seconds.to_string(), false),
            ("ReceiveMessageWaitTimeSeconds", self.wait_seconds.to_string(), false),
            ("MaximumMessageSize", self.max_message_bytes.to_string(), false),
            ("ContentBasedDeduplication", choice(BOOLEANS, self.deduplicates_content), true),
            ("DeduplicationScope", choice(SCOPES, self.deduplicates_per_group), true),
            ("FifoThroughputLimit", choice(THROUGHPUT_LIMITS, self.has_throughput_per_group), true),
        ]
    }
}

/// Parses the value of a numeric attribute.
pub fn number(value: &str, range: RangeInclusive<u32>) -> Result<u32, InvalidAttribute> {
    let parsed = value.parse().ok().filter(|number| range.contains(number));
    parsed.ok_or_else(|| InvalidAttribute::Value(format!("{} to {}", range.start(), range.end())))
}

/// Parses the value of a boolean attribute.
pub fn boolean(value: &str) -> Result<bool, InvalidAttribute> {
    is_second(value, BOOLEANS)
}

fn is_second(value: &str, names: [&str; 2]) -> Result<bool, InvalidAttribute> {
    let position = names.iter().position(|name| name.eq_ignore_ascii_case(value));
    position.map(|position| position == 1).ok_or_else(|| InvalidAttribute::Value(names.join(" or ")))
}

impl FromStr for SqsAttributes {
    type Err = InvalidAttribute;

    fn from_str(text: &str) -> Result<Self, InvalidAttribute> {
        let mut attributes = Self::default();
        for pair in text.split([' ', ',']).filter(|pair| !pair.is_empty() && *pair != "none") {
            let (name, value) = pair.split_once('=').ok_or(InvalidAttribute::Name)?;
            attributes.set(name, value)?;
        }
        Ok(attributes)
    }
}

impl fmt::Display for SqsAttributes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let changed =
            self.entries().into_iter().zip(Self::default().entries()).filter(|(own, usual)| own != usual);
        let pairs: Vec<String> = changed.map(|((name, value, _), _)| format!("{name}={value}")).collect();
        if pairs.is_empty() { f.write_str("none") } else { f.write_str(&pairs.join(" ")) }
    }
}

impl TryFrom<String> for SqsAttributes {
    type Error = InvalidAttribute;

    fn try_from(text: String) -> Result<Self, InvalidAttribute> {
        text.parse()
    }
}

impl From<SqsAttributes> for String {
    fn from(attributes: SqsAttributes) -> Self {
        attributes.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_form_is_part_of_the_disk_format() {
        let all = "DelaySeconds=900 ReceiveMessageWaitTimeSeconds=20 MaximumMessageSize=1024 \
                   ContentBasedDeduplication=true DeduplicationScope=messageGroup FifoThroughputLimit=perMessageGroupId";
        for text in all.split(' ').chain([all, "none"]) {
            assert_eq!(text.parse::<SqsAttributes>().unwrap().to_string(), text);
        }
        for text in ["DelaySeconds=901", "DelaySeconds", "MaximumMessageSize=1023", "Policy=x"] {
            assert!(text.parse::<SqsAttributes>().is_err(), "{text}");
        }
    }
}
