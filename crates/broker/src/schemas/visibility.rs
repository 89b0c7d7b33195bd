//! Which schemas a caller may read. Producers and consumers of a topic need no ACL for its schemas.

use super::cache::with_indirect;
use crate::access::Denied;
use crate::context::Context;
use crate::core::Core;
use crate::routes::Routes;
use flotilla_types::{Operation, Resource, SchemaVersion, SubjectName, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

/// Maps each subject to the permissions that imply read access to it.
pub(crate) struct Readers<'a> {
    routes: &'a Routes,
    topics: BTreeMap<SubjectName, Vec<&'a TopicName>>,
}

impl<'a> Readers<'a> {
    pub fn new(routes: &'a Routes) -> Self {
        let mut topics: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (name, topic) in &routes.topics {
            if let Some(subject) = &topic.config.schema_subject {
                topics.entry(subject.clone()).or_default().push(name);
            }
        }
        Self { routes, topics }
    }

    /// `read` or `write` on the subject, on a topic that requires it, or on the topic that it is named after.
    pub fn grants<'s>(&self, subject: &'s SubjectName) -> Vec<(Operation, Resource<'s>)>
    where
        'a: 's,
    {
        let name = subject.as_str();
        let named_after = name.strip_suffix("-value").or_else(|| name.strip_suffix("-key"));
        let mut resources = vec![Resource::subject(name)];
        resources
            .extend(named_after.filter(|topic| self.routes.topics.contains_key(*topic)).map(Resource::topic));
        for &topic in self.requiring(subject) {
            resources.push(Resource::topic(topic.as_str()));
        }
        resources
            .into_iter()
            .flat_map(|resource| [(Operation::Read, resource), (Operation::Write, resource)])
            .collect()
    }

    fn requiring(&self, subject: &SubjectName) -> &[&'a TopicName] {
        self.topics.get(subject).map(Vec::as_slice).unwrap_or_default()
    }
}

/// The access of one caller.
pub(crate) struct Visibility<'a> {
    core: &'a Core,
    context: &'a Context,
    readers: Readers<'a>,
    /// The versions that readable subjects reference, directly or indirectly.
    referenced: OnceLock<BTreeSet<(SubjectName, SchemaVersion)>>,
}

impl<'a> Visibility<'a> {
    pub fn new(core: &'a Core, context: &'a Context, routes: &'a Routes) -> Self {
        Self { core, context, readers: Readers::new(routes), referenced: OnceLock::new() }
    }

    pub fn may_read(&self, subject: &SubjectName) -> bool {
        self.readers
            .grants(subject)
            .iter()
            .any(|(operation, resource)| self.core.may(self.context, *operation, resource))
    }

    pub fn may_describe(&self, subject: &SubjectName) -> bool {
        self.core.may(self.context, Operation::Describe, &Resource::subject(subject.as_str()))
            || self.may_read(subject)
    }

    pub fn may_read_version(&self, subject: &SubjectName, version: SchemaVersion) -> bool {
        self.may_read(subject)
            || self.referenced.get_or_init(|| self.find_referenced()).contains(&(subject.clone(), version))
    }

    /// Requires read access to one version, or to the whole subject.
    pub fn permit_read(&self, subject: &SubjectName, version: Option<SchemaVersion>) -> Result<(), Denied> {
        if version.map_or_else(|| self.may_read(subject), |version| self.may_read_version(subject, version)) {
            return Ok(());
        }
        self.core.permit(self.context, [(Operation::Read, Resource::subject(subject.as_str()))])
    }

    /// The topics that require the subject and that the caller may describe.
    pub fn topics(&self, subject: &SubjectName) -> Vec<TopicName> {
        let is_visible = |topic: &&TopicName| {
            self.core.may(self.context, Operation::Describe, &Resource::topic(topic.as_str()))
        };
        self.readers.requiring(subject).iter().copied().filter(is_visible).cloned().collect()
    }

    fn find_referenced(&self) -> BTreeSet<(SubjectName, SchemaVersion)> {
        let schemas = &self.readers.routes.schemas;
        let readable = schemas.subjects().iter().filter(|(name, _)| self.may_read(name));
        let direct = readable
            .flat_map(|(_, subject)| subject.versions.values())
            .filter_map(|version| schemas.definitions().get(&version.id))
            .flat_map(|definition| &definition.references);
        with_indirect(schemas, direct.collect())
            .into_iter()
            .map(|to| (to.subject.clone(), to.version))
            .collect()
    }
}
