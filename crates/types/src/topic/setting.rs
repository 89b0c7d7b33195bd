//! The description of a topic setting, and its values as users write them.

use super::{Cleanup, InlineName, KeyHash, SubjectPatterns};
use crate::bytesize::ByteSize;
use crate::{FeatureLevel, MessageName, SchemaCheck, SchemaFraming, SubjectName, duration};
use std::fmt;
use std::time::Duration;

/// One entry of the table of topic settings. This type, [`Kind`] and [`Value`] are shared by Flotilla's own crates
/// and may be extended in any release.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Setting {
    /// The field name in the API.
    pub name: &'static str,
    /// The path in update masks and in the CLI's output, such as `config.retention`.
    pub path: &'static str,
    /// The type of the values.
    pub kind: Kind,
    /// The value that applies if the setting is not set; `None` if the limit or feature is then off.
    pub default: Option<Value>,
    /// The smallest valid value.
    pub min: Value,
    /// The largest valid value, if there is one.
    pub max: Option<Value>,
    /// Whether [`Setting::parse`] checks `min` and `max`. Otherwise only the cluster does, because scripts may rely
    /// on its `INVALID_ARGUMENT` error.
    pub parse_checks_bounds: bool,
    /// Whether a node also rejects a [`Kind::Size`] above its `limits.message_bytes`.
    pub must_fit_message: bool,
    /// The valid values in the API's notation, for error messages.
    pub expected: &'static str,
    /// The feature level that a cluster needs before the setting can be set.
    pub level: FeatureLevel,
    /// The description of the CLI flag and in the manual.
    pub help: &'static str,
    /// The description of the output field.
    pub summary: &'static str,
}

/// The type of a setting, which determines its notation and its encodings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A duration, or unlimited.
    Retention,
    /// A duration. 0 means not set, unless the setting [stores it](Setting::stores_zero).
    Duration,
    /// A 64-bit size. Unlimited means not set.
    SizeLimit,
    /// A 32-bit size. 0 means not set.
    Size,
    /// A fraction. 0 means not set.
    Ratio,
    /// A number of records. Unlimited means not set.
    CountLimit,
    /// The name of a subject.
    Subject,
    /// `id` or `body`.
    SchemaCheck,
    /// A cleanup policy. `delete` means not set.
    Cleanup,
    /// `prefix` or `batch`. `any` means not set.
    SchemaFraming,
    /// The name of a Protobuf message.
    Message,
    /// Names and prefixes of subjects, separated by commas.
    Subjects,
    /// `true` or `false`.
    Bool,
    /// `murmur2`, `crc32` or `any`. `murmur2` means not set.
    KeyHash,
}

/// The value of a setting. Only values of the same kind are meaningfully ordered.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub enum Value {
    /// See [`Kind::Retention`].
    Retention(Retention),
    /// See [`Kind::Duration`].
    Duration(Duration),
    /// See [`Kind::SizeLimit`].
    SizeLimit(u64),
    /// See [`Kind::Size`].
    Size(u32),
    /// See [`Kind::Ratio`].
    Ratio(f64),
    /// See [`Kind::CountLimit`].
    CountLimit(u64),
    /// See [`Kind::Subject`].
    Subject(InlineName),
    /// See [`Kind::SchemaCheck`].
    SchemaCheck(SchemaCheck),
    /// See [`Kind::Cleanup`].
    Cleanup(Cleanup),
    /// See [`Kind::SchemaFraming`].
    SchemaFraming(SchemaFraming),
    /// See [`Kind::Message`].
    Message(InlineName),
    /// See [`Kind::Subjects`].
    Subjects(InlineName),
    /// See [`Kind::Bool`].
    Bool(bool),
    /// See [`Kind::KeyHash`].
    KeyHash(KeyHash),
}

const ZERO: Value = Value::Duration(Duration::ZERO);

/// How long records are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
pub enum Retention {
    /// This long, counted from the append time.
    For(Duration),
    /// Forever.
    Unlimited,
}

