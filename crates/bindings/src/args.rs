//! Reads and validates arguments. An error names the argument as the caller has spelled it, its value and its limits.

use crate::failure::{Failure, Result};
use crate::runtime::Object;
use crate::value::Value;
use bytes::Bytes;
use flotilla_client::{Filter, Header};
use flotilla_types::{Offset, PartitionId, TimestampMs, name, text};
use std::any::Any;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const MILLISECOND: Duration = Duration::from_millis(1);
pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const DAY: Duration = Duration::from_secs(86_400);
/// The length at which a value is abbreviated in an error.
const SHOWN_BYTES: usize = 80;

/// The conventions of a language.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Names in snake case, and durations in seconds.
    Python,
    /// Names in camel case, and durations in milliseconds with the suffix `Ms`.
    JavaScript,
}

impl Dialect {
    /// Converts a name from snake case.
    pub fn spell(self, name: &str) -> String {
        if self == Self::Python {
            return name.to_owned();
        }
        let mut words = name.split('_');
        let first = words.next().unwrap_or_default().to_owned();
        words.fold(first, |name, word| name + &word[..1].to_uppercase() + &word[1..])
    }

    /// How a caller passes `true` for an option.
    pub(crate) fn enabled(self, name: &str) -> String {
        self.spell(name) + if self == Self::Python { "=True" } else { ": true" }
    }

    /// The number that stands for a duration.
    pub fn number(self, duration: Duration) -> f64 {
        duration.as_nanos() as f64 / self.unit().0
    }

    fn unit(self) -> (f64, &'static str) {
        if self == Self::Python { (1e9, "seconds, or a timedelta") } else { (1e6, "milliseconds") }
    }

    /// Whether a caller's `key` stands for `name`.
    fn matches(self, key: &str, name: &str) -> bool {
        let is =
            |key: &str| key.bytes().map(|c| c.to_ascii_lowercase()).eq(name.bytes().filter(|c| *c != b'_'));
        if self == Self::Python { key == name } else { is(key) || key.strip_suffix("Ms").is_some_and(is) }
    }
}

/// The arguments of a call, by name. The package has rejected unknown names.
pub struct Args {
    pub(crate) dialect: Dialect,
    values: Vec<(String, Value)>,
}

impl Args {
    pub fn new(dialect: Dialect, values: Vec<(String, Value)>) -> Self {
        Self { dialect, values }
    }

    fn find<'a>(&'a self, name: &str) -> Option<Arg<'a>> {
        let (name, value) = self.values.iter().find(|(key, _)| self.dialect.matches(key, name))?;
        Some(Arg::new(self.dialect, name, value))
    }

    pub(crate) fn required<T>(&self, name: &str, read: impl FnOnce(Arg) -> Result<T>) -> Result<T> {
        read(self.find(name).unwrap_or(Arg::new(self.dialect, name, &Value::Null)))
    }

    /// Null counts as absent.
    pub(crate) fn optional<T>(&self, name: &str, read: impl FnOnce(Arg) -> Result<T>) -> Result<Option<T>> {
        self.find(name).filter(|arg| !arg.is_null()).map(read).transpose()
    }

    /// For an option in which null has a meaning. The outer `None` means that it is absent.
    #[expect(clippy::option_option, reason = "absent, null or a value")]
    pub(crate) fn nullable<T>(
        &self,
        name: &str,
        read: impl FnOnce(Arg) -> Result<T>,
    ) -> Result<Option<Option<T>>> {
        self.find(name).map(|arg| (!arg.is_null()).then(|| read(arg)).transpose()).transpose()
    }

    /// The default is false.
    pub(crate) fn flag(&self, name: &str) -> Result<bool> {
        Ok(self.optional(name, |arg| arg.flag())? == Some(true))
    }

    pub(crate) fn duration(&self, name: &str, range: RangeInclusive<Duration>) -> Result<Option<Duration>> {
        self.optional(name, |arg| arg.duration(range))
    }

    pub(crate) fn timeout(&self, name: &str) -> Result<Option<Duration>> {
        self.duration(name, MILLISECOND..=365 * DAY)
    }

    /// The sorted names in `topics`, which is one name or a list.
    pub(crate) fn topics(&self) -> Result<Vec<String>> {
        self.required("topics", |arg| {
            let mut names = match arg.value {
                Value::Text(_) => vec![arg.topic()?],
                _ => arg.list(|item| item.topic())?,
            };
            names.sort();
            names.dedup();
            if (1..=1000).contains(&names.len()) { Ok(names) } else { Err(arg.invalid("1 to 1000 topics")) }
        })
    }

    /// Whether `topics` is the name of a queue, because there is no `group`.
    pub(crate) fn is_queue_name(&self) -> Result<bool> {
        Ok(self.optional("group", |_| Ok(()))?.is_none())
    }

    /// The argument `group`, whose default is the only name in `topics`.
    pub(crate) fn queue_group(&self, topics: &[String]) -> Result<String> {
        self.required("group", |arg| match topics {
            _ if !arg.is_null() => arg.id(),
            [topic] => Ok(topic.clone()),
            _ => Err(arg.invalid(format!("a name, because there are {} topics", topics.len()))),
        })
    }
}

