//! Parses and normalizes Avro schemas. It accepts every schema that Java's parser accepts without its optional checks.
//!
//! An application keeps sending the text that another registry once stored, so the rules for new schemas are a separate
//! check.

use super::logical::Logical;
use super::redefinition::is_same;
use super::write::Writer;
use super::{Field, Kind, Schema, Type, TypeId};
use crate::document::Document;
use crate::error::ParseError;
use crate::exact::Json;
use crate::limits::WARNINGS_MAX;
use crate::source::{Normalized, Source, check_identifier, check_name_length, unresolved};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

type Result<T> = std::result::Result<T, ParseError>;

pub(crate) fn parse(sources: &[Source<'_>]) -> Result<(Schema, Normalized)> {
    let documents = sources.iter().copied().map(Document::parse_like_java).collect::<Result<Vec<_>>>()?;
    // A reference provides every type that it defines, whatever its own name is.
    let mut providers = BTreeMap::new();
    for index in 1..documents.len() {
        let mut parser = Parser { documents: &documents, ..Parser::default() };
        parser.load(index)?;
        providers.extend(
            parser
                .ids
                .into_keys()
                .filter(|name| !parser.undefined.contains_key(name))
                .map(|name| (name, index)),
        );
    }
    let mut parser = Parser { documents: &documents, ..Parser::default() };
    let root = parser.load(0)?;
    while let Some((name, &(document, usage))) = parser.undefined.first_key_value() {
        let Some(provider) = providers.remove(name) else {
            let message = match usage.as_str() {
                Some(written) if written.contains(['/', ':']) => unresolved(written),
                _ => format!("unknown type {name:?}; define it or add a reference that does"),
            };
            return Err(documents[document].error(usage, message));
        };
        parser.load(provider)?;
    }
    let Parser { types, defaults, normalized, defect, warnings, .. } = parser;
    let (comment, duplicate) = (documents[0].comment(), documents[0].duplicate_key());
    let mut schema = Schema { types, root, defect, warnings, has_comments: comment.is_some() };
    for (offset, message) in [
        (comment, "comments are not JSON, so the registry stores the normalized schema; use \"doc\""),
        (duplicate, "duplicate key; only its last value applies"),
    ] {
        schema.warnings.extend(offset.map(|offset| sources[0].error_at(offset, message)));
    }
    remove_invalid_defaults(&mut schema, &documents, &defaults);
    schema.warnings.truncate(WARNINGS_MAX);
    Ok((schema, normalized))
}

/// A reader cannot use an invalid default, but it can decode the values that have the field.
fn remove_invalid_defaults(schema: &mut Schema, documents: &[Document<'_>], defaults: &[FieldDefault<'_>]) {
    let mut writer =
        Writer::for_defaults(schema, documents.iter().map(|document| document.source.text.len()).sum());
    let invalid: Vec<_> = defaults
        .iter()
        .filter_map(|default| {
            Some((default, writer.write_default(default.type_id, &default.value.into(), 0).err()?))
        })
        .collect();
    for (default, error) in invalid {
        if let Kind::Record(fields) = &mut schema.types[default.record].kind {
            fields[default.field].default = None;
        }
        if default.document == 0 && schema.warnings.len() < WARNINGS_MAX {
            let message = format!("the default is ignored: {error}; correct it or the type of the field");
            schema.warnings.push(documents[0].error(default.value, message));
        }
    }
}

struct FieldDefault<'a> {
    document: usize,
    record: TypeId,
    field: usize,
    type_id: TypeId,
    value: &'a Value,
}

#[derive(Default)]
struct Parser<'a> {
    documents: &'a [Document<'a>],
    /// The document that is being parsed.
    current: usize,
    types: Vec<Type>,
    ids: BTreeMap<String, TypeId>,
    /// Names that have an id but no definition yet, with the document and value of their first use.
    undefined: BTreeMap<String, (usize, &'a Value)>,
    /// Defaults can be checked only after all types are defined.
    defaults: Vec<FieldDefault<'a>>,
    normalized: Normalized,
    defect: Option<ParseError>,
    warnings: Vec<ParseError>,
}

impl<'a> Parser<'a> {
    fn load(&mut self, document: usize) -> Result<TypeId> {
        self.current = document;
        let (id, normalized) = self.schema(&self.documents[document].root, "")?;
        self.normalized.insert(document, normalized.to_string());
        Ok(id)
    }

    /// Returns the type and its normalized declaration.
    fn schema(&mut self, value: &'a Value, namespace: &str) -> Result<(TypeId, Value)> {
        match value {
            Value::String(name) => {
                let id = self.lookup(name, value, namespace)?;
                Ok((id, self.types[id].name.as_str().into()))
            }
            Value::Array(branches) => self.union(branches, namespace),
            Value::Object(_) => self.object(value, namespace),
            _ => Err(self.error(value, "expected a type name, an object or a union")),
        }
    }

