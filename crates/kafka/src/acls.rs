//! Converts between Kafka's ACL bindings and the cluster's ACLs. A binding that cannot be expressed is refused.

use crate::errors::{Code, Error};
use flotilla_broker::admin::{KafkaRule, Rule};
use flotilla_types::access::KafkaOperations;
use flotilla_types::{Operation, Operations, ResourceClass, ResourcePattern, principal};

/// Codes that all of Kafka's enums share.
const UNKNOWN: i8 = 0;
const ANY: i8 = 1;
/// Pattern types.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
/// Permission types.
pub(crate) const DENY: i8 = 2;
pub(crate) const ALLOW: i8 = 3;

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
const OPERATIONS: [(i8, Option<Operation>, KafkaOperations); 10] = [
    (2, Some(Operation::Admin), KafkaOperations::NONE),
    (3, Some(Operation::Read), KafkaOperations::NONE),
    (4, Some(Operation::Write), KafkaOperations::NONE),
    (5, Some(Operation::Create), KafkaOperations::NONE),
    (6, Some(Operation::Delete), KafkaOperations::NONE),
    (7, Some(Operation::Alter), KafkaOperations::NONE),
    (8, Some(Operation::Describe), KafkaOperations::NONE),
    (10, None, KafkaOperations::DESCRIBE_CONFIGS),
    (11, None, KafkaOperations::ALTER_CONFIGS),
    (12, None, KafkaOperations::IDEMPOTENT_WRITE),
];

/// One operation that a principal is allowed from any host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Binding {
    pub resource_type: i8,
    pub name: String,
    pub pattern_type: i8,
    pub principal: String,
    pub operation: i8,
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
    pub fn all(rules: &[KafkaRule]) -> Vec<Self> {
        let mut bindings = Vec::new();
        for KafkaRule { rule, kafka_operations } in rules {
            let class = rule.resource.class();
            let Some((resource_type, _)) = RESOURCE_TYPES.into_iter().find(|(_, known)| *known == class)
            else {
                continue;
            };
            let (name, pattern_type) = match rule.resource.name().strip_suffix('*') {
                _ if class == ResourceClass::Cluster => (CLUSTER_NAME, LITERAL),
                Some("") | None => (rule.resource.name(), LITERAL),
                Some(prefix) => (prefix, PREFIXED),
            };
            for (operation, native, kafka) in OPERATIONS {
                if native.is_some_and(|native| rule.operations.has(native))
                    || kafka_operations.intersects(kafka)
                {
                    let principal = format!("{USER}{}", rule.principal);
                    bindings.push(Self {
                        resource_type,
                        name: name.to_owned(),
                        pattern_type,
                        principal,
                        operation,
                    });
                }
            }
        }
        bindings.sort();
        bindings
    }

    pub fn to_rule(&self) -> Result<KafkaRule, Error> {
        let Self { principal, operation, .. } = self;
        let name = principal
            .strip_prefix(USER)
            .ok_or_else(|| invalid(format!("principal is {principal:.80?}, expected {USER}NAME")))?;
        if name != WILDCARD {
            principal::check(name).map_err(invalid)?;
        }
        let found = OPERATIONS.into_iter().find(|(code, ..)| code == operation);
        let (_, native, kafka_operations) = found.ok_or_else(|| {
            invalid(format!("operation {operation} is not supported; no request requires CLUSTER_ACTION, TWO_PHASE_COMMIT or the token operations"))
        })?;
        let operations: Operations = native.into_iter().collect();
        Ok(KafkaRule {
            rule: Rule { principal: name.to_owned(), resource: self.resource()?, operations },
            kafka_operations,
        })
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
    pub fn select(&self, bindings: &[Binding]) -> Result<Vec<Binding>, Error> {
        if [self.resource_type, self.pattern_type, self.operation, self.permission_type].contains(&UNKNOWN) {
            return Err(invalid("the filter has an UNKNOWN element"));
        }
        Ok(bindings.iter().filter(|binding| self.matches(binding)).cloned().collect())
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
            && allows(self.permission_type, ALLOW)
    }
}

pub(crate) fn invalid(message: impl Into<String>) -> Error {
    Error::new(Code::InvalidRequest, message)
}
