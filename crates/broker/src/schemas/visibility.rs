//! Which schemas a caller may read. Producers and consumers of a topic need no ACL for its schemas.
//!
//! To keep this from exposing other subjects, referencing a version or assigning a subject to a topic requires read access to
//! that subject.

use super::cache::with_indirect;
use crate::access::Denied;
use crate::context::Context;
use crate::core::Core;
use crate::routes::Routes;
use flotilla_types::topic::SubjectPatterns;
use flotilla_types::{Permission, Resource, SchemaVersion, SubjectName, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

type Topics<'a> = BTreeMap<&'a str, Vec<&'a TopicName>>;

/// Maps each subject to the permissions that imply read access to it.
pub(crate) struct Readers<'a> {
    routes: &'a Routes,
    /// The topics that accept a subject, by its name.
    by_name: Topics<'a>,
    /// The topics that accept all subjects with a prefix.
    by_prefix: Topics<'a>,
}

impl<'a> Readers<'a> {
    pub fn new(routes: &'a Routes) -> Self {
        let (mut by_name, mut by_prefix) = (Topics::new(), Topics::new());
        for (name, topic) in routes.topics.iter() {
            if let Some(subject) = &topic.config.schema_subject {
                by_name.entry(subject.as_str()).or_default().push(name);
            }
            for item in topic.config.schema_extra_subjects.iter().flat_map(SubjectPatterns::items) {
                let topics = if item.is_prefix { &mut by_prefix } else { &mut by_name };
                topics.entry(item.stem).or_default().push(name);
            }
        }
        Self { routes, by_name, by_prefix }
    }

    /// `read` or `write` on the subject, on a topic that accepts it, or on the topic that it is named after.
    pub fn grants<'s>(&self, subject: &'s SubjectName) -> Vec<(Permission, Resource<'s>)>
    where
        'a: 's,
    {
        let name = subject.as_str();
        let named_after = name.strip_suffix("-value").or_else(|| name.strip_suffix("-key"));
        let mut resources = vec![Resource::subject(name)];
        resources
            .extend(named_after.filter(|topic| self.routes.topics.contains_key(*topic)).map(Resource::topic));
        for topic in self.accepting(subject) {
            resources.push(Resource::topic(topic.as_str()));
        }
        resources
            .into_iter()
            .flat_map(|resource| [(Permission::Read, resource), (Permission::Write, resource)])
            .collect()
    }

    fn accepting(&self, subject: &SubjectName) -> BTreeSet<&'a TopicName> {
        let name = subject.as_str();
        let by_prefix = (0..=name.len()).filter_map(|end| self.by_prefix.get(&name[..end]));
        self.by_name.get(name).into_iter().chain(by_prefix).flatten().copied().collect()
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
        !self.is_denied(Permission::Read, subject)
            && self
                .readers
                .grants(subject)
                .iter()
                .any(|(permission, resource)| self.core.may(self.context, *permission, resource))
    }

    pub fn may_describe(&self, subject: &SubjectName) -> bool {
        self.core.may(self.context, Permission::Describe, &Resource::subject(subject.as_str()))
            || (self.may_read(subject) && !self.is_denied(Permission::Describe, subject))
    }

    pub fn may_read_version(&self, subject: &SubjectName, version: SchemaVersion) -> bool {
        self.may_read(subject)
            || (!self.is_denied(Permission::Read, subject)
                && self
                    .referenced
                    .get_or_init(|| self.find_referenced())
                    .contains(&(subject.clone(), version)))
    }

    /// Requires read access to one version, or to the whole subject.
    pub fn permit_read(&self, subject: &SubjectName, version: Option<SchemaVersion>) -> Result<(), Denied> {
        if version.map_or_else(|| self.may_read(subject), |version| self.may_read_version(subject, version)) {
            return Ok(());
        }
        self.core.permit(self.context, [(Permission::Read, Resource::subject(subject.as_str()))])
    }

    /// The topics that require the subject and that the caller may describe.
    pub fn topics(&self, subject: &SubjectName) -> Vec<TopicName> {
        let is_visible = |topic: &&TopicName| {
            self.core.may(self.context, Permission::Describe, &Resource::topic(topic.as_str()))
        };
        let requires = |topic: &&TopicName| {
            let route = self.readers.routes.topics.get(topic.as_str());
            route.is_some_and(|route| route.config.schema_subject.as_ref() == Some(subject))
        };
        self.readers.accepting(subject).into_iter().filter(requires).filter(is_visible).cloned().collect()
    }

    fn is_denied(&self, permission: Permission, subject: &SubjectName) -> bool {
        self.core.is_denied(self.context, permission, &Resource::subject(subject.as_str()))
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