/// One argument, or an item of one.
#[derive(Clone, Copy)]
pub struct Arg<'a> {
    dialect: Dialect,
    pub(crate) name: &'a str,
    pub(crate) value: &'a Value,
}

impl<'a> Arg<'a> {
    pub fn new(dialect: Dialect, name: &'a str, value: &'a Value) -> Self {
        Self { dialect, name, value }
    }

    pub(crate) fn is_null(self) -> bool {
        matches!(self.value, Value::Null)
    }

    pub(crate) fn invalid(self, expected: impl Display) -> Failure {
        let shown = text::abbreviate(&show(self.dialect, self.value), SHOWN_BYTES);
        Failure::invalid(format!("{} is {shown}, expected {expected}", self.name))
    }

    pub(crate) fn wrong_type(self, expected: &str) -> Failure {
        Failure { reason: Failure::WRONG_TYPE.into(), ..self.invalid(expected) }
    }

    pub(crate) fn flag(self) -> Result<bool> {
        if let Value::Bool(flag) = self.value { Ok(*flag) } else { Err(self.wrong_type("a boolean")) }
    }

    pub(crate) fn integer<T>(self, range: RangeInclusive<T>) -> Result<T>
    where
        T: TryFrom<i64> + PartialOrd + Display,
    {
        let Value::Int(number) = *self.value else { return Err(self.wrong_type("an integer")) };
        let number = T::try_from(number).ok().filter(|number| range.contains(number));
        number.ok_or_else(|| self.invalid(format!("{} to {}", range.start(), range.end())))
    }

    pub(crate) fn number(self, range: RangeInclusive<f64>) -> Result<f64> {
        self.measure(range, "")
    }

    /// Rounded up to milliseconds.
    pub fn duration(self, range: RangeInclusive<Duration>) -> Result<Duration> {
        let (nanos, unit) = self.dialect.unit();
        let number =
            self.measure(self.dialect.number(*range.start())..=self.dialect.number(*range.end()), unit)?;
        Ok(Duration::from_millis(((number * nanos / 1e3).round() / 1e3).ceil() as u64))
    }

    fn measure(self, range: RangeInclusive<f64>, unit: &str) -> Result<f64> {
        let expected =
            || format!("a number from {} to {} {unit}", range.start(), range.end()).trim_end().to_owned();
        let number = match *self.value {
            Value::Int(number) => number as f64,
            Value::Float(number) => number,
            _ => return Err(self.wrong_type(&expected())),
        };
        if range.contains(&number) { Ok(number) } else { Err(self.invalid(expected())) }
    }

    pub fn partition(self) -> Result<PartitionId> {
        self.integer(0..=9999).map(PartitionId)
    }

    pub(crate) fn offset(self) -> Result<Offset> {
        match (self.dialect, self.value) {
            (_, Value::Offset(offset)) if i64::try_from(*offset).is_ok() => Ok(Offset(*offset)),
            (Dialect::Python, _) => self.integer(0..=i64::MAX as u64).map(Offset),
            (Dialect::JavaScript, _) => Err(self.wrong_type("a bigint from 0 to 2^63 - 1, such as 42n")),
        }
    }

    pub(crate) fn time(self) -> Result<TimestampMs> {
        if let Value::Time(time) = self.value {
            Ok(*time)
        } else {
            Err(self.wrong_type("a date with a time"))
        }
    }

    /// Any string, including an empty one.
    pub(crate) fn string(self) -> Result<String> {
        if let Value::Text(text) = self.value { Ok(text.clone()) } else { Err(self.wrong_type("a string")) }
    }

    pub(crate) fn text(self) -> Result<String> {
        Some(self.string()?)
            .filter(|text| !text.is_empty())
            .ok_or_else(|| self.invalid("at least one character"))
    }

    /// The name of a topic or a schedule.
    pub fn topic(self) -> Result<String> {
        let expected = "1 to 249 characters of A-Z a-z 0-9 . _ -, other than . and ..";
        Some(self.string()?).filter(|text| name::check(text).is_ok()).ok_or_else(|| self.invalid(expected))
    }

