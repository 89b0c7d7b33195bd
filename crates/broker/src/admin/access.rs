//! Tokens, access rules and quotas: any node takes a change, the controller's leader makes it, and the answer comes
//! once the other nodes know.

mod acls;
mod anonymous;
mod kafka;
mod quotas;

pub use acls::{ACL_CHANGES_MAX, Rule};
pub use kafka::PasswordInfo;

use super::{Admin, Error};
use crate::context::Context;
use crate::core::control::{ControllerLeader, read_state};
use crate::core::{AccessPage, page_size};
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use flotilla_machine::controller::{Access, Command, TOKENS_MAX, Token};
use flotilla_types::access::{AclChanges, Effect};
use flotilla_types::quota::QuotaChange;
use flotilla_types::scram::{Credential, Mechanism};
use flotilla_types::{FeatureLevel, LogIndex, NodeId, Operations, Quota, TimestampMs, TokenHash, TokenId};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A token as administrators see it: neither its secret nor its hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenInfo {
    /// Its public part.
    pub id: TokenId,
    /// Who calls with it.
    pub principal: String,
    /// When it was made.
    pub created_at: TimestampMs,
    /// `None` = valid until it is revoked.
    pub expires_at: Option<TimestampMs>,
    /// When it was revoked, or will be, because another token replaces it.
    pub revoked_at: Option<TimestampMs>,
}

/// A token to make. Whoever asks keeps the secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewToken {
    /// Its public part.
    pub id: TokenId,
    /// Of the whole token.
    pub hash: TokenHash,
    /// `None` = until it is revoked; for a replacement, as long as the old token's.
    pub lifetime: Option<Duration>,
}

/// Some tokens, access rules or quotas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListAccess {
    /// Only those of this principal.
    pub principal: Option<String>,
    /// At most this many; 0 = 100, never more than 1000.
    pub page_size: u32,
    /// From an earlier page's answer; empty = from the beginning.
    pub page_token: String,
}

/// A change on its way to the controller's leader, whose clock counts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Change {
    CreateToken { new: NewToken, principal: String },
    RotateToken { new: NewToken, old: TokenId, overlap: Duration },
    RevokeToken { id: TokenId },
    Grant(Rule),
    Acls(AclChanges),
    Quota(QuotaChange),
    SetQuota { principal: String, quota: Quota },
    SetPassword { principal: String, mechanism: Mechanism, credential: Option<Credential> },
}

/// How things are after a change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Changed {
    /// If it was about one.
    token: Option<TokenInfo>,
    /// Of the access rule, if it was about one.
    operations: Operations,
    version: LogIndex,
}

declare_request! {
    type Change;
    wire: Wire::new("Access", "Access"),
    leader: ControllerLeader = |_| ControllerLeader,
    retry: |_| Retry::InDoubt,
    handle: |change, admin: &Admin| -> Changed { admin.change_access_here(change).await }
}

impl TokenInfo {
    pub(crate) fn new(id: TokenId, token: &Token) -> Self {
        let Token { principal, created_at, expires_at, revoked_at, .. } = token.clone();
        Self { id, principal, created_at, expires_at, revoked_at }
    }

    /// When it expires or is revoked, whichever is earlier.
    pub fn ends_at(&self) -> Option<TimestampMs> {
        self.expires_at.into_iter().chain(self.revoked_at).min()
    }

    /// Whether it authenticates its principal at this time.
    pub fn is_valid_at(&self, time: TimestampMs) -> bool {
        self.ends_at().is_none_or(|end| end > time)
    }

    /// How long it was to be valid when it was made.
    pub fn lifetime(&self) -> Option<Duration> {
        let lifetime = self.expires_at?.saturating_sub(self.created_at);
        Some(Duration::from_millis(lifetime.max(0).unsigned_abs()))
    }
}

/// The token that ended first, if the table is nearly full.
fn token_to_evict(access: &Access, now: TimestampMs) -> Option<TokenId> {
    /// Leaves places for concurrent creations, which select the same token.
    const SPARE: usize = 100;
    let tokens = Some(access.tokens()).filter(|all| all.len() + SPARE >= TOKENS_MAX)?;
    let ended = tokens.iter().filter(|(_, token)| token.has_ended(now));
    ended.min_by_key(|(_, token)| token.ends_at()).map(|(id, _)| *id)
}

impl Admin {
    pub async fn create_token(
        &self,
        _context: &Context,
        principal: String,
        new: NewToken,
    ) -> Result<TokenInfo, Error> {
        let (changed, _) = self.change_access(Change::CreateToken { new, principal }).await?;
        changed.token()
    }

    pub async fn rotate_token(
        &self,
        _context: &Context,
        old: TokenId,
        overlap: Duration,
        new: NewToken,
    ) -> Result<TokenInfo, Error> {
        let (changed, _) = self.change_access(Change::RotateToken { new, old, overlap }).await?;
        changed.token()
    }

    pub async fn revoke_token(
        &self,
        _context: &Context,
        id: TokenId,
    ) -> Result<(TokenInfo, Vec<NodeId>), Error> {
        let (changed, unreached) = self.change_access(Change::RevokeToken { id }).await?;
        Ok((changed.token()?, unreached))
    }