/// A setting and its value; `None` if it is not set.
pub type Entry = (&'static Setting, Option<Value>);

/// Returns the highest feature level among the settings that are set.
pub fn required_level(entries: &[Entry]) -> FeatureLevel {
    let set = entries.iter().filter(|(_, value)| value.is_some());
    set.map(|(setting, _)| setting.level).max().unwrap_or(FeatureLevel::OLDEST)
}

impl Setting {
    /// Returns the name of the CLI flag, without the leading dashes.
    pub fn flag(&self) -> String {
        self.name.replace('_', "-")
    }

    /// Returns whether the value is within the bounds.
    pub fn accepts(&self, value: Value) -> bool {
        (value == ZERO && self.stores_zero())
            || (value >= self.min && self.max.is_none_or(|max| value <= max))
    }

    /// Returns whether a duration of 0 disables a feature that is on by default.
    pub fn stores_zero(&self) -> bool {
        self.name == "dedup_window"
    }

    /// Returns the valid value of a [`Kind::Duration`] that is closest to `time`; `None` if that is "disabled".
    pub fn nearest_duration(&self, time: Duration) -> Option<Value> {
        let value = Value::Duration(time);
        if value < self.min {
            return self.default.map(|_| self.min);
        }
        Some(self.max.filter(|max| value > *max).unwrap_or(value))
    }

    /// Describes the valid values in the notation of [`Setting::parse`].
    pub fn valid_values(&self) -> String {
        let special = match self.kind {
            Kind::Retention | Kind::SizeLimit | Kind::CountLimit => ", or unlimited",
            Kind::Duration | Kind::Size if self.default.is_some() && !self.stores_zero() => {
                ", or 0 for the default"
            }
            Kind::Duration | Kind::Size => ", or 0 to disable",
            Kind::Ratio => "",
            Kind::Subject => return "a registered subject".to_owned(),
            Kind::SchemaCheck => return "id or body".to_owned(),
            Kind::Cleanup => return "delete, compact or compact+delete".to_owned(),
            Kind::SchemaFraming => return "prefix, batch or any".to_owned(),
            Kind::Message => return "a message of the subject".to_owned(),
            Kind::Subjects => return "comma-separated names, or prefixes that end in *".to_owned(),
            Kind::Bool => return "true or false".to_owned(),
            Kind::KeyHash => return "murmur2, crc32 or any".to_owned(),
        };
        match self.max {
            Some(max) => format!("{} to {max}{special}", self.min),
            None => format!("at least {}{special}", self.min),
        }
    }

    /// Parses a value as users write it. Returns `None` for a value that means "not set".
    pub fn parse(&self, text: &str) -> Result<Option<Value>, String> {
        let expected = format!("expected {}", self.valid_values());
        match self.kind.parse(text) {
            Ok(Some(value)) if self.parse_checks_bounds && !self.accepts(value) => Err(expected),
            Ok(value) => Ok(value.or(self.stores_zero().then_some(ZERO))),
            Err(why) if matches!(self.kind, Kind::Subject | Kind::Message | Kind::Subjects) => Err(why),
            Err(_) if self.kind.is_well_formed(text) => {
                Err(format!("{} is too large; {expected}", text.trim()))
            }
            Err(why) => Err(format!("{why}; {expected}")),
        }
    }
}

impl Kind {
    fn parse(self, text: &str) -> Result<Option<Value>, String> {
        // The API and Kafka write -1.
        let is_unlimited = ["unlimited", "-1", "-1s"].contains(&text);
        Ok(match self {
            Self::Retention if is_unlimited => Some(Value::Retention(Retention::Unlimited)),
            Self::Retention => Some(Value::Retention(Retention::For(duration::parse(text)?))),
            Self::Duration => {
                Some(duration::parse(text)?).filter(|time| !time.is_zero()).map(Value::Duration)
            }
            Self::SizeLimit | Self::CountLimit if is_unlimited => None,
            Self::CountLimit => {
                // The field in the API is signed.
                let count = text
                    .trim()
                    .replace('_', "")
                    .parse::<i64>()
                    .ok()
                    .and_then(|count| u64::try_from(count).ok());
                let invalid =
                    || format!("\"{}\" is not a number of records such as 10000", text.escape_default());
                Some(Value::CountLimit(count.ok_or_else(invalid)?))
            }
            Self::SizeLimit => {
                // The field in the API is signed.
                let bytes = i64::try_from(text.parse::<ByteSize>()?.0).map_err(|error| error.to_string())?;
                Some(Value::SizeLimit(bytes as u64))
            }
            Self::Size => {
                // The field in the API is signed.
                let bytes = i32::try_from(text.parse::<ByteSize>()?.0).map_err(|error| error.to_string())?;
                (bytes != 0).then_some(Value::Size(bytes as u32))
            }
            Self::Subject => Some(Value::Subject(SubjectName::new(text)?.into())),
            Self::SchemaCheck => {
                let check = [SchemaCheck::Id, SchemaCheck::Body]
                    .into_iter()
                    .find(|check| check.name().eq_ignore_ascii_case(text));
                Some(Value::SchemaCheck(check.ok_or_else(|| format!("{text:?} is not a schema check"))?))
            }
            Self::SchemaFraming if text.eq_ignore_ascii_case("any") => None,
            Self::SchemaFraming => {
                let framing =
                    SchemaFraming::ALL.into_iter().find(|framing| framing.name().eq_ignore_ascii_case(text));
                Some(Value::SchemaFraming(framing.ok_or_else(|| format!("{text:?} is not a framing"))?))
            }
            Self::Message => Some(Value::Message(MessageName::new(text)?.into())),
            Self::Subjects => Some(Value::Subjects(SubjectPatterns::new(text)?.into())),
            Self::Bool => {
                let flag = text.to_ascii_lowercase().parse::<bool>();
                Some(Value::Bool(flag.map_err(|_| format!("{text:?} is not a boolean"))?))
            }
            Self::KeyHash => {
                let hash = KeyHash::ALL.into_iter().find(|hash| hash.name().eq_ignore_ascii_case(text));
                let hash = hash.ok_or_else(|| format!("{text:?} is not a partitioner"))?;
                (hash != KeyHash::Murmur2).then_some(Value::KeyHash(hash))
            }
            Self::Cleanup => {
                let cleanup = Cleanup::parse(text)?;
                cleanup.is_compacted().then_some(Value::Cleanup(cleanup))
            }
            Self::Ratio => {
                let invalid =
                    |_| format!("ratio \"{}\" is not a decimal number such as 0.1", text.escape_default());
                let ratio: f64 = text.trim().parse().map_err(invalid)?;
                (ratio != 0.0).then_some(Value::Ratio(ratio))
            }
        })
    }

    /// Returns whether `text` is a whole number with a valid unit, regardless of its magnitude.
    fn is_well_formed(self, text: &str) -> bool {
        let text = text.trim();
        let unit = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '_');
        self != Self::Ratio
            && text.starts_with(|c: char| c.is_ascii_digit())
            && self.parse(&format!("1{unit}")).is_ok()
    }
}

