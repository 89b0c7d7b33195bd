//! Tokens, access rules and quotas on the wire. Their calls are in [`super::admin`], like the contract's.

pub(super) mod acls;
pub(super) mod passwords;

use super::count;
use crate::auth::hash;
use flotilla_broker::admin::{AccessPage, ListAccess, NewToken, TokenInfo};
use flotilla_proto::convert::{Invalid, timestamp_to_wire};
use flotilla_proto::v1;
use flotilla_types::quota::{QuotaEntity, QuotaEntry, QuotaLimits};
use flotilla_types::{NodeId, Quota, Token, TokenId};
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
        let why = "is reserved; leave it unset, or use SetQuotaEntry";
        return Err(Invalid::new("quota.client_id", why));
    }
    let quota = Quota {
        produce_bytes: count("quota.produce_bytes_per_second", wire.produce_bytes_per_second)?,
        fetch_bytes: count("quota.fetch_bytes_per_second", wire.fetch_bytes_per_second)?,
        requests: count("quota.requests_per_second", wire.requests_per_second)?,
    };
    Ok((wire.principal, quota))
}

pub(super) fn quota_entry(wire: v1::QuotaEntry) -> Result<QuotaEntry, Invalid> {
    let limit = |field: &'static str, limit: Option<i64>| {
        limit.map(|limit| count::<_, u64>(field, limit)).transpose()
    };
    let limits = QuotaLimits {
        produce_bytes: limit("entry.produce_bytes_per_second", wire.produce_bytes_per_second)?,
        fetch_bytes: limit("entry.fetch_bytes_per_second", wire.fetch_bytes_per_second)?,
        requests: limit("entry.requests_per_second", wire.requests_per_second.map(i64::from))?,
    };
    Ok((QuotaEntity { principal: wire.principal, client_id: wire.client_id }, limits))
}

pub(super) fn quota_entry_to_wire((entity, limits): QuotaEntry) -> v1::QuotaEntry {
    v1::QuotaEntry {
        principal: entity.principal,
        client_id: entity.client_id,
        produce_bytes_per_second: limits.produce_bytes.map(|limit| limit as i64),
        fetch_bytes_per_second: limits.fetch_bytes.map(|limit| limit as i64),
        requests_per_second: limits.requests.map(|limit| limit as i32),
    }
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
