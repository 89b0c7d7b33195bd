//! Finds the ACLs that match a resource, without allocating and without visiting the others.

use flotilla_types::access::{Acl, AclOperations, Effect};
use flotilla_types::{Permission, Resource, ResourceClass};
use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

/// By name or prefix.
type Section = BTreeMap<Arc<[u8]>, Arc<Acl>>;

static EMPTY: Section = BTreeMap::new();

/// The ACLs of one principal, by effect, class, and whether they are for a prefix. No section is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Index(BTreeMap<(Effect, ResourceClass, bool), Section>);

/// The ACLs that apply to one principal.
#[derive(Clone, Copy, Debug)]
pub struct ApplicableAcls<'a> {
    /// Its own, and those of `*`.
    pub(super) indexes: [Option<&'a Index>; 2],
    pub(super) is_anonymous: bool,
}

/// The resources that a principal may read or write because an ACL has their name, or a prefix that is not empty.
#[derive(Clone, Copy, Debug)]
pub struct Namespace<'a>(pub(super) &'a Index);

impl Namespace<'_> {
    pub fn contains(self, resource: Resource<'_>) -> bool {
        self.0.covering(Effect::Allow, resource).any(|acl| {
            let allowed = acl.operations.granted(resource.class());
            !acl.resource.resource().name().is_empty()
                && (allowed.has(Permission::Read) || allowed.has(Permission::Write))
        })
    }
}

