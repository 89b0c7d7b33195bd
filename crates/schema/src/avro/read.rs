//! Walks Avro's binary encoding, to validate it or to convert it to JSON.

use super::logical::{Logical, parse_uuid};
use super::{Field, Kind, Schema, Type, TypeId};
use crate::codec::Times;
use crate::cursor::{Cursor, check_utf8};
use crate::error::ValueError;
use crate::limits::{DEPTH_MAX, JSON_MAX_BYTES};
use serde_json::Value;

type Result<T = ()> = std::result::Result<T, ValueError>;

/// Nulls and empty records take no bytes, so the size of a value does not bound its number of elements.
const ELEMENTS_BASE: usize = 1024;
const ELEMENTS_PER_BYTE: usize = DEPTH_MAX;

pub(crate) fn validate(schema: &Schema, value: &[u8]) -> Result {
    Reader::<false>::run(schema, value, Mode::Validate).map(drop)
}

pub(crate) fn decode(schema: &Schema, value: &[u8], times: Times) -> Result<Vec<u8>> {
    // The first pass refuses a malformed value before it has produced a large output.
    Reader::<false>::run(schema, value, Mode::Decode(times))?;
    Reader::<true>::run(schema, value, Mode::Decode(times))
}

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Validate,
    /// Accepts values beyond the limits of their logical types, which a topic may already contain.
    Decode(Times),
}

/// Without `JSON`, all output code is compiled out and a valid value causes no allocation.
struct Reader<'a, const JSON: bool> {
    schema: &'a Schema,
    mode: Mode,
    input: Cursor<'a>,
    elements_left: usize,
    json: Vec<u8>,
}

impl<'a, const JSON: bool> Reader<'a, JSON> {
    fn run(schema: &'a Schema, value: &'a [u8], mode: Mode) -> Result<Vec<u8>> {
        let elements_left = ELEMENTS_BASE + ELEMENTS_PER_BYTE * value.len();
        let mut reader = Self { schema, mode, input: Cursor(value), elements_left, json: Vec::new() };
        reader.value(schema.root, 0)?;
        match reader.input.0.len() {
            0 => Ok(reader.json),
            extra => Err(ValueError::new(format!(
                "the value ends after {} of {} bytes",
                value.len() - extra,
                value.len()
            ))),
        }
    }

    fn value(&mut self, id: TypeId, depth: usize) -> Result {
        let &Type { ref kind, logical, .. } = &self.schema.types[id];
        match kind {
            Kind::Null => self.emit("null"),
            Kind::Boolean => match self.input.array()? {
                [0] => self.emit("false"),
                [1] => self.emit("true"),
                _ => return Err(ValueError::new("a boolean must be 0 or 1")),
            },
            Kind::Int => {
                let number = i32::try_from(self.input.zigzag()?)
                    .map_err(|_| ValueError::new("int exceeds 32 bits"))?;
                self.integer(number.into(), logical)?;
            }
            Kind::Long => self.input.zigzag().and_then(|number| self.integer(number, logical))?,
            Kind::Float => self.input.array().map(|bytes| self.emit_float(f32::from_le_bytes(bytes)))?,
            Kind::Double => self.input.array().map(|bytes| self.emit_float(f64::from_le_bytes(bytes)))?,
            Kind::Bytes => self.bytes().and_then(|bytes| self.binary(bytes, logical))?,
            Kind::Fixed(size) => self.input.take(*size).and_then(|bytes| self.binary(bytes, logical))?,
            Kind::String if logical.is_some() && self.mode == Mode::Validate => {
                self.string().and_then(parse_uuid).map(drop)?;
            }
            Kind::String => self.string().map(drop)?,
            Kind::Enum { symbols, .. } => {
                self.select("enum", symbols).map(|symbol| self.emit(Quoted(symbol)))?;
            }
            Kind::Union(branches) => self.union(branches, depth)?,
            _ if depth == DEPTH_MAX => return Err(ValueError::too_deep()),
            Kind::Record(fields) => self.record(fields, depth + 1)?,
            Kind::Array(item) => {
                self.emit('[');
                self.blocks(|reader, index| {
                    reader.value(*item, depth + 1).map_err(|error| error.in_item(index))
                })?;
                self.emit(']');
            }
            Kind::Map(item) => {
                self.emit('{');
                self.blocks(|reader, _| {
                    let key = reader.string()?;
                    reader.emit(':');
                    reader
                        .value(*item, depth + 1)
                        .map_err(|error| error.in_field(&String::from_utf8_lossy(key)))
                })?;
                self.emit('}');
            }
        }
        if JSON && self.json.len() > JSON_MAX_BYTES {
            return Err(ValueError::json_too_large());
        }
        Ok(())
    }

