//! Warns before a revocation ends the user's own access, or that of the last administrator.
//!
//! This is not an error, because the cluster cannot know whether a certificate, an OpenID user or another node's token
//! remains.

use crate::request::Request;
use crate::ui::{self, Tone};
use flotilla_broker::ShownToken;
use flotilla_broker::monitor::AccessState;
use flotilla_input::access::principals::EVERYONE;
use flotilla_types::access::{Acl, Effect};
use flotilla_types::{Principal, TimestampMs, TokenId};
use maud::{Markup, html};
use std::collections::BTreeSet;

const OWN_ACCESS: &str = "You will lock yourself out";

pub(super) fn grants_full_access(rule: &Acl) -> bool {
    rule.effect == Effect::Allow && rule.covers_everything()
}

pub(super) fn is_session_token(request: &Request, id: TokenId) -> bool {
    request.context.token == Some(ShownToken::Own(id))
}

pub(super) fn of_acl(request: &Request, state: &AccessState, revoked: &Acl) -> Markup {
    let (before, now) = (Administrators::of(state), request.clock.wall());
    let mut after = before.clone();
    if !grants_full_access(revoked) || !after.0.remove(revoked.principal.as_str()) {
        return Markup::default();
    }
    let is_own = matches!(&request.context.principal, Principal::Named(name) if !after.includes(name));
    let is_last =
        after.0.is_empty() || (!before.tokens(state, now).is_empty() && after.tokens(state, now).is_empty());
    html! {
        @if is_own { (ui::notice(Tone::Danger, OWN_ACCESS, "You lose admin on the cluster, so you cannot undo this change.")) }
        @if is_last { (last_administrator()) }
    }
}

pub(super) fn of_token(request: &Request, state: &AccessState, revoked: TokenId) -> Markup {
    let is_last = Administrators::of(state).tokens(state, request.clock.wall()) == [revoked];
    let text =
        "You are signed in with this token, so your session ends. To replace the token, rotate it instead.";
    html! {
        @if is_session_token(request, revoked) { (ui::notice(Tone::Danger, OWN_ACCESS, text)) }
        @if is_last { (last_administrator()) }
    }
}

fn last_administrator() -> Markup {
    let text = html! {
        "Managing access then requires a token in " code { "auth.admin_token_file" }
        ", or a certificate or OpenID user with admin on the cluster."
    };
    ui::notice(Tone::Danger, "No administrator token will remain", text)
}

/// The principals with `admin` on the cluster.
#[derive(Clone)]
struct Administrators<'a>(BTreeSet<&'a str>);

impl<'a> Administrators<'a> {
    fn of(state: &'a AccessState) -> Self {
        let with = |effect: Effect| -> BTreeSet<&'a str> {
            let acls = state.rules.iter().filter(|acl| acl.effect == effect && acl.covers_everything());
            acls.map(|acl| acl.principal.as_str()).collect()
        };
        Self(&with(Effect::Allow) - &with(Effect::Deny))
    }

    fn includes(&self, principal: &str) -> bool {
        self.0.contains(principal) || self.0.contains(EVERYONE)
    }

    /// Their valid tokens, without those that a rotation will revoke.
    fn tokens(&self, state: &AccessState, now: TimestampMs) -> Vec<TokenId> {
        let lasting =
            state.tokens.iter().filter(|token| token.is_valid_at(now) && token.revoked_at.is_none());
        lasting.filter(|token| self.includes(&token.principal)).map(|token| token.id).collect()
    }
}