    pub async fn list_tokens(
        &self,
        _context: &Context,
        list: ListAccess,
    ) -> Result<AccessPage<TokenInfo>, Error> {
        self.freshen().await?;
        let routes = self.routes();
        let tokens = routes.access.tokens().iter().map(|(id, token)| TokenInfo::new(*id, token));
        let tokens = tokens.filter(|token| list.wants(&token.principal));
        Ok(list.page(tokens, |token| token.id.to_string()))
    }

    /// Has the controller make a change, and waits until the nodes know of it. Those that cannot be told are answered.
    async fn change_access(&self, change: Change) -> Result<(Changed, Vec<NodeId>), Error> {
        let changed = self.counted(self.call(change).await)?;
        let unreached = self.spread_access(changed.version).await;
        Ok((changed, unreached))
    }

    /// Waits until the nodes have a change. Returns those that could not be notified.
    async fn spread_access(&self, version: LogIndex) -> Vec<NodeId> {
        let unreached = self.spread(version).await;
        if !unreached.is_empty() {
            let nodes: Vec<String> = unreached.iter().map(NodeId::to_string).collect();
            tracing::warn!(
                unreached = %nodes.join(","),
                "access change committed; unreachable nodes apply the old rules until they reconnect"
            );
        }
        unreached
    }

    /// Makes a change. The controller must be led here.
    async fn change_access_here(&self, change: Change) -> Result<Changed, Error> {
        let controller = self.confirmed_controller().await?;
        let now = self.clock.wall();
        let after = |time: Duration| now.saturating_add(i64::try_from(time.as_millis()).unwrap_or(i64::MAX));
        if matches!(change, Change::CreateToken { .. } | Change::RotateToken { .. })
            && let Some(id) = read_state(&controller, |intent| token_to_evict(intent.access(), now))?
        {
            // The creation removes the tokens that ended long ago.
            self.command(Command::RevokeToken { id, now: 0 }).await?;
        }
        let mut token = None;
        let mut rule = None;
        let command = match change {
            Change::CreateToken { new: NewToken { id, hash, lifetime }, principal } => {
                token = Some(id);
                let expires_at = lifetime.map(after);
                Command::CreateToken { id, principal, hash, expires_at, replaces: None, now }
            }
            Change::RotateToken { new: NewToken { id, hash, lifetime }, old, overlap } => {
                token = Some(id);
                let replaced = read_state(&controller, |intent| token_of(intent.access(), old))??;
                let lifetime = lifetime.or_else(|| replaced.lifetime());
                let (principal, expires_at) = (replaced.principal, lifetime.map(after));
                let replaces = Some((old, after(overlap)));
                Command::CreateToken { id, principal, hash, expires_at, replaces, now }
            }
            Change::RevokeToken { id } => {
                token = Some(id);
                if self.has_level(FeatureLevel::V0_5) {
                    Command::EraseToken { id, now }
                } else {
                    Command::RevokeToken { id, now }
                }
            }
            Change::Grant(granted) => {
                let Rule { principal, resource, operations } = rule.insert(granted).clone();
                Command::Grant { principal, resource, operations }
            }
            Change::Acls(changes) => Command::ChangeAcls(changes),
            Change::Quota(change) => Command::ChangeQuota(change),
            Change::SetQuota { principal, quota } => Command::SetQuota { principal, quota },
            Change::SetPassword { principal, mechanism, credential: Some(credential) } => {
                Command::PutPassword { principal, mechanism, credential }
            }
            Change::SetPassword { principal, mechanism, credential: None } => {
                Command::SetPassword { principal, mechanism, credential: None }
            }
        };
        self.command(command).await?;
        read_state(&controller, |intent| {
            let access = intent.access();
            let token = token.map(|id| token_of(access, id)).transpose()?;
            let rule = rule.map(|rule| {
                access.acls().operations(&rule.principal, &rule.resource, Effect::Allow).native()
            });
            Ok::<_, Error>(Changed { token, operations: rule.unwrap_or_default(), version: intent.version() })
        })?
    }
}

impl Changed {
    fn token(self) -> Result<TokenInfo, Error> {
        self.token.ok_or_else(|| Error::outcome_unknown("the controller's response contains no token"))
    }
}

impl ListAccess {
    fn wants(&self, principal: &str) -> bool {
        self.principal.as_ref().is_none_or(|wanted| wanted == principal)
    }

    /// The page of `all`, which are in the order of their ids.
    fn page<T>(&self, all: impl Iterator<Item = T>, id: impl Fn(&T) -> String) -> AccessPage<T> {
        let size = page_size(self.page_size) as usize;
        let mut rest = all.skip_while(|item| !self.page_token.is_empty() && id(item) <= self.page_token);
        let items: Vec<T> = rest.by_ref().take(size).collect();
        let last = items.last().filter(|_| rest.next().is_some()).map(&id);
        AccessPage { items, next_page_token: last.unwrap_or_default() }
    }
}

fn token_of(access: &Access, id: TokenId) -> Result<TokenInfo, Error> {
    let token = access.tokens().get(&id).map(|token| TokenInfo::new(id, token));
    token.ok_or_else(|| Error::NotFound { what: "token", name: id.to_string() })
}

#[cfg(test)]
mod tests;
