//! The formats that the CLI, the console and the HTTP API share: records as JSON lines and CSV rows, the
//! catalog, and differences between schemas.
//!
//! A round trip through JSON drops unknown Protobuf fields and can change the encoding, so a record line keeps the stored
//! bytes in `value` and adds `decoded`. Values without a schema ID are converted only on request, because unrelated bytes are
//! often valid Protobuf. This code is not in `types`, where `serde_json` would break type inference for users of the client.

pub mod catalog;
pub mod csv;
pub mod diff;
pub mod input;
pub mod json;
pub mod rows;
pub mod yaml;

use ::base64::Engine;
use ::base64::engine::general_purpose::STANDARD;
use flotilla_types::{Offset, PartitionId, ProducerEpoch, ProducerId, Term, TimestampMs};

/// The fields of a stored record.
#[derive(Clone, Debug)]
pub struct Fields<'a> {
    pub topic: &'a str,
    pub partition: PartitionId,
    pub offset: Offset,
    pub leader_epoch: Term,
    pub timestamp: TimestampMs,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: Vec<(&'a str, &'a [u8])>,
    pub message_id: Option<&'a str>,
    pub producer: Option<(ProducerId, ProducerEpoch)>,
    pub deliver_at: Option<TimestampMs>,
    pub expire_at: Option<TimestampMs>,
    pub schema_id: Option<i32>,
}

/// Base64 of RFC 4648, with padding.
pub fn base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Reads base64.
pub fn from_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}

/// Reads `\n`, `\t`, `\r`, `\0`, `\\`, `\xNN` at the start of `text`; gives the byte and the rest.
pub fn escape(text: &str) -> Option<(u8, &str)> {
    let rest = text.strip_prefix('\\')?;
    let letter = rest.chars().next()?;
    let byte = match letter {
        'n' => b'\n',
        't' => b'\t',
        'r' => b'\r',
        '0' => 0,
        '\\' => b'\\',
        'x' => {
            let digits = rest.get(1..3)?;
            return Some((u8::from_str_radix(digits, 16).ok()?, &rest[3..]));
        }
        _ => return None,
    };
    Some((byte, &rest[1..]))
}
