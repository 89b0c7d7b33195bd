//! An ACL, a change of ACLs, and the result of evaluating them.
//!
//! Clients of version 0.2 fail on a deny or an unknown operation, so `ListAcls` returns those only with `exact`. Omitting a
//! deny overstates access, which is the safer error in an audit. A client that does not know a resource type fails too,
//! because hiding that ACL would mislead an access review. Patterns allow `*` only at the end, because `group:*-billing`
//! would otherwise be accepted and match nothing that its author meant.

use super::{AclOperation, AclOperations, Operation, ResourceClass, ResourcePattern};
use crate::principal;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// Precedes the operations of a deny ACL in text.
const DENY: &str = "deny:";

/// Whether an ACL allows or denies its operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Effect {
    /// Allows the operations and those that they imply.
    Allow,
    /// Denies exactly the operations, regardless of other ACLs.
    Deny,
}

/// The operations that a principal is allowed or denied on a set of resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acl {
    /// A name, or `*` for all principals.
    pub principal: String,
    /// The resources that it applies to.
    pub resource: ResourcePattern,
    /// Whether it allows or denies.
    pub effect: Effect,
    /// The operations that it lists.
    pub operations: AclOperations,
}

impl Acl {
    /// Identifies an ACL: a cluster merges the operations of ACLs with the same key.
    pub fn key(&self) -> (&str, &ResourcePattern, Effect) {
        (&self.principal, &self.resource, self.effect)
    }

    /// The id in the API: `topic:orders.*/billing`. Slashes and percent signs in the resource are escaped.
    pub fn id(&self) -> String {
        let resource = self.resource.to_string().replace('%', "%25").replace('/', "%2F");
        format!("{}{resource}/{}", self.marker(), self.principal)
    }

    /// A copy with other operations.
    pub fn with(&self, operations: AclOperations) -> Self {
        Self { operations, ..self.clone() }
    }

    /// Whether it has `admin` on the cluster, which stands for all permissions on all resources.
    pub fn covers_everything(&self) -> bool {
        self.resource.class() == ResourceClass::Cluster && self.operations.has(Operation::Admin)
    }

    /// Rejects a new ACL that cannot apply. An operation that has a native or a legacy form can be allowed on any class
    /// of resource, because existing scripts do that.
    pub fn check(&self) -> Result<(), String> {
        if self.principal != "*" {
            principal::check(&self.principal)?;
        }
        if self.operations.is_empty() {
            return Err(format!("the ACL for {} has no operations, expected at least one", self.resource));
        }
        let class = self.resource.class();
        let is_valid = |operation: &AclOperation| {
            let older =
                AclOperations::ALL.without(AclOperations::KAFKA).with_kafka_code(operation.kafka_code());
            (class != ResourceClass::Subject || AclOperations::NATIVE.has(*operation))
                && (operation.applies_to(class) || (self.effect == Effect::Allow && !older.is_empty()))
        };
        let Some(invalid) = self.operations.each().find(|operation| !is_valid(operation)) else {
            return Ok(());
        };
        let is_native = class == ResourceClass::Subject || AclOperations::NATIVE.has(invalid);
        let offered = if is_native { AclOperations::NATIVE } else { AclOperations::KAFKA };
        let valid: AclOperations = offered.each().filter(|operation| operation.applies_to(class)).collect();
        Err(format!("{invalid} does not apply to {}, expected {}", self.resource, valid.names().join(", ")))
    }

    fn marker(&self) -> &'static str {
        if self.effect == Effect::Deny { DENY } else { "" }
    }
}

/// `billing read,write topic:orders.*`, or `billing deny:read topic:orders.secret`.
impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}{} {}", self.principal, self.marker(), self.operations, self.resource)
    }
}

/// Parses the displayed form of an ACL whose principal has no space.
impl FromStr for Acl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let words: Vec<&str> = text.splitn(3, ' ').collect();
        let [principal, operations, resource] = words[..] else {
            return Err("expected PRINCIPAL OPERATIONS RESOURCE".to_owned());
        };
        let (effect, operations) =
            operations.strip_prefix(DENY).map_or((Effect::Allow, operations), |rest| (Effect::Deny, rest));
        Ok(Self {
            principal: principal.to_owned(),
            resource: resource.parse()?,
            effect,
            operations: operations.parse()?,
        })
    }
}

/// Changes of ACLs that take effect together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclChanges {
    /// The operations to remove first. Those that are absent are ignored.
    pub remove: Vec<Acl>,
    /// The operations to add afterwards.
    pub add: Vec<Acl>,
}

impl AclChanges {
    /// Only adds.
    pub const fn adding(add: Vec<Acl>) -> Self {
        Self { remove: Vec::new(), add }
    }

    /// Only removes.
    pub const fn removing(remove: Vec<Acl>) -> Self {
        Self { remove, add: Vec::new() }
    }

    /// The ACLs in order, each with whether it is added.
    pub fn each(&self) -> impl Iterator<Item = (&Acl, bool)> {
        self.remove.iter().map(|acl| (acl, false)).chain(self.add.iter().map(|acl| (acl, true)))
    }
}

/// Whether a principal has a permission, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// This ACL allows it, and none denies it.
    Allowed(Acl),
    /// This ACL denies it.
    Denied(Acl),
    /// No ACL allows it.
    NoAcl,
}

impl Verdict {
    /// Whether the principal has the permission.
    pub const fn is_allowed(&self) -> bool {
        matches!(self, Self::Allowed(_))
    }
}
