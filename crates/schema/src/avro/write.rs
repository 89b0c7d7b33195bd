//! Converts JSON to Avro's binary encoding.

use super::logical::{Datum, Logical};
use super::{Field, Kind, Schema, Type, TypeId};
use crate::cursor::put_zigzag;
use crate::decimal::sign_extension;
use crate::error::ValueError;
use crate::exact::Json;
use crate::limits::DEPTH_MAX;
use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

type Result<T = ()> = std::result::Result<T, ValueError>;

/// Nested defaults and trying the branches of nested unions can both take exponential time. A step is one value or one
/// byte of a string, a number or a decimal.
const STEPS_BASE: usize = 1 << 19;
const STEPS_PER_BYTE: usize = 16;

pub(crate) fn encode(schema: &Schema, json: &[u8]) -> Result<Vec<u8>> {
    let mut writer = Writer::new(schema, json.len());
    writer.value(schema.root, &Json::parse(json)?, 0)?;
    Ok(writer.out)
}

pub(super) struct Writer<'a> {
    schema: &'a Schema,
    steps_left: usize,
    /// A default never names the branch of a union.
    in_default: bool,
    /// Like Java, accepts a float in a string and ignores unknown fields. Only for a default that is otherwise invalid.
    is_tolerant: bool,
    applies_logical_types: bool,
    out: Vec<u8>,
}

impl<'a> Writer<'a> {
    /// Checks defaults only against their underlying types, so that every registered schema stays valid.
    pub fn for_defaults(schema: &'a Schema, input_bytes: usize) -> Self {
        Self { applies_logical_types: false, ..Self::new(schema, input_bytes) }
    }

    fn new(schema: &'a Schema, input_bytes: usize) -> Self {
        Self {
            schema,
            steps_left: STEPS_BASE + STEPS_PER_BYTE * input_bytes,
            in_default: false,
            is_tolerant: false,
            applies_logical_types: true,
            out: Vec::new(),
        }
    }

    pub fn write_default(&mut self, id: TypeId, value: &Json, depth: usize) -> Result {
        let outer = std::mem::replace(&mut self.in_default, true);
        let start = self.out.len();
        let mut result = self.value(id, value, depth);
        if result.is_err() && !outer {
            self.out.truncate(start);
            self.is_tolerant = true;
            result = self.value(id, value, depth).or(result);
            self.is_tolerant = false;
        }
        self.in_default = outer;
        result
    }

