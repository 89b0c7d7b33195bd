//! Decodes the fields of a format string into a record.

use super::format::{Field, Style};
use super::line_endings::LineEndings;
use crate::encoding::{from_base64, from_hex};
use crate::json;
use bytes::Bytes;
use flotilla_client::{Record, TimedRecord};

/// `ends` has the end of each field in `whole`. Plain fields share its memory.
pub(super) fn decode(
    fields: &[Field],
    ends: &[usize],
    whole: &Bytes,
    endings: &mut LineEndings,
) -> Result<TimedRecord, String> {
    let mut record = Record::default();
    let (mut deliver_at, mut expire_at) = (None, None);
    let mut from = 0;
    for (field, &to) in fields.iter().zip(ends) {
        let mut bytes = whole.slice(from..to);
        from = to + field.end.len();
        if field.end == b"\n" {
            bytes.truncate(endings.content_len(&bytes, to < whole.len())?);
        }
        let content = match field.style {
            Style::Plain | Style::Ms | Style::Rfc3339 => Some(bytes.clone()),
            Style::Json if field.letter == 'h' => None,
            Style::Json => json::from_inline(&bytes)?,
            Style::Hex | Style::Base64 => {
                let read = if field.style == Style::Hex { from_hex } else { from_base64 };
                let decoded = std::str::from_utf8(&bytes).ok().and_then(read);
                let name = if field.style == Style::Hex { "hex" } else { "base64" };
                let wrong =
                    || format!("%{}: {:?} is not {name}", field.letter, String::from_utf8_lossy(&bytes));
                Some(decoded.ok_or_else(wrong)?.into())
            }
        };
        match field.letter {
            'k' => record.key = content,
            'v' => record.value = content,
            // Otherwise all records without an id would be duplicates of each other.
            'i' | 'D' | 'E' if bytes.is_empty() => {}
            'i' => record.message_id = content.as_deref().map(utf8).transpose()?,
            'D' => {
                deliver_at = Some(time(&bytes, field.style).map_err(|why| format!("delivery time {why}"))?);
            }
            'E' => expire_at = Some(time(&bytes, field.style).map_err(|why| format!("expiry time {why}"))?),
            'h' => {
                let headers = json::parse(&bytes).map_err(|error| format!("headers: {error}"))?;
                record.headers = json::read_headers(headers)?;
            }
            _ => {
                record.timestamp = Some(time(&bytes, field.style).map_err(|why| format!("timestamp {why}"))?);
            }
        }
    }
    Ok(TimedRecord { record, deliver_at, expire_at })
}

/// The error for a record that lacks the delimiter of `field`.
pub(super) fn missing(field: &Field, record: &[u8]) -> String {
    let shown = String::from_utf8_lossy(&record[..record.len().min(80)]).into_owned();
    let end = String::from_utf8_lossy(&field.end).into_owned();
    format!("missing delimiter {end:?} after %{} in {shown:?}", field.letter)
}

fn utf8(bytes: &[u8]) -> Result<String, String> {
    String::from_utf8(bytes.to_vec()).map_err(|_| format!("message id {bytes:?} is not UTF-8"))
}

fn time(bytes: &[u8], style: Style) -> Result<i64, String> {
    let text = String::from_utf8_lossy(bytes);
    let text = text.trim();
    match style {
        Style::Ms => text.parse().map_err(|_| format!("{text:?} is not Unix milliseconds")),
        Style::Rfc3339 => match text.parse::<jiff::Timestamp>() {
            Ok(time) => Ok(time.as_millisecond()),
            Err(_) => Err(format!("{text:?} is not an RFC 3339 time, such as 2026-11-01T10:00:00Z")),
        },
        _ => flotilla_types::position::unix_ms(text),
    }
}
