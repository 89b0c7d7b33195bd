//! A span: what was done, when, and the spans it is related to.

use super::context::{SpanId, TraceContext, TraceState};
use super::{LINKS_MAX, tracer::SpanIds};
use std::borrow::Cow;

/// Which side of a call a span is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum SpanKind {
    /// Within one process.
    Internal,
    /// Handles a request.
    Server,
    /// Sends a request.
    Client,
    /// Produces a record.
    Producer,
    /// Processes a record.
    Consumer,
}

/// An attribute's value.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// Text.
    Text(Cow<'static, str>),
    /// A count, a size, an offset.
    Number(i64),
    /// True or false.
    Flag(bool),
}

impl From<&'static str> for Value {
    fn from(text: &'static str) -> Self {
        Self::Text(Cow::Borrowed(text))
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(Cow::Owned(text))
    }
}

impl From<i64> for Value {
    fn from(number: i64) -> Self {
        Self::Number(number)
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        Self::Number(i64::try_from(number).unwrap_or(i64::MAX))
    }
}

impl From<u32> for Value {
    fn from(number: u32) -> Self {
        Self::Number(i64::from(number))
    }
}

impl From<usize> for Value {
    fn from(number: usize) -> Self {
        Self::from(number as u64)
    }
}

impl From<bool> for Value {
    fn from(flag: bool) -> Self {
        Self::Flag(flag)
    }
}

/// Something that happened within a span.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    /// What happened.
    pub name: Cow<'static, str>,
    /// The time, in nanoseconds since the Unix epoch.
    pub at: u64,
    /// Details.
    pub attributes: Vec<(&'static str, Value)>,
}

/// A relation to another span that is not the parent.
#[derive(Clone, Debug, PartialEq)]
pub struct Link {
    /// The other span.
    pub context: TraceContext,
    /// Details of the relation.
    pub attributes: Vec<(&'static str, Value)>,
}

/// How a span ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum SpanStatus {
    /// Without an error.
    #[default]
    Unset,
    /// With an error: its description.
    Error(String),
}

/// A finished span.
#[derive(Clone, Debug, PartialEq)]
pub struct Span {
    /// The name of the operation.
    pub name: Cow<'static, str>,
    /// Which side of a call it is.
    pub kind: SpanKind,
    /// Its trace and its own id.
    pub context: TraceContext,
    /// The parent span; `None` for a root span.
    pub parent: Option<SpanId>,
    /// Whether the parent is in another process.
    pub is_parent_remote: bool,
    /// The trace state inherited from the parent.
    pub state: Option<TraceState>,
    /// Nanoseconds since the Unix epoch.
    pub start: u64,
    /// Nanoseconds since the Unix epoch; never before `start`.
    pub end: u64,
    /// Attributes, with unique keys.
    pub attributes: Vec<(&'static str, Value)>,
    /// In order of time.
    pub events: Vec<Event>,
    /// At most [`LINKS_MAX`].
    pub links: Vec<Link>,
    /// How it ended.
    pub status: SpanStatus,
}

impl Span {
    /// A span with these ids. An `end` before `start` counts as `start`.
    pub fn new(
        name: impl Into<Cow<'static, str>>,
        kind: SpanKind,
        place: SpanIds,
        (start, end): (u64, u64),
    ) -> Self {
        Self {
            name: name.into(),
            kind,
            context: place.context,
            parent: place.parent,
            is_parent_remote: matches!(kind, SpanKind::Server | SpanKind::Consumer) && place.parent.is_some(),
            state: None,
            start,
            end: end.max(start),
            attributes: Vec::new(),
            events: Vec::new(),
            links: Vec::new(),
            status: SpanStatus::Unset,
        }
    }

    /// Adds an attribute.
    #[must_use]
    pub fn with(mut self, key: &'static str, value: impl Into<Value>) -> Self {
        self.attributes.push((key, value.into()));
        self
    }

    /// Adds an attribute if there is a value.
    #[must_use]
    pub fn with_some(self, key: &'static str, value: Option<impl Into<Value>>) -> Self {
        match value {
            Some(value) => self.with(key, value),
            None => self,
        }
    }

    /// Adds an event.
    #[must_use]
    pub fn event(mut self, name: impl Into<Cow<'static, str>>, at: u64) -> Self {
        self.events.push(Event { name: name.into(), at, attributes: Vec::new() });
        self
    }

    /// Adds links; the span itself and what exceeds [`LINKS_MAX`] is left out.
    #[must_use]
    pub fn linked(mut self, to: impl IntoIterator<Item = TraceContext>) -> Self {
        let own = self.context.span;
        let room = LINKS_MAX.saturating_sub(self.links.len());
        let links = to.into_iter().filter(|other| other.span != own).take(room);
        self.links.extend(links.map(|context| Link { context, attributes: Vec::new() }));
        self
    }

    /// Marks the span as failed.
    #[must_use]
    pub fn failed(mut self, error_type: impl Into<Value>, why: impl Into<String>) -> Self {
        self.status = SpanStatus::Error(why.into());
        self.with("error.type", error_type)
    }

    /// Whether it failed.
    pub const fn is_error(&self) -> bool {
        matches!(self.status, SpanStatus::Error(_))
    }

    /// An attribute.
    pub fn attribute(&self, key: &str) -> Option<&Value> {
        self.attributes.iter().find(|(known, _)| *known == key).map(|(_, value)| value)
    }
}
