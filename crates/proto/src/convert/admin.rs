//! `admin.proto`: a topic's configuration, and which fields an update names.

use crate::convert::{Invalid, duration_from_wire, duration_to_wire};
use crate::v1;
use crate::v1::topic_config::{Cleanup, Flush, Partitioner, SchemaCheck, SchemaFraming};
use flotilla_types::topic::{KeyHash, Retention, SETTINGS, Setting, SubjectPatterns, TopicSettings};
use flotilla_types::{MessageName, SubjectName, schema, topic};
use std::time::Duration;

/// Converts each setting from and to the protobuf field with the same name. If a field is reported as unknown here,
/// add it to `TopicConfig` in `admin.proto`.
macro_rules! conversions {
    ($($(#[$doc:meta])* $name:ident $properties:tt)*) => {
        /// Reads a configuration. Zero and empty mean "not set"; -1 seconds and -1 bytes of retention mean no
        /// limit. Settings of later versions are refused rather than ignored.
        pub fn config_from_wire(wire: &v1::TopicConfig) -> Result<TopicSettings, Invalid> {
            check_fixed_settings(wire)?;
            let [$($name),*] = SETTINGS;
            Ok(TopicSettings { $($name: WireValue::read($name, Clone::clone(&wire.$name))?,)* non_exhaustive: () })
        }

        /// Writes a configuration as it was set: what was left to the defaults stays absent.
        pub fn config_to_wire(config: &TopicSettings) -> v1::TopicConfig {
            v1::TopicConfig {
                $($name: WireValue::write(Option::clone(&config.$name)),)*
                flush: Flush::BeforeAck as i32,
            }
        }
    };
}

flotilla_types::topic_settings!(conversions);

/// The protobuf representation of one type of setting. `None` is a setting that is not set.
trait WireValue: Sized {
    type Wire;
    fn read(setting: &Setting, wire: Self::Wire) -> Result<Option<Self>, Invalid>;
    fn write(value: Option<Self>) -> Self::Wire;
}

impl WireValue for Retention {
    type Wire = Option<prost_types::Duration>;

    fn read(setting: &Setting, wire: Self::Wire) -> Result<Option<Self>, Invalid> {
        Ok(match wire {
            None => None,
            Some(time) if time.seconds < 0 || time.nanos < 0 => Some(Self::Unlimited),
            Some(time) => Some(Self::For(duration_from_wire(setting.path, time)?)),
        })
    }

    fn write(value: Option<Self>) -> Self::Wire {
        let unlimited = prost_types::Duration { seconds: -1, nanos: 0 };
        value.map(|retention| retention.limit().map_or(unlimited, duration_to_wire))
    }
}

impl WireValue for Duration {
    type Wire = Option<prost_types::Duration>;

    fn read(setting: &Setting, wire: Self::Wire) -> Result<Option<Self>, Invalid> {
        let time = wire.map(|time| duration_from_wire(setting.path, time)).transpose()?;
        Ok(time.filter(|time| !time.is_zero() || setting.stores_zero()))
    }

    fn write(value: Option<Self>) -> Self::Wire {
        value.map(duration_to_wire)
    }
}

impl WireValue for u64 {
    type Wire = i64;

    fn read(setting: &Setting, wire: i64) -> Result<Option<Self>, Invalid> {
        match wire {
            -1 | 0 => Ok(None),
            1.. => Ok(Some(wire as u64)),
            _ => Err(Invalid::new(setting.path, format!("is {wire}, {}", setting.expected))),
        }
    }

    fn write(value: Option<Self>) -> i64 {
        value.map_or(0, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX))
    }
}

impl WireValue for u32 {
    type Wire = i32;

    fn read(setting: &Setting, wire: i32) -> Result<Option<Self>, Invalid> {
        match wire {
            0 => Ok(None),
            1.. => Ok(Some(wire as u32)),
            _ => Err(Invalid::new(setting.path, format!("is {wire}, {}", setting.expected))),
        }
    }

    fn write(value: Option<Self>) -> i32 {
        value.map_or(0, |bytes| bytes as i32)
    }
}

impl WireValue for f64 {
    type Wire = f64;

    fn read(_: &Setting, wire: f64) -> Result<Option<Self>, Invalid> {
        Ok((wire != 0.0).then_some(wire))
    }

    fn write(value: Option<Self>) -> f64 {
        value.unwrap_or(0.0)
    }
}

impl WireValue for bool {
    type Wire = Option<bool>;

    fn read(_: &Setting, wire: Self::Wire) -> Result<Option<Self>, Invalid> {
        Ok(wire)
    }

    fn write(value: Option<Self>) -> Self::Wire {
        value
    }
}

impl WireValue for SubjectName {
    type Wire = String;

    fn read(setting: &Setting, wire: String) -> Result<Option<Self>, Invalid> {
        let name = (!wire.is_empty()).then(|| Self::new(&wire));
        name.transpose().map_err(|why| Invalid::new(setting.path, format!("is invalid: {why}")))
    }

    fn write(value: Option<Self>) -> String {
        value.map(String::from).unwrap_or_default()
    }
}

impl WireValue for schema::SchemaCheck {
    type Wire = i32;

    fn read(setting: &Setting, wire: i32) -> Result<Option<Self>, Invalid> {
        match SchemaCheck::try_from(wire) {
            Ok(SchemaCheck::Unspecified) => Ok(None),
            Ok(SchemaCheck::Id) => Ok(Some(Self::Id)),
            Ok(SchemaCheck::Body) => Ok(Some(Self::Body)),
            Err(_) => Err(Invalid::unknown(setting.path, wire)),
        }
    }

    fn write(value: Option<Self>) -> i32 {
        i32::from(match value {
            None => SchemaCheck::Unspecified,
            Some(Self::Id) => SchemaCheck::Id,
            Some(Self::Body) => SchemaCheck::Body,
        })
    }
}

impl WireValue for schema::SchemaFraming {
    type Wire = i32;

    fn read(setting: &Setting, wire: i32) -> Result<Option<Self>, Invalid> {
        match SchemaFraming::try_from(wire) {
            Ok(SchemaFraming::Unspecified) => Ok(None),
            Ok(SchemaFraming::Prefix) => Ok(Some(Self::Prefix)),
            Ok(SchemaFraming::Batch) => Ok(Some(Self::Batch)),
            Err(_) => Err(Invalid::unknown(setting.path, wire)),
        }
    }

    fn write(value: Option<Self>) -> i32 {
        i32::from(match value {
            None => SchemaFraming::Unspecified,
            Some(Self::Prefix) => SchemaFraming::Prefix,
            Some(Self::Batch) => SchemaFraming::Batch,
        })
    }
}

impl WireValue for MessageName {
    type Wire = String;

    fn read(setting: &Setting, wire: String) -> Result<Option<Self>, Invalid> {
        let name = (!wire.is_empty()).then(|| Self::new(&wire));
        name.transpose().map_err(|why| Invalid::new(setting.path, format!("is invalid: {why}")))
    }

    fn write(value: Option<Self>) -> String {
        value.as_ref().map(Self::to_string).unwrap_or_default()
    }
}

impl WireValue for SubjectPatterns {
    type Wire = String;

    fn read(setting: &Setting, wire: String) -> Result<Option<Self>, Invalid> {
        let list = (!wire.is_empty()).then(|| Self::new(&wire));
        list.transpose().map_err(|why| Invalid::new(setting.path, format!("is invalid: {why}")))
    }

    fn write(value: Option<Self>) -> String {
        value.as_ref().map(Self::to_string).unwrap_or_default()
    }
}

impl WireValue for topic::Cleanup {
    type Wire = i32;

    fn read(setting: &Setting, wire: i32) -> Result<Option<Self>, Invalid> {
        match Cleanup::try_from(wire) {
            Ok(Cleanup::Unspecified | Cleanup::Delete) => Ok(None),
            Ok(Cleanup::Compact) => Ok(Some(Self::Compact)),
            Ok(Cleanup::CompactDelete) => Ok(Some(Self::CompactDelete)),
            Err(_) => Err(Invalid::unknown(setting.path, wire)),
        }
    }

    fn write(value: Option<Self>) -> i32 {
        i32::from(match value.unwrap_or_default() {
            Self::Delete => Cleanup::Delete,
            Self::Compact => Cleanup::Compact,
            Self::CompactDelete => Cleanup::CompactDelete,
        })
    }
}

impl WireValue for KeyHash {
    type Wire = i32;

    fn read(setting: &Setting, wire: i32) -> Result<Option<Self>, Invalid> {
        match Partitioner::try_from(wire) {
            Ok(Partitioner::Unspecified | Partitioner::Murmur2) => Ok(None),
            Ok(Partitioner::Crc32) => Ok(Some(Self::Crc32)),
            Ok(Partitioner::Any) => Ok(Some(Self::Any)),
            Err(_) => Err(Invalid::unknown(setting.path, wire)),
        }
    }

    fn write(value: Option<Self>) -> i32 {
        i32::from(match value {
            None => Partitioner::Unspecified,
            Some(Self::Murmur2) => Partitioner::Murmur2,
            Some(Self::Crc32) => Partitioner::Crc32,
            Some(Self::Any) => Partitioner::Any,
        })
    }
}

/// Checks the fields that have only one supported value.
fn check_fixed_settings(wire: &v1::TopicConfig) -> Result<(), Invalid> {
    match Flush::try_from(wire.flush) {
        Ok(Flush::Unspecified | Flush::BeforeAck) => {}
        Ok(Flush::Periodic) => {
            let why = "is FLUSH_PERIODIC, which is reserved; use FLUSH_BEFORE_ACK, and larger batches for throughput";
            return Err(Invalid::new("config.flush", why));
        }
        Err(_) => return Err(Invalid::unknown("config.flush", wire.flush)),
    }
    Ok(())
}

/// Reads an update's mask: which fields are taken from the rest of the message. An absent or empty one is
/// refused, because it would reset whatever the caller left out.
pub fn mask_from_wire(mask: Option<prost_types::FieldMask>) -> Result<Vec<String>, Invalid> {
    let paths = mask.map(|mask| mask.paths).unwrap_or_default();
    if paths.is_empty() { Err(Invalid::missing("update_mask")) } else { Ok(paths) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> TopicSettings {
        TopicSettings {
            retention: Some(Retention::For(Duration::from_millis(90_500))),
            retention_bytes: Some(1 << 40),
            max_batch_bytes: Some(4096),
            dedup_window: Some(Duration::from_secs(60)),
            trace_sample_ratio: Some(0.25),
            schema_subject: SubjectName::new("orders").ok(),
            schema_check: Some(schema::SchemaCheck::Id),
            ..TopicSettings::default()
        }
    }

    #[test]
    fn settings_survive_the_wire() {
        let unlimited = TopicSettings { retention: Some(Retention::Unlimited), ..config() };
        for config in [config(), unlimited, TopicSettings::default()] {
            assert_eq!(config_from_wire(&config_to_wire(&config)), Ok(config));
        }
    }

    #[test]
    fn settings_of_later_versions_are_not_ignored() {
        let with = |change: fn(&mut v1::TopicConfig)| {
            let mut wire = config_to_wire(&config());
            change(&mut wire);
            config_from_wire(&wire).unwrap_err().field
        };
        assert_eq!(with(|c| c.cleanup = 44), "config.cleanup");
        assert_eq!(with(|c| c.flush = Flush::Periodic as i32), "config.flush");
        assert_eq!(with(|c| c.schema_subject = "a b".to_owned()), "config.schema_subject");
        assert_eq!(with(|c| c.schema_framing = 44), "config.schema_framing");
        assert_eq!(with(|c| c.schema_message = "a..b".to_owned()), "config.schema_message");
        assert_eq!(with(|c| c.schema_extra_subjects = "a,".to_owned()), "config.schema_extra_subjects");
        assert_eq!(with(|c| c.flush = 44), "config.flush");
        assert_eq!(with(|c| c.retention_bytes = -2), "config.retention_bytes");
        assert_eq!(with(|c| c.max_batch_bytes = -1), "config.max_batch_bytes");
    }

    #[test]
    fn an_update_says_what_it_changes() {
        let mask = prost_types::FieldMask { paths: vec!["config.retention_bytes".into(), "labels".into()] };
        assert_eq!(mask_from_wire(Some(mask)).unwrap(), ["config.retention_bytes", "labels"]);
        assert!(mask_from_wire(None).is_err());
        assert!(mask_from_wire(Some(prost_types::FieldMask::default())).is_err());
    }
}