impl Retention {
    /// Returns the duration, or `None` if records are kept forever.
    pub fn limit(self) -> Option<Duration> {
        match self {
            Self::For(time) => Some(time),
            Self::Unlimited => None,
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Retention(Retention::Unlimited) => f.write_str("unlimited"),
            Self::Retention(Retention::For(time)) | Self::Duration(time) => {
                // The API accepts durations that whole milliseconds cannot represent.
                let text = duration::format(time);
                if duration::parse(&text) == Ok(time) {
                    f.write_str(&text)
                } else {
                    write!(f, "{}s", time.as_secs_f64())
                }
            }
            Self::SizeLimit(bytes) => write!(f, "{}", ByteSize(bytes)),
            Self::Size(bytes) => write!(f, "{}", ByteSize(bytes.into())),
            Self::CountLimit(count) => write!(f, "{count}"),
            Self::Ratio(ratio) => write!(f, "{ratio}"),
            Self::Subject(name) | Self::Message(name) | Self::Subjects(name) => f.write_str(name.as_str()),
            Self::SchemaFraming(framing) => f.write_str(framing.name()),
            Self::SchemaCheck(check) => f.write_str(check.name()),
            Self::Cleanup(cleanup) => f.write_str(cleanup.name()),
            Self::Bool(flag) => write!(f, "{flag}"),
            Self::KeyHash(hash) => f.write_str(hash.name()),
        }
    }
}
