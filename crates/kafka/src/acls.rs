//! Converts between Kafka's ACL bindings and the cluster's ACLs. A binding that cannot be expressed is refused.

use crate::errors::{Code, Error};
use flotilla_types::access::{Acl, AclOperations, Effect};
use flotilla_types::{ResourceClass, ResourcePattern};
use std::collections::BTreeMap;

/// Codes that all of Kafka's enums share.
const UNKNOWN: i8 = 0;
const ANY: i8 = 1;
/// Pattern types.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
/// Permission types.
pub(crate) const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// Any host, principal or name.
pub(crate) const WILDCARD: &str = "*";
const USER: &str = "User:";
const CLUSTER_NAME: &str = "kafka-cluster";
const RESOURCE_TYPES: [(i8, ResourceClass); 4] = [
    (2, ResourceClass::Topic),
    (3, ResourceClass::Group),
    (4, ResourceClass::Cluster),
    (5, ResourceClass::TransactionalId),
];

/// Each binding with what is stored for it. `READ` can stand for `read`, `kafka:read` or both.
pub(crate) type Bindings = BTreeMap<Binding, Acl>;

/// One operation that a principal is allowed or denied from any host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Binding {
    pub resource_type: i8,
    pub name: String,
    pub pattern_type: i8,
    pub principal: String,
    pub operation: i8,
    pub permission_type: i8,
}

/// Selects bindings.
pub(crate) struct Filter<'a> {
    pub resource_type: i8,
    pub name: Option<&'a str>,
    pub pattern_type: i8,
    pub principal: Option<&'a str>,
    pub host: Option<&'a str>,
    pub operation: i8,
    pub permission_type: i8,
}

impl Binding {
    /// The bindings of all ACLs in order, except those on subjects, which Kafka does not have.
    pub fn all(acls: &[Acl]) -> Bindings {
        let mut bindings = Bindings::new();
        for acl in acls {
            let class = acl.resource.class();
            let Some((resource_type, _)) = RESOURCE_TYPES.into_iter().find(|(_, known)| *known == class)
            else {
                continue;
            };
            let (name, pattern_type) = match acl.resource.name().strip_suffix('*') {
                _ if class == ResourceClass::Cluster => (CLUSTER_NAME, LITERAL),
                Some("") | None => (acl.resource.name(), LITERAL),
                Some(prefix) => (prefix, PREFIXED),
            };
            for operation in acl.operations.each().map(|operation| operation.kafka_code()) {
                let binding = Self {
                    resource_type,
                    name: name.to_owned(),
                    pattern_type,
                    principal: format!("{USER}{}", acl.principal),
                    operation,
                    permission_type: if acl.effect == Effect::Deny { DENY } else { ALLOW },
                };
                bindings.insert(binding, acl.with(acl.operations.with_kafka_code(operation)));
            }
        }
        bindings
    }

    /// The ACL to store.
    pub fn to_acl(&self) -> Result<Acl, Error> {
        let Self { principal, operation, permission_type, .. } = self;
        let effect = match *permission_type {
            ALLOW => Effect::Allow,
            DENY => Effect::Deny,
            other => return Err(invalid(format!("permission type is {other}, expected ALLOW or DENY"))),
        };
        let name = principal
            .strip_prefix(USER)
            .ok_or_else(|| invalid(format!("principal is {principal:.80?}, expected {USER}NAME")))?;
        let operations = AclOperations::KAFKA.with_kafka_code(*operation);
        if operations.is_empty() {
            return Err(invalid(format!(
                "operation {operation} is not supported; use an operation on topics, groups, transactional ids or the cluster"
            )));
        }
        let acl = Acl { principal: name.to_owned(), resource: self.resource()?, effect, operations };
        acl.check().map_err(invalid)?;
        Ok(acl)
    }

    fn resource(&self) -> Result<ResourcePattern, Error> {
        let Self { resource_type, name, pattern_type, .. } = self;
        let found = RESOURCE_TYPES.into_iter().find(|(code, _)| code == resource_type);
        let (_, class) = found.ok_or_else(|| {
            invalid(format!("resource type {resource_type} is not supported; use TOPIC, GROUP, CLUSTER or TRANSACTIONAL_ID"))
        })?;
        let pattern = match (class, *pattern_type) {
            (ResourceClass::Cluster, LITERAL) if name == CLUSTER_NAME => String::new(),
            (ResourceClass::Cluster, _) => {
                return Err(invalid(format!(
                    "the cluster resource must have the literal name {CLUSTER_NAME}"
                )));
            }
            (_, LITERAL) if name == WILDCARD => name.clone(),
            _ if name.is_empty() || name.contains('*') => {
                return Err(invalid(format!(
                    "resource name {name:.80?} is empty or has a *, which would match other names; use a prefixed pattern without it"
                )));
            }
            (_, LITERAL) => name.clone(),
            (_, PREFIXED) => format!("{name}*"),
            _ => {
                return Err(invalid(format!("pattern type is {pattern_type}, expected LITERAL or PREFIXED")));
            }
        };
        ResourcePattern::of(class, &pattern).map_err(invalid)
    }
}

impl Filter<'_> {
    pub fn select<'b>(&self, bindings: &'b Bindings) -> Result<Vec<&'b Binding>, Error> {
        if [self.resource_type, self.pattern_type, self.operation, self.permission_type].contains(&UNKNOWN) {
            return Err(invalid("the filter has an UNKNOWN element"));
        }
        Ok(bindings.keys().filter(|binding| self.matches(binding)).collect())
    }

    fn matches(&self, binding: &Binding) -> bool {
        let allows = |wanted: i8, actual: i8| wanted == ANY || wanted == actual;
        let name_matches = |name: &str| match (self.pattern_type, binding.pattern_type) {
            (MATCH, PREFIXED) => name.starts_with(&binding.name),
            (MATCH, _) => binding.name == name || binding.name == WILDCARD,
            _ => binding.name == name,
        };
        allows(self.resource_type, binding.resource_type)
            && (self.pattern_type == MATCH || allows(self.pattern_type, binding.pattern_type))
            && self.name.is_none_or(name_matches)
            && self.principal.is_none_or(|principal| principal == binding.principal)
            && self.host.is_none_or(|host| host == WILDCARD)
            && allows(self.operation, binding.operation)
            && allows(self.permission_type, binding.permission_type)
    }
}

pub(crate) fn invalid(message: impl Into<String>) -> Error {
    Error::new(Code::InvalidRequest, message)
}
