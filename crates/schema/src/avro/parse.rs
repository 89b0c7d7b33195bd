//! Parses and normalizes Avro schemas.

use super::logical::Logical;
use super::write::Writer;
use super::{Field, Kind, Schema, Type, TypeId};
use crate::document::Document;
use crate::error::ParseError;
use crate::exact::Json;
use crate::source::{Normalized, Source, check_full_name, check_identifier, check_name_length, unresolved};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

type Result<T> = std::result::Result<T, ParseError>;

pub(crate) fn parse(sources: &[Source<'_>]) -> Result<(Schema, Normalized)> {
    let documents = sources.iter().copied().map(Document::parse).collect::<Result<Vec<_>>>()?;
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
            return Err(documents[document]
                .error(usage, format!("unknown type {name:?}; define it or add a reference that does")));
        };
        parser.load(provider)?;
    }
    let schema = Schema { types: parser.types, root };
    let mut writer = Writer::for_defaults(&schema, sources.iter().map(|source| source.text.len()).sum());
    for (document, type_id, default) in parser.defaults {
        writer
            .write_default(type_id, &default.into(), 0)
            .map_err(|error| documents[document].error(default, format!("invalid default: {error}")))?;
    }
    Ok((schema, parser.normalized))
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
    defaults: Vec<(usize, TypeId, &'a Value)>,
    normalized: Normalized,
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
        if name.contains(['/', ':']) {
            return Err(self.error(usage, unresolved(name)));
        }
        let full_name = qualify(name, namespace);
        check_full_name(&full_name).map_err(|message| self.error(usage, message))?;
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
        if keyword == "fixed" || primitive(keyword).is_some() {
            self.types[id].annotation = annotation(value);
            self.types[id].logical = Logical::parse(value, &self.types[id].kind);
        }
        Ok((id, normalized.into()))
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
            _ => self.fields(self.required(value, "fields")?, namespace, &mut normalized["fields"])?,
        };
        Ok(id)
    }

    fn define(&mut self, name: &str, at: &Value) -> Result<TypeId> {
        check_full_name(name).map_err(|message| self.error(at, message))?;
        match self.undefined.remove(name) {
            Some((document, usage)) if document == self.current => {
                Err(self.error(usage, format!("type {name} is used before its definition")))
            }
            Some(_) => Ok(self.ids[name]),
            None if self.ids.contains_key(name) || primitive(name).is_some() => {
                Err(self.error(at, format!("type {name} is already defined")))
            }
            None => {
                self.ids.insert(name.to_owned(), self.types.len());
                Ok(self.add(name, Kind::Null))
            }
        }
    }

    fn fields(&mut self, list: &'a Value, namespace: &str, normalized: &mut Value) -> Result<Kind> {
        let (mut fields, mut names) = (Vec::new(), BTreeSet::new());
        for (index, field) in self.array(list)?.iter().enumerate() {
            let name = self.unique_name(self.required(field, "name")?, &mut names)?;
            let (type_id, declaration) = self.schema(self.required(field, "type")?, namespace)?;
            normalized[index]["type"] = declaration;
            if let Some(order) = field.get("order")
                && !["ascending", "descending", "ignore"]
                    .contains(&self.string(order)?.to_lowercase().as_str())
            {
                return Err(self.error(order, "expected ascending, descending or ignore"));
            }
            let default = field.get("default");
            self.defaults.extend(default.map(|default| (self.current, type_id, default)));
            fields.push(Field {
                name,
                aliases: self.aliases(field, "")?,
                type_id,
                default: default.map(Json::from),
            });
        }
        Ok(Kind::Record(fields))
    }

    fn symbols(&self, value: &'a Value) -> Result<Kind> {
        let mut names = BTreeSet::new();
        let list = self.array(self.required(value, "symbols")?)?;
        let symbols =
            list.iter().map(|symbol| self.unique_name(symbol, &mut names)).collect::<Result<_>>()?;
        let default = &value["default"];
        if !default.is_null() && !list.contains(default) {
            return Err(self.error(default, format!("the default {default} is not one of the symbols")));
        }
        Ok(Kind::Enum { symbols, has_default: !default.is_null() })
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

    fn unique_name(&self, value: &'a Value, names: &mut BTreeSet<&'a str>) -> Result<String> {
        let name = self.string(value)?;
        check_identifier(name).map_err(|message| self.error(value, message))?;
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
