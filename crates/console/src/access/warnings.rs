//! Collects the data for the warnings that the CLI also gives. A failed check never fails an action.

use crate::request::Request;
use flotilla_broker::admin::{ListAccess, Rule, TokenInfo};
use flotilla_broker::monitor::AccessState;
use flotilla_input::access::{Acl, KnownToken, principals, remaining, resources};
use flotilla_types::ResourceClass;

pub(super) async fn anonymous_access(request: &Request) -> Option<String> {
    let status = request.broker.cluster_status(&request.context).await.ok()?;
    let check = status.health.checks.iter().find(|check| check.name == "access")?;
    remaining::anonymous_access(&check.nodes)
}

/// For the principal of an ACL or a quota.
pub(super) async fn principal(request: &Request, state: &AccessState, name: &str) -> Option<String> {
    let users = password_users(request).await;
    let users: Vec<&str> = users.iter().map(String::as_str).collect();
    let others = state.rules.iter().map(|rule| rule.principal.as_str());
    let others: Vec<&str> = others.chain(state.quotas.iter().map(|(name, _)| name.as_str())).collect();
    principals::unmatched(name, &tokens(state), &users, &others)
}

pub(super) fn new_token(state: &AccessState, principal: &str) -> Option<String> {
    principals::without_acls(principal, &acls(state))
}

/// Only an administrator can load `state`, so the warnings may name any resource.
pub(super) async fn grant(request: &Request, state: &AccessState, rule: &Rule) -> Vec<String> {
    let Request { broker, context, .. } = request;
    let existing: Vec<String> = match rule.resource.class() {
        ResourceClass::Topic => broker.routes().topics.keys().map(ToString::to_string).collect(),
        ResourceClass::Subject => {
            broker.routes().schemas.subjects().keys().map(ToString::to_string).collect()
        }
        ResourceClass::Group => {
            let lags = broker.group_lags(context).await;
            lags.iter().flat_map(|lags| &lags.groups).map(|lag| lag.group.to_string()).collect()
        }
        ResourceClass::Cluster | ResourceClass::TransactionalId => Vec::new(),
    };
    let mut warnings = resources::inapplicable(&acl(rule));
    warnings.extend(resources::unmatched(&rule.resource, &existing));
    warnings.extend(principal(request, state, &rule.principal).await);
    warnings
}

pub(super) fn revoked_acl(before: &AccessState, revoked: &Rule) -> Vec<String> {
    remaining::after_revoke(&acls(before), &acl(revoked))
}

pub(super) fn revoked_token(request: &Request, before: &AccessState, revoked: &TokenInfo) -> Option<String> {
    remaining::other_tokens(&tokens(before), &known(revoked), request.clock.wall())
}

/// The principals that have a password.
async fn password_users(request: &Request) -> Vec<String> {
    let (mut users, mut page_token) = (Vec::new(), String::new());
    loop {
        let list = ListAccess { principal: None, page_size: 1_000, page_token };
        let Ok(page) = request.broker.list_passwords(&request.context, list).await else { return users };
        users.extend(page.items.into_iter().map(|password| password.principal));
        page_token = page.next_page_token;
        if page_token.is_empty() {
            return users;
        }
    }
}

fn acls(state: &AccessState) -> Vec<Acl> {
    state.rules.iter().map(acl).collect()
}

fn tokens(state: &AccessState) -> Vec<KnownToken> {
    state.tokens.iter().map(known).collect()
}

fn acl(rule: &Rule) -> Acl {
    let Rule { principal, resource, operations } = rule.clone();
    Acl { principal, resource, operations }
}

fn known(token: &TokenInfo) -> KnownToken {
    KnownToken {
        token_id: token.id.to_string(),
        principal: token.principal.clone(),
        expire_time: token.expires_at,
        revoke_time: token.revoked_at,
    }
}
