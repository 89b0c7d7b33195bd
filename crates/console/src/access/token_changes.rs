//! The actions that create, rotate and revoke tokens.
//!
//! A new token is stored with the action's result, which only its user can fetch, once and within a minute. If the response
//! to the `POST` contained it, a reload would create another one. Rotating a session's own token also replaces the session.

use super::page::{self, PRINCIPAL_PAGE, TOKENS};
use super::{fields, lockout, warnings};
use crate::action::{self, Action, IssuedToken, Outcome};
use crate::error::Error;
use crate::group_page::interval;
use crate::params::Params;
use crate::request::Request;
use crate::ui;
use crate::url::Url;
use flotilla_broker::admin::{NewToken, TokenInfo};
use flotilla_broker::monitor::AccessState;
use flotilla_input::access::remaining;
use flotilla_types::{Reason, Token, TokenId, duration, principal, shell};
use maud::{Markup, Render, html};
use std::time::Duration;

pub(super) const ID: &str = "id";
const LIFETIME: &str = "lifetime";
const OVERLAP: &str = "overlap";
const DEFAULT_OVERLAP: Duration = Duration::from_hours(24);

/// A token that the cluster does not know yet.
struct Draft {
    token: Token,
    lifetime: Option<Duration>,
}

impl Draft {
    fn field(params: &Params, default: &str) -> Markup {
        ui::field(LIFETIME, "Lifetime")
            .value(fields::value(params, LIFETIME))
            .placeholder(default)
            .hint("Such as 12h or 90d.")
            .render()
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self {
            token: Token::random(),
            lifetime: params.optional_with(LIFETIME, flotilla_input::positive_duration)?,
        })
    }

    fn command(&self, path: &str, name: &str, overlap: Option<Duration>) -> String {
        let times = [
            ("--overlap", overlap.map(duration::format)),
            ("--lifetime", self.lifetime.map(duration::format)),
        ];
        let options: Vec<_> = times
            .iter()
            .map(|(flag, time)| (*flag, time.as_deref()))
            .filter(|(_, time)| time.is_some())
            .collect();
        shell::command(path, &[name], &options)
    }

    fn hashed(&self, request: &Request) -> NewToken {
        NewToken { id: self.token.id(), hash: (request.hash_token)(&self.token), lifetime: self.lifetime }
    }
}

pub(super) struct Create {
    principal: String,
    new: Draft,
}

impl Action for Create {
    const PATH: &'static str = "/console/access/tokens/create";
    const TITLE: &'static str = "Create token";
    const TARGET: &'static [&'static str] = &[];
    const IS_DESTRUCTIVE: bool = false;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        Ok(Some(html! {
            (fields::principal_field(&request.params, "The application or user that the token authenticates, such as billing."))
            (Draft::field(&request.params, "Valid until revoked"))
        }))
    }

    fn back(_: &Params) -> Url {
        Url::new(TOKENS)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        let principal = fields::parse_principal(params)?;
        principal::check(&principal)
            .map_err(|_| Error::invalid("a token authenticates one principal, so * is not valid"))?;
        Ok(Self { principal, new: Draft::parse(params)? })
    }

    fn name(&self) -> String {
        self.principal.clone()
    }

    fn command(&self) -> String {
        self.new.command("token create", &self.principal, None)
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let Request { broker, context, .. } = request;
        let warning = warnings::new_token(&broker.access_state(context)?, &self.principal);
        let token = broker.create_token(context, self.principal.clone(), self.new.hashed(request)).await?;
        Ok(outcome("Created", &token, warning.into_iter().collect()))
    }

    fn issued(&self) -> Option<IssuedToken> {
        Some(IssuedToken { token: self.new.token.clone(), replaces: None })
    }
}

pub(super) struct Rotate {
    old: TokenId,
    overlap: Duration,
    new: Draft,
}

