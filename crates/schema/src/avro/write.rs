//! Converts JSON to Avro's binary encoding.

use super::{Field, Kind, Schema, TypeId};
use crate::cursor::put_zigzag;
use crate::document::parse_value;
use crate::error::ValueError;
use crate::limits::DEPTH_MAX;
use serde_json::{Map, Value};
use std::collections::BTreeSet;

type Result<T = ()> = std::result::Result<T, ValueError>;

/// Nested defaults and trying the branches of nested unions can both take exponential time. A step is one value or one
/// byte of a string.
const STEPS_BASE: usize = 1 << 19;
const STEPS_PER_BYTE: usize = 16;

pub(crate) fn encode(schema: &Schema, json: &[u8]) -> Result<Vec<u8>> {
    let mut writer = Writer::new(schema, json.len());
    writer.value(schema.root, &parse_value(json)?, 0)?;
    Ok(writer.out)
}

pub(super) struct Writer<'a> {
    schema: &'a Schema,
    steps_left: usize,
    /// A default never names the branch of a union.
    in_default: bool,
    out: Vec<u8>,
}

impl<'a> Writer<'a> {
    pub fn new(schema: &'a Schema, input_bytes: usize) -> Self {
        Self {
            schema,
            steps_left: STEPS_BASE + STEPS_PER_BYTE * input_bytes,
            in_default: false,
            out: Vec::new(),
        }
    }

    pub fn write_default(&mut self, id: TypeId, value: &Value, depth: usize) -> Result {
        let outer = std::mem::replace(&mut self.in_default, true);
        let result = self.value(id, value, depth);
        self.in_default = outer;
        result
    }

    fn value(&mut self, id: TypeId, value: &Value, depth: usize) -> Result {
        self.spend(1 + value.as_str().map_or(0, str::len))?;
        let schema = self.schema;
        let mismatch = || mismatch(schema, id, value);
        match (&schema.types[id].kind, value) {
            (Kind::Null, Value::Null) => {}
            (Kind::Boolean, Value::Bool(flag)) => self.out.push(u8::from(*flag)),
            (Kind::Int, _) => {
                self.long(self.integer(value).filter(|&n| i32::try_from(n).is_ok()).ok_or_else(mismatch)?);
            }
            (Kind::Long, _) => self.long(self.integer(value).ok_or_else(mismatch)?),
            (Kind::Float, _) => {
                let number = float(value).filter(|&n| (n as f32).is_finite() == n.is_finite());
                self.out.extend((number.ok_or_else(mismatch)? as f32).to_le_bytes());
            }
            (Kind::Double, _) => self.out.extend(float(value).ok_or_else(mismatch)?.to_le_bytes()),
            (Kind::String, Value::String(text)) => self.bytes(text.as_bytes()),
            (Kind::Bytes, Value::String(text)) => self.bytes(&code_points(text)?),
            (Kind::Fixed(size), Value::String(text)) => {
                let bytes = code_points(text)?;
                if bytes.len() as u64 != *size {
                    return Err(ValueError::new(format!("expected {size} bytes, found {}", bytes.len())));
                }
                self.out.extend(bytes);
            }
            (Kind::Enum { symbols, .. }, Value::String(text)) => {
                self.spend(symbols.len() / 64)?;
                let unknown =
                    || ValueError::new(format!("{value} is not a symbol of {}", schema.describe(id)));
                self.long(symbols.iter().position(|symbol| symbol == text).ok_or_else(unknown)? as i64);
            }
            (Kind::Union(branches), _) => self.union(id, branches, value, depth)?,
            (_, Value::Array(_) | Value::Object(_)) if depth == DEPTH_MAX => {
                return Err(ValueError::too_deep());
            }
            (Kind::Record(fields), Value::Object(members)) => self.record(fields, members, depth + 1)?,
            (Kind::Array(item), Value::Array(items)) => {
                self.block(items.iter().enumerate(), |writer, (index, value)| {
                    writer.value(*item, value, depth + 1).map_err(|error| error.in_item(index))
                })?;
            }
            (Kind::Map(item), Value::Object(members)) => {
                self.block(members.iter(), |writer, (key, value)| {
                    writer.spend(key.len())?;
                    writer.bytes(key.as_bytes());
                    writer.value(*item, value, depth + 1).map_err(|error| error.in_field(key))
                })?;
            }
            _ => return Err(mismatch()),
        }
        Ok(())
    }

