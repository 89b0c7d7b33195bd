//! The ACLs, tokens and quota of one principal, and of the signed-in user.

use super::acl_changes::Grant;
use super::page::{self, ACLS, OWN, TOKENS};
use super::quota_changes::Set;
use super::token_changes::Create;
use super::{acls, fields, quotas, tokens};
use crate::action::Action;
use crate::error::Error;
use crate::request::Request;
use crate::response::Response;
use crate::ui::{self, Page, Tone};
use crate::url::{SIGN_IN, Url};
use flotilla_broker::monitor::AccessState;
use flotilla_input::access::principals::EVERYONE;
use flotilla_types::quota::QuotaEntity;
use flotilla_types::{Principal, shell};
use maud::{Markup, html};
use std::cmp::Reverse;

const TOKENS_SHOWN: usize = 20;
const SETTINGS: &str = "[auth]\nmode = \"optional\"\nadmin_token_file = \"/etc/flotilla/admin.token\"";

pub(super) fn show(request: &Request, state: AccessState, notice: Markup) -> Result<Page, Error> {
    let (name, now) = (fields::parse_principal(&request.params)?, request.clock.wall());
    let mut state = state.for_principal(&name);
    state.tokens.sort_by_key(|token| Reverse((token.is_valid_at(now), token.created_at)));
    let acls = acls::panel(request, &state.rules, Some(page::url(Grant::PATH, &name)))?;
    let token_actions = html! {
        @if state.tokens.len() > TOKENS_SHOWN {
            a href=(Url::new(TOKENS).with("show", "all").with("q", &name)) { "Show all " (state.tokens.len()) }
        }
        a.button href=(page::url(Create::PATH, &name)) { (Create::TITLE) }
    };
    let tokens = tokens::table(request, state.tokens.iter().take(TOKENS_SHOWN).collect(), None);
    let entity = QuotaEntity::new(&name, "");
    let quota =
        state.quotas.iter().find(|(other, _)| *other == entity).map(|(_, quota)| *quota).unwrap_or_default();
    let set_quota = html! { a.button href=(Set::url(&entity, quota)) { (Set::TITLE) } };
    let body = html! {
        (notice)
        (acls)
        @if name != EVERYONE { (ui::panel("Tokens", tokens).actions(token_actions)) }
        (ui::panel("Quota", quotas::table(request, state.quotas.iter().collect())).note("Per node").actions(set_quota))
    };
    Ok(Page::new(if name == EVERYONE { "Everyone (*)" } else { name.as_str() }, body).crumb("Access", ACLS))
}

pub(super) fn show_own(request: &Request) -> Result<Response, Error> {
    let body = match &request.context.principal {
        Principal::Named(name) => named(request, name)?,
        Principal::Anonymous => anonymous(request),
        Principal::Administrator => {
            let text = html! {
                "Your token is in " code { "auth.admin_token_file" } ", so no ACL or quota applies, and it cannot be revoked here. "
                "For everyday use, create a token for a principal with admin on the cluster."
            };
            ui::notice(Tone::Info, "You have full access", text)
        }
    };
    Ok(page::tabbed(request, OWN, body).into())
}

fn named(request: &Request, name: &str) -> Result<Markup, Error> {
    let state = request.broker.own_access(&request.context)?;
    let acls = acls::panel(request, &state.rules, None)?;
    let restriction = html! {
        p { "Viewing and managing all ACLs, tokens and quotas requires full access. An administrator can grant it:" }
        (ui::command(&shell::command("access grant", &[name, "admin", "cluster"], &[])))
    };
    Ok(html! {
        p {
            "You are signed in as " strong { (ui::text(name)) }
            @if state.tokens.is_empty() { " with a certificate or an OpenID token" }
            ". Every native operation implies describe, and read or write on a topic implies read on its schemas. A deny overrides all other ACLs."
        }
        (acls)
        @if !state.tokens.is_empty() { (ui::panel("Token", tokens::table(request, state.tokens.iter().collect(), None))) }
        (ui::panel("Quota", quotas::table(request, state.quotas.iter().collect())).note("Per node"))
        @if !request.is_administrator() { (ui::notice(Tone::Info, "Only your own access is shown", restriction)) }
    })
}

fn anonymous(request: &Request) -> Markup {
    let rights = html! {
        p {
            "Any client that reaches this node can read, change and delete all data. Only tokens, ACLs and quotas are protected."
            @if request.is_read_only { " This console is read-only, because it does not listen on a loopback address." }
        }
        @if request.accepts_tokens { a.button href=(Url::new(SIGN_IN).with("next", ACLS)) { "Sign in to manage access" } }
    };
    if request.accepts_tokens {
        return ui::notice(Tone::Warning, "Authentication is optional", rights);
    }
    let steps = html! {
        ol.steps {
            li { "Enable TLS, so that tokens cannot be intercepted." }
            li {
                "Generate an administrator token, and copy it to every node."
                (ui::command("(umask 077; flotilla token generate > admin.token)"))
            }
            li { "Add these settings, and restart the nodes one at a time." (ui::code("Settings", SETTINGS)) }
            li { "Sign in with that token, and create a token and ACLs for each application." }
            li { "When all clients use their tokens, set " code { "mode = \"required\"" } " and restart the nodes again." }
        }
    };
    html! { (ui::notice(Tone::Warning, "Authentication is off", rights)) (ui::panel("Enable authentication", steps)) }
}
