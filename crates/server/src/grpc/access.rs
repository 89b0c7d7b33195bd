//! Tokens, access rules and quotas on the wire. Their calls are in [`super::admin`], like the contract's.

pub(super) mod passwords;

use super::count;
use crate::auth::hash;
use flotilla_broker::admin::{AccessPage, ListAccess, NewToken, Rule, TokenInfo};
use flotilla_proto::convert::{Invalid, timestamp_to_wire};
use flotilla_proto::v1;
use flotilla_proto::v1::acl::ResourceType;
use flotilla_types::{NodeId, Operation, Operations, Quota, ResourceClass, ResourcePattern, Token, TokenId};
use std::time::Duration;

/// A new token: the whole for its user, and what the cluster is to know.
pub(super) fn new_token(lifetime: Option<Duration>) -> Result<(Token, NewToken), Invalid> {
    if lifetime.is_some_and(|lifetime| lifetime.is_zero()) {
        return Err(Invalid::new(
            "lifetime",
            "is 0s, expected a positive duration; omit it for a token that never expires",
        ));
    }
    let token = Token::random();
    let new = NewToken { id: token.id(), hash: hash(&token), lifetime };
    Ok((token, new))
}

pub(super) fn token_id(text: &str) -> Result<TokenId, Invalid> {
    TokenId::parse(text).ok_or_else(|| Invalid::new("token_id", "is not 16 hex digits"))
}

/// Which tokens or access rules are asked for: `principal=NAME`, or all.
pub(super) fn list(filter: &str, size: i32, page_token: String) -> Result<ListAccess, Invalid> {
    let principal = match (filter, filter.strip_prefix("principal=")) {
        ("", _) => None,
        (_, Some(name)) => Some(name.to_owned()),
        (other, None) => {
            let other: String = other.chars().take(80).collect();
            return Err(Invalid::new("filter", format!("is {other:?}, expected principal=NAME")));
        }
    };
    Ok(ListAccess { principal, page_size: count("page_size", size)?, page_token })
}

pub(super) fn quota(wire: v1::Quota) -> Result<(String, Quota), Invalid> {
    if !wire.client_id.is_empty() {
        let why = "is reserved; leave it unset, and give the client its own principal to limit it separately";
        return Err(Invalid::new("quota.client_id", why));
    }
    let quota = Quota {
        produce_bytes: count("quota.produce_bytes_per_second", wire.produce_bytes_per_second)?,
        fetch_bytes: count("quota.fetch_bytes_per_second", wire.fetch_bytes_per_second)?,
        requests: count("quota.requests_per_second", wire.requests_per_second)?,
    };
    Ok((wire.principal, quota))
}

pub(super) fn quota_to_wire((principal, quota): (String, Quota)) -> v1::Quota {
    v1::Quota {
        principal,
        client_id: String::new(),
        produce_bytes_per_second: quota.produce_bytes as i64,
        fetch_bytes_per_second: quota.fetch_bytes as i64,
        requests_per_second: quota.requests as i32,
    }
}

pub(super) fn rule(acl: v1::Acl) -> Result<Rule, Invalid> {
    if acl.deny {
        let why = "is reserved; anything that no ACL allows is denied, so grant only the required operations";
        return Err(Invalid::new("acl.deny", why));
    }
    let (resource, operations) = (resource(acl.resource_type, &acl.resource)?, operations(&acl.operations)?);
    Ok(Rule { principal: acl.principal, resource, operations })
}

/// What is taken from a rule: the operations named, or all.
pub(super) fn rule_to_delete(wire: &v1::DeleteAclRequest) -> Result<Rule, Invalid> {
    let rule = Rule::from_id(&wire.acl_id);
    let rule = rule.ok_or_else(|| {
        Invalid::new("acl_id", "is not a valid ACL id; CreateAcl and ListAcls return the ids")
    })?;
    if wire.operations.is_empty() {
        return Ok(rule);
    }
    Ok(Rule { operations: operations(&wire.operations)?, ..rule })
}

pub(super) fn resource(kind: i32, name: &str) -> Result<ResourcePattern, Invalid> {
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

pub(super) fn operation(name: &str) -> Result<Operation, Invalid> {
    name.parse().map_err(|why: String| Invalid::new("operation", why))
}

fn operations(names: &[String]) -> Result<Operations, Invalid> {
    names.iter().map(|name| operation(name)).collect()
}

pub(super) fn rule_to_wire(rule: Rule) -> v1::Acl {
    let resource_type = match rule.resource.class() {
        ResourceClass::Subject => ResourceType::Subject,
        ResourceClass::Cluster => ResourceType::Cluster,
        ResourceClass::Topic => ResourceType::Topic,
        ResourceClass::Group => ResourceType::Group,
        ResourceClass::TransactionalId => ResourceType::TransactionalId,
    };
    v1::Acl {
        acl_id: rule.id(),
        resource_type: resource_type.into(),
        resource: rule.resource.name().to_owned(),
        operations: rule.operations.each().map(|operation| operation.name().to_owned()).collect(),
        principal: rule.principal,
        deny: false,
    }
}

pub(super) fn token_to_wire(token: TokenInfo) -> v1::Token {
    v1::Token {
        token_id: token.id.to_string(),
        principal: token.principal,
        create_time: Some(timestamp_to_wire(token.created_at)),
        expire_time: token.expires_at.map(timestamp_to_wire),
        revoke_time: token.revoked_at.map(timestamp_to_wire),
    }
}

/// The answer that has the secret, the only one.
pub(super) fn created_to_wire(info: TokenInfo, token: &Token) -> v1::CreateTokenResponse {
    v1::CreateTokenResponse { token: Some(token_to_wire(info)), secret: token.reveal().to_owned() }
}

/// A page's items, each on the wire, and the token of the next one.
pub(super) fn page_to_wire<T, W>(page: AccessPage<T>, to_wire: impl Fn(T) -> W) -> (Vec<W>, String) {
    (page.items.into_iter().map(to_wire).collect(), page.next_page_token)
}

pub(super) fn nodes_to_wire(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.get() as i32).collect()
}
