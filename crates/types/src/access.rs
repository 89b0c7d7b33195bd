//! ACLs: which operations are allowed on which resources.

mod acl;
mod kafka;
mod names;
mod permission;

pub use acl::{Acl, AclChanges, Effect, Verdict};
pub use kafka::KafkaOperations;
pub use names::{AclOperation, AclOperations};
pub use permission::{Permission, Permissions};

use crate::SubjectName;
use crate::limits::NAME_MAX_LEN;
use crate::name::{self, InvalidName};
use std::fmt;
use std::str::FromStr;

/// An operation on a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Operation {
    /// Read records; be a member or a worker of a group.
    Read = 0,
    /// Write records; hold a transactional id.
    Write = 1,
    /// Create a topic.
    Create = 2,
    /// Delete the resource, or records and offsets of it.
    Delete = 3,
    /// Change settings, offsets and placement.
    Alter = 4,
    /// See that the resource exists and read its state.
    Describe = 5,
    /// All operations. On the cluster, it grants full access to every resource, including tokens and ACLs.
    Admin = 6,
}

impl Operation {
    /// Every operation.
    pub const ALL: [Self; 7] =
        [Self::Read, Self::Write, Self::Create, Self::Delete, Self::Alter, Self::Describe, Self::Admin];

    /// The name used in text, such as `read`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Create => "create",
            Self::Delete => "delete",
            Self::Alter => "alter",
            Self::Describe => "describe",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Operation {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|operation| operation.name().eq_ignore_ascii_case(text));
        found.ok_or_else(|| {
            let text: String = text.chars().take(40).collect();
            let known = Self::ALL.map(Self::name).join(", ");
            format!("{text:?} is not a valid operation, expected {known}")
        })
    }
}

/// A set of operations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Operations(u8);

impl Operations {
    /// The set as a bit mask, for serialization.
    pub const fn bits(self) -> u8 {
        self.0
    }

    /// The inverse of [`Operations::bits`]; `None` if unknown bits are set.
    pub const fn from_bits(bits: u8) -> Option<Self> {
        if bits >> Operation::ALL.len() == 0 { Some(Self(bits)) } else { None }
    }

    /// Whether the set is empty.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether the set contains this exact operation.
    pub const fn has(self, operation: Operation) -> bool {
        self.0 & (1 << operation as u8) != 0
    }

    /// Whether an ACL with this set allows `operation`. `admin` implies all operations, and every operation
    /// implies `describe`.
    pub const fn allow(self, operation: Operation) -> bool {
        self.has(operation)
            || self.has(Operation::Admin)
            || (matches!(operation, Operation::Describe) && !self.is_empty())
    }

    /// The union of both sets.
    #[must_use]
    pub const fn and(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }

    /// This set without the operations in `others`.
    #[must_use]
    pub const fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }

    /// Iterates over the operations in the set.
    pub fn each(self) -> impl Iterator<Item = Operation> {
        Operation::ALL.into_iter().filter(move |operation| self.has(*operation))
    }
}

impl FromIterator<Operation> for Operations {
    fn from_iter<I: IntoIterator<Item = Operation>>(operations: I) -> Self {
        operations.into_iter().fold(Self(0), |all, operation| Self(all.0 | (1 << operation as u8)))
    }
}

/// `read,write`.
impl fmt::Display for Operations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.each().map(Operation::name).collect();
        f.write_str(&names.join(","))
    }
}

impl FromStr for Operations {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.split(',').map(str::trim).filter(|word| !word.is_empty()).map(str::parse::<Operation>).collect()
    }
}

impl TryFrom<String> for Operations {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Operations> for String {
    fn from(operations: Operations) -> Self {
        operations.to_string()
    }
}

/// The kinds of resource that an ACL can apply to, in alphabetical order. Any release may add variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ResourceClass {
    /// The cluster as a whole: nodes, health, leaders, events, traces.
    Cluster,
    /// Consumer groups and queue groups.
    Group,
    /// Subjects of the schema registry.
    Subject,
    /// Topics.
    Topic,
    /// Transactional ids.
    TransactionalId,
}

impl ResourceClass {
    /// Every kind.
    pub const ALL: [Self; 5] =
        [Self::Cluster, Self::Group, Self::Subject, Self::Topic, Self::TransactionalId];

    /// The name used in text, such as `topic`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Group => "group",
            Self::Subject => "subject",
            Self::Topic => "topic",
            Self::TransactionalId => "transactional_id",
        }
    }
}

/// The kinds of resource except subjects. Callers may match all variants, so only [`ResourceClass`] is extended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ResourceKind {
    /// The cluster as a whole: nodes, health, leaders, events, traces.
    Cluster,
    /// Consumer groups and queue groups.
    Group,
    /// Topics.
    Topic,
    /// Transactional ids.
    TransactionalId,
}

impl ResourceKind {
    /// Every kind.
    pub const ALL: [Self; 4] = [Self::Cluster, Self::Group, Self::Topic, Self::TransactionalId];