    fn value(&mut self, id: TypeId, value: &Json, depth: usize) -> Result {
        self.spend(match value {
            Json::String(text) => 1 + text.len(),
            Json::Number(text) if !self.in_default => 1 + text.len(),
            _ => 1,
        })?;
        let schema = self.schema;
        if let Some(logical) = self.logical_type(id) {
            return self.logical(logical, &schema.types[id].kind, value);
        }
        let mismatch = || mismatch(schema, id, value);
        match (&schema.types[id].kind, value) {
            (Kind::Null, Json::Null) => {}
            (Kind::Boolean, Json::Bool(flag)) => self.out.push(u8::from(*flag)),
            (Kind::Int, _) => {
                self.long(self.integer(value).filter(|&n| i32::try_from(n).is_ok()).ok_or_else(mismatch)?);
            }
            (Kind::Long, _) => self.long(self.integer(value).ok_or_else(mismatch)?),
            (Kind::Float, _) => self.out.extend(self.float::<f32>(value).ok_or_else(mismatch)?.to_le_bytes()),
            (Kind::Double, _) => {
                self.out.extend(self.float::<f64>(value).ok_or_else(mismatch)?.to_le_bytes());
            }
            (Kind::String, Json::String(text)) => self.bytes(text.as_bytes()),
            (Kind::Bytes, Json::String(text)) => self.bytes(&code_points(text)?),
            (kind @ Kind::Fixed(_), Json::String(text)) => {
                let bytes = code_points(text)?;
                check_size(kind, &bytes)?;
                self.out.extend(bytes);
            }
            (Kind::Enum { symbols, .. }, Json::String(text)) => {
                self.spend(symbols.len() / 64)?;
                let unknown =
                    || ValueError::new(format!("{value} is not a symbol of {}", schema.describe(id)));
                self.long(symbols.iter().position(|symbol| symbol == text).ok_or_else(unknown)? as i64);
            }
            (Kind::Union(branches), _) => self.union(id, branches, value, depth)?,
            (_, Json::Array(_) | Json::Object(_)) if depth == DEPTH_MAX => {
                return Err(ValueError::too_deep());
            }
            (Kind::Record(fields), Json::Object(members)) => self.record(fields, members, depth + 1)?,
            (Kind::Array(item), Json::Array(items)) => {
                self.block(items.iter().enumerate(), |writer, (index, value)| {
                    writer.value(*item, value, depth + 1).map_err(|error| error.in_item(index))
                })?;
            }
            (Kind::Map(item), Json::Object(members)) => {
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
    fn integer(&self, value: &Json) -> Option<i64> {
        match value {
            Json::Number(text) if self.in_default => text.parse().ok(),
            _ => value.integer(),
        }
    }

    /// The nearest float, unless the number is beyond the range of the type.
    fn float<T: FromStr + Into<f64> + Copy>(&self, value: &Json) -> Option<T> {
        let finite = |text: &str| text.parse().ok().filter(|&number: &T| number.into().is_finite());
        match value {
            Json::String(text) if ["NaN", "Infinity", "-Infinity"].contains(&text.as_str()) => {
                text.parse().ok()
            }
            Json::String(text) if self.is_tolerant => finite(text),
            Json::Number(text) => finite(text),
            _ => None,
        }
    }

    fn logical_type(&self, id: TypeId) -> Option<Logical> {
        self.schema.types[id].logical.filter(|_| self.applies_logical_types)
    }

    fn logical(&mut self, logical: Logical, kind: &Kind, value: &Json) -> Result {
        // A default has the form of the underlying type.
        let datum = match (kind, value) {
            (Kind::Bytes | Kind::Fixed(_), Json::String(text)) if self.in_default => {
                let bytes = code_points(text)?;
                check_size(kind, &bytes)?;
                logical.check_default(&bytes)?;
                Datum::Bytes(bytes)
            }
            _ if self.in_default
                && !matches!(
                    (kind, value),
                    (Kind::Int | Kind::Long, Json::Number(_)) | (Kind::String, _)
                ) =>
            {
                return Err(ValueError::new(format!("expected {logical}, found {value}")));
            }
            _ => logical.convert(kind, value)?,
        };
        match (datum, kind) {
            (Datum::Integer(number), _) => self.long(number),
            (Datum::Bytes(bytes), Kind::Fixed(size)) => {
                let size = usize::try_from(*size).unwrap_or(usize::MAX);
                self.spend(size)?;
                self.out.extend(std::iter::repeat_n(sign_extension(&bytes), size - bytes.len()).chain(bytes));
            }
            (Datum::Bytes(bytes), _) => {
                self.spend(bytes.len())?;
                self.bytes(&bytes);
            }
        }
        Ok(())
    }

    fn record(&mut self, fields: &[Field], members: &BTreeMap<String, Json>, depth: usize) -> Result {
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
        if used < members.len() && !self.is_tolerant {
            let names: BTreeSet<_> = fields.iter().map(|field| &field.name).collect();
            let unknown = members.keys().find(|key| !names.contains(key)).expect("a member was not used");
            return Err(ValueError::new("unknown field").in_field(unknown));
        }
        Ok(())
    }

    /// Writes the first branch that matches. The form that `decode` writes is tried first, so that values round-trip.
    fn union(&mut self, id: TypeId, branches: &[TypeId], value: &Json, depth: usize) -> Result {
        let schema = self.schema;
        self.spend(branches.len() / 16)?;
        let mut candidates: Vec<_> = (0..branches.len()).map(|index| (index, value)).collect();
        let is_float = matches!(value, Json::Number(text) if text.parse::<i64>().is_err());
        // These branches would round a number, or turn the string "NaN" into a number. A branch that accepts the value in
        // Avro's JSON encoding precedes one that needs its logical type for it.
        candidates.sort_by_cached_key(|&(index, _)| match schema.types[branches[index]].kind {
            _ if needs_logical_type(&schema.types[branches[index]], value) => 4,
            Kind::Double if !self.in_default => 1,
            Kind::Float if !self.in_default => 2,
            Kind::Int | Kind::Long if is_float => 3,
            _ => 0,
        });
        if let Json::Object(members) = value
            && members.len() == 1
            && !self.in_default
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
                    let logical = self.logical_type(branches[index]);
                    let is_specific =
                        error.depth() > 0 || logical.is_some_and(|logical| logical.has_form_of(value));
                    if is_specific && error.depth() >= deepest.as_ref().map_or(0, ValueError::depth) {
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

fn mismatch(schema: &Schema, id: TypeId, value: &Json) -> ValueError {
    ValueError::new(format!("expected {}, found {value}", schema.describe(id)))
}

/// Whether only the logical type, and not its underlying type, has this form.
fn needs_logical_type(branch: &Type, value: &Json) -> bool {
    branch.logical.is_some()
        && match (&branch.kind, value) {
            (Kind::Int | Kind::Long, Json::Number(_)) | (Kind::Bytes | Kind::String, Json::String(_)) => {
                false
            }
            (Kind::Fixed(size), Json::String(text)) => text.len() as u64 != *size && text.is_ascii(),
            _ => true,
        }
}

fn check_size(kind: &Kind, bytes: &[u8]) -> Result {
    match kind {
        Kind::Fixed(size) if bytes.len() as u64 != *size => {
            Err(ValueError::new(format!("expected {size} bytes, found {}", bytes.len())))
        }
        _ => Ok(()),
    }
}

fn code_points(text: &str) -> Result<Vec<u8>> {
    let invalid = |_| ValueError::new("bytes must be written as characters from U+0000 to U+00FF");
    text.chars().map(|c| u8::try_from(c).map_err(invalid)).collect()
}
