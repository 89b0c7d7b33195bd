//! Read access to dead-letter topics, which contain copies of the records of their sources.

use crate::routes::Routes;
use flotilla_types::access::Acl;
use flotilla_types::{Permission, Resource, ResourceClass, dead_letter};
use std::collections::BTreeSet;

/// The ACL that allows reading a topic, unless [`read_denied_by`] finds one. A prefix ACL counts only if the principal
/// may also read the sources.
pub(super) fn read_allowed_by<'a>(routes: &'a Routes, principal: &str, topic: &str) -> Option<&'a Acl> {
    let allowing =
        |name: &str| routes.acls_of(principal).allowing(Permission::Read, Resource::topic(name)).next();
    let first = allowing(topic)?;
    let is_restricted = |name: &str| unrestricted_read(routes, principal, name).is_none();
    if sources(routes, topic, is_restricted).into_iter().all(|source| allowing(source).is_some()) {
        return Some(first);
    }
    unrestricted_read(routes, principal, topic)
}

/// The ACL that denies reading a topic or one of its sources.
pub(super) fn read_denied_by<'a>(routes: &'a Routes, principal: &str, topic: &str) -> Option<&'a Acl> {
    let acls = routes.acls_of(principal);
    if !acls.has_denies() {
        return None;
    }
    let denying = |name: &str| acls.denying(Permission::Read, Resource::topic(name));
    denying(topic).or_else(|| all_sources(routes, topic).into_iter().find_map(denying))
}

/// The ACL that allows reading a topic without an ACL for its sources.
fn unrestricted_read<'a>(routes: &'a Routes, principal: &str, topic: &str) -> Option<&'a Acl> {
    let mut acls = routes.acls_of(principal).allowing(Permission::Read, Resource::topic(topic));
    acls.find(|acl| {
        acl.resource.class() == ResourceClass::Cluster || [topic, "*"].contains(&acl.resource.name())
    })
}

/// The principals, including `*`, that may read `copy` but not `source`.
pub(crate) fn additional_readers<'a>(routes: &'a Routes, copy: &str, source: &str) -> Vec<&'a str> {
    let reads = |principal: &str, topic: &str| {
        read_allowed_by(routes, principal, topic).is_some()
            && read_denied_by(routes, principal, topic).is_none()
    };
    routes.access.acls().principals().filter(|name| reads(name, copy) && !reads(name, source)).collect()
}

/// Whether a principal could still read `copy` if its labels named `source`.
pub(crate) fn bypasses_label(routes: &Routes, principal: &str, copy: &str, source: &str) -> bool {
    unrestricted_read(routes, principal, copy).is_some()
        && read_denied_by(routes, principal, source).is_none()
}

/// The direct and indirect sources of a topic.
pub(crate) fn all_sources<'a>(routes: &'a Routes, topic: &str) -> BTreeSet<&'a str> {
    sources(routes, topic, |_| true)
}

/// The labels also name indirect sources, except those of release 0.2. The search therefore continues in a source for which the
/// topic was created or named. Through any other source, a writer could restrict the topic's readers.
fn sources<'a>(routes: &'a Routes, topic: &str, is_searched: impl Fn(&str) -> bool) -> BTreeSet<&'a str> {
    let (mut found, mut seen, mut pending) = (BTreeSet::new(), BTreeSet::<&str>::new(), Vec::new());
    let mut next = routes.topics.get(topic);
    while let Some(route) = next {
        for source in dead_letter::sources(&route.labels) {
            found.insert(source);
            let is_named = route.name.as_str().strip_prefix(source).is_some_and(|rest| rest.starts_with('.'));
            if (is_named || dead_letter::primary_source(&route.labels) == Some(source))
                && seen.insert(source)
                && is_searched(source)
            {
                pending.extend(routes.topics.get(source));
            }
        }
        next = pending.pop();
    }
    found
}
