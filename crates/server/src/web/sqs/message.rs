//! The ID and the attributes of a message, and the headers that store them.
//!
//! | Header | Content |
//! | --- | --- |
//! | `NAME` | The value of an attribute, so that filters, priorities and other workers can use it |
//! | `sqs.attribute.NAME` | The same, if the name is that of one of Flotilla's own headers, or the value is no valid trace context |
//! | `sqs.type.NAME` | Its data type, unless that is `String` |
//! | `sqs.trace_header` | `AWSTraceHeader` |

use super::error::{Error, Kind, invalid};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use flotilla_broker::browse::Header;
use flotilla_broker::queue::Origin;
use flotilla_types::trace::{TRACE_ID, TRACEPARENT, TRACESTATE, TraceContext, TraceState};
use flotilla_types::{Offset, PartitionId, TimestampMs, TopicId, schedule, schema};
use md5::{Digest as _, Md5};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(super) const TRACE_HEADER: &str = "sqs.trace_header";
const ESCAPED: &str = "sqs.attribute.";
const TYPE: &str = "sqs.type.";
const OWN_PREFIXES: [&str; 2] = ["sqs.", Origin::HEADER_PREFIX];
const OWN_NAMES: [&str; 4] =
    [TRACE_ID, schedule::NAME_HEADER, schedule::TIME_HEADER, schema::VALUE_SCHEMA_ID];
/// The headers of a trace context.
const CONTEXT_NAMES: [&str; 3] = [TRACEPARENT, TRACESTATE, "baggage"];
const ATTRIBUTES_MAX: usize = 10;
/// Of an attribute's name, and of its data type.
const NAME_MAX_LEN: usize = 256;

/// An attribute in a request or a response.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct WireAttribute {
    #[serde(default)]
    data_type: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    string_value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    binary_value: Option<String>,
}

pub(super) type WireAttributes = BTreeMap<String, WireAttribute>;

/// The data type and the value of each attribute, in the order of the checksum.
#[derive(Default)]
pub(super) struct Attributes(pub BTreeMap<String, (String, Vec<u8>)>);

impl Attributes {
    pub fn parse(given: Option<WireAttributes>) -> Result<Self, Error> {
        let given = given.unwrap_or_default();
        if given.len() > ATTRIBUTES_MAX {
            return Err(invalid(format!(
                "the message has {} attributes, limit {ATTRIBUTES_MAX}",
                given.len()
            )));
        }
        let parse = |(name, attribute): (String, WireAttribute)| match parse_attribute(&name, attribute) {
            Ok(parsed) => Ok((name, parsed)),
            Err(why) => Err(invalid(format!("message attribute \"{name:.300}\" {why}"))),
        };
        given.into_iter().map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// The attributes that a receive requests. Flotilla's own headers are included only if it has their exact names.
    pub fn of_headers(headers: &[Header], requested: &[String]) -> Self {
        let is_requested = |name: &str| {
            requested.iter().any(|pattern| match pattern.strip_suffix(".*") {
                Some(prefix) => name.starts_with(prefix),
                None => pattern == name || pattern == "All" || pattern == "*",
            })
        };
        let plain = headers.iter().map(|header| (header.key.as_str(), header)).filter(|(name, header)| {
            if is_own(name) { requested.contains(&header.key) } else { is_requested(name) }
        });
        // The sender's attribute replaces a header of the same name.
        let escaped = headers.iter().filter_map(|header| Some((header.key.strip_prefix(ESCAPED)?, header)));
        let escaped = escaped.filter(|(name, _)| is_requested(name));
        let convert = |(name, header): (&str, &Header)| {
            let stored = headers.iter().rfind(|of| of.key.strip_prefix(TYPE) == Some(name));
            let data_type = stored.and_then(|of| std::str::from_utf8(&of.value).ok()).unwrap_or("String");
            let is_text = std::str::from_utf8(&header.value).is_ok();
            let data_type = if is_text || is_binary(data_type) { data_type } else { "Binary" };
            (name.to_owned(), (data_type.to_owned(), header.value.to_vec()))
        };
        Self(plain.chain(escaped).map(convert).collect())
    }

    pub fn insert(&mut self, name: &str, text: &str) {
        self.0.insert(name.to_owned(), ("String".to_owned(), text.into()));
    }

    /// Whether they include a valid `traceparent`.
    pub fn has_context(&self) -> bool {
        self.0.get(TRACEPARENT).is_some_and(|(data_type, value)| is_context(TRACEPARENT, data_type, value))
    }

    /// What counts toward the size of a message.
    pub fn bytes(&self) -> usize {
        self.0.iter().map(|(name, (data_type, value))| name.len() + data_type.len() + value.len()).sum()
    }

    /// `None` if there is no attribute.
    pub fn checksum(&self) -> Option<String> {
        let mut hash = Md5::new();
        for (name, (data_type, value)) in &self.0 {
            let transport = [if is_binary(data_type) { 2 } else { 1 }];
            for (before, part) in
                [(&[][..], name.as_bytes()), (&[], data_type.as_bytes()), (&transport, value)]
            {
                hash.update(before);
                hash.update((part.len() as u32).to_be_bytes());
                hash.update(part);
            }
        }
        (!self.0.is_empty()).then(|| hex(&hash.finalize()))
    }

    pub fn into_headers(self) -> Vec<(String, Vec<u8>)> {
        let (mut headers, has_context) = (Vec::with_capacity(self.0.len()), self.has_context());
        for (name, (data_type, value)) in self.0 {
            let is_escaped = match CONTEXT_NAMES.contains(&name.as_str()) {
                true => !(has_context && is_context(&name, &data_type, &value)),
                false => is_own(&name),
            };
            if data_type != "String" {
                headers.push((format!("{TYPE}{name}"), data_type.into_bytes()));
            }
            headers.push((if is_escaped { format!("{ESCAPED}{name}") } else { name }, value));
        }
        headers
    }

    pub fn into_wire(self) -> WireAttributes {
        let convert = |(name, (data_type, value)): (String, (String, Vec<u8>))| {
            let (string_value, binary_value) = match is_binary(&data_type) {
                true => (None, Some(BASE64_STANDARD.encode(value))),
                false => (String::from_utf8(value).ok(), None),
            };
            (name, WireAttribute { data_type, string_value, binary_value })
        };
        self.0.into_iter().map(convert).collect()
    }
}

fn is_own(name: &str) -> bool {
    OWN_NAMES.contains(&name) || OWN_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Whether an attribute with one of [`CONTEXT_NAMES`] is valid.
fn is_context(name: &str, data_type: &str, value: &[u8]) -> bool {
    data_type == "String"
        && match name {
            TRACEPARENT => TraceContext::parse(value).is_some(),
            TRACESTATE => std::str::from_utf8(value).is_ok_and(TraceState::is_valid),
            _ => true,
        }
}

fn is_binary(data_type: &str) -> bool {
    data_type.starts_with("Binary")
}

/// An error is the end of a sentence about the attribute.
fn parse_attribute(name: &str, attribute: WireAttribute) -> Result<(String, Vec<u8>), String> {
    let is_word =
        |word: &str| !word.is_empty() && word.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '-'));
    let is_reserved = name
        .split_once('.')
        .is_some_and(|(first, _)| ["aws", "amazon"].contains(&&*first.to_ascii_lowercase()));
    if name.chars().count() > NAME_MAX_LEN || !name.split('.').all(is_word) || is_reserved {
        return Err(format!(
            "has an invalid name, expected 1 to {NAME_MAX_LEN} letters, digits, _ or - with single dots between \
             them, and no prefix AWS. or Amazon."
        ));
    }
    let WireAttribute { data_type, string_value, binary_value } = attribute;
    let is_valid = data_type.len() <= NAME_MAX_LEN && find_forbidden(&data_type).is_none();
    let value = match (data_type.split('.').next().filter(|_| is_valid), string_value, binary_value) {
        (Some("Binary"), None, Some(encoded)) => {
            BASE64_STANDARD.decode(encoded).map_err(|_| "is not base64")?
        }
        (Some("Number"), Some(text), None) if !text.parse::<f64>().is_ok_and(f64::is_finite) => {
            return Err("has the type Number, but its value is not a number".to_owned());
        }
        (Some("String" | "Number"), Some(text), None) => match find_forbidden(&text) {
            Some(character) => {
                return Err(format!("contains the character {character:?}; use the type Binary"));
            }
            None => text.into_bytes(),
        },
        (Some("Binary"), ..) => return Err("must have a BinaryValue, and no StringValue".to_owned()),
        (Some("String" | "Number"), ..) => {
            return Err("must have a StringValue, and no BinaryValue".to_owned());
        }
        _ => return Err(format!("has the type \"{data_type:.300}\", expected String, Number or Binary")),
    };
    if value.is_empty() { Err("is empty; omit it".to_owned()) } else { Ok((data_type, value)) }
}

