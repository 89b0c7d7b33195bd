//! Detects ACLs whose operations or resource are unlikely to match a request.

use super::Acl;
use super::principals::is_typo;
use flotilla_types::Operation::{Create, Delete, Read, Write};
use flotilla_types::ResourceClass::{Cluster, Group, Subject, TransactionalId};
use flotilla_types::ResourcePattern;
use flotilla_types::access::{AclOperation, AclOperations};

/// One warning per operation that no request requires on this kind of resource.
pub fn inapplicable(rule: &Acl) -> Vec<String> {
    let warning = |operation: AclOperation| {
        if !AclOperations::NATIVE.has(operation) {
            return (!operation.applies_to(rule.resource.class()))
                .then(|| format!("{operation} does not apply to {}", rule.resource));
        }
        let advice = match (rule.resource.class(), operation.native()) {
            (Cluster, Read | Write | Create | Delete) => format!("did you mean {operation} 'topic:*'?"),
            (Group, Write | Create) => {
                "joining a group and committing offsets require read, and configuring it requires alter"
                    .to_owned()
            }
            (Subject, Create) => "registering a schema requires write".to_owned(),
            (TransactionalId, Read | Create | Delete) => {
                "running transactions requires write, and aborting them requires alter".to_owned()
            }
            _ => return None,
        };
        Some(format!("{operation} does not apply to {} and only implies describe; {advice}", rule.resource))
    };
    rule.operations.each().filter_map(warning).collect()
}

/// ACLs often precede their resources, so a pattern without a match has a warning only if a similar one is likely.
pub fn unmatched(pattern: &ResourcePattern, existing: &[String]) -> Option<String> {
    let name = pattern.name();
    let has_prefix = |prefix: &str| existing.iter().any(|other| other.starts_with(prefix));
    let likely = match name.strip_suffix('*') {
        Some(prefix) if has_prefix(prefix) => return None,
        Some(prefix) => {
            // `.*` is not a regular expression.
            let stem = prefix.strip_suffix('.').filter(|stem| stem.is_empty() || has_prefix(stem));
            let mut starts = existing.iter().filter_map(|other| other.get(..prefix.len()));
            format!("{}*", stem.or_else(|| starts.find(|start| is_typo(start, prefix)))?)
        }
        None if existing.iter().any(|other| other == name) => return None,
        None if name.ends_with(['.', '-', '_']) => format!("{name}*"),
        None => existing.iter().find(|other| is_typo(other, name))?.clone(),
    };
    let kind = pattern.class().name();
    Some(format!("'{pattern}' matches no known {kind}; did you mean '{kind}:{likely}'?"))
}
