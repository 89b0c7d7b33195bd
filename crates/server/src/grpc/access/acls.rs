//! ACLs on the wire.

use flotilla_broker::admin::Rule;
use flotilla_proto::convert::Invalid;
use flotilla_proto::v1;
use flotilla_proto::v1::acl::ResourceType;
use flotilla_types::access::{Acl, AclChanges, AclOperation, Effect, Verdict};
use flotilla_types::{Operation, Permission, ResourceClass, ResourcePattern};
use std::str::FromStr;

pub(crate) fn rule(acl: v1::Acl) -> Result<Rule, Invalid> {
    if acl.deny {
        return Err(Invalid::new("acl.deny", "is not supported by this call; use ChangeAcls"));
    }
    let (resource, operations) =
        (resource(acl.resource_type, &acl.resource)?, operations::<Operation, _>(&acl.operations)?);
    Ok(Rule { principal: acl.principal, resource, operations })
}

/// The listed operations, or all.
pub(crate) fn rule_to_delete(wire: &v1::DeleteAclRequest) -> Result<Rule, Invalid> {
    let rule = Rule::from_id(&wire.acl_id).ok_or_else(|| {
        let why =
            "is not a valid ACL id; CreateAcl and ListAcls return the ids, and ChangeAcls removes a deny";
        Invalid::new("acl_id", why)
    })?;
    if wire.operations.is_empty() {
        return Ok(rule);
    }
    Ok(Rule { operations: operations::<Operation, _>(&wire.operations)?, ..rule })
}

pub(crate) fn changes(wire: v1::ChangeAclsRequest) -> Result<AclChanges, Invalid> {
    let all = |acls: Vec<v1::Acl>| acls.into_iter().map(acl).collect::<Result<Vec<Acl>, Invalid>>();
    Ok(AclChanges { remove: all(wire.remove)?, add: all(wire.add)? })
}

pub(crate) fn check(wire: v1::CheckAccessRequest) -> Result<(String, Permission, ResourcePattern), Invalid> {
    Ok((wire.principal, operation(&wire.operation)?, resource(wire.resource_type, &wire.resource)?))
}

pub(crate) fn to_wire(acl: impl Into<Acl>) -> v1::Acl {
    let acl: Acl = acl.into();
    let resource_type = match acl.resource.class() {
        ResourceClass::Subject => ResourceType::Subject,
        ResourceClass::Cluster => ResourceType::Cluster,
        ResourceClass::Topic => ResourceType::Topic,
        ResourceClass::Group => ResourceType::Group,
        ResourceClass::TransactionalId => ResourceType::TransactionalId,
    };
    v1::Acl {
        acl_id: acl.id(),
        resource_type: resource_type.into(),
        resource: acl.resource.name().to_owned(),
        operations: acl.operations.names().into_iter().map(str::to_owned).collect(),
        principal: acl.principal,
        deny: acl.effect == Effect::Deny,
    }
}

/// Older clients treat any `acl` as an allow, and accept only native operations in it.
pub(crate) fn verdict_to_wire(verdict: Verdict) -> v1::CheckAccessResponse {
    let (acl, deciding) = match verdict {
        Verdict::Allowed(acl) => (Some(to_wire(acl.with(acl.operations.listed_as().into()))), Some(acl)),
        Verdict::Denied(acl) => (None, Some(acl)),
        Verdict::NoAcl => (None, None),
    };
    v1::CheckAccessResponse { allowed: acl.is_some(), acl, deciding_acl: deciding.map(to_wire) }
}

fn acl(wire: v1::Acl) -> Result<Acl, Invalid> {
    if wire.operations.is_empty() {
        return Err(Invalid::missing("operations"));
    }
    Ok(Acl {
        resource: resource(wire.resource_type, &wire.resource)?,
        effect: if wire.deny { Effect::Deny } else { Effect::Allow },
        operations: operations::<AclOperation, _>(&wire.operations)?,
        principal: wire.principal,
    })
}

fn resource(kind: i32, name: &str) -> Result<ResourcePattern, Invalid> {
    let kind = match ResourceType::try_from(kind) {
        Ok(ResourceType::Cluster) => ResourceClass::Cluster,
        Ok(ResourceType::Topic) => ResourceClass::Topic,
        Ok(ResourceType::Group) => ResourceClass::Group,
        Ok(ResourceType::TransactionalId) => ResourceClass::TransactionalId,
        Ok(ResourceType::Unspecified) => return Err(Invalid::missing("resource_type")),
        Ok(ResourceType::Subject) => ResourceClass::Subject,
        Err(_) => return Err(Invalid::unknown("resource_type", kind)),
    };
    ResourcePattern::of(kind, name).map_err(|why| Invalid::new("resource", why))
}

fn operation<T: FromStr<Err = String>>(name: &str) -> Result<T, Invalid> {
    name.parse::<T>().map_err(|why| Invalid::new("operation", why))
}

fn operations<T: FromStr<Err = String>, Set: FromIterator<T>>(names: &[String]) -> Result<Set, Invalid> {
    names.iter().map(|name| operation::<T>(name)).collect()
}
