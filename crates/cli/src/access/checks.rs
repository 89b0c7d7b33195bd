//! Queries the cluster for the warnings of `access`, `token` and `quota`, and prints them.

use super::{principals, resources};
use crate::exit::Failed;
use crate::warnings::{briefly, warn};
use flotilla_client::Admin;
use flotilla_client::admin::AccessRule;
use flotilla_types::token::looks_like_jwt;
use flotilla_types::{ResourceClass, Token};

/// Precedes the node ids in the detail of the `access` health check.
const ANONYMOUS_NODES: &str = "nodes that accept anonymous clients: ";

pub(crate) fn warn_all(warnings: impl IntoIterator<Item = String>) {
    warnings.into_iter().for_each(|warning| warn(&warning));
}

/// Principals are listed and logged, so a token must not become one.
pub(crate) fn reject_token(principal: &str) -> Result<(), Failed> {
    let last_word = principal.split_whitespace().next_back().unwrap_or_default();
    let remedy = if Token::parse(last_word).is_some() {
        "`flotilla token list` shows its principal"
    } else if looks_like_jwt(last_word) && last_word.contains('.') {
        "use the value of the claim that auth.openid.principal_claim names"
    } else {
        return Ok(());
    };
    Err(Failed::Usage(format!("expected a principal, but got a token; {remedy}")))
}

/// Reads a list for the warnings about a change. It is read first, because the change may end the caller's own access.
/// A failure yields an empty list, so that it never prevents the change.
pub(crate) async fn before_change<T>(
    subject: &str,
    list: impl Future<Output = flotilla_client::Result<Vec<T>>>,
) -> Vec<T> {
    let mut items = Vec::new();
    briefly(subject, async {
        items = list.await?;
        Ok(())
    })
    .await;
    items
}

/// Warns if the principal of an ACL, a quota or a filter is unlikely to match a client.
pub(crate) async fn principal(admin: &Admin, name: &str) {
    briefly("a misspelled principal", async {
        let (tokens, rules, quotas) =
            tokio::try_join!(admin.tokens(None), admin.access_rules(None), admin.quotas())?;
        let others = rules.iter().map(|rule| rule.principal.as_str());
        let others: Vec<&str> = others.chain(quotas.iter().map(|(name, _)| name.as_str())).collect();
        warn_all(principals::unmatched(name, &tokens, &others));
        Ok(())
    })
    .await;
}

/// Warns if the principal of a new token is unlikely to match the intended ACLs.
pub(crate) async fn token_principal(admin: &Admin, name: &str) {
    briefly("a misspelled principal", async {
        warn_all(principals::without_acls(name, &admin.access_rules(None).await?));
        Ok(())
    })
    .await;
}

/// Warns if a new ACL is unlikely to match a request.
pub(super) async fn resource(admin: &Admin, rule: &AccessRule) {
    warn_all(resources::inapplicable(rule));
    briefly("a misspelled resource", async {
        let existing: Vec<String> = match rule.resource.class() {
            ResourceClass::Topic => admin.topics().await?.into_iter().map(|topic| topic.topic).collect(),
            ResourceClass::Group => admin.groups("").await?.into_iter().map(|group| group.group_id).collect(),
            ResourceClass::Subject => {
                admin.subjects(false).await?.into_iter().map(|subject| subject.subject).collect()
            }
            ResourceClass::Cluster | ResourceClass::TransactionalId => Vec::new(),
        };
        warn_all(resources::unmatched(&rule.resource, &existing));
        Ok(())
    })
    .await;
}

/// Warns if clients can avoid a restriction by omitting their credentials.
pub(crate) async fn anonymous_access(admin: &Admin) {
    briefly("nodes that do not require authentication", async {
        let checks = admin.health().await?.checks;
        let mut clauses = checks.iter().filter(|check| check.name == "access").flat_map(|check| check.detail.split("; "));
        if let Some(nodes) = clauses.find_map(|clause| clause.strip_prefix(ANONYMOUS_NODES)) {
            warn(&format!("clients without a token bypass ACLs and quotas, because auth.mode is not \"required\" on these nodes: {nodes}"));
        }
        Ok(())
    })
    .await;
}
