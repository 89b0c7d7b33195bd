//! Describes the access and the limits that remain after a revocation or a quota change.

use super::principals::EVERYONE;
use super::{Acl, KnownToken};
use flotilla_types::{NodeId, Operation, Operations, Quota, ResourceClass, TimestampMs};

/// Maximum number of ACLs, tokens or principals that are listed.
const LISTED_MAX: usize = 10;

/// The warnings for a revocation, given all ACLs before it.
pub fn after_revoke(before: &[Acl], revoked: &Acl) -> Vec<String> {
    let mut warnings = Vec::new();
    for rule in before {
        let Acl { principal, resource, .. } = rule;
        let mut granted = rule.operations;
        if *principal == revoked.principal && *resource == revoked.resource {
            let absent = revoked.operations.without(granted);
            if !absent.is_empty() && revoked.operations.each().count() < Operation::ALL.len() {
                warnings.insert(0, format!("{absent} was not revoked, because the ACL of {principal} for {resource} listed only {granted}"));
            }
            granted = granted.without(revoked.operations);
        }
        let affected = match principal.as_str() {
            EVERYONE => &revoked.principal,
            name if name == revoked.principal || revoked.principal == EVERYONE => principal,
            _ => continue,
        };
        let is_superuser = resource.class() == ResourceClass::Cluster && granted.has(Operation::Admin);
        let overlap = if is_superuser || resource.covers(&revoked.resource.resource()) {
            &revoked.resource
        } else if revoked.resource.covers(&resource.resource()) {
            resource
        } else {
            continue;
        };
        let allowed: Operations =
            revoked.operations.each().filter(|operation| granted.allow(*operation)).collect();
        if allowed.is_empty() {
            continue;
        }
        let implied = if granted.has(Operation::Admin) {
            " (admin implies all operations)"
        } else if allowed.without(granted).is_empty() {
            ""
        } else {
            " (every operation implies describe)"
        };
        warnings.push(format!("{affected} may still {allowed} {overlap} through the ACL `{principal} {granted} {resource}`{implied}"));
    }
    truncated(warnings)
}

/// The warning for a revoked token whose principal has other valid tokens.
pub fn other_tokens(tokens: &[KnownToken], revoked: &KnownToken, now: TimestampMs) -> Option<String> {
    let ids: Vec<String> = tokens
        .iter()
        .filter(|token| token.principal == revoked.principal && token.token_id != revoked.token_id)
        .filter(|token| [token.expire_time, token.revoke_time].into_iter().flatten().all(|end| end > now))
        .map(|token| token.token_id.clone())
        .collect();
    (!ids.is_empty()).then(|| {
        format!(
            "{} can still authenticate with other tokens: {}",
            revoked.principal,
            truncated(ids).join(", ")
        )
    })
}

/// The warnings for setting a quota, or for removing it if `new` is `None`, given all quotas before the change.
pub fn after_quota_change(before: &[(String, Quota)], principal: &str, new: Option<Quota>) -> Vec<String> {
    let find = |wanted: &str| before.iter().find(|(name, _)| name == wanted);
    let mut warnings = Vec::new();
    if let Some((new, (owner, old))) = new.zip(find(principal).or_else(|| find(EVERYONE))) {
        for (flag, old, new) in [
            ("--produce", old.produce_bytes, new.produce_bytes),
            ("--fetch", old.fetch_bytes, new.fetch_bytes),
            ("--requests", old.requests, new.requests),
        ] {
            if old > 0 && new == 0 {
                warnings.push(format!("{flag} {old} from the quota of '{owner}' no longer limits {principal}, because omitted limits are unlimited"));
            }
        }
    }
    if principal == EVERYONE {
        let others: Vec<String> =
            before.iter().map(|(name, _)| name.clone()).filter(|name| name != EVERYONE).collect();
        if !others.is_empty() {
            warnings.push(format!(
                "principals with their own quota are not affected: {}",
                truncated(others).join("; ")
            ));
        }
    } else if new.is_none() && find(EVERYONE).is_some() {
        warnings.push(format!("{principal} is still limited by the quota of '*'"));
    }
    warnings
}

/// The warning for the nodes that do not require authentication, if there are any.
pub fn anonymous_access(nodes: &[NodeId]) -> Option<String> {
    let list = nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    (!nodes.is_empty()).then(|| {
        format!("clients without a token bypass ACLs and quotas, because auth.mode is not \"required\" on these nodes: {list}")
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
