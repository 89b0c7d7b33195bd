//! Describes the access and the limits that remain after a revocation or a quota change.

use super::principals::EVERYONE;
use super::{Acl, KnownToken};
use flotilla_types::access::{AclOperation, AclOperations, Effect, Permissions};
use flotilla_types::quota::{QuotaEntity, QuotaEntry, QuotaLimits};
use flotilla_types::scram::Mechanism;
use flotilla_types::{NodeId, Operation, Permission, Resource, ResourceClass, TimestampMs, dead_letter};
use std::collections::BTreeMap;

/// Maximum number of ACLs, tokens or principals that are listed.
const LISTED_MAX: usize = 10;

/// The warnings for a revocation, given all ACLs before it. Revoking a native operation also revokes Kafka's similar ones.
pub fn after_revoke(before: &[Acl], revoked: &Acl) -> Vec<String> {
    let (mut warnings, class) = (Vec::new(), revoked.resource.class());
    let only = |operation: AclOperation| std::iter::once(operation).collect::<AclOperations>();
    for rule in before.iter().filter(|rule| rule.effect == revoked.effect) {
        let Acl { principal, resource, .. } = rule;
        let mut granted = rule.operations;
        if rule.key() == revoked.key() {
            let is_absent =
                |operation: &AclOperation| only(*operation).with_similar().within(granted).is_empty();
            let absent: AclOperations = revoked.operations.each().filter(is_absent).collect();
            if !absent.is_empty() && revoked.operations != AclOperations::NATIVE {
                warnings.insert(0, format!("{absent} was not revoked, because the ACL of {principal} for {resource} listed only {granted}"));
            }
            granted = granted.without(revoked.operations.with_similar());
        }
        let affected = match principal.as_str() {
            EVERYONE => &revoked.principal,
            name if name == revoked.principal || revoked.principal == EVERYONE => principal,
            _ => continue,
        };
        let kept = rule.with(granted);
        let overlap = if kept.covers_everything() || resource.covers(&revoked.resource.resource()) {
            &revoked.resource
        } else if revoked.resource.covers(&resource.resource()) {
            resource
        } else {
            continue;
        };
        let (permissions, state) = match rule.effect {
            Effect::Allow => (granted.granted(class), "may still"),
            Effect::Deny => (granted.denied(class), "is still denied"),
        };
        // `admin` and `kafka:all` remain only as a whole.
        let remains = |operation: &AclOperation| {
            let own = only(*operation).denied(class).within(Permissions::required_on(class));
            if operation.native() == Operation::Admin {
                own.without(permissions).is_empty()
            } else {
                !own.within(permissions).is_empty()
            }
        };
        let remaining: AclOperations = revoked.operations.each().filter(remains).collect();
        if remaining.is_empty() {
            continue;
        }
        let implied = if granted.has(Operation::Admin) {
            " (admin implies all operations)"
        } else if remaining.without(granted).has(Operation::Describe) && !granted.native().is_empty() {
            " (every operation implies describe)"
        } else {
            ""
        };
        warnings.push(format!("{affected} {state} {remaining} {overlap} through the ACL `{kept}`{implied}"));
    }
    truncated(warnings)
}

/// The warnings for the ACLs that name a dead-letter topic of a source whose `read` is revoked. `topics` has the labels of each.
pub fn dead_letter_access<'a>(
    before: &[Acl],
    revoked: &Acl,
    topics: impl IntoIterator<Item = (&'a str, &'a BTreeMap<String, String>)>,
) -> Vec<String> {
    let reads = |acl: &Acl| {
        acl.effect == Effect::Allow && acl.operations.granted(ResourceClass::Topic).has(Permission::Read)
    };
    let mut warnings = Vec::new();
    for (topic, labels) in topics.into_iter().filter(|_| reads(revoked)) {
        let is_revoked = |source: &&str| revoked.resource.covers(&Resource::topic(source));
        let Some(source) = dead_letter::sources(labels).find(is_revoked) else { continue };
        let names_topic = |acl: &&Acl| {
            acl.resource.resource().topic_name() == Some(topic)
                && (acl.principal == revoked.principal
                    || [&acl.principal, &revoked.principal].iter().any(|name| *name == EVERYONE))
        };
        warnings.extend(before.iter().filter(names_topic).filter(|acl| reads(acl)).map(|acl| {
            format!("the dead letters of topic {source} remain readable through the ACL `{acl}`")
        }));
    }
    truncated(warnings)
}

/// The warnings for the deny ACLs that override a part of a new grant.
pub fn after_grant(before: &[Acl], granted: &Acl) -> Vec<String> {
    let class = granted.resource.class();
    let overrides = |acl: &&Acl| {
        (acl.effect, granted.effect) == (Effect::Deny, Effect::Allow)
            && (acl.principal == granted.principal || acl.principal == EVERYONE)
            && (acl.covers_everything() || acl.resource.covers(&granted.resource.resource()))
            && !acl.operations.denied(class).within(granted.operations.denied(class)).is_empty()
    };
    truncated(
        before.iter().filter(overrides).map(|acl| format!("the ACL `{acl}` overrides this grant")).collect(),
    )
}

/// A credential that was revoked or deleted.
#[derive(Clone, Copy, Debug)]
pub enum Removed<'a> {
    /// The token with this id.
    Token(&'a str),
    /// The password for this mechanism, or for all.
    Password(Option<Mechanism>),
}

