//! The argument of `flotilla produce --format`.
//!
//! Placeholders: `%k` key, `%v` value, `%i` message id, `%h{json}` headers, `%d` timestamp, `%D` delivery time and `%E`
//! expiry time. As in `consume --format`, the first three accept `{hex}`, `{base64}` or `{json}`, and times accept `{ms}` or
//! `{rfc3339}`. Only `{json}` distinguishes an absent key or value from an empty one. An empty `%i`, `%D` or `%E` is absent.
//!
//! Each field goes on to the text that follows it, so two fields need text between them and the format must end in
//! text. The last record may lack that end.

use crate::encoding::escape;

/// Allowance per field for text that is not stored as it is: a time, or the CR of a CRLF.
const FIELD_OVERHEAD_BYTES: usize = 128;

/// How a field is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    Plain,
    Hex,
    Base64,
    Json,
    /// A time whose unit is explicit, so it is not checked for plausibility.
    Ms,
    Rfc3339,
}

/// A field of the input and the text that ends it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Field {
    pub letter: char,
    pub style: Style,
    pub end: Vec<u8>,
}

/// A parsed input format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InputFormat(pub(super) Shape);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// A line is a value.
    Lines,
    /// A line is a record as `consume -o jsonl` prints it.
    Json,
    /// Rows as `consume --output csv` prints them.
    Csv,
    /// Never empty.
    Fields(Vec<Field>),
}

impl Default for InputFormat {
    fn default() -> Self {
        Self(Shape::Lines)
    }
}

impl InputFormat {
    /// Reads a format.
    pub fn parse(text: &str) -> Result<Self, String> {
        let wrong = |why: &str| format!("input format {text:?}: {why}");
        if ["json", "jsonl"].iter().any(|name| text.eq_ignore_ascii_case(name)) {
            return Ok(Self(Shape::Json));
        }
        if text.eq_ignore_ascii_case("csv") {
            return Ok(Self(Shape::Csv));
        }
        let mut fields: Vec<Field> = Vec::new();
        let mut rest = text;
        while let Some(letter) = rest.chars().next() {
            if let Some(after) = rest.strip_prefix('%').filter(|after| !after.starts_with('%')) {
                let (letter, style, after) = field(after).map_err(|why| wrong(&why))?;
                if fields.last().is_some_and(|last| last.end.is_empty()) {
                    return Err(wrong("adjacent fields need a delimiter between them"));
                }
                if fields.iter().any(|known| known.letter == letter) {
                    return Err(wrong(&format!("%{letter} appears twice")));
                }
                fields.push(Field { letter, style, end: Vec::new() });
                rest = after;
                continue;
            }
            let end = fields
                .last_mut()
                .map(|last| &mut last.end)
                .ok_or_else(|| wrong("must start with a field such as %v, or be json or csv"))?;
            if letter == '\\' {
                let (byte, after) = escape(rest).ok_or_else(|| wrong("invalid escape sequence"))?;
                end.push(byte);
                rest = after;
            } else {
                end.extend_from_slice(letter.to_string().as_bytes());
                rest = &rest[letter.len_utf8()..];
                rest = if letter == '%' { rest.strip_prefix('%').unwrap_or(rest) } else { rest };
            }
        }
        match fields.last() {
            Some(last) if last.end.is_empty() => Err(wrong("must end with a delimiter, such as \\n")),
            None => Err(wrong("contains no fields")),
            Some(Field { letter: 'v', style: Style::Plain, end }) if fields.len() == 1 && end == b"\n" => {
                Ok(Self::default())
            }
            Some(_) => Ok(Self(Shape::Fields(fields))),
        }
    }

    /// The maximum number of bytes that the format adds to a record, or `None` if it encodes the content.
    pub(super) fn overhead(&self) -> Option<usize> {
        let of_field = |field: &Field| match field.style {
            Style::Plain | Style::Ms | Style::Rfc3339 => Some(field.end.len() + FIELD_OVERHEAD_BYTES),
            Style::Hex | Style::Base64 | Style::Json => None,
        };
        match &self.0 {
            Shape::Lines => Some(FIELD_OVERHEAD_BYTES),
            Shape::Json | Shape::Csv => None,
            Shape::Fields(fields) => fields.iter().map(of_field).sum(),
        }
    }

    /// Whether each line is a value.
    pub fn is_lines(&self) -> bool {
        self.0 == Shape::Lines
    }

    /// Whether values are written in hex or base64.
    pub fn has_binary_value(&self) -> bool {
        let is_binary =
            |field: &Field| field.letter == 'v' && matches!(field.style, Style::Hex | Style::Base64);
        matches!(&self.0, Shape::Fields(fields) if fields.iter().any(is_binary))
    }

    pub(super) fn has_nul_delimiter(&self) -> bool {
        matches!(&self.0, Shape::Fields(fields) if fields.iter().any(|field| field.end.contains(&0)))
    }
}

/// Reads a letter and how it is written.
fn field(text: &str) -> Result<(char, Style, &str), String> {
    let letter = text.chars().next().ok_or("ends with a single %")?;
    if !"kvidhDE".contains(letter) {
        return Err(format!(
            "%{letter} is not supported in input, expected one of %k %v %i %d %D %E %h{{json}}"
        ));
    }
    let rest = &text[1..];
    let (style, rest) = match rest.strip_prefix('{').map(|inside| inside.split_once('}')) {
        None => (Style::Plain, rest),
        Some(Some(("hex", rest))) => (Style::Hex, rest),
        Some(Some(("base64", rest))) => (Style::Base64, rest),
        Some(Some(("json", rest))) => (Style::Json, rest),
        Some(Some(("ms", rest))) if "dDE".contains(letter) => (Style::Ms, rest),
        Some(Some(("rfc3339", rest))) if "dDE".contains(letter) => (Style::Rfc3339, rest),
        Some(Some((other, _))) => return Err(format!("%{letter}{{{other}}} is not supported in input")),
        Some(None) => return Err(format!("%{letter}{{ is not closed")),
    };
    match (letter, style) {
        ('k' | 'v' | 'i', _)
        | ('d' | 'D' | 'E', Style::Plain | Style::Ms | Style::Rfc3339)
        | ('h', Style::Json) => Ok((letter, style, rest)),
        ('h', _) => Err("headers must be specified as %h{json}".to_owned()),
        _ => {
            Err(format!("%{letter} does not support this modifier in input, expected {{ms}} or {{rfc3339}}"))
        }
    }
}