pub(super) fn check_body(body: &str) -> Result<(), Error> {
    find_forbidden(body).map_or(Ok(()), |character| {
        let message =
            format!("MessageBody contains the character {character:?}, which SQS forbids; encode the body");
        Err(Error::new(Kind::InvalidMessageContents, message))
    })
}

/// SQS allows only the characters of XML.
fn find_forbidden(text: &str) -> Option<char> {
    // The other forbidden characters start with 0xef. Unlike a search, a fold is vectorized.
    if !text.bytes().fold(false, |found, byte| found | matches!(byte, ..b' ' | 0xef)) {
        return None;
    }
    text.chars().find(|character| matches!(character, '\0'..='\x08' | '\x0b' | '\x0c' | '\x0e'..='\x1f' | '\u{fffe}' | '\u{ffff}'))
}

pub(super) fn checksum(body: &str) -> String {
    hex(&Md5::digest(body))
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::with_capacity(2 * bytes.len()), |mut text, byte| {
        write!(text, "{byte:02x}").expect("writing to memory cannot fail");
        text
    })
}

/// A UUID whose second group is the partition, and whose last 15 digits are the offset. So a duplicate gets the ID of its
/// original, and a job from another API needs no stored ID. The other digits distinguish topics and clusters.
pub(super) fn id(
    (topic, partition, offset): (TopicId, PartitionId, Offset),
    message_id: Option<&str>,
    timestamp: TimestampMs,
) -> String {
    let time = timestamp.to_be_bytes();
    let hash = xxh3_64_with_seed(message_id.map_or(&time[..], str::as_bytes), topic.get());
    let (partition, offset) = (partition.get(), offset.get());
    let (high, low) = ((offset >> 48) & 0xfff, offset & 0xffff_ffff_ffff);
    format!("{:08x}-{partition:04x}-4{:03x}-8{high:03x}-{low:012x}", hash >> 32, hash & 0xfff)
}

/// It increases within a partition, and has 20 digits as in SQS, so that it can be compared as text.
pub(super) fn sequence_number(partition: PartitionId, offset: Offset) -> String {
    format!("1{:015}{:04}", offset.get(), partition.get())
}

/// The record's message ID. Neither part can contain the separator.
pub(super) fn scoped_deduplication_id(group: &str, id: &str) -> String {
    format!("{group} {id}")
}

pub(super) fn unscoped_deduplication_id<'a>(group: &str, message_id: &'a str) -> &'a str {
    message_id.strip_prefix(group).and_then(|rest| rest.strip_prefix(' ')).unwrap_or(message_id)
}
