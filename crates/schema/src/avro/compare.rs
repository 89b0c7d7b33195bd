//! Checks that Avro's schema resolution succeeds for every value of a writer.

use super::{Field, Kind, Schema, Type, TypeId};
use crate::compatibility::{Report, Strictness};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::discriminant;

/// Aliases and namespaces let one type match many others, so the number of pairs can be quadratic.
const STEPS_MAX: usize = 5_000_000;

pub(crate) fn compare(reader: &Schema, writer: &Schema, report: &mut Report<'_>) {
    let mut comparison =
        Comparison { reader, writer, report, seen: BTreeSet::new(), pending: VecDeque::new(), steps: 0 };
    comparison.types(reader.root, writer.root, "$");
    while let Some((reader_id, writer_id)) = comparison.pending.pop_front() {
        comparison.definitions(&reader.types[reader_id], &writer.types[writer_id]);
    }
}

struct Comparison<'a, 'r> {
    reader: &'a Schema,
    writer: &'a Schema,
    report: &'a mut Report<'r>,
    /// Pairs of named types. They are queued, because a chain of names can be longer than the stack allows.
    seen: BTreeSet<(TypeId, TypeId)>,
    pending: VecDeque<(TypeId, TypeId)>,
    steps: usize,
}

impl Comparison<'_, '_> {
    fn types(&mut self, reader_id: TypeId, writer_id: TypeId, path: &str) {
        let (reader, writer, strictness) = (self.reader, self.writer, self.report.strictness);
        let candidates = branches(reader, &reader_id);
        for &written in branches(writer, &writer_id) {
            if !self.spend(1 + candidates.iter().map(|&id| 1 + reader.types[id].aliases.len()).sum::<usize>())
            {
                return;
            }
            let ranked =
                |&id: &TypeId| Some((rank(&reader.types[id], &writer.types[written], strictness)?, id));
            match candidates.iter().filter_map(ranked).min_by_key(|&(rank, _)| rank) {
                Some((_, read)) => self.matched(read, written, path),
                None if written == writer_id => {
                    self.report.changed(path, "type", reader.describe(reader_id), writer.describe(writer_id));
                }
                None => {
                    let (role, _) = self.report.roles();
                    self.report.add(
                        path,
                        format!("{role} cannot read the union branch {}", writer.describe(written)),
                    );
                }
            }
        }
    }

    fn matched(&mut self, reader_id: TypeId, writer_id: TypeId, path: &str) {
        let (reader, writer) = (&self.reader.types[reader_id], &self.writer.types[writer_id]);
        // Resolution would succeed, but with another unit or scale.
        if let (Some(read), Some(written)) = (&reader.annotation, &writer.annotation)
            && read != written
        {
            self.report.changed(path, "logical type", read, written);
        }
        match (&reader.kind, &writer.kind) {
            (Kind::Array(read), Kind::Array(written)) => self.types(*read, *written, &format!("{path}[*]")),
            (Kind::Map(read), Kind::Map(written)) => self.types(*read, *written, &format!("{path}.*")),
            (Kind::Fixed(read), Kind::Fixed(written)) if read != written => {
                self.report.changed(path, "size", read, written);
            }
            (Kind::Record(_) | Kind::Enum { .. }, _) if self.seen.insert((reader_id, writer_id)) => {
                self.pending.push_back((reader_id, writer_id));
            }
            _ => {}
        }
    }

    fn definitions(&mut self, reader: &Type, writer: &Type) {
        match (&reader.kind, &writer.kind) {
            (Kind::Record(read), Kind::Record(written)) => self.fields(&reader.name, read, written),
            (Kind::Enum { symbols: read, has_default: false }, Kind::Enum { symbols: written, .. })
                if self.spend(read.len() + written.len()) =>
            {
                let known: BTreeSet<_> = read.iter().collect();
                let (role, _) = self.report.roles();
                for symbol in written.iter().filter(|symbol| !known.contains(symbol)) {
                    self.report
                        .add(&reader.name, format!("{role} has neither the symbol {symbol} nor a default"));
                }
            }
            _ => {}
        }
    }

    fn fields(&mut self, record: &str, reader: &[Field], writer: &[Field]) {
        if !self.spend(writer.len() + reader.iter().map(|field| 1 + field.aliases.len()).sum::<usize>()) {
            return;
        }
        let written: BTreeMap<_, _> = writer.iter().map(|field| (&field.name, field.type_id)).collect();
        let (reader_role, writer_role) = self.report.roles();
        let mut used = BTreeSet::new();
        for field in reader {
            let path = format!("{record}.{}", field.name);
            let names: BTreeSet<_> =
                field.aliases.iter().chain([&field.name]).filter(|name| written.contains_key(name)).collect();
            match names.first() {
                Some(&name) if names.len() == 1 && used.insert(name) => {
                    self.types(field.type_id, written[name], &path);
                }
                Some(_) => {
                    self.report.add(&path, format!("aliases match the fields of {writer_role} ambiguously"));
                }
                None if field.default.is_some() => {}
                None => {
                    let default = if field.declares_default { "an invalid default" } else { "no default" };
                    self.report.add(
                        &path,
                        format!("field is missing from {writer_role} and has {default} in {reader_role}"),
                    );
                }
            }
        }
    }

    /// Returns whether the comparison may continue.
    fn spend(&mut self, steps: usize) -> bool {
        self.steps += steps;
        if self.steps > STEPS_MAX {
            self.report.add("$", "cannot prove compatibility: the schemas are too complex to compare");
            self.pending.clear();
        }
        self.steps <= STEPS_MAX
    }
}

fn branches<'a>(schema: &'a Schema, id: &'a TypeId) -> &'a [TypeId] {
    match &schema.types[*id].kind {
        Kind::Union(branches) => branches,
        _ => std::slice::from_ref(id),
    }
}

/// How a reader's type matches a writer's. A union resolves to its first branch with the lowest rank.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    FullName,
    Alias,
    UnqualifiedName,
    Promotion,
}

fn rank(reader: &Type, writer: &Type, strictness: Strictness) -> Option<Rank> {
    match (&writer.kind, &reader.kind) {
        (Kind::Int, Kind::Long)
        | (Kind::Int | Kind::Long, Kind::Float | Kind::Double)
        | (Kind::Float, Kind::Double)
        | (Kind::String, Kind::Bytes) => Some(Rank::Promotion),
        (Kind::Bytes, Kind::String) if strictness == Strictness::Lenient => Some(Rank::Promotion),
        (written, read) if discriminant(written) != discriminant(read) => None,
        _ if reader.name == writer.name => Some(Rank::FullName),
        _ if reader.aliases.contains(&writer.name) => Some(Rank::Alias),
        _ => (reader.name.rsplit('.').next() == writer.name.rsplit('.').next())
            .then_some(Rank::UnqualifiedName),
    }
}
