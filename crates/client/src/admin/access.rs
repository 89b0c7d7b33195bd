//! Tokens, ACLs and quotas. These calls require the `admin` permission on the cluster.
//!
//! The calls are methods of [`Admin`].

use super::{Admin, PAGE_SIZE, admin};
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use flotilla_proto::convert::{duration_to_wire, timestamp_from_wire};
use flotilla_proto::v1;
use flotilla_proto::v1::acl::ResourceType;
use flotilla_types::{
    NodeId, Operation, Operations, Quota, Reason, ResourceClass, ResourcePattern, TimestampMs,
};
use std::fmt;
use std::time::Duration;

/// The metadata of a token. It does not include the secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenInfo {
    /// The token ID. It is part of the token string and is not secret.
    pub token_id: String,
    /// The principal that the token authenticates.
    pub principal: String,
    /// When the token was created.
    pub create_time: TimestampMs,
    /// When the token expires, or `None` if it is valid until revoked.
    pub expire_time: Option<TimestampMs>,
    /// When the token was revoked, or will be revoked after a rotation.
    pub revoke_time: Option<TimestampMs>,
}

/// A newly created token.
#[derive(Clone, PartialEq, Eq)]
pub struct NewToken {
    /// The token's metadata.
    pub token: TokenInfo,
    /// The complete token string. It cannot be retrieved later.
    pub secret: String,
}

impl fmt::Debug for NewToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewToken").field("token", &self.token).finish_non_exhaustive()
    }
}

/// An ACL: the operations that a principal may perform on a set of resources.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessRule {
    /// The principal, or `*` for all authenticated principals.
    pub principal: String,
    /// The resources that the ACL applies to.
    pub resource: ResourcePattern,
    /// The allowed operations.
    pub operations: Operations,
}

impl TokenInfo {
    fn from_wire(wire: v1::Token) -> Self {
        let time = |time: prost_types::Timestamp| timestamp_from_wire("time", time).unwrap_or_default();
        Self {
            token_id: wire.token_id,
            principal: wire.principal,
            create_time: wire.create_time.map(time).unwrap_or_default(),
            expire_time: wire.expire_time.map(time),
            revoke_time: wire.revoke_time.map(time),
        }
    }
}

impl AccessRule {
    fn to_wire(&self) -> v1::Acl {
        v1::Acl {
            acl_id: String::new(),
            principal: self.principal.clone(),
            resource_type: kind_to_wire(self.resource.class()).into(),
            resource: self.resource.name().to_owned(),
            operations: names(self.operations),
            deny: false,
        }
    }

    /// A rule is shown as it is or not at all.
    fn from_wire(wire: &v1::Acl) -> Result<Self> {
        let kind = ResourceClass::ALL.into_iter().find(|kind| wire.resource_type() == kind_to_wire(*kind));
        let resource = kind.and_then(|kind| ResourcePattern::of(kind, &wire.resource).ok());
        let operations = wire.operations.iter().map(|name| name.parse::<Operation>());
        match (resource, operations.collect::<std::result::Result<Operations, String>>()) {
            (Some(resource), Ok(operations)) if !wire.deny => {
                Ok(Self { principal: wire.principal.clone(), resource, operations })
            }
            _ => {
                let message = format!(
                    "ACL {:?} is not supported by this client version; upgrade the client",
                    wire.acl_id
                );
                Err(Error::fatal(Reason::UnsupportedVersion, message))
            }
        }
    }
}

fn names(operations: Operations) -> Vec<String> {
    operations.each().map(|operation| operation.name().to_owned()).collect()
}

fn kind_to_wire(kind: ResourceClass) -> ResourceType {
    match kind {
        ResourceClass::Cluster => ResourceType::Cluster,
        ResourceClass::Group => ResourceType::Group,
        ResourceClass::Subject => ResourceType::Subject,
        ResourceClass::Topic => ResourceType::Topic,
        ResourceClass::TransactionalId => ResourceType::TransactionalId,
    }
}

