//! Avro schemas as a table of types, following version 1.12 of the specification.
//!
//! Validation must not build values, errors need positions, and a comparison must resolve aliases and name every change. That
//! would leave only the parser of `apache-avro` in use, for more than 20 additional crates.

mod parse;
mod redefinition;

mod bundle;
mod compare;
mod logical;
mod read;
mod time;
mod write;

pub(crate) use bundle::bundle;
pub(crate) use compare::compare;
pub(crate) use parse::parse;
pub(crate) use read::{decode, validate};
pub(crate) use write::encode;

use crate::error::ParseError;
use crate::exact::Json;
use logical::Logical;

/// An index into [`Schema::types`].
type TypeId = usize;

pub(crate) struct Schema {
    types: Vec<Type>,
    root: TypeId,
    /// The first problem for which Java's parser would refuse a new schema. It does not affect values.
    pub defect: Option<ParseError>,
    /// The problems that Confluent's registry tolerates in a new schema.
    pub warnings: Vec<ParseError>,
    pub has_comments: bool,
}

#[derive(Default)]
struct Type {
    kind: Kind,
    /// The full name of a named type, or a keyword such as `int` or `array`.
    name: String,
    /// Full names.
    aliases: Vec<String>,
    /// The declared logical type with its parameters, such as `decimal(9, 2)`. It may be an application's own.
    annotation: Option<String>,
    /// The annotation, if it is valid and the specification defines it.
    logical: Option<Logical>,
}

#[derive(Default)]
enum Kind {
    #[default]
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Fixed(u64),
    Enum {
        symbols: Vec<String>,
        has_default: bool,
    },
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record(Vec<Field>),
}

struct Field {
    name: String,
    aliases: Vec<String>,
    type_id: TypeId,
    /// `None` if it is invalid.
    default: Option<Json>,
    declares_default: bool,
}

impl Schema {
    /// Whether the JSON form of a union needs the name of the branch.
    fn is_ambiguous(&self, branches: &[TypeId]) -> bool {
        branches.iter().filter(|&&branch| !matches!(self.types[branch].kind, Kind::Null)).nth(1).is_some()
    }

    /// A type as messages show it.
    fn describe(&self, id: TypeId) -> String {
        const BRANCHES_SHOWN: usize = 8;
        let Type { kind, name, .. } = &self.types[id];
        match kind {
            Kind::Union(branches) => {
                let names: Vec<_> =
                    branches.iter().take(BRANCHES_SHOWN).map(|&id| self.types[id].name.as_str()).collect();
                format!(
                    "[{}{}]",
                    names.join(", "),
                    if branches.len() > BRANCHES_SHOWN { ", ..." } else { "" }
                )
            }
            Kind::Record(_) => format!("record {name}"),
            Kind::Enum { .. } => format!("enum {name}"),
            Kind::Fixed(_) => format!("fixed {name}"),
            _ => name.clone(),
        }
    }
}