    /// The name used in text, such as `topic`.
    pub const fn name(self) -> &'static str {
        self.class().name()
    }

    const fn class(self) -> ResourceClass {
        match self {
            Self::Cluster => ResourceClass::Cluster,
            Self::Group => ResourceClass::Group,
            Self::Topic => ResourceClass::Topic,
            Self::TransactionalId => ResourceClass::TransactionalId,
        }
    }
}

/// The resource that a request accesses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resource<'a> {
    kind: ResourceClass,
    /// Empty for the cluster.
    name: &'a str,
    /// It stands for every resource whose name begins so.
    is_prefix: bool,
}

impl<'a> Resource<'a> {
    /// The cluster as a whole.
    pub const CLUSTER: Resource<'static> =
        Resource { kind: ResourceClass::Cluster, name: "", is_prefix: false };

    /// A topic. The name is only compared, so it is not validated.
    pub fn topic(name: &'a str) -> Self {
        Self { kind: ResourceClass::Topic, name, is_prefix: false }
    }

    /// All topics whose names start with `prefix`, whether or not they exist.
    pub fn topics(prefix: &'a str) -> Self {
        Self { is_prefix: true, ..Self::topic(prefix) }
    }

    /// A consumer group or queue group.
    pub fn group(name: &'a str) -> Self {
        Self { kind: ResourceClass::Group, name, is_prefix: false }
    }

    /// A subject of the schema registry.
    pub fn subject(name: &'a str) -> Self {
        Self { kind: ResourceClass::Subject, name, is_prefix: false }
    }

    /// All subjects whose names start with `prefix`, whether or not they exist.
    pub fn subjects(prefix: &'a str) -> Self {
        Self { is_prefix: true, ..Self::subject(prefix) }
    }

    /// A transactional id.
    pub fn transactional_id(name: &'a str) -> Self {
        Self { kind: ResourceClass::TransactionalId, name, is_prefix: false }
    }

    /// One resource of a class other than the cluster.
    pub fn named(class: ResourceClass, name: &'a str) -> Self {
        Self { kind: class, name, is_prefix: false }
    }

    /// All resources of a class, whether or not they exist.
    pub fn all(class: ResourceClass) -> Self {
        Self { kind: class, name: "", is_prefix: class != ResourceClass::Cluster }
    }

    /// The kind of resource.
    pub fn class(&self) -> ResourceClass {
        self.kind
    }

    /// The name or the prefix; empty for the cluster.
    pub fn name(&self) -> &'a str {
        self.name
    }

    /// Whether it stands for all names with a prefix.
    pub fn is_prefix(&self) -> bool {
        self.is_prefix
    }

    /// The same class of resource, or of prefix, with another name.
    pub fn with_name(self, name: &str) -> Resource<'_> {
        Resource { kind: self.kind, name, is_prefix: self.is_prefix }
    }

    /// The name, if this is a single topic.
    pub fn topic_name(&self) -> Option<&'a str> {
        (self.kind == ResourceClass::Topic && !self.is_prefix).then_some(self.name)
    }
}

/// Formats the resource as a pattern that matches it.
impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = if self.is_prefix { "*" } else { "" };
        write_resource(f, self.kind, self.name, end)
    }
}

fn write_resource(f: &mut fmt::Formatter<'_>, kind: ResourceClass, name: &str, end: &str) -> fmt::Result {
    match kind {
        ResourceClass::Cluster => f.write_str(kind.name()),
        _ => write!(f, "{}:{name}{end}", kind.name()),
    }
}

/// The resources that an ACL applies to: a single resource, or all of one kind with a name prefix. Examples:
/// `cluster`, `topic:orders`, `group:billing-*`, `topic:*`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ResourcePattern {
    kind: ResourceClass,
    /// With a `*` at the end for a prefix. Empty for the cluster.
    name: String,
}

impl ResourcePattern {
    /// Like [`ResourcePattern::of`], for a [`ResourceKind`].
    pub fn new(kind: ResourceKind, name: &str) -> Result<Self, String> {
        Self::of(kind.class(), name)
    }

    /// Creates a pattern. Fails if the name is not valid for this kind of resource.
    pub fn of(kind: ResourceClass, name: &str) -> Result<Self, String> {
        if kind == ResourceClass::Cluster {
            return match name {
                "" => Ok(Self { kind, name: String::new() }),
                _ => Err("the cluster resource takes no name".to_owned()),
            };
        }
        let checked = match name.strip_suffix('*') {
            Some("") => Ok(()),
            prefix if kind == ResourceClass::Subject => SubjectName::new(prefix.unwrap_or(name)).map(drop),
            prefix if matches!(kind, ResourceClass::Group | ResourceClass::TransactionalId) => {
                let id = prefix.unwrap_or(name);
                // Released clients cannot list an ACL with a longer name. A prefix covers such ids.
                match name::check_id_within(id, NAME_MAX_LEN) {
                    // It would be mistaken for a wildcard.
                    Ok(()) if id.contains('*') => {
                        Err(format!("name {id:?} has '*', expected a literal name"))
                    }
                    checked => checked.map_err(|error| error.to_string()),
                }
            }
            None => name::check(name).map_err(|error| error.to_string()),
            Some(prefix) => match name::check(prefix) {
                Err(InvalidName::Reserved { .. }) => Ok(()),
                checked => checked.map_err(|error| error.to_string()),
            },
        };
        checked.map_err(|error| {
            format!("{kind}: {error}, with a * at the end for a prefix", kind = kind.name())
        })?;
        Ok(Self { kind, name: name.to_owned() })
    }