    fn lookup(&mut self, name: &str, usage: &'a Value, namespace: &str) -> Result<TypeId> {
        if let Some(kind) = primitive(name) {
            return Ok(self.add(name, kind));
        }
        let full_name = qualify(name, namespace);
        check_name_length(&full_name).map_err(|message| self.error(usage, message))?;
        if let Some(&id) = self.ids.get(&full_name).or_else(|| self.ids.get(name)) {
            return Ok(id);
        }
        let id = self.add(&full_name, Kind::Null);
        self.ids.insert(full_name.clone(), id);
        self.undefined.insert(full_name, (self.current, usage));
        Ok(id)
    }

    fn union(&mut self, branches: &'a [Value], namespace: &str) -> Result<(TypeId, Value)> {
        let (mut ids, mut normalized, mut names) = (Vec::new(), Vec::new(), BTreeSet::new());
        for branch in branches {
            if branch.is_array() {
                return Err(self.error(branch, "a union cannot directly contain another union"));
            }
            let (id, declaration) = self.schema(branch, namespace)?;
            if !names.insert(self.types[id].name.clone()) {
                return Err(self.error(branch, format!("the union contains {} twice", self.types[id].name)));
            }
            ids.push(id);
            normalized.push(declaration);
        }
        Ok((self.add("union", Kind::Union(ids)), normalized.into()))
    }

    fn object(&mut self, value: &'a Value, namespace: &str) -> Result<(TypeId, Value)> {
        let mut normalized = value.as_object().cloned().unwrap_or_default();
        let keyword = self.string(self.required(value, "type")?)?;
        let id = match keyword {
            "record" | "error" | "enum" | "fixed" => {
                self.named(keyword, value, namespace, &mut normalized)?
            }
            "array" | "map" => {
                let key = if keyword == "array" { "items" } else { "values" };
                let (element, declaration) = self.schema(self.required(value, key)?, namespace)?;
                normalized[key] = declaration;
                self.add(keyword, if keyword == "array" { Kind::Array(element) } else { Kind::Map(element) })
            }
            _ => {
                let (id, name) = self.schema(&value["type"], namespace)?;
                if normalized.len() == 1 {
                    return Ok((id, name));
                }
                normalized["type"] = name;
                id
            }
        };
        if primitive(keyword).is_some() {
            self.annotate(id, value);
        }
        Ok((id, normalized.into()))
    }

    fn annotate(&mut self, id: TypeId, value: &Value) {
        self.types[id].annotation = annotation(value);
        self.types[id].logical = Logical::parse(value, &self.types[id].kind);
    }

    fn named(
        &mut self,
        keyword: &str,
        value: &'a Value,
        enclosing: &str,
        normalized: &mut Map<String, Value>,
    ) -> Result<TypeId> {
        let namespace =
            if value["namespace"].is_null() { enclosing } else { self.string(&value["namespace"])? };
        let name = qualify(self.string(self.required(value, "name")?)?, namespace);
        let id = self.define(&name, &value["name"])?;
        let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
        normalized["name"] = name.as_str().into();
        normalized.remove("namespace");
        if namespace.is_empty() && !enclosing.is_empty() {
            normalized.insert("namespace".to_owned(), "".into());
        }
        self.types[id].aliases = self.aliases(value, namespace)?;
        self.types[id].kind = match keyword {
            "enum" => self.symbols(value)?,
            "fixed" => {
                let size = self.required(value, "size")?;
                Kind::Fixed(size.as_u64().ok_or_else(|| self.error(size, "expected a non-negative integer"))?)
            }
            _ => self.fields(id, self.required(value, "fields")?, namespace, &mut normalized["fields"])?,
        };
        if keyword == "fixed" {
            self.annotate(id, value);
        }
        let first = self.ids[&name];
        if first != id {
            if !is_same(&self.types, first, id) {
                let message =
                    format!("type {name} is already defined differently; rename one of the definitions");
                return Err(self.error(&value["name"], message));
            }
            self.warn(
                &value["name"],
                format!("type {name} is defined twice, which only Java accepts; use its name here"),
            );
        }
        Ok(first)
    }

    /// A second definition of a name gets an id that nothing refers to.
    fn define(&mut self, name: &str, at: &Value) -> Result<TypeId> {
        check_name_length(name).map_err(|message| self.error(at, message))?;
        if primitive(name).is_some() {
            return Err(self.error(at, format!("type {name} is already defined")));
        }
        name.split('.').for_each(|part| self.check_name(part, at));
        if let Some((document, usage)) = self.undefined.remove(name) {
            if document == self.current {
                self.warn(
                    usage,
                    format!(
                        "type {name} is used before its definition, which only Java accepts; define it here"
                    ),
                );
            }
            return Ok(self.ids[name]);
        }
        self.ids.entry(name.to_owned()).or_insert(self.types.len());
        Ok(self.add(name, Kind::Null))
    }

