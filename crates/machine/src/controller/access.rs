//! Tokens, access rules and quotas as they were set. What they allow at a moment is the broker's to decide.

mod acls;
mod kafka;
mod quotas;

pub use acls::{Acls, ApplicableAcls, Namespace};
pub use kafka::PASSWORDS_MAX;
pub use quotas::{AppliedLimit, Quotas};

use super::outcome::{Outcome, Refusal};
use crate::encoding::fields;
use crate::outcome::Broken;
use crate::row::{self, Row, RowKind};
use bytes::Bytes;
use flotilla_types::{TimestampMs, TokenHash, TokenId, WriteSet, principal};
use std::collections::BTreeMap;
use std::sync::Arc;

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
const ERASED: TokenHash = TokenHash([0; 32]);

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

    /// Whether a revocation has erased its hash, so that it stays invalid if the clocks are set back.
    pub fn is_erased(&self) -> bool {
        self.revoked_at.is_some() && self.hash == ERASED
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
    /// Shared with readers, and copied on write.
    acls: Arc<Acls>,
    quotas: Arc<Quotas>,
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

    pub fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    pub(super) fn quotas_mut(&mut self) -> &mut Quotas {
        Arc::make_mut(&mut self.quotas)
    }

    pub(super) fn create_token(
        &mut self,
        new: &NewToken<'_>,
        changes: &mut WriteSet,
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
        if token.principal != principal || token.has_ended(now) || token.is_erased() {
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
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let token = self.tokens.get(&id).ok_or(Refusal::TokenUnknown { id })?;
        if token.revoked_at.is_none_or(|end| end > now) {
            let token = Token { revoked_at: Some(now), ..token.clone() };
            self.put_token(id, token, changes);
        }
        Ok(Outcome::TokenRevoked { id })
    }

    pub(super) fn erase_token(
        &mut self,
        id: TokenId,
        now: TimestampMs,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Refusal> {
        let token = self.tokens.get(&id).ok_or(Refusal::TokenUnknown { id })?;
        let revoked_at = Some(token.revoked_at.map_or(now, |end| end.min(now)));
        self.put_token(id, Token { revoked_at, hash: ERASED, ..token.clone() }, changes);
        Ok(Outcome::TokenRevoked { id })
    }

    fn put_token(&mut self, id: TokenId, token: Token, changes: &mut WriteSet) {
        row::put(changes, RowKind::Token, &id.0.to_be_bytes(), &token);
        self.tokens.insert(id, token);
    }

    pub(super) fn rows(&self, out: &mut Vec<(Bytes, Bytes)>) {
        out.extend(
            self.tokens.iter().map(|(id, token)| row::row(RowKind::Token, &id.0.to_be_bytes(), token)),
        );
        self.acls.rows(RowKind::AccessRule, out);
        self.quotas.rows(RowKind::Quota, out);
        self.kafka.rows(out);
        self.acls.rows(RowKind::KafkaRule, out);
    }

    pub(super) fn load(&mut self, row: Row<'_>) -> Result<(), Broken> {
        if row.kind == RowKind::Token {
            self.tokens.insert(TokenId(row.id_u64()?), row.value()?);
            return Ok(());
        }
        self.kafka.load(row)
    }
}

fn check_principal(name: &str) -> Result<(), Refusal> {
    principal::check(name).map_err(|_| Refusal::Invalid {
        field: "principal",
        value: format!("{:?}", name.chars().take(80).collect::<String>()),
        expected: "expected 1 to 255 visible ASCII characters, and no reserved name",
    })
}