pub(super) fn nodes(ids: &[i32]) -> Vec<NodeId> {
    ids.iter().filter_map(|id| u32::try_from(*id).ok()).map(NodeId).collect()
}

pub(super) fn filter(principal: Option<&str>) -> String {
    principal.map_or_else(String::new, |name| format!("principal={name}"))
}

fn made(answer: v1::CreateTokenResponse) -> NewToken {
    NewToken { token: TokenInfo::from_wire(answer.token.unwrap_or_default()), secret: answer.secret }
}

impl Admin {
    /// Creates a token for `principal`. Without a lifetime, the token is valid until it is revoked.
    pub async fn create_token(&self, principal: &str, lifetime: Option<Duration>) -> Result<NewToken> {
        let request = v1::CreateTokenRequest {
            principal: principal.to_owned(),
            lifetime: lifetime.map(duration_to_wire),
        };
        let answer = anywhere(&self.client, Repeat::WhileNothingHappened, |channel| {
            let request = request.clone();
            async move { admin(channel).create_token(request).await }
        });
        Ok(made(answer.await?))
    }

    /// Lists all tokens, or those of one principal. Expired and revoked tokens remain listed for 30 days.
    pub async fn tokens(&self, principal: Option<&str>) -> Result<Vec<TokenInfo>> {
        let mut tokens = Vec::new();
        let mut page_token = String::new();
        loop {
            let request =
                v1::ListTokensRequest { page_size: PAGE_SIZE, page_token, filter: filter(principal) };
            let answer = anywhere(&self.client, Repeat::Freely, |channel| {
                let request = request.clone();
                async move { admin(channel).list_tokens(request).await }
            });
            let page = answer.await?;
            tokens.extend(page.tokens.into_iter().map(TokenInfo::from_wire));
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(tokens);
            }
        }
    }

    /// Creates a new token for the same principal and revokes the old one after `overlap`. The lifetime
    /// defaults to that of the old token.
    pub async fn rotate_token(
        &self,
        token_id: &str,
        overlap: Duration,
        lifetime: Option<Duration>,
    ) -> Result<NewToken> {
        let request = v1::RotateTokenRequest {
            token_id: token_id.to_owned(),
            overlap: Some(duration_to_wire(overlap)),
            lifetime: lifetime.map(duration_to_wire),
        };
        let answer = anywhere(&self.client, Repeat::WhileNothingHappened, |channel| {
            let request = request.clone();
            async move { admin(channel).rotate_token(request).await }
        });
        Ok(made(answer.await?))
    }

    /// Revokes a token immediately. Returns the token and the nodes that could not be notified. Those nodes
    /// accept the token until they are reachable again.
    pub async fn revoke_token(&self, token_id: &str) -> Result<(TokenInfo, Vec<NodeId>)> {
        let request = v1::RevokeTokenRequest { token_id: token_id.to_owned() };
        let answer = anywhere(&self.client, Repeat::IdempotentChange, |channel| {
            let request = request.clone();
            async move { admin(channel).revoke_token(request).await }
        });
        let answer = answer.await?;
        Ok((TokenInfo::from_wire(answer.token.unwrap_or_default()), nodes(&answer.unreached_node_ids)))
    }

    /// Grants operations to a principal. Returns the resulting ACL, including previously granted operations.
    pub async fn grant(&self, rule: &AccessRule) -> Result<AccessRule> {
        let request = v1::CreateAclRequest { acl: Some(rule.to_wire()) };
        let answer = anywhere(&self.client, Repeat::IdempotentChange, |channel| {
            let request = request.clone();
            async move { admin(channel).create_acl(request).await }
        });
        AccessRule::from_wire(&answer.await?)
    }

    /// Revokes operations from a principal. Returns the nodes that could not be notified. Those nodes apply
    /// the old ACL until they are reachable again.
    pub async fn revoke(&self, rule: &AccessRule) -> Result<Vec<NodeId>> {
        let rules = self.acls(Some(&rule.principal)).await?;
        let kind = kind_to_wire(rule.resource.class());
        let is_meant = |acl: &v1::Acl| acl.resource_type() == kind && acl.resource == rule.resource.name();
        let Some(acl) = rules.into_iter().find(is_meant) else {
            let message = format!("{} has no ACL for {}", rule.principal, rule.resource);
            return Err(Error::fatal(Reason::NotFound, message).with("resource", "access rule"));
        };
        let request = v1::DeleteAclRequest { acl_id: acl.acl_id, operations: names(rule.operations) };
        let answer = anywhere(&self.client, Repeat::IdempotentChange, |channel| {
            let request = request.clone();
            async move { admin(channel).delete_acl(request).await }
        });
        Ok(nodes(&answer.await?.unreached_node_ids))
    }

    /// Lists all ACLs, or those of one principal.
    pub async fn access_rules(&self, principal: Option<&str>) -> Result<Vec<AccessRule>> {
        self.acls(principal).await?.iter().map(AccessRule::from_wire).collect()
    }

    async fn acls(&self, principal: Option<&str>) -> Result<Vec<v1::Acl>> {
        let mut acls = Vec::new();
        let mut page_token = String::new();
        loop {
            let request = v1::ListAclsRequest { page_size: PAGE_SIZE, page_token, filter: filter(principal) };
            let answer = anywhere(&self.client, Repeat::Freely, |channel| {
                let request = request.clone();
                async move { admin(channel).list_acls(request).await }
            });
            let page = answer.await?;
            acls.extend(page.acls);
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(acls);
            }
        }
    }

    /// Sets the per-node rate limits of a principal. `*` sets the default for each principal that has no
    /// quota of its own. A quota without any limits removes the quota.
    pub async fn set_quota(&self, principal: &str, quota: Quota) -> Result<()> {
        let quota = v1::Quota {
            principal: principal.to_owned(),
            client_id: String::new(),
            produce_bytes_per_second: i64::try_from(quota.produce_bytes).unwrap_or(i64::MAX),
            fetch_bytes_per_second: i64::try_from(quota.fetch_bytes).unwrap_or(i64::MAX),
            requests_per_second: i32::try_from(quota.requests).unwrap_or(i32::MAX),
        };
        let request = v1::SetQuotaRequest { quota: Some(quota) };
        let answer = anywhere(&self.client, Repeat::IdempotentChange, |channel| {
            let request = request.clone();
            async move { admin(channel).set_quota(request).await }
        });
        answer.await.map(drop)
    }

    /// Lists all quotas, sorted by principal.
    pub async fn quotas(&self) -> Result<Vec<(String, Quota)>> {
        let mut quotas = Vec::new();
        let mut page_token = String::new();
        loop {
            let request = v1::ListQuotasRequest { page_size: PAGE_SIZE, page_token };
            let answer = anywhere(&self.client, Repeat::Freely, |channel| {
                let request = request.clone();
                async move { admin(channel).list_quotas(request).await }
            });
            let page = answer.await?;
            quotas.extend(page.quotas.into_iter().map(|wire| {
                let quota = Quota {
                    produce_bytes: wire.produce_bytes_per_second as u64,
                    fetch_bytes: wire.fetch_bytes_per_second as u64,
                    requests: wire.requests_per_second as u64,
                };
                (wire.principal, quota)
            }));
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(quotas);
            }
        }
    }

    /// Returns an ACL that allows the principal to perform the operation, or `None` if the operation is
    /// denied.
    pub async fn check_access(
        &self,
        principal: &str,
        operation: Operation,
        resource: &ResourcePattern,
    ) -> Result<Option<AccessRule>> {
        let request = v1::CheckAccessRequest {
            principal: principal.to_owned(),
            resource_type: kind_to_wire(resource.class()).into(),
            resource: resource.name().to_owned(),
            operation: operation.name().to_owned(),
        };
        let answer = anywhere(&self.client, Repeat::Freely, |channel| {
            let request = request.clone();
            async move { admin(channel).check_access(request).await }
        });
        answer.await?.acl.as_ref().map(AccessRule::from_wire).transpose()
    }
}
