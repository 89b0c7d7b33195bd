//! The keys `workers` and `senders`, which stand for ACLs. The cluster stores only those, so an export has neither key.

use super::queues::Queue;
use super::reader::{Principals, Result, invalid};
use super::topics::Topic;
use flotilla_export::yaml::document::Line;
use flotilla_types::access::{AclOperation, AclOperations, Operation};
use flotilla_types::{ResourceClass, ResourcePattern};
use std::collections::{BTreeMap, BTreeSet};

/// What the `workers` and `senders` of a file must be allowed.
#[derive(Default)]
pub(super) struct Grants {
    /// By principal and resource, each with the first line that requires it.
    pub allowed: BTreeMap<(String, ResourcePattern), (Line, AclOperations)>,
    /// The resources of those keys, even if their lists are empty.
    pub resources: BTreeSet<ResourcePattern>,
}

impl Grants {
    /// `topics_of` returns the topics that the file gives a queue.
    pub(super) fn expand(
        topics: &[Topic],
        queues: &[Queue],
        topics_of: impl Fn(&Queue) -> BTreeSet<String>,
    ) -> Result<Self> {
        let mut grants = Self::default();
        for topic in topics {
            grants.allow(topic.senders.as_ref(), Operation::Write, ResourceClass::Topic, &topic.name)?;
        }
        for queue @ Queue { name, workers, senders, .. } in queues {
            let (workers, senders, read) = (workers.as_ref(), senders.as_ref(), topics_of(queue));
            // A dead letter has a copy of its record only if all its readers may read the source.
            let is_source =
                |other: &&Queue| other.dead_letter_topic().is_some_and(|name| read.contains(name));
            let sources: Vec<String> = queues.iter().filter(is_source).flat_map(&topics_of).collect();
            grants.allow(workers, Operation::Read, ResourceClass::Group, name)?;
            for topic in read.iter().chain(&sources) {
                grants.allow(workers, Operation::Read, ResourceClass::Topic, topic)?;
            }
            let Some(Principals { at, .. }) = senders else { continue };
            let topic = read.get(name).or(read.first().filter(|_| read.len() == 1)).ok_or_else(|| {
                invalid(*at, format!("queue {name} has several topics; list the senders under one of them"))
            })?;
            grants.allow(senders, Operation::Write, ResourceClass::Topic, topic)?;
            grants.allow(senders, Operation::Describe, ResourceClass::Group, name)?;
        }
        Ok(grants)
    }

    /// `None` if nothing is granted.
    pub(super) fn first_line(&self) -> Option<Line> {
        self.allowed.values().map(|(at, _)| *at).min_by_key(|at| at.0)
    }

    fn allow(
        &mut self,
        principals: Option<&Principals>,
        operation: Operation,
        class: ResourceClass,
        name: &str,
    ) -> Result<()> {
        let Some(Principals { at, names }) = principals else { return Ok(()) };
        let resource = ResourcePattern::of(class, name).map_err(|why| invalid(*at, why))?;
        if resource.resource().is_prefix() {
            return Err(invalid(
                *at,
                format!("an ACL for {resource} would apply to all names with that prefix"),
            ));
        }
        let operation: AclOperations = [AclOperation::from(operation)].into_iter().collect();
        for principal in names {
            let key = (principal.clone(), resource.clone());
            let (_, operations) = self.allowed.entry(key).or_insert((*at, operation));
            *operations = operations.and(operation);
        }
        self.resources.insert(resource);
        Ok(())
    }
}
