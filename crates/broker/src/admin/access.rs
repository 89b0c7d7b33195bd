//! Tokens, access rules and quotas: any node takes a change, the controller's leader makes it, and the answer comes
//! once the other nodes know.

mod kafka;

pub use kafka::{KafkaRule, PasswordInfo};

use super::{Admin, Error};
use crate::access::allowed_by;
use crate::context::Context;
use crate::core::control::{ControllerLeader, read_state};
use crate::core::{AccessPage, page_size};
use crate::forward::{Component, RequestError, Retry, Wire, declare_request};
use crate::schemas::Readers;
use flotilla_machine::controller::{Access, Command, TOKENS_MAX, Token};
use flotilla_types::access::KafkaOperations;
use flotilla_types::scram::{Credential, Mechanism};
use flotilla_types::{
    FeatureLevel, LogIndex, NodeId, Operation, Operations, Quota, Resource, ResourceClass, ResourcePattern,
    SubjectName, TimestampMs, TokenHash, TokenId,
};
use serde::{Deserialize, Serialize};
use std::fmt;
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

/// An access rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// Who; `*` = all that authenticate.
    pub principal: String,
    /// On what.
    pub resource: ResourcePattern,
    /// What.
    pub operations: Operations,
}

/// `billing read,write topic:orders.*`.
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.principal, self.operations, self.resource)
    }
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
    CreateToken {
        new: NewToken,
        principal: String,
    },
    RotateToken {
        new: NewToken,
        old: TokenId,
        overlap: Duration,
    },
    RevokeToken {
        id: TokenId,
    },
    Grant(Rule),
    Revoke(Rule),
    SetQuota {
        principal: String,
        quota: Quota,
    },
    AlterQuota {
        principal: String,
        produce_bytes: Option<u64>,
        fetch_bytes: Option<u64>,
    },
    SetPassword {
        principal: String,
        mechanism: Mechanism,
        credential: Option<Credential>,
    },
    KafkaRule {
        principal: String,
        resource: ResourcePattern,
        granted: KafkaOperations,
        revoked: KafkaOperations,
    },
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

impl Rule {
    /// The id in the API: `topic:orders.*/billing`. Slashes and percent signs in the resource are escaped.
    pub fn id(&self) -> String {
        format!("{}/{}", self.resource.to_string().replace('%', "%25").replace('/', "%2F"), self.principal)
    }