    /// The kind of resource.
    pub fn class(&self) -> ResourceClass {
        self.kind
    }

    /// The name, or a prefix and `*`; empty for the cluster.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The pattern as a resource: a single name or a prefix.
    pub fn resource(&self) -> Resource<'_> {
        let prefix = self.name.strip_suffix('*');
        Resource { kind: self.kind, name: prefix.unwrap_or(&self.name), is_prefix: prefix.is_some() }
    }

    /// Whether the pattern matches `resource`. A prefix matches only if every name with that prefix does.
    pub fn covers(&self, resource: &Resource<'_>) -> bool {
        self.kind == resource.kind
            && match self.name.strip_suffix('*') {
                Some(prefix) => resource.name.starts_with(prefix),
                None => !resource.is_prefix && self.name == resource.name,
            }
    }
}

impl fmt::Display for ResourcePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_resource(f, self.kind, &self.name, "")
    }
}

impl FromStr for ResourcePattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let named = |kind: &ResourceClass| match (kind, text.strip_prefix(kind.name())) {
            (ResourceClass::Cluster, Some("")) => Some((*kind, "")),
            (ResourceClass::Cluster, _) | (_, None) => None,
            (_, Some(rest)) => Some((*kind, rest.strip_prefix(':')?)),
        };
        let Some((kind, name)) = ResourceClass::ALL.iter().find_map(named) else {
            let text: String = text.chars().take(80).collect();
            return Err(format!(
                "{text:?} is not a valid resource, expected cluster, topic:NAME, group:NAME, subject:NAME or \
                 transactional_id:NAME, with a * at the end for a prefix"
            ));
        };
        Self::of(kind, name)
    }
}

impl TryFrom<String> for ResourcePattern {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<ResourcePattern> for String {
    fn from(pattern: ResourcePattern) -> Self {
        pattern.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_read_as_they_print() {
        for text in [
            "cluster",
            "topic:orders",
            "topic:*",
            "topic:.*",
            "group:a-*",
            "subject:*",
            "subject:shop/money.proto",
            "transactional_id:copier-1",
        ] {
            assert_eq!(text.parse::<ResourcePattern>().unwrap().to_string(), text);
        }
        for bad in [
            "",
            "orders",
            "topic",
            "topic:",
            "topic:a/b",
            "topic:a*b",
            "topic:**",
            "group:*-billing",
            "group:a\nb",
            "subject:",
            "subject:a b*",
            "cluster:",
            "cluster:a",
        ] {
            assert!(bad.parse::<ResourcePattern>().is_err(), "{bad}");
        }
    }

    #[test]
    fn patterns_cover_what_they_name() {
        let covers = |pattern: &str, resource: Resource<'_>| {
            pattern.parse::<ResourcePattern>().unwrap().covers(&resource)
        };
        let (orders, order) = (Resource::topic("orders"), Resource::topic("order"));
        assert!(covers("topic:orders", orders) && !covers("topic:orders", order));
        assert!(!covers("topic:order", orders) && !covers("topic:orders", Resource::group("orders")));
        assert!(covers("topic:order*", orders) && covers("topic:*", order));
        assert!(covers("cluster", Resource::CLUSTER) && !covers("topic:*", Resource::CLUSTER));
        // A prefix is covered by a prefix only, and not by a longer one.
        assert!(
            covers("topic:or*", Resource::topics("ord")) && covers("topic:ord*", Resource::topics("ord"))
        );
        assert!(
            !covers("topic:ord", Resource::topics("ord"))
                && !covers("topic:orders*", Resource::topics("ord"))
        );
        for text in ["cluster", "topic:orders", "topic:ord*"] {
            let pattern: ResourcePattern = text.parse().unwrap();
            assert!(pattern.covers(&pattern.resource()) && pattern.resource().to_string() == text);
        }
    }

    #[test]
    fn operations_are_a_set() {
        let set: Operations = "write, READ".parse().unwrap();
        assert_eq!(set.to_string(), "read,write");
        assert!(set.allow(Operation::Read) && set.allow(Operation::Describe) && !set.allow(Operation::Alter));
        assert!(!Operations::default().allow(Operation::Describe));
        let all: Operations = "admin".parse().unwrap();
        assert!(Operation::ALL.into_iter().all(|operation| all.allow(operation)));
        assert_eq!(set.and(all).without(set), all);
        assert_eq!(Operations::from_bits(set.bits()), Some(set));
        assert_eq!((Operations::from_bits(127).is_some(), Operations::from_bits(128)), (true, None));
        assert!("read,wite".parse::<Operations>().unwrap_err().contains("wite"));
    }
}