/// Everything that acts as a principal.
#[derive(Debug, Default)]
pub struct Credentials {
    /// All tokens.
    pub tokens: Vec<KnownToken>,
    /// The principal and the mechanism of each password.
    pub passwords: Vec<(String, Mechanism)>,
    /// The creator and the name of each schedule.
    pub schedules: Vec<(String, String)>,
}

/// The warnings for the removal of a credential, given the state before it.
pub fn after_removal(
    before: &Credentials,
    principal: &str,
    removed: Removed<'_>,
    now: TimestampMs,
) -> Vec<String> {
    let tokens = before
        .tokens
        .iter()
        .filter(|token| {
            token.principal == principal && !matches!(removed, Removed::Token(id) if id == token.token_id)
        })
        .filter(|token| [token.expire_time, token.revoke_time].into_iter().flatten().all(|end| end > now));
    let tokens: Vec<String> = tokens.map(|token| token.token_id.clone()).collect();
    let is_deleted = |mechanism: Mechanism| matches!(removed, Removed::Password(only) if only.is_none_or(|only| only == mechanism));
    let passwords =
        before.passwords.iter().filter(|(user, mechanism)| user == principal && !is_deleted(*mechanism));
    let passwords: Vec<String> = passwords.map(|(_, mechanism)| mechanism.name().to_owned()).collect();
    // While a token remains, as after a rotation, the schedules are meant to continue.
    let schedules = before.schedules.iter().filter(|(creator, _)| creator == principal && tokens.is_empty());
    let schedules: Vec<String> = schedules.map(|(_, name)| name.clone()).collect();
    let other = if matches!(removed, Removed::Token(_)) { "other " } else { "" };
    [
        (format!("{principal} can still authenticate with {other}tokens"), tokens),
        (format!("{principal} can still authenticate with a password"), passwords),
        (
            format!("schedules still produce as {principal} until you delete them or revoke its ACLs"),
            schedules,
        ),
    ]
    .into_iter()
    .filter(|(_, items)| !items.is_empty())
    .map(|(text, items)| format!("{text}: {}", truncated(items).join(", ")))
    .collect()
}

/// The warnings for setting or removing a quota, given all quotas before the change.
pub fn after_quota_change(before: &[QuotaEntry], entity: &QuotaEntity, new: QuotaLimits) -> Vec<String> {
    let find = |wanted: &QuotaEntity| before.iter().find(|(other, _)| other == wanted);
    let (default, is_removed) = (QuotaEntity::new(EVERYONE, ""), new == QuotaLimits::default());
    let mut warnings = Vec::new();
    for (index, name) in crate::quota::NAMES.into_iter().enumerate() {
        // The default quota inherits an unlimited rate, so it hides no quota of a client ID.
        let of_clients = before.iter().filter(|(other, _)| other.principal.is_empty() && *entity != default);
        let inherited = find(&default).into_iter().chain(of_clients);
        let inherited =
            inherited.filter(|(_, limits)| !entity.principal.is_empty() && limits.each()[index] > Some(0));
        let mut sources = find(entity).into_iter().chain(inherited);
        if let Some((owner, old @ 1..)) =
            sources.find_map(|(owner, limits)| Some((owner, limits.each()[index]?)))
            && new.each()[index] == Some(0)
        {
            warnings.push(format!("--{name} {old} from the quota of '{owner}' no longer limits {entity}, because it is now unlimited; set it to a rate or to `inherit`"));
        }
    }
    if *entity == default || (entity.principal.is_empty() && !is_removed) {
        let overrides = |(other, limits): &&QuotaEntry| {
            let is_set = |limit: Option<u64>| limit.is_some_and(|rate| rate > 0 || *other != default);
            let overlaps = limits
                .each()
                .into_iter()
                .zip(new.each())
                .any(|(own, new)| is_set(own) && (is_removed || new > Some(0)));
            overlaps && other != entity && other.client_id.is_empty()
        };
        let others: Vec<String> =
            before.iter().filter(overrides).map(|(other, _)| other.to_string()).collect();
        if !others.is_empty() {
            warnings.push(format!(
                "principals with their own limit are not affected: {}",
                truncated(others).join("; ")
            ));
        }
    } else if is_removed && entity.client_id.is_empty() && find(&default).is_some() {
        warnings.push(format!("{entity} is still limited by the quota of '*'"));
    }
    warnings
}

/// The warning for the nodes that do not require authentication, if there are any.
pub fn anonymous_access(nodes: &[NodeId]) -> Option<String> {
    let list = nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    (!nodes.is_empty()).then(|| {
        format!("clients without a token bypass ACLs and quotas, because a Kafka listener allows them or auth.mode is not \"required\" on these nodes: {list}")
    })
}

/// The warning for a node that has not applied a revocation.
pub fn unreachable(node: NodeId) -> String {
    format!("node {node} is unreachable and applies the old access rules until it reconnects")
}

fn truncated(mut items: Vec<String>) -> Vec<String> {
    if items.len() > LISTED_MAX {
        let omitted = items.len() - LISTED_MAX;
        items.truncate(LISTED_MAX);
        items.push(format!("and {omitted} more"));
    }
    items
}