impl<'a> ApplicableAcls<'a> {
    /// The ACLs that allow a permission on all of `resource`, unless [`Self::denying`] finds one.
    pub fn allowing(self, permission: Permission, resource: Resource<'_>) -> impl Iterator<Item = &'a Acl> {
        let creates_topics = permission == Permission::Create
            && resource.class() == ResourceClass::Topic
            && self.denying(permission, Resource::CLUSTER).is_none();
        self.each().flat_map(move |index| {
            let of_cluster = index
                .get(Effect::Allow, Resource::CLUSTER)
                .filter(|acl| creates_topics || (acl.covers_everything() && !self.excludes_native(acl)));
            let matching = of_cluster.into_iter().chain(index.covering(Effect::Allow, resource));
            matching.filter(move |acl| self.includes(acl, permission))
        })
    }

    /// An ACL that denies a permission on any part of `resource`.
    pub fn denying(self, permission: Permission, resource: Resource<'_>) -> Option<&'a Acl> {
        if !self.has_denies() {
            return None;
        }
        self.denying_all(permission, resource).or_else(|| {
            let indexes = self.each().filter(|_| resource.is_prefix());
            indexes
                .flat_map(|index| index.below(Effect::Deny, resource))
                .find(|acl| self.includes(acl, permission))
        })
    }

    /// Whether a permission is allowed on at least one name of a class.
    pub fn allows_any(self, permission: Permission, class: ResourceClass) -> bool {
        let all = Resource::all(class);
        let is_effective = |acl: &Acl| {
            self.includes(acl, permission) && self.denying_all(permission, acl.resource.resource()).is_none()
        };
        self.denying_all(permission, all).is_none()
            && (self.allowing(permission, all).next().is_some()
                || self.each().flat_map(|index| index.below(Effect::Allow, all)).any(is_effective))
    }

    /// Whether an operation other than Kafka's allows a permission, unless [`Self::denying`] finds an ACL.
    pub fn allows_natively(self, permission: Permission, resource: Resource<'_>) -> bool {
        self.allowing(permission, resource).filter(|acl| !self.excludes_native(acl)).any(|acl| {
            acl.operations.without(AclOperations::KAFKA).granted(acl.resource.class()).has(permission)
        })
    }

    /// Whether an ACL allows an operation other than Kafka's. This visits all ACLs.
    pub fn has_native(self) -> bool {
        let mut acls = self.each().flat_map(Index::all).filter(|acl| !self.excludes_native(acl));
        acls.any(|acl| {
            acl.effect == Effect::Allow && !acl.operations.without(AclOperations::KAFKA).is_empty()
        })
    }

    pub fn has_denies(self) -> bool {
        self.each().any(|index| index.0.last_key_value().is_some_and(|(key, _)| key.0 == Effect::Deny))
    }

    fn denying_all(self, permission: Permission, resource: Resource<'_>) -> Option<&'a Acl> {
        self.each().find_map(|index| {
            let of_cluster = index.get(Effect::Deny, Resource::CLUSTER).filter(|acl| acl.covers_everything());
            of_cluster
                .or_else(|| index.covering(Effect::Deny, resource).find(|acl| self.includes(acl, permission)))
        })
    }

    fn includes(self, acl: &Acl, permission: Permission) -> bool {
        match acl.effect {
            Effect::Allow if self.excludes_native(acl) => {
                acl.operations.within(AclOperations::KAFKA).granted(acl.resource.class()).has(permission)
            }
            Effect::Allow => acl.operations.granted(acl.resource.class()).has(permission),
            Effect::Deny => acl.operations.denied(acl.resource.class()).has(permission),
        }
    }

    /// Native operations of `*` are for authenticated principals, while Kafka's `User:*` includes anonymous clients.
    fn excludes_native(self, acl: &Acl) -> bool {
        self.is_anonymous && acl.principal == "*"
    }

    fn each(self) -> impl Iterator<Item = &'a Index> {
        self.indexes.into_iter().flatten()
    }
}

impl Index {
    pub fn all(&self) -> impl Iterator<Item = &Acl> {
        self.0.values().flat_map(BTreeMap::values).map(Arc::as_ref)
    }

    /// The ACL with exactly this pattern.
    pub fn get(&self, effect: Effect, resource: Resource<'_>) -> Option<&Acl> {
        let section = self.section(effect, resource.class(), resource.is_prefix());
        section.get(resource.name().as_bytes()).map(Arc::as_ref)
    }

    /// Replaces an ACL, or removes it if it has no operations.
    pub fn set(&mut self, acl: Acl) {
        let resource = acl.resource.resource();
        let key = (acl.effect, resource.class(), resource.is_prefix());
        let name: Arc<[u8]> = resource.name().as_bytes().into();
        let section = self.0.entry(key).or_default();
        if acl.operations.is_empty() {
            section.remove(&name);
        } else {
            section.insert(name, Arc::new(acl));
        }
        if section.is_empty() {
            self.0.remove(&key);
        }
    }

    /// The ACLs whose pattern covers `resource`, the most specific first.
    fn covering<'a>(&'a self, effect: Effect, resource: Resource<'_>) -> impl Iterator<Item = &'a Acl> {
        let literal = if resource.is_prefix() { None } else { self.get(effect, resource) };
        let section = self.section(effect, resource.class(), true);
        let mut rest = Some(resource.name().as_bytes());
        // Every stored prefix of a name is also a prefix of the last key up to that name. Each step shortens the name.
        let prefixed = std::iter::from_fn(move || {
            loop {
                let name = rest?;
                let (key, acl) = section.range::<[u8], _>((Unbounded, Included(name))).next_back()?;
                let shared = key.iter().zip(name).take_while(|(a, b)| a == b).count();
                if shared == key.len() {
                    rest = shared.checked_sub(1).map(|end| &name[..end]);
                    return Some(&**acl);
                }
                rest = Some(&name[..shared]);
            }
        });
        literal.into_iter().chain(prefixed)
    }

    /// The ACLs whose pattern starts with the name of `prefix`.
    fn below<'a>(&'a self, effect: Effect, prefix: Resource<'_>) -> impl Iterator<Item = &'a Acl> {
        let start = prefix.name().as_bytes();
        [false, true].into_iter().flat_map(move |is_prefix| {
            let later = self
                .section(effect, prefix.class(), is_prefix)
                .range::<[u8], _>((Included(start), Unbounded));
            later.take_while(move |(key, _)| key.starts_with(start)).map(|(_, acl)| &**acl)
        })
    }

    fn section(&self, effect: Effect, class: ResourceClass, is_prefix: bool) -> &Section {
        self.0.get(&(effect, class, is_prefix)).unwrap_or(&EMPTY)
    }
}