    fn record(&mut self, fields: &[Field], depth: usize) -> Result {
        self.count(fields.len() as u64)?;
        self.emit('{');
        for (index, field) in fields.iter().enumerate() {
            self.emit(format_args!("{}{}:", if index > 0 { "," } else { "" }, Quoted(&field.name)));
            self.value(field.type_id, depth).map_err(|error| error.in_field(&field.name))?;
        }
        self.emit('}');
        Ok(())
    }

    fn union(&mut self, branches: &[TypeId], depth: usize) -> Result {
        let id = *self.select("union", branches)?;
        let branch = &self.schema.types[id];
        if !JSON || matches!(branch.kind, Kind::Null) || !self.schema.is_ambiguous(branches) {
            return self.value(id, depth);
        }
        self.emit(format_args!("{{{}:", Quoted(&branch.name)));
        self.value(id, depth)?;
        self.emit('}');
        Ok(())
    }

    fn blocks(&mut self, mut item: impl FnMut(&mut Self, usize) -> Result) -> Result {
        let mut index = 0;
        loop {
            let count = self.input.zigzag()?;
            if count == 0 {
                return Ok(());
            }
            // A negative count is followed by the block's size, which other readers use to skip the block.
            let size = if count < 0 { Some(self.input.zigzag()?) } else { None };
            let before = self.input.0.len();
            self.count(count.unsigned_abs())?;
            for _ in 0..count.unsigned_abs() {
                self.emit(if index > 0 { "," } else { "" });
                item(self, index)?;
                index += 1;
            }
            if size.is_some_and(|size| size != (before - self.input.0.len()) as i64) {
                return Err(ValueError::new("the size of a block does not match its items"));
            }
        }
    }

    fn count(&mut self, elements: u64) -> Result {
        if elements > self.elements_left as u64 {
            return Err(ValueError::new(format!(
                "the value exceeds the limit of {ELEMENTS_BASE} elements plus {ELEMENTS_PER_BYTE} per byte"
            )));
        }
        self.elements_left -= elements as usize;
        Ok(())
    }

    fn select<'c, T>(&mut self, what: &str, choices: &'c [T]) -> Result<&'c T> {
        let index = self.input.zigzag()?;
        let choice = usize::try_from(index).ok().and_then(|index| choices.get(index));
        choice.ok_or_else(|| ValueError::new(format!("{what} index {index} is not in 0..{}", choices.len())))
    }

    fn bytes(&mut self) -> Result<&'a [u8]> {
        let length = u64::try_from(self.input.zigzag()?).map_err(|_| ValueError::new("negative length"))?;
        self.input.take(length)
    }

    fn string(&mut self) -> Result<&'a [u8]> {
        let bytes = self.bytes()?;
        check_utf8(bytes)?;
        if JSON {
            self.emit(Value::from(String::from_utf8_lossy(bytes)));
        }
        Ok(bytes)
    }

    #[inline]
    fn integer(&mut self, number: i64, logical: Option<Logical>) -> Result {
        match (logical, self.mode) {
            (Some(Logical::Time(time)), Mode::Validate) => return time.check(number.into()).map(drop),
            (Some(Logical::Time(time)), Mode::Decode(Times::Text)) if JSON => {
                self.emit(time.format(number).map_or(Value::from(number), Value::String));
            }
            _ => self.emit(number),
        }
        Ok(())
    }

    /// A value of the type `bytes` or `fixed`.
    fn binary(&mut self, bytes: &[u8], logical: Option<Logical>) -> Result {
        match logical {
            Some(logical) if self.mode == Mode::Validate => logical.check_bytes(bytes)?,
            _ if !JSON => {}
            Some(logical) => self.emit(logical.format_bytes(bytes)?),
            None => self.emit(Value::String(bytes.iter().copied().map(char::from).collect())),
        }
        Ok(())
    }

    fn emit_float(&mut self, number: impl Into<f64> + std::fmt::Debug + Copy) {
        match number.into() {
            f64::INFINITY => self.emit("\"Infinity\""),
            f64::NEG_INFINITY => self.emit("\"-Infinity\""),
            wide if wide.is_nan() => self.emit("\"NaN\""),
            _ => self.emit(format_args!("{number:?}")),
        }
    }

    #[inline]
    fn emit(&mut self, text: impl std::fmt::Display) {
        use std::io::Write;
        if JSON {
            write!(self.json, "{text}").expect("writing to a Vec cannot fail");
        }
    }
}

/// A name as a JSON string. That of an imported schema can contain any character.
struct Quoted<'a>(&'a str);

impl std::fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.0.bytes().any(|byte| byte < b' ' || byte == b'"' || byte == b'\\') {
            write!(f, "{}", serde_json::Value::from(self.0))
        } else {
            write!(f, "\"{}\"", self.0)
        }
    }
}