    /// Reads an id. The operations are all there are.
    pub fn from_id(id: &str) -> Option<Self> {
        let (resource, principal) = id.split_once('/')?;
        let operations = Operation::ALL.into_iter().collect();
        Some(Self {
            principal: principal.to_owned(),
            resource: resource.replace("%2F", "/").replace("%25", "%").parse().ok()?,
            operations,
        })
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

    pub async fn grant(&self, _context: &Context, rule: Rule) -> Result<Rule, Error> {
        let (changed, _) = self.change_access(Change::Grant(rule.clone())).await?;
        Ok(Rule { operations: changed.operations, ..rule })
    }

    pub async fn revoke(&self, _context: &Context, rule: Rule) -> Result<Vec<NodeId>, Error> {
        if self.has_level(FeatureLevel::V0_2) {
            self.freshen().await?;
        }
        // The ACL's list of operations includes those that only Kafka has.
        let kafka_operations = KafkaOperations::revoked_with(rule.operations);
        if self.routes().access.kafka_rule(&rule.principal, &rule.resource).intersects(kafka_operations) {
            let rule = Rule { operations: Operations::default(), ..rule.clone() };
            self.change_kafka_rule(KafkaRule { rule, kafka_operations }, false).await?;
        }
        let (_, unreached) = self.change_access(Change::Revoke(rule)).await?;
        Ok(unreached)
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

    pub async fn list_rules(&self, _context: &Context, list: ListAccess) -> Result<AccessPage<Rule>, Error> {
        self.freshen().await?;
        let routes = self.routes();
        let listed = KafkaRule::all(&routes.access).into_iter().filter_map(KafkaRule::listed);
        let mut rules: Vec<Rule> = listed.filter(|rule| list.wants(&rule.principal)).collect();
        rules.sort_by_cached_key(Rule::id);
        Ok(list.page(rules.into_iter(), Rule::id))
    }

    /// Limits what a principal uses, `*` = each that has no quota of its own.
    pub async fn set_quota(&self, _context: &Context, principal: String, quota: Quota) -> Result<(), Error> {
        self.change_access(Change::SetQuota { principal, quota }).await.map(drop)
    }

    pub async fn list_quotas(
        &self,
        _context: &Context,
        list: ListAccess,
    ) -> Result<AccessPage<(String, Quota)>, Error> {
        self.freshen().await?;
        let routes = self.routes();
        let quotas = routes.access.quotas().iter().map(|(principal, quota)| (principal.clone(), *quota));
        Ok(list.page(quotas, |(principal, _)| principal.clone()))
    }

    /// The rule that allows a principal this, if there is one.
    pub async fn check_access(
        &self,
        _context: &Context,
        principal: String,
        operation: Operation,
        resource: ResourcePattern,
    ) -> Result<Option<Rule>, Error> {
        self.freshen().await?;
        let routes = self.routes();
        let find = |(operation, resource): (Operation, Resource<'_>)| {
            allowed_by(&routes, &principal, operation, &resource)
        };
        let implies = resource.class() == ResourceClass::Subject
            && [Operation::Read, Operation::Describe].contains(&operation);
        let subject = SubjectName::new(resource.name()).ok().filter(|_| implies);
        let found = find((operation, resource.resource()))
            .or_else(|| Readers::new(&routes).grants(subject.as_ref()?).into_iter().find_map(find));
        Ok(found.map(|(principal, resource, operations)| Rule {
            principal: principal.to_owned(),
            resource: resource.clone(),
            operations,
        }))
    }

    /// Has the controller make a change, and waits until the nodes know of it. Those that cannot be told are answered.
    async fn change_access(&self, change: Change) -> Result<(Changed, Vec<NodeId>), Error> {
        if let Change::Grant(rule) | Change::Revoke(rule) = &change
            && rule.resource.level() > FeatureLevel::BASE
        {
            self.require_level(rule.resource.level()).map_err(Error::remote)?;
        }
        if matches!(change, Change::AlterQuota { .. } | Change::SetPassword { .. }) {
            self.require_level(FeatureLevel::V0_2).map_err(Error::remote)?;
        }
        let changed = self.counted(self.call(change).await)?;
        let unreached = self.spread(changed.version).await;
        if !unreached.is_empty() {
            let nodes: Vec<String> = unreached.iter().map(NodeId::to_string).collect();
            tracing::warn!(
                unreached = %nodes.join(","),
                "access change committed; unreachable nodes apply the old rules until they reconnect"
            );
        }
        Ok((changed, unreached))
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
                Command::RevokeToken { id, now }
            }
            Change::Grant(granted) => {
                let Rule { principal, resource, operations } = rule.insert(granted).clone();
                Command::Grant { principal, resource, operations }
            }
            Change::Revoke(Rule { principal, resource, operations }) => {
                Command::Revoke { principal, resource, operations }
            }
            Change::SetQuota { principal, quota } => Command::SetQuota { principal, quota },
            Change::AlterQuota { principal, produce_bytes, fetch_bytes } => {
                Command::AlterQuota { principal, produce_bytes, fetch_bytes }
            }
            Change::SetPassword { principal, mechanism, credential } => {
                Command::SetPassword { principal, mechanism, credential }
            }
            Change::KafkaRule { principal, resource, granted, revoked } => {
                Command::ChangeKafkaRule { principal, resource, granted, revoked }
            }
        };
        self.command(command).await?;
        read_state(&controller, |intent| {
            let access = intent.access();
            let token = token.map(|id| token_of(access, id)).transpose()?;
            let rule =
                rule.and_then(|rule| access.rules().get(&rule.principal)?.get(&rule.resource).copied());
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