    fn check_name(&mut self, name: &str, at: &Value) {
        let Err(message) = check_identifier(name) else { return };
        if name.starts_with(|c: char| !c.is_numeric())
            && name.chars().all(|c| c.is_alphanumeric() || c == '_')
        {
            self.warn(at, format!("some libraries refuse the name {name:?}; use only ASCII letters"));
        } else {
            self.tolerate(at, message);
        }
    }

    fn fields(
        &mut self,
        record: TypeId,
        list: &'a Value,
        namespace: &str,
        normalized: &mut Value,
    ) -> Result<Kind> {
        let (mut fields, mut names) = (Vec::new(), BTreeSet::new());
        for (index, field) in self.array(list)?.iter().enumerate() {
            let name = self.unique_name(self.required(field, "name")?, &mut names)?;
            let (type_id, declaration) = self.schema(self.required(field, "type")?, namespace)?;
            normalized[index]["type"] = declaration;
            if let Some(order) = field.get("order")
                && !["ascending", "descending", "ignore"]
                    .contains(&self.string(order)?.to_lowercase().as_str())
            {
                self.tolerate(order, "expected ascending, descending or ignore");
            }
            let default = field.get("default");
            let document = self.current;
            self.defaults.extend(default.map(|value| FieldDefault {
                document,
                record,
                field: index,
                type_id,
                value,
            }));
            fields.push(Field {
                name,
                aliases: self.aliases(field, "")?,
                type_id,
                default: default.map(Json::from),
                declares_default: default.is_some(),
            });
        }
        Ok(Kind::Record(fields))
    }

    fn symbols(&mut self, value: &'a Value) -> Result<Kind> {
        let mut names = BTreeSet::new();
        let list = self.array(self.required(value, "symbols")?)?;
        let symbols =
            list.iter().map(|symbol| self.unique_name(symbol, &mut names)).collect::<Result<_>>()?;
        let default = &value["default"];
        let has_default = list.contains(default);
        if !default.is_null() && !has_default {
            self.tolerate(default, format!("the default {default} is not one of the symbols"));
        }
        Ok(Kind::Enum { symbols, has_default })
    }

    fn aliases(&self, value: &'a Value, namespace: &str) -> Result<Vec<String>> {
        let Some(aliases) = value.get("aliases") else { return Ok(Vec::new()) };
        let parse = |alias| {
            let name = qualify(self.string(alias)?, namespace);
            check_name_length(&name).map_err(|message| self.error(alias, message))?;
            Ok(name)
        };
        self.array(aliases)?.iter().map(parse).collect()
    }

    fn unique_name(&mut self, value: &'a Value, names: &mut BTreeSet<&'a str>) -> Result<String> {
        let name = self.string(value)?;
        check_name_length(name).map_err(|message| self.error(value, message))?;
        self.check_name(name, value);
        if !names.insert(name) {
            return Err(self.error(value, format!("duplicate name {name:?}")));
        }
        Ok(name.to_owned())
    }

    fn add(&mut self, name: &str, kind: Kind) -> TypeId {
        self.types.push(Type { kind, name: name.to_owned(), ..Type::default() });
        self.types.len() - 1
    }

    fn required(&self, object: &'a Value, key: &str) -> Result<&'a Value> {
        object
            .get(key)
            .ok_or_else(|| self.error(object, format!("expected an object with the attribute {key:?}")))
    }

    fn string(&self, value: &'a Value) -> Result<&'a str> {
        value.as_str().ok_or_else(|| self.error(value, "expected a string"))
    }

    fn array(&self, value: &'a Value) -> Result<&'a Vec<Value>> {
        value.as_array().ok_or_else(|| self.error(value, "expected an array"))
    }

    /// A reference is already registered, so its problems are not reported again.
    fn tolerate(&mut self, value: &Value, message: impl std::fmt::Display) {
        if self.current == 0 && self.defect.is_none() {
            self.defect = Some(self.error(value, message));
        }
    }

    fn warn(&mut self, value: &Value, message: String) {
        if self.current == 0 && self.warnings.len() < WARNINGS_MAX {
            self.warnings.push(self.error(value, message));
        }
    }

    fn error(&self, value: &Value, message: impl std::fmt::Display) -> ParseError {
        self.documents[self.current].error(value, message)
    }
}

fn primitive(name: &str) -> Option<Kind> {
    Some(match name {
        "null" => Kind::Null,
        "boolean" => Kind::Boolean,
        "int" => Kind::Int,
        "long" => Kind::Long,
        "float" => Kind::Float,
        "double" => Kind::Double,
        "bytes" => Kind::Bytes,
        "string" => Kind::String,
        _ => return None,
    })
}

fn annotation(value: &Value) -> Option<String> {
    Some(match value["logicalType"].as_str()? {
        "decimal" => {
            format!("decimal({}, {})", value["precision"].as_u64()?, value["scale"].as_u64().unwrap_or(0))
        }
        name => name.to_owned(),
    })
}

fn qualify(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.strip_prefix('.').unwrap_or(name).to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}