    /// The ID of a group or a transactional producer.
    pub(crate) fn id(self) -> Result<String> {
        let expected = "1 to 1024 bytes of UTF-8 without control characters";
        Some(self.string()?).filter(|text| name::check_id(text).is_ok()).ok_or_else(|| self.invalid(expected))
    }

    pub(crate) fn filter(self) -> Result<Filter> {
        Filter::parse(&self.text()?).map_err(|error| self.invalid(format!("a valid filter: {error}")))
    }

    /// Text is encoded as UTF-8.
    pub fn bytes(self) -> Result<Bytes> {
        match self.value {
            Value::Bytes(bytes) => Ok(bytes.clone()),
            Value::Text(text) => Ok(text.clone().into()),
            _ => Err({
                let function = if self.dialect == Dialect::Python { "json.dumps" } else { "JSON.stringify" };
                self.wrong_type(&format!(
                    "bytes or a string; serialize it first, for example with {function}"
                ))
            }),
        }
    }

    pub(crate) fn choice<T: Copy>(self, choices: &[(&str, T)]) -> Result<T> {
        let found = choices.iter().find(|(name, _)| matches!(self.value, Value::Text(text) if text == name));
        let names = || choices.iter().map(|(name, _)| format!("'{name}'")).collect::<Vec<_>>().join(" or ");
        found.map(|(_, choice)| *choice).ok_or_else(|| self.invalid(names()))
    }

    pub(crate) fn list<T>(self, mut read: impl FnMut(Arg) -> Result<T>) -> Result<Vec<T>> {
        let Value::List(items) = self.value else { return Err(self.wrong_type("a list")) };
        let name = format!("an item of {}", self.name);
        items.iter().map(|item| read(Arg::new(self.dialect, &name, item))).collect()
    }

    /// Reads a mapping, or a list of pairs.
    pub(crate) fn pairs<T>(self, mut read: impl FnMut(Arg, Arg) -> Result<T>) -> Result<Vec<T>> {
        let pair = |item: &'a Value| match item {
            Value::List(pair) if pair.len() == 2 => Some((&pair[0], &pair[1])),
            _ => None,
        };
        let pairs: Option<Vec<_>> = match self.value {
            Value::Map(entries) => Some(entries.iter().map(|(key, value)| (key, value)).collect()),
            Value::List(items) => items.iter().map(pair).collect(),
            _ => None,
        };
        let pairs = pairs.ok_or_else(|| self.wrong_type("a mapping or a list of pairs"))?;
        let key_name = format!("a key of {}", self.name);
        let entry = |(key, value)| {
            let name = format!("{}[{}]", self.name, text::abbreviate(&show(self.dialect, key), SHOWN_BYTES));
            read(Arg::new(self.dialect, &key_name, key), Arg::new(self.dialect, &name, value))
        };
        pairs.into_iter().map(entry).collect()
    }

    /// Reads a mapping from names to arguments.
    pub(crate) fn fields(self) -> Result<Args> {
        Ok(Args::new(self.dialect, self.pairs(|name, field| Ok((name.text()?, field.value.clone())))?))
    }

    pub(crate) fn headers(self) -> Result<Vec<Header>> {
        self.pairs(|key, value| Ok(Header { key: key.text()?, value: value.bytes()? }))
    }

    pub(crate) fn object<T: Object>(self, expected: &str) -> Result<Arc<T>> {
        let Value::Object(object) = self.value else { return Err(self.wrong_type(expected)) };
        (Arc::clone(object) as Arc<dyn Any + Send + Sync>).downcast().map_err(|_| self.wrong_type(expected))
    }
}

fn show(dialect: Dialect, value: &Value) -> String {
    let is_python = dialect == Dialect::Python;
    let join = |items: Vec<String>| items.join(", ");
    match value {
        Value::Null => if is_python { "None" } else { "null" }.to_owned(),
        Value::Bool(flag) if is_python => if *flag { "True" } else { "False" }.to_owned(),
        Value::Bool(flag) => flag.to_string(),
        Value::Int(number) => number.to_string(),
        Value::Offset(number) => format!("{number}n"),
        Value::Float(number) => format!("{number:?}"),
        Value::Text(text) => format!("'{}'", text.escape_debug()),
        Value::Bytes(bytes) => format!("{} bytes", bytes.len()),
        Value::Time(_) => "a date".to_owned(),
        Value::List(items) => {
            format!("[{}]", join(items.iter().take(10).map(|item| show(dialect, item)).collect()))
        }
        Value::Map(entries) => {
            let entry =
                |(key, value): &(Value, Value)| format!("{}: {}", show(dialect, key), show(dialect, value));
            format!("{{{}}}", join(entries.iter().take(10).map(entry).collect()))
        }
        Value::Other(shown) => shown.clone(),
        _ => "an object".to_owned(),
    }
}
