//! Tokens, access rules and quotas as they were set. What they allow at a moment is the broker's to decide.

mod kafka;

pub use kafka::PASSWORDS_MAX;

use super::outcome::{Outcome, Refusal};
use crate::encoding::fields;
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{
    ChangeSet, Operations, Quota, ResourcePattern, TimestampMs, TokenHash, TokenId, principal,
};
use std::collections::BTreeMap;

/// Most tokens, those that have ended included.
pub const TOKENS_MAX: usize = 10_000;
/// Most access rules.
pub const RULES_MAX: usize = 10_000;
/// Most quotas.
pub const QUOTAS_MAX: usize = 10_000;
/// The principal of rules that hold for everybody who authenticates.
pub const EVERYBODY: &str = "*";
/// A token that has ended stays in lists for 30 days; the next new token removes it.
const ENDED_KEPT_MS: i64 = 30 * 24 * 60 * 60 * 1000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// Who calls with it.
    pub principal: String,
    pub hash: TokenHash,
    /// The proposer's clock when it made the token.
    pub created_at: TimestampMs,
    /// Absent = valid until it is revoked.
    pub expires_at: Option<TimestampMs>,
    /// May be still to come, where another token replaces it.
    pub revoked_at: Option<TimestampMs>,
}

fields!(Token { principal, hash, created_at, expires_at, revoked_at });

impl Token {
    /// When it ended, or will end.
    pub fn ends_at(&self) -> Option<TimestampMs> {
        self.expires_at.into_iter().chain(self.revoked_at).min()
    }

    /// Whether it has ended by `now`.
    pub fn has_ended(&self, now: TimestampMs) -> bool {
        self.ends_at().is_some_and(|end| end <= now)
    }
}

/// All tokens, access rules and quotas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    tokens: BTreeMap<TokenId, Token>,
    /// By principal, [`EVERYBODY`] among them. No principal without a rule, no rule without an operation.
    rules: BTreeMap<String, BTreeMap<ResourcePattern, Operations>>,
    /// By principal, [`EVERYBODY`] among them. None without a limit.
    quotas: BTreeMap<String, Quota>,
    kafka: kafka::KafkaAccess,
}

pub(super) struct NewToken<'a> {
    pub id: TokenId,
    pub principal: &'a str,
    pub hash: TokenHash,
    pub expires_at: Option<TimestampMs>,
    /// An older token of the same principal, which ends then at the latest.
    pub replaces: Option<(TokenId, TimestampMs)>,
    pub now: TimestampMs,
}

impl Access {
    pub fn tokens(&self) -> &BTreeMap<TokenId, Token> {
        &self.tokens
    }

    /// What each principal may do.
    pub fn rules(&self) -> &BTreeMap<String, BTreeMap<ResourcePattern, Operations>> {
        &self.rules
    }

    pub fn quotas(&self) -> &BTreeMap<String, Quota> {
        &self.quotas
    }

    /// A principal's own quota, else the one that everybody has.
    pub fn quota(&self, principal: &str) -> Option<&Quota> {
        self.quotas.get(principal).or_else(|| self.quotas.get(EVERYBODY))
    }

    pub(super) fn create_token(
        &mut self,
        new: &NewToken<'_>,
        changes: &mut ChangeSet,
    ) -> Result<Outcome, Refusal> {
        let NewToken { id, principal, hash, expires_at, replaces, now } = *new;
        if let Some(known) = self.tokens.get(&id) {
            // The same request again, because its answer was lost.
            let is_same = known.hash == hash;
            return if is_same { Ok(Outcome::TokenCreated { id }) } else { Err(Refusal::TokenExists { id }) };
        }
        check_principal(principal)?;
        let replaced = replaces.map(|(old, until)| self.ending(old, principal, until, now)).transpose()?;
        let is_old = |token: &Token| token.has_ended(now.saturating_sub(ENDED_KEPT_MS));
        let old: Vec<TokenId> =
            self.tokens.iter().filter(|(_, token)| is_old(token)).map(|(id, _)| *id).collect();
        if self.tokens.len() - old.len() >= TOKENS_MAX {
            return Err(Refusal::LimitReached { what: "tokens", limit: TOKENS_MAX as u64 });
        }
        for id in old {
            self.tokens.remove(&id);
            row::delete(changes, RowKind::Token, &id.0.to_be_bytes());
        }
        if let Some((old, token)) = replaced {
            self.put_token(old, token, changes);
        }
        let principal = principal.to_owned();
        let token = Token { principal, hash, created_at: now, expires_at, revoked_at: None };
        self.put_token(id, token, changes);
        Ok(Outcome::TokenCreated { id })
    }

    /// A token that is replaced, with its new end.
    fn ending(
        &self,
        id: TokenId,
        principal: &str,
        until: TimestampMs,
        now: TimestampMs,
    ) -> Result<(TokenId, Token), Refusal> {
        let token = self.tokens.get(&id).ok_or(Refusal::TokenUnknown { id })?;
        if token.principal != principal || token.has_ended(now) {
            let expected = "expected a valid token of the same principal";
            return Err(Refusal::Invalid { field: "token_id", value: id.to_string(), expected });
        }
        let until = token.revoked_at.map_or(until, |end| end.min(until));
        Ok((id, Token { revoked_at: Some(until), ..token.clone() }))
    }

    pub(super) fn revoke_token(
        &mut self,
        id: TokenId,
        now: TimestampMs,
        changes: &mut ChangeSet,
    ) -> Result<Outcome, Refusal> {
        let token = self.tokens.get(&id).ok_or(Refusal::TokenUnknown { id })?;
        if token.revoked_at.is_none_or(|end| end > now) {
            let token = Token { revoked_at: Some(now), ..token.clone() };
            self.put_token(id, token, changes);
        }
        Ok(Outcome::TokenRevoked { id })
    }

