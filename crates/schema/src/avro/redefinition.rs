//! Decides whether a second definition of a name repeats the first one.

use super::{Field, Kind, Type, TypeId};

/// Documentation may differ. A named type within the definitions has one id, because it was checked before them.
pub(super) fn is_same(types: &[Type], first: TypeId, second: TypeId) -> bool {
    let (first, second) = (&types[first], &types[second]);
    let is_same_type = |a: &TypeId, b: &TypeId| {
        a == b || (!matches!(types[*a].kind, Kind::Record(_)) && is_same(types, *a, *b))
    };
    let is_same_field = |(a, b): (&Field, &Field)| {
        (&a.name, &a.aliases, &a.default) == (&b.name, &b.aliases, &b.default)
            && is_same_type(&a.type_id, &b.type_id)
    };
    (&first.name, &first.aliases, &first.annotation) == (&second.name, &second.aliases, &second.annotation)
        && match (&first.kind, &second.kind) {
            (Kind::Fixed(a), Kind::Fixed(b)) => a == b,
            (Kind::Enum { symbols: a, has_default: x }, Kind::Enum { symbols: b, has_default: y }) => {
                (a, x) == (b, y)
            }
            (Kind::Array(a), Kind::Array(b)) | (Kind::Map(a), Kind::Map(b)) => is_same_type(a, b),
            (Kind::Union(a), Kind::Union(b)) => {
                a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same_type(a, b))
            }
            (Kind::Record(a), Kind::Record(b)) => a.len() == b.len() && a.iter().zip(b).all(is_same_field),
            (a, b) => std::mem::discriminant(a) == std::mem::discriminant(b),
        }
}
