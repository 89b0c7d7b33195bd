//! W3C Trace Context (level 2): trace and span ids, `traceparent` and `tracestate`.

use std::fmt;

/// A trace id: 128 bits, never 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TraceId(u128);

/// A span id: 64 bits, never 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SpanId(u64);

impl TraceId {
    /// Returns `None` for 0, which is not a valid id.
    pub const fn new(id: u128) -> Option<Self> {
        if id == 0 { None } else { Some(Self(id)) }
    }

    /// The plain number.
    pub const fn get(self) -> u128 {
        self.0
    }

    /// Parses 32 lowercase hexadecimal digits; `None` for any other text.
    pub fn parse(text: &str) -> Option<Self> {
        (text.len() == 32).then(|| hex(text.as_bytes())).flatten().and_then(Self::new)
    }
}

impl SpanId {
    /// Returns `None` for 0, which is not a valid id.
    pub const fn new(id: u64) -> Option<Self> {
        if id == 0 { None } else { Some(Self(id)) }
    }

    /// The plain number.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Parses 16 lowercase hexadecimal digits; `None` for any other text.
    pub fn parse(text: &str) -> Option<Self> {
        (text.len() == 16).then(|| hex(text.as_bytes())).flatten().and_then(|id| Self::new(id as u64))
    }
}

impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Display for SpanId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Serializes an id as its hexadecimal text.
macro_rules! serde_as_hex {
    ($id:ty) => {
        impl serde::Serialize for $id {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $id {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = <String as serde::Deserialize>::deserialize(deserializer)?;
                Self::parse(&text).ok_or_else(|| serde::de::Error::custom("expected a hexadecimal id"))
            }
        }
    };
}

serde_as_hex!(TraceId);
serde_as_hex!(SpanId);

/// The trace id and span id that a `traceparent` propagates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TraceContext {
    /// The trace.
    pub trace: TraceId,
    /// The parent of the receiver's spans.
    pub span: SpanId,
    /// Whether spans of this trace are recorded.
    pub sampled: bool,
}

/// The result of reading an optional `traceparent`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Carried {
    /// No context is present.
    Absent,
    /// The value is not a valid context. It is ignored and counted.
    Malformed,
    /// A context.
    Context(TraceContext),
}

impl Carried {
    /// Parses a `traceparent`. An empty value counts as absent.
    pub fn read(traceparent: &[u8]) -> Self {
        if traceparent.is_empty() {
            return Self::Absent;
        }
        TraceContext::parse(traceparent).map_or(Self::Malformed, Self::Context)
    }

    /// The context, if it is present and valid.
    pub const fn context(self) -> Option<TraceContext> {
        match self {
            Self::Context(context) => Some(context),
            Self::Absent | Self::Malformed => None,
        }
    }
}

/// Bytes of a version 00 `traceparent`: `00-{32 hex}-{16 hex}-{2 hex}`.
const LEN: usize = 55;
/// Longest `traceparent` of a later version that is looked at.
const LATER_MAX_LEN: usize = 512;

impl TraceContext {
    /// Parses a `traceparent` according to the specification: lowercase only, no all-zero id, and not version
    /// `ff`. Of later versions, only the fields of version 00 are read. `None` if it is malformed.
    pub fn parse(traceparent: &[u8]) -> Option<Self> {
        let (known, rest) = traceparent.split_at_checked(LEN)?;
        let dashes = known[2] == b'-' && known[35] == b'-' && known[52] == b'-';
        let version = hex(&known[..2])?;
        let has_right_length = match version {
            0 => rest.is_empty(),
            0xff => false,
            _ => rest.first().is_none_or(|next| *next == b'-') && traceparent.len() <= LATER_MAX_LEN,
        };
        if !dashes || !has_right_length {
            return None;
        }
        let trace = TraceId::new(hex(&known[3..35])?)?;
        let span = SpanId::new(hex(&known[36..52])? as u64)?;
        let flags = hex(&known[53..])?;
        Some(Self { trace, span, sampled: flags & 1 != 0 })
    }
}

/// As `traceparent`, version 00.
impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{}-{}-{:02x}", self.trace, self.span, u8::from(self.sampled))
    }
}

/// Lowercase digits only, at most 32 of them.
fn hex(digits: &[u8]) -> Option<u128> {
    digits.iter().try_fold(0u128, |number, digit| {
        let value = match digit {
            b'0'..=b'9' => digit - b'0',
            b'a'..=b'f' => digit - b'a' + 10,
            _ => return None,
        };
        Some(number << 4 | u128::from(value))
    })
}

/// Vendor-specific trace state. It is propagated but never interpreted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceState(Box<str>);

impl TraceState {
    /// Maximum number of list members.
    pub const MEMBERS_MAX: usize = 32;
    /// Maximum length in bytes; a longer state is dropped.
    pub const MAX_BYTES: usize = 512;

    /// Returns `None` if the text is empty, too long or malformed. The context is then propagated without it.
    pub fn read(text: &str) -> Option<Self> {
        (text.len() <= Self::MAX_BYTES && Self::is_valid(text)).then(|| Self(text.into()))
    }

    /// Whether the text is a list that W3C allows, of any length.
    pub fn is_valid(text: &str) -> bool {
        let all = || text.split(',').map(|member| member.trim_matches([' ', '\t']));
        let members = || all().filter(|member| !member.is_empty());
        let keys = || members().map(|member| member.split('=').next());
        all().count() <= Self::MEMBERS_MAX
            && members().next().is_some()
            && members().all(is_member)
            && keys().enumerate().all(|(index, key)| !keys().take(index).any(|earlier| earlier == key))
    }

    /// As it was received.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

fn is_member(member: &str) -> bool {
    let Some((key, value)) = member.split_once('=') else { return false };
    let begins = key.bytes().next().is_some_and(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
    let is_key = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"_-*/@".contains(&b);
    let is_value = |b: u8| (0x20..=0x7e).contains(&b) && b != b'=';
    begins
        && key.len() <= 256
        && key.bytes().all(is_key)
        && (1..=256).contains(&value.len())
        && value.bytes().all(is_value)
}