    /// Many tools write whole numbers as `2.0`. Defaults stay strict, because older nodes must be able to parse the schema.
    fn integer(&self, value: &Value) -> Option<i64> {
        // Parsing a longer number may have rounded it.
        const EXACT_MAX: f64 = 1e14;
        let is_whole = |number: &f64| !self.in_default && number.fract() == 0.0 && number.abs() < EXACT_MAX;
        value.as_i64().or_else(|| value.as_f64().filter(is_whole).map(|number| number as i64))
    }

    fn record(&mut self, fields: &[Field], members: &Map<String, Value>, depth: usize) -> Result {
        let mut used = 0;
        for field in fields {
            let result = match (members.get(&field.name), &field.default) {
                (Some(value), _) => {
                    used += 1;
                    self.value(field.type_id, value, depth)
                }
                (None, Some(default)) => self.write_default(field.type_id, default, depth),
                (None, None) => return Err(ValueError::missing(&field.name)),
            };
            result.map_err(|error| error.in_field(&field.name))?;
        }
        if used < members.len() {
            let names: BTreeSet<_> = fields.iter().map(|field| &field.name).collect();
            let unknown = members.keys().find(|key| !names.contains(key)).expect("a member was not used");
            return Err(ValueError::new("unknown field").in_field(unknown));
        }
        Ok(())
    }

    /// Writes the first branch that matches. The form that `decode` writes is tried first, so that values round-trip.
    fn union(&mut self, id: TypeId, branches: &[TypeId], value: &Value, depth: usize) -> Result {
        let schema = self.schema;
        self.spend(branches.len() / 16)?;
        let mut candidates: Vec<_> = (0..branches.len()).map(|index| (index, value)).collect();
        // These branches would round a number, or turn the string "NaN" into a number.
        candidates.sort_by_key(|&(index, _)| match schema.types[branches[index]].kind {
            Kind::Double if !self.in_default => 1,
            Kind::Float if !self.in_default => 2,
            Kind::Int | Kind::Long if value.is_f64() => 3,
            _ => 0,
        });
        if let Some(members) = value.as_object().filter(|members| members.len() == 1 && !self.in_default)
            && let Some(named) = branches
                .iter()
                .enumerate()
                .find_map(|(index, &id)| Some((index, members.get(&schema.types[id].name)?)))
        {
            candidates.insert(if schema.is_ambiguous(branches) { 0 } else { candidates.len() }, named);
        }
        let start = self.out.len();
        let mut deepest: Option<ValueError> = None;
        for (index, value) in candidates {
            self.long(index as i64);
            match self.value(branches[index], value, depth) {
                Err(error) if self.steps_left > 0 => {
                    self.out.truncate(start);
                    if error.depth() >= deepest.as_ref().map_or(1, ValueError::depth) {
                        deepest = Some(error);
                    }
                }
                result => return result,
            }
        }
        Err(deepest.unwrap_or_else(|| mismatch(schema, id, value)))
    }

    fn block<T>(
        &mut self,
        mut items: impl ExactSizeIterator<Item = T>,
        write: impl Fn(&mut Self, T) -> Result,
    ) -> Result {
        if items.len() > 0 {
            self.long(items.len() as i64);
        }
        items.try_for_each(|item| write(self, item))?;
        self.long(0);
        Ok(())
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.long(bytes.len() as i64);
        self.out.extend(bytes);
    }

    fn long(&mut self, number: i64) {
        put_zigzag(number, &mut self.out);
    }

    fn spend(&mut self, steps: usize) -> Result {
        self.steps_left = self.steps_left.saturating_sub(steps);
        if self.steps_left == 0 {
            return Err(ValueError::new(
                "the value is too complex to convert; name the branch of each union, or use fewer nested defaults",
            ));
        }
        Ok(())
    }
}

fn mismatch(schema: &Schema, id: TypeId, value: &Value) -> ValueError {
    let found = match value {
        Value::Array(_) => "an array".to_owned(),
        Value::Object(_) => "an object".to_owned(),
        scalar => scalar.to_string(),
    };
    ValueError::new(format!("expected {}, found {found}", schema.describe(id)))
}

fn float(value: &Value) -> Option<f64> {
    match value.as_str() {
        Some("NaN") => Some(f64::NAN),
        Some("Infinity") => Some(f64::INFINITY),
        Some("-Infinity") => Some(f64::NEG_INFINITY),
        _ => value.as_f64(),
    }
}

fn code_points(text: &str) -> Result<Vec<u8>> {
    let invalid = |_| ValueError::new("bytes must be written as characters from U+0000 to U+00FF");
    text.chars().map(|c| u8::try_from(c).map_err(invalid)).collect()
}
