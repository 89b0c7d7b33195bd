//! Turns a sequence of routing tables into the changes that one client may see and has requested.

use super::Core;
use crate::context::Context;
use crate::routes::{Routes, TopicRoute};
use flotilla_types::{NodeId, Permission, Resource, TopicName};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The metadata that a client lacks.
#[derive(Clone, Debug)]
pub struct MetadataUpdate {
    /// For the nodes and the version. Its topics are not filtered.
    pub routes: Arc<Routes>,
    /// The topics that are new to the client or have changed.
    pub topics: Vec<Arc<TopicRoute>>,
    /// The topics that are deleted or no longer visible, in their last form. A recreated topic is in both lists.
    pub deleted: Vec<Arc<TopicRoute>>,
}

pub(crate) struct MetadataWatch {
    context: Context,
    /// `None` for all topics.
    selection: Option<BTreeSet<TopicName>>,
    last: Option<Arc<Routes>>,
    /// The topics that the client knows. `None` if it sees all, so that its watch needs no memory per topic.
    known: Option<BTreeSet<TopicName>>,
}

impl MetadataWatch {
    pub fn new(core: &Core, context: &Context, selection: Option<BTreeSet<TopicName>>) -> Self {
        let known = (!core.sees_all(context)).then(BTreeSet::new);
        Self { context: context.clone(), selection, last: None, known }
    }

    /// The first update is complete. A later one is `None` if nothing has changed for this client.
    pub fn advance(&mut self, core: &Core, routes: &Arc<Routes>) -> Option<MetadataUpdate> {
        let last = self.last.replace(Arc::clone(routes));
        let is_first = last.is_none();
        let before = last.unwrap_or_default();
        // Leaders are named with their addresses, so all topics are sent again.
        let has_moved =
            !Arc::ptr_eq(&before.nodes, &routes.nodes) && !addresses(&before).eq(addresses(routes));
        let has_new_acls = self.known.is_some() && !Arc::ptr_eq(&before.access, &routes.access);
        let names: BTreeSet<&TopicName> = match (&self.selection, is_first || has_moved || has_new_acls) {
            (Some(selected), true) => selected.iter().collect(),
            (None, true) => routes.topics.keys().chain(before.topics.keys()).collect(),
            (selection, false) => {
                let mut changed = routes.topics.changed_since(&before.topics);
                changed.retain(|name| selection.as_ref().is_none_or(|selected| selected.contains(*name)));
                changed
            }
        };
        let mut update =
            MetadataUpdate { routes: Arc::clone(routes), topics: Vec::new(), deleted: Vec::new() };
        for name in names {
            let old = before
                .topics
                .get(name)
                .filter(|_| self.known.as_ref().is_none_or(|known| known.contains(name)));
            let is_visible =
                || core.may(&self.context, Permission::Describe, &Resource::topic(name.as_str()));
            let new = routes.topics.get(name).filter(|_| is_visible());
            update.deleted.extend(old.filter(|old| new.is_none_or(|new| new.id != old.id)).cloned());
            let is_known = |new| !has_moved && old.is_some_and(|old| Arc::ptr_eq(old, new));
            update.topics.extend(new.filter(|new| !is_known(new)).cloned());
            match (&mut self.known, new) {
                (Some(known), Some(_)) => known.extend([name.clone()]),
                (Some(known), None) => drop(known.take(name)),
                (None, _) => {}
            }
        }
        let is_same_cluster = (before.cluster, before.controller) == (routes.cluster, routes.controller)
            && before.nodes == routes.nodes;
        let is_empty = update.topics.is_empty() && update.deleted.is_empty();
        (is_first || !is_same_cluster || !is_empty).then_some(update)
    }
}

fn addresses(routes: &Routes) -> impl Iterator<Item = (NodeId, &str)> {
    routes.nodes.iter().map(|(id, node)| (*id, node.client.as_str()))
}
