//! The access that a cluster has withdrawn since an earlier state.
//!
//! A restore must not undo a revocation, and must not adopt a later grant either, because that grant may be the reason for
//! the restore. The restored cluster therefore allows only what both its point and the newest known state allow.

use super::Error;
use flotilla_machine::controller::{Access, Command, Outcome, Token};
use flotilla_machine::{self as machine, Shard as State};
use flotilla_types::access::{Acl, AclChanges, Effect};
use flotilla_types::format::rfc3339;
use flotilla_types::scram::Mechanism;
use flotilla_types::{FeatureLevel, LogId, TimestampMs, TokenId};
use std::fmt;

/// A change that withdraws access.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Restriction {
    /// The token was revoked or rotated.
    Token { id: TokenId, principal: String, ends_at: TimestampMs, is_erased: bool },
    /// The password was deleted or changed.
    Password { principal: String, mechanism: Mechanism },
    /// These operations are no longer allowed.
    Removed(Acl),
    /// These operations are now denied.
    Denied(Acl),
}

/// What `later`, the state at the time `now`, has withdrawn. Removals precede denies, which may need their capacity.
pub(super) fn between(earlier: &Access, later: &Access, now: TimestampMs) -> Vec<Restriction> {
    let mut found = Vec::new();
    for (&id, token) in earlier.tokens() {
        // The cluster forgets a token some time after its end.
        let end = later.tokens().get(&id).map_or(Some(now), Token::ends_at);
        if let Some(ends_at) = end.filter(|end| token.ends_at().is_none_or(|own| *end < own)) {
            let is_erased = later.tokens().get(&id).is_some_and(Token::is_erased);
            found.push(Restriction::Token { id, principal: token.principal.clone(), ends_at, is_erased });
        }
    }
    for (key, credential) in earlier.passwords() {
        if later.passwords().get(key) != Some(credential) {
            found.push(Restriction::Password { principal: key.0.clone(), mechanism: key.1 });
        }
    }
    found.extend(only_in(earlier, later, Effect::Allow).into_iter().map(Restriction::Removed));
    found.extend(only_in(later, earlier, Effect::Deny).into_iter().map(Restriction::Denied));
    found
}

/// The operations with this effect that `other` lacks.
fn only_in(access: &Access, other: &Access, effect: Effect) -> Vec<Acl> {
    let acls = access.acls().all().into_iter().filter(|acl| acl.effect == effect);
    acls.map(|acl| {
        acl.with(acl.operations.without(other.acls().operations(&acl.principal, &acl.resource, effect)))
    })
    .filter(|acl| !acl.operations.is_empty())
    .collect()
}

/// Continues a replayed state of the controller. No log has these entries, so the result must be stored as a snapshot.
pub(super) fn apply(state: &mut State, restrictions: &[Restriction]) -> Result<(), Error> {
    for restriction in restrictions {
        let last = state.applied().unwrap_or_default();
        let at = LogId { term: last.term, index: last.index.next() };
        let level = state.controller().map_or(FeatureLevel::OLDEST, machine::controller::Controller::level);
        let applied = state.apply(at, &machine::Command::Controller(restriction.command(level)));
        let why = match applied.map(|applied| applied.outcome) {
            Ok(machine::Outcome::Controller(Outcome::Refused(refusal))) => refusal.to_string(),
            Err(broken) => broken.to_string(),
            Ok(_) => continue,
        };
        return Err(Error::Refused(format!("cannot {restriction}: {why}; select a later point")));
    }
    Ok(())
}

impl Restriction {
    fn command(&self, level: FeatureLevel) -> Command {
        match self.clone() {
            Self::Token { id, ends_at, is_erased: true, .. } if level >= FeatureLevel::V0_5 => {
                Command::EraseToken { id, now: ends_at }
            }
            Self::Token { id, ends_at, .. } => Command::RevokeToken { id, now: ends_at },
            Self::Password { principal, mechanism } => {
                Command::SetPassword { principal, mechanism, credential: None }
            }
            Self::Removed(acl) => Command::ChangeAcls(AclChanges::removing(vec![acl])),
            Self::Denied(acl) => Command::ChangeAcls(AclChanges::adding(vec![acl])),
        }
    }
}

impl fmt::Display for Restriction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Token { id, principal, ends_at, .. } => {
                write!(f, "end token {id} of {principal} at {}", rfc3339(*ends_at))
            }
            Self::Password { principal, mechanism } => {
                write!(f, "delete the {} password of {principal}", mechanism.name())
            }
            Self::Removed(acl) => write!(f, "remove the ACL {acl}"),
            Self::Denied(acl) => write!(f, "add the ACL {acl}"),
        }
    }
}
