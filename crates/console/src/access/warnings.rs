//! Collects the data for the warnings that the CLI also gives. A failed check never fails an action.

use crate::request::Request;
use flotilla_broker::admin::{ListAccess, TokenInfo};
use flotilla_broker::monitor::AccessState;
use flotilla_input::access::{KnownToken, principals, remaining, resources};
use flotilla_types::ResourceClass;
use flotilla_types::access::Acl;
use flotilla_types::scram::Mechanism;

pub(super) async fn anonymous_access(request: &Request) -> Option<String> {
    let status = request.broker.cluster_status(&request.context).await.ok()?;
    let check = status.health.checks.iter().find(|check| check.name == "access")?;
    remaining::anonymous_access(&check.nodes)
}

/// For the principal of an ACL or a quota.
pub(super) async fn principal(request: &Request, state: &AccessState, name: &str) -> Option<String> {
    let users = passwords(request).await;
    let users: Vec<&str> = users.iter().map(|(name, _)| name.as_str()).collect();
    let others = state.rules.iter().map(|rule| rule.principal.as_str());
    let others: Vec<&str> = others
        .chain(
            state.quotas.iter().map(|(entity, _)| entity.principal.as_str()).filter(|name| !name.is_empty()),
        )
        .collect();
    principals::unmatched(name, &tokens(state), &users, &others)
}

pub(super) fn new_token(state: &AccessState, principal: &str) -> Option<String> {
    principals::without_acls(principal, &state.rules)
}

/// Only an administrator can load `state`, so the warnings may name any resource.
pub(super) async fn grant(request: &Request, state: &AccessState, rule: &Acl) -> Vec<String> {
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
    let mut warnings = resources::inapplicable(rule);
    warnings.extend(remaining::after_grant(&state.rules, rule));
    warnings.extend(resources::unmatched(&rule.resource, &existing));
    warnings.extend(principal(request, state, &rule.principal).await);
    warnings
}

pub(super) fn revoked_acl(request: &Request, before: &AccessState, revoked: &Acl) -> Vec<String> {
    let routes = request.broker.routes();
    let topics = routes.topics.iter().map(|(name, topic)| (name.as_str(), &topic.labels));
    let letters = remaining::dead_letter_access(&before.rules, revoked, topics);
    [remaining::after_revoke(&before.rules, revoked), letters].concat()
}

pub(super) async fn revoked_token(
    request: &Request,
    before: &AccessState,
    revoked: &TokenInfo,
) -> Vec<String> {
    let schedules =
        request.broker.list_schedules(&request.context, Default::default()).await.unwrap_or_default();
    let before = remaining::Credentials {
        tokens: tokens(before),
        passwords: passwords(request).await,
        schedules: schedules.into_iter().map(|schedule| (schedule.creator, schedule.spec.name)).collect(),
    };
    let id = revoked.id.to_string();
    remaining::after_removal(
        &before,
        &revoked.principal,
        remaining::Removed::Token(&id),
        request.clock.wall(),
    )
}

/// The principal and the mechanism of each password.
async fn passwords(request: &Request) -> Vec<(String, Mechanism)> {
    let (mut users, mut page_token) = (Vec::new(), String::new());
    loop {
        let list = ListAccess { principal: None, page_size: 1_000, page_token };
        let Ok(page) = request.broker.list_passwords(&request.context, list).await else { return users };
        users.extend(page.items.into_iter().map(|password| (password.principal, password.mechanism)));
        page_token = page.next_page_token;
        if page_token.is_empty() {
            return users;
        }
    }
}

fn tokens(state: &AccessState) -> Vec<KnownToken> {
    state.tokens.iter().map(known).collect()
}

fn known(token: &TokenInfo) -> KnownToken {
    KnownToken {
        token_id: token.id.to_string(),
        principal: token.principal.clone(),
        expire_time: token.expires_at,
        revoke_time: token.revoked_at,
    }
}
