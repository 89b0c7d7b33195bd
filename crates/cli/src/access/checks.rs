//! Queries the cluster for the warnings of `access`, `token` and `quota`, and prints them.

use crate::exit::Failed;
use crate::warnings::{briefly, warn, warn_all};
use flotilla_client::Admin;
use flotilla_client::admin::TokenInfo;
use flotilla_input::access::{KnownToken, principals, remaining, resources};
use flotilla_types::access::{Acl, Effect};
use flotilla_types::{ResourceClass, ResourcePattern, dead_letter};
use std::collections::BTreeSet;

/// Each name is compared with all known ones, so only this many of an import are checked for typos.
const CHECKED_MAX: usize = 50;

pub(crate) fn reject_token(principal: &str) -> Result<(), Failed> {
    principals::reject_token(principal).map_err(Failed::Usage)
}

/// The ACLs for the warnings about a change.
pub(super) async fn acls_before_change(admin: &Admin) -> Vec<Acl> {
    before_change("remaining ACLs", async { admin.acls(None).await.map(|list| list.acls) }).await
}

/// The state for the warnings about the removal of a token or a password.
pub(crate) async fn credentials_before_change(admin: &Admin) -> remaining::Credentials {
    let (tokens, passwords, schedules) = tokio::join!(
        before_change("other tokens of the principal", admin.tokens(None)),
        before_change("passwords of the principal", admin.passwords(None)),
        before_change("schedules of the principal", admin.list_schedules(None)),
    );
    remaining::Credentials {
        tokens: tokens.iter().map(known).collect(),
        passwords: passwords.into_iter().map(|password| (password.principal, password.mechanism)).collect(),
        schedules: schedules.into_iter().map(|schedule| (schedule.creator, schedule.spec.name)).collect(),
    }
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
    all_principals(admin, BTreeSet::from([name])).await;
}

async fn all_principals(admin: &Admin, names: BTreeSet<&str>) {
    briefly("a misspelled principal", async {
        let (tokens, rules, quotas, passwords) = tokio::try_join!(
            admin.tokens(None),
            admin.access_rules(None),
            admin.quotas(),
            admin.passwords(None)
        )?;
        let others = rules.iter().map(|rule| rule.principal.as_str());
        let others: BTreeSet<&str> = others.chain(quotas.iter().map(|(name, _)| name.as_str())).collect();
        let others: Vec<&str> = others.into_iter().collect();
        let tokens: Vec<KnownToken> = tokens.iter().map(known).collect();
        let users: Vec<&str> = passwords.iter().map(|password| password.principal.as_str()).collect();
        warn_all(
            names
                .iter()
                .take(CHECKED_MAX)
                .filter_map(|name| principals::unmatched(name, &tokens, &users, &others)),
        );
        Ok(())
    })
    .await;
}

/// Warns if the principal of a new token or password is unlikely to match the intended ACLs.
pub(crate) async fn token_principal(admin: &Admin, name: &str) {
    briefly("a misspelled principal", async {
        let acls = admin.acls(None).await?.acls;
        warn_all(principals::without_acls(name, &acls));
        Ok(())
    })
    .await;
}

/// Warns if new ACLs are unlikely to have the intended effect.
pub(super) async fn added(admin: &Admin, acls: &[Acl]) {
    all_principals(admin, acls.iter().map(|acl| acl.principal.as_str()).collect()).await;
    warn_all(acls.iter().flat_map(resources::inapplicable));
    for class in
        [ResourceClass::Topic, ResourceClass::Group, ResourceClass::Subject, ResourceClass::TransactionalId]
    {
        let patterns = acls.iter().map(|acl| &acl.resource).filter(|pattern| pattern.class() == class);
        let patterns: BTreeSet<&ResourcePattern> = patterns.collect();
        if !patterns.is_empty() {
            unmatched_resources(admin, class, patterns).await;
        }
    }
    if acls.iter().any(|acl| acl.effect == Effect::Deny) {
        anonymous_access(admin).await;
    }
}

async fn unmatched_resources(admin: &Admin, class: ResourceClass, patterns: BTreeSet<&ResourcePattern>) {
    briefly("a misspelled resource", async {
        let existing: Vec<String> = match class {
            ResourceClass::Topic => admin.topics().await?.into_iter().map(|topic| topic.topic).collect(),
            ResourceClass::Group => admin.groups("").await?.into_iter().map(|group| group.group_id).collect(),
            ResourceClass::Subject => {
                admin.subjects(false).await?.into_iter().map(|subject| subject.subject).collect()
            }
            ResourceClass::Cluster | ResourceClass::TransactionalId => Vec::new(),
        };
        warn_all(
            patterns.iter().take(CHECKED_MAX).filter_map(|pattern| resources::unmatched(pattern, &existing)),
        );
        Ok(())
    })
    .await;
}

/// Warns if the dead letters of a topic remain readable after a revocation.
pub(super) async fn dead_letter_access(admin: &Admin, before: &[Acl], revoked: &Acl) {
    if revoked.resource.class() != ResourceClass::Topic {
        return;
    }
    briefly("access to dead letters", async {
        let topics = admin.topics().await?;
        let labels = topics.iter().map(|topic| (topic.topic.as_str(), &topic.labels));
        warn_all(remaining::dead_letter_access(before, revoked, labels));
        Ok(())
    })
    .await;
}

/// Names the other topics on whose ACLs reading a topic can depend.
pub(super) async fn dead_letter_sources(admin: &Admin, resource: &ResourcePattern) {
    let Some(name) = resource.resource().topic_name() else { return };
    briefly("the sources of dead letters", async {
        let labels = admin.describe_topic(name).await?.topic.labels;
        let sources: Vec<&str> = dead_letter::sources(&labels).collect();
        if !sources.is_empty() {
            warn(&format!(
                "without an ACL for its exact name, reading {name} also requires read on {}",
                sources.join(", ")
            ));
        }
        Ok(())
    })
    .await;
}

/// Warns if clients can avoid a restriction by omitting their credentials.
pub(crate) async fn anonymous_access(admin: &Admin) {
    briefly("nodes that do not require authentication", async {
        warn_all(remaining::anonymous_access(&admin.anonymous_nodes().await?));
        Ok(())
    })
    .await;
}

fn known(token: &TokenInfo) -> KnownToken {
    let TokenInfo { token_id, principal, expire_time, revoke_time, .. } = token.clone();
    KnownToken { token_id, principal, expire_time, revoke_time }
}
