//! The table of ACLs and its rows.

mod index;

pub use index::{ApplicableAcls, Namespace};

use super::super::outcome::{Outcome, Refusal};
use super::{Access, EVERYBODY, RULES_MAX, check_principal};
use crate::encoding::{Bad, Field, Reader, fields};
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::access::{Acl, AclChanges, AclOperations, Effect, KafkaOperations};
use flotilla_types::principal::{ANONYMOUS, rule_name};
use flotilla_types::{Operations, Resource, ResourcePattern, StateWrite, WriteSet};
use index::Index;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The operations of a principal on a pattern are split among these rows, because older nodes read only the first two.
const ROW_KINDS: [RowKind; 3] = [RowKind::AccessRule, RowKind::KafkaRule, RowKind::Acl];

/// All ACLs. A copy shares the index of each principal until that principal's ACLs change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acls {
    /// No index is empty.
    principals: BTreeMap<Arc<str>, Arc<Index>>,
    /// The number of rows of each of [`ROW_KINDS`]. Each is at most [`RULES_MAX`].
    row_counts: [usize; 3],
}

/// A principal and a pattern.
type Key<'a> = (&'a str, &'a ResourcePattern);

/// The operations of one [`Key`].
#[derive(Clone, Copy, PartialEq, Eq)]
struct Entry {
    allowed: AclOperations,
    denied: AclOperations,
}

impl Acls {
    /// Ordered by principal, resource and effect.
    pub fn all(&self) -> Vec<&Acl> {
        let mut all: Vec<&Acl> = self.principals.values().flat_map(|index| index.all()).collect();
        all.sort_unstable_by(|a, b| a.key().cmp(&b.key()));
        all
    }

    /// The principals that have an ACL, including `*`.
    pub fn principals(&self) -> impl Iterator<Item = &str> {
        self.principals.keys().map(|name| &**name)
    }

    /// The operations of one ACL; empty if it does not exist.
    pub fn operations(&self, principal: &str, resource: &ResourcePattern, effect: Effect) -> AclOperations {
        let acl = self.principals.get(principal).and_then(|index| index.get(effect, resource.resource()));
        acl.map_or_else(AclOperations::default, |acl| acl.operations)
    }

    /// The ACLs of a principal and of `*`.
    pub fn applicable(&self, principal: &str) -> ApplicableAcls<'_> {
        let indexes =
            [rule_name(principal), EVERYBODY].map(|name| self.principals.get(name).map(Arc::as_ref));
        ApplicableAcls { indexes, is_anonymous: principal == ANONYMOUS }
    }

    /// The namespace of each principal that contains a resource.
    pub fn owners(&self, resource: Resource<'_>) -> Vec<Namespace<'_>> {
        let all = self.principals.values().map(|index| Namespace(index));
        all.filter(|namespace| namespace.contains(resource)).collect()
    }

    /// Whether any ACL names this principal.
    pub fn has_principal(&self, principal: &str) -> bool {
        self.principals.contains_key(principal)
    }

    /// The count that [`RULES_MAX`] limits.
    pub fn usage(&self) -> usize {
        self.row_counts.into_iter().max().unwrap_or_default()
    }

    /// The rows of one of [`ROW_KINDS`].
    pub(in crate::controller) fn rows(&self, kind: RowKind, out: &mut Vec<(Bytes, Bytes)>) {
        let acls = self.principals.values().flat_map(|index| index.all());
        let keys: BTreeSet<Key<'_>> = acls.map(|acl| (acl.principal.as_str(), &acl.resource)).collect();
        for key in keys {
            out.extend(self.entry(key).row(kind).map(|value| (row_key(kind, key), value)));
        }
    }

    fn entry(&self, (principal, resource): Key<'_>) -> Entry {
        let of = |effect: Effect| self.operations(principal, resource, effect);
        Entry { allowed: of(Effect::Allow), denied: of(Effect::Deny) }
    }

    fn set(&mut self, key: Key<'_>, entry: Entry) {
        self.row_counts = recount(self.row_counts, self.entry(key), entry);
        let (principal, resource) = key;
        let index = Arc::make_mut(self.principals.entry(principal.into()).or_default());
        for (effect, operations) in [(Effect::Allow, entry.allowed), (Effect::Deny, entry.denied)] {
            index.set(Acl {
                principal: principal.to_owned(),
                resource: resource.clone(),
                effect,
                operations,
            });
        }
        if index.all().next().is_none() {
            self.principals.remove(principal);
        }
    }
}

impl Access {
    pub fn acls(&self) -> &Acls {
        &self.acls
    }