impl Action for Rotate {
    const PATH: &'static str = "/console/access/tokens/rotate";
    const TITLE: &'static str = "Rotate token";
    const TARGET: &'static [&'static str] = &[ID];
    const IS_DESTRUCTIVE: bool = true;

    async fn fields(request: &Request) -> Result<Option<Markup>, Error> {
        let params = &request.params;
        find(&request.broker.access_state(&request.context)?, parse_id(params)?)?;
        let overlap = ui::field(OVERLAP, "Overlap")
            .value(fields::value(params, OVERLAP))
            .placeholder(&duration::format(DEFAULT_OVERLAP))
            .hint("How long the old token stays valid.");
        Ok(Some(html! { div.fields { (overlap) (Draft::field(params, "Same as the old token")) } }))
    }

    fn back(_: &Params) -> Url {
        Url::new(TOKENS)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        Ok(Self {
            old: parse_id(params)?,
            overlap: params.optional_with(OVERLAP, flotilla_input::duration)?.unwrap_or(DEFAULT_OVERLAP),
            new: Draft::parse(params)?,
        })
    }

    fn name(&self) -> String {
        self.old.to_string()
    }

    fn command(&self) -> String {
        self.new.command("token rotate", &self.name(), Some(self.overlap))
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let (state, now) = (request.broker.access_state(&request.context)?, request.clock.wall());
        let old = find(&state, self.old)?;
        if !old.is_valid_at(now) {
            return Err(Error::invalid(format!("token {} has expired or was revoked", old.id))
                .with_remedy("Create a new token."));
        }
        let end = now
            .saturating_add_unsigned(self.overlap.as_millis() as u64)
            .min(old.ends_at().unwrap_or(i64::MAX));
        let lifetime = self.new.lifetime.or_else(|| old.lifetime());
        Ok(html! {
            p {
                (ui::text(&old.principal)) " gets a new token that is valid "
                @if let Some(lifetime) = lifetime { "for " (duration::format(lifetime)) } @else { "until it is revoked" }
                ". The old token stops working " @if end > now { "in " (interval(end, now)) } @else { "immediately" } "."
            }
            @if lockout::is_session_token(request, old.id) {
                p { "You are signed in with the old token. This session continues with the new one. Save it, or you cannot sign in again." }
            }
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let token = request
            .broker
            .rotate_token(&request.context, self.old, self.overlap, self.new.hashed(request))
            .await?;
        Ok(outcome(&format!("Replaced {} with", self.old), &token, Vec::new()))
    }

    fn issued(&self) -> Option<IssuedToken> {
        Some(IssuedToken { token: self.new.token.clone(), replaces: Some(self.old) })
    }
}

pub(super) struct Revoke(TokenId);

impl Action for Revoke {
    const PATH: &'static str = "/console/access/tokens/revoke";
    const TITLE: &'static str = "Revoke token";
    const TARGET: &'static [&'static str] = &[ID];
    const IS_DESTRUCTIVE: bool = true;

    fn back(_: &Params) -> Url {
        Url::new(TOKENS)
    }

    fn parse(params: &Params) -> Result<Self, Error> {
        parse_id(params).map(Self)
    }

    fn name(&self) -> String {
        self.0.to_string()
    }

    fn command(&self) -> String {
        format!("flotilla token revoke {}", self.0)
    }

    async fn dry_run(&self, request: &Request) -> Result<Markup, Error> {
        let state = request.broker.access_state(&request.context)?;
        let token = find(&state, self.0)?;
        let others = warnings::revoked_token(request, &state, token).await;
        Ok(html! {
            p { "This token of " (ui::text(&token.principal)) " stops working immediately, and its streams end. This cannot be undone." }
            @for warning in &others { p { (ui::text(warning)) } }
            (action::warned(&lockout::of_token(request, &state, self.0)))
        })
    }

    async fn run(&self, request: &Request) -> Result<Outcome, Error> {
        let before = request.broker.access_state(&request.context)?;
        action::require_warned(request, &lockout::of_token(request, &before, self.0))?;
        // The revocation may end the caller's own access.
        let others = warnings::revoked_token(request, &before, find(&before, self.0)?).await;
        let (token, unreachable) = request.broker.revoke_token(&request.context, self.0).await?;
        Ok(outcome(
            "Revoked",
            &token,
            unreachable.into_iter().map(remaining::unreachable).chain(others).collect(),
        ))
    }
}

fn parse_id(params: &Params) -> Result<TokenId, Error> {
    fields::reject_tokens(params)?;
    params.required_with(ID, |text| TokenId::parse(text).ok_or("expected 16 hex digits"))
}

fn find(state: &AccessState, id: TokenId) -> Result<&TokenInfo, Error> {
    let token = state.tokens.iter().find(|token| token.id == id);
    token.ok_or_else(|| Error::new(Reason::NotFound, format!("token {id} does not exist")))
}

fn outcome(result: &str, token: &TokenInfo, warnings: Vec<String>) -> Outcome {
    let message = format!("{result} token {} of {}", token.id, token.principal);
    Outcome { message, warnings, next: page::url(PRINCIPAL_PAGE, &token.principal) }
}