    fn put_token(&mut self, id: TokenId, token: Token, changes: &mut ChangeSet) {
        row::put(changes, RowKind::Token, &id.0.to_be_bytes(), &token);
        self.tokens.insert(id, token);
    }

    /// Adds operations to what a principal may do with a resource.
    pub(super) fn grant(
        &mut self,
        principal: &str,
        resource: &ResourcePattern,
        operations: Operations,
        changes: &mut ChangeSet,
    ) -> Result<Outcome, Refusal> {
        if principal != EVERYBODY {
            check_principal(principal)?;
        }
        if operations.is_empty() {
            let expected = "expected at least one";
            return Err(Refusal::Invalid { field: "operations", value: "empty".to_owned(), expected });
        }
        let before = self.rule(principal, resource);
        if before.is_empty() && self.rules.values().map(BTreeMap::len).sum::<usize>() >= RULES_MAX {
            return Err(Refusal::LimitReached { what: "ACLs", limit: RULES_MAX as u64 });
        }
        self.put_rule(principal, resource, before.and(operations), changes);
        Ok(Outcome::AccessSet)
    }

    /// Takes operations away. What was never granted is not there afterwards either.
    pub(super) fn revoke(
        &mut self,
        principal: &str,
        resource: &ResourcePattern,
        operations: Operations,
        changes: &mut ChangeSet,
    ) -> Outcome {
        let left = self.rule(principal, resource).without(operations);
        self.put_rule(principal, resource, left, changes);
        Outcome::AccessSet
    }

    pub(super) fn set_quota(
        &mut self,
        principal: &str,
        quota: Quota,
        changes: &mut ChangeSet,
    ) -> Result<Outcome, Refusal> {
        if principal != EVERYBODY {
            check_principal(principal)?;
        }
        let none = Quota::default();
        let before = self.quotas.get(principal).copied().unwrap_or_default();
        if before == none && quota != none && self.quotas.len() >= QUOTAS_MAX {
            return Err(Refusal::LimitReached { what: "quotas", limit: QUOTAS_MAX as u64 });
        }
        if quota == before {
            return Ok(Outcome::AccessSet);
        }
        if quota == none {
            self.quotas.remove(principal);
            row::delete(changes, RowKind::Quota, principal.as_bytes());
        } else {
            self.quotas.insert(principal.to_owned(), quota);
            row::put(changes, RowKind::Quota, principal.as_bytes(), &quota);
        }
        Ok(Outcome::AccessSet)
    }

    /// What one rule allows; nothing, if there is none.
    fn rule(&self, principal: &str, resource: &ResourcePattern) -> Operations {
        self.rules.get(principal).and_then(|rules| rules.get(resource)).copied().unwrap_or_default()
    }

    /// Writes a rule, if it has changed.
    fn put_rule(
        &mut self,
        principal: &str,
        resource: &ResourcePattern,
        operations: Operations,
        changes: &mut ChangeSet,
    ) {
        if self.rule(principal, resource) == operations {
            return;
        }
        let id = rule_id(principal, resource);
        if operations.is_empty() {
            row::delete(changes, RowKind::AccessRule, &id);
            if let Some(rules) = self.rules.get_mut(principal) {
                rules.remove(resource);
            }
            self.rules.retain(|_, rules| !rules.is_empty());
        } else {
            row::put(changes, RowKind::AccessRule, &id, &operations);
            self.rules.entry(principal.to_owned()).or_default().insert(resource.clone(), operations);
        }
    }

    pub(super) fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        out.extend(
            self.tokens.iter().map(|(id, token)| row::row(RowKind::Token, &id.0.to_be_bytes(), token)),
        );
        for (principal, rules) in &self.rules {
            out.extend(rules.iter().map(|(resource, operations)| {
                row::row(RowKind::AccessRule, &rule_id(principal, resource), operations)
            }));
        }
        out.extend(self.quotas.iter().map(|(name, quota)| row::row(RowKind::Quota, name.as_bytes(), quota)));
        self.kafka.rows(out);
    }

    pub(super) fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        if row.kind == RowKind::Token {
            self.tokens.insert(TokenId(row.id_u64()?), row.value()?);
            return Ok(());
        }
        if row.kind == RowKind::Quota {
            self.quotas.insert(row.id_text()?, row.value()?);
            return Ok(());
        }
        if row.kind != RowKind::AccessRule {
            return self.kafka.load(row);
        }
        let (principal, resource) = parse_rule_id(&row)?;
        let operations: Operations = row.value()?;
        if operations.is_empty() {
            return Err(Broken::new("an ACL has no operations"));
        }
        self.rules.entry(principal).or_default().insert(resource, operations);
        Ok(())
    }
}

/// The principal, 0, the resource. No principal has a 0 in its name.
fn rule_id(principal: &str, resource: &ResourcePattern) -> Vec<u8> {
    format!("{principal}\0{resource}").into_bytes()
}

fn parse_rule_id(row: &Row<'_>) -> Result<(String, ResourcePattern), Broken> {
    let id = row.id_text()?;
    let (principal, resource) = id.split_once('\0').ok_or_else(|| row.bad_key())?;
    Ok((principal.to_owned(), resource.parse().map_err(|_| row.bad_key())?))
}

fn check_principal(name: &str) -> Result<(), Refusal> {
    principal::check(name).map_err(|_| Refusal::Invalid {
        field: "principal",
        value: format!("{:?}", name.chars().take(80).collect::<String>()),
        expected: "expected 1 to 255 visible ASCII characters, and no reserved name",
    })
}