    /// Applies all changes, or none.
    pub(in crate::controller) fn change_acls(
        &mut self,
        acls: &AclChanges,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let mut edited = BTreeMap::<Key<'_>, Entry>::new();
        for (acl, is_added) in acls.each() {
            if is_added {
                check(acl)?;
            }
            let key = (acl.principal.as_str(), &acl.resource);
            let entry = edited.entry(key).or_insert_with(|| self.acls.entry(key));
            let listed = if acl.effect == Effect::Deny { &mut entry.denied } else { &mut entry.allowed };
            *listed = if is_added { listed.and(acl.operations) } else { listed.without(acl.operations) };
        }
        edited.retain(|key, after| self.acls.entry(*key) != *after);
        let counts = edited.iter().fold(self.acls.row_counts, |counts, (key, after)| {
            recount(counts, self.acls.entry(*key), *after)
        });
        if counts.into_iter().any(|count| count > RULES_MAX) {
            return Err(Refusal::LimitReached { what: "ACLs", limit: RULES_MAX as u64 });
        }
        for (key, after) in edited {
            let before = self.acls.entry(key);
            for kind in ROW_KINDS {
                let value = after.row(kind);
                if value != before.row(kind) {
                    changes.state.push(StateWrite { key: row_key(kind, key), value });
                }
            }
            Arc::make_mut(&mut self.acls).set(key, after);
        }
        Ok(Outcome::AccessSet)
    }

    /// Changes the operations that one ACL allows.
    pub(in crate::controller) fn change_acl(
        &mut self,
        (principal, resource): Key<'_>,
        granted: Option<AclOperations>,
        revoked: Option<AclOperations>,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let acl = |operations: AclOperations| Acl {
            principal: principal.to_owned(),
            resource: resource.clone(),
            effect: Effect::Allow,
            operations,
        };
        let (remove, add) = (revoked.into_iter().map(acl).collect(), granted.into_iter().map(acl).collect());
        self.change_acls(&AclChanges { remove, add }, changes)
    }

    pub(in crate::controller) fn load_acl(&mut self, row: Row<'_>) -> Result<(), Broken> {
        let id = row.id_text()?;
        let (principal, resource) = id.split_once('\0').ok_or_else(|| row.bad_key())?;
        let resource: ResourcePattern = resource.parse().map_err(|_| row.bad_key())?;
        let (allowed, denied): (AclOperations, AclOperations) = match row.kind {
            RowKind::AccessRule => (row.value::<Operations>()?.into(), AclOperations::default()),
            RowKind::KafkaRule => (row.value::<KafkaOperations>()?.into(), AclOperations::default()),
            _ => row.value()?,
        };
        if allowed.is_empty() && denied.is_empty() {
            return Err(Broken::new("an ACL has no operations"));
        }
        let before = self.acls.entry((principal, &resource));
        let after = Entry { allowed: before.allowed.and(allowed), denied: before.denied.and(denied) };
        Arc::make_mut(&mut self.acls).set((principal, &resource), after);
        Ok(())
    }
}

impl Entry {
    fn has_row(self, kind: RowKind) -> bool {
        let stored = match kind {
            RowKind::AccessRule => self.allowed.within(AclOperations::NATIVE),
            RowKind::KafkaRule => self.allowed.within(AclOperations::LEGACY),
            _ => self.allowed.within(AclOperations::KAFKA).and(self.denied),
        };
        !stored.is_empty()
    }

    fn row(self, kind: RowKind) -> Option<Bytes> {
        self.has_row(kind).then(|| match kind {
            RowKind::AccessRule => row::value(&self.allowed.native()),
            RowKind::KafkaRule => row::value(&self.allowed.legacy()),
            _ => row::value(&(self.allowed.within(AclOperations::KAFKA), self.denied)),
        })
    }
}

fn recount(mut counts: [usize; 3], before: Entry, after: Entry) -> [usize; 3] {
    for (count, kind) in counts.iter_mut().zip(ROW_KINDS) {
        *count = *count + usize::from(after.has_row(kind)) - usize::from(before.has_row(kind));
    }
    counts
}

/// No principal has a 0 in its name.
fn row_key(kind: RowKind, (principal, resource): Key<'_>) -> Bytes {
    row::key(kind, format!("{principal}\0{resource}").as_bytes())
}

fn check(acl: &Acl) -> Result<(), Refusal> {
    if acl.principal != EVERYBODY {
        check_principal(&acl.principal)?;
    }
    if acl.operations.is_empty() {
        let expected = "expected at least one";
        return Err(Refusal::Invalid { field: "operations", value: "empty".to_owned(), expected });
    }
    Ok(())
}

fields!(Acl { principal, resource, effect, operations });
fields!(AclChanges { remove, add });

impl Field for Effect {
    fn put(&self, out: &mut Vec<u8>) {
        (*self == Self::Deny).put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        Ok(if bool::take(reader)? { Self::Deny } else { Self::Allow })
    }
}

impl Field for AclOperations {
    fn put(&self, out: &mut Vec<u8>) {
        self.bits().put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        Self::from_bits(u32::take(reader)?).ok_or(Bad("an operation unknown to this build"))
    }
}

impl Field for KafkaOperations {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(self.0);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, Bad> {
        u8::take(reader).map(Self)
    }
}

#[cfg(test)]
mod tests;
