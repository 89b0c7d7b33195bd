//! Keeps a part of each shared table free of its largest application.
//!
//! An application may fill the capacity that the others leave, except for `broker.reserve_percent` of it. Entries belong to an
//! application by their names, and to a principal by its ACLs. Leaders check this before they propose a new entry, so it needs
//! no stored state. The state machines enforce the limits themselves.

use super::Core;
use flotilla_machine::controller::{self, Access, Controller};
use flotilla_machine::groups::{self, Groups, classic};
use flotilla_machine::queue;
use flotilla_types::{Action, Failure, Reason, Resource, ResourceClass, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The `Subscribe` streams of one node.
pub(crate) const SUBSCRIPTIONS_MAX: usize = 4096;
/// A first word of this many hexadecimal digits is generated, like the start of a UUID.
const GENERATED_DIGITS: usize = 8;

/// Identifies the application of a name by the part before its first word with a digit: `job-` for `job-f81d4fae`.
pub(crate) fn application(name: &str) -> &str {
    let Some(digit) = name.find(|c: char| c.is_ascii_digit()) else { return name };
    let words = name[..digit].trim_end_matches(char::is_alphabetic);
    let is_generated = name.bytes().take_while(u8::is_ascii_hexdigit).count() >= GENERATED_DIGITS;
    if words.is_empty() && !is_generated { &name[..digit] } else { words }
}

/// The size of the reserves, and the ACLs that assign names to principals.
pub(crate) struct Reserve {
    percent: u32,
    access: Arc<Access>,
}

impl Core {
    pub(crate) fn reserve(&self) -> Reserve {
        Reserve { percent: self.config.reserve_percent, access: Arc::clone(&self.routes.load().access) }
    }
}

/// A limit that applications share.
pub(crate) struct Table<'a> {
    /// As in the health check `limits`.
    name: &'static str,
    /// The class of the ACLs that apply to the names of entries.
    class: Option<ResourceClass>,
    used: usize,
    max: usize,
    /// The name and size of each entry. They are read only near the limit.
    entries: Box<dyn Iterator<Item = (&'a str, usize)> + 'a>,
}

impl<'a> Table<'a> {
    /// A table whose entries are named after groups.
    pub fn new(
        name: &'static str,
        used: usize,
        max: usize,
        entries: impl Iterator<Item = (&'a str, usize)> + 'a,
    ) -> Self {
        Self { name, class: Some(ResourceClass::Group), used, max, entries: Box::new(entries) }
    }

    pub fn with_class(self, class: Option<ResourceClass>) -> Self {
        Self { class, ..self }
    }

    /// Refuses a new entry if its application or its principal would use the reserve. The caller reports a table that is full.
    pub fn admit(self, entry: &str, reserve: &Reserve) -> Result<(), Failure> {
        let Self { name, class, used, max, entries } = self;
        let percent = u128::from(reserve.percent);
        let exceeds =
            |held: usize, whole: u128| held as u128 * percent >= (max - used) as u128 * (whole - percent);
        if used >= max || !exceeds(used, 100) {
            return Ok(());
        }
        let entries: Vec<(&str, usize)> = entries.collect();
        let size_of = |is_selected: &dyn Fn(&str) -> bool| -> usize {
            entries.iter().filter(|(other, _)| is_selected(other)).map(|(_, size)| size).sum()
        };
        let refusal = |holder: &str, held: usize, others: &str| {
            let message = format!(
                "{name} is at {used} of {max}, of which {holder} use {}, and the rest is reserved for other {others}; \
                 reuse or delete these entries, or lower broker.reserve_percent",
                held.min(used)
            );
            Err(Failure::new(Reason::QuotaExceeded, message).action(Action::Fail))
        };
        let own = application(entry);
        let held = size_of(&|other| application(other) == own);
        if exceeds(held, 100) {
            return refusal(&format!("the names `{own}*`"), held, "applications");
        }
        // A principal can use half of the reserve, so that one of its applications does not lock out its others.
        let Some(class) = class.filter(|_| exceeds(used, 200)) else { return Ok(()) };
        let owners = reserve.access.acls().owners(Resource::named(class, entry));
        let sizes = owners
            .iter()
            .map(|(_, namespace)| size_of(&|other| namespace.contains(Resource::named(class, other))));
        // The request may come from any of them. The message names none, because only administrators may see ACLs.
        match sizes.min() {
            Some(held) if exceeds(held, 200) => {
                refusal("the names in this principal's ACLs", held, "principals")
            }
            _ => Ok(()),
        }
    }

    /// The largest application and its usage.
    pub fn largest(self) -> Option<(String, usize)> {
        let mut sizes = BTreeMap::<&str, usize>::new();
        for (name, size) in self.entries {
            *sizes.entry(application(name)).or_default() += size;
        }
        let (name, size) = sizes.into_iter().max_by_key(|(_, size)| *size)?;
        Some((name.to_owned(), size.min(self.used)))
    }

    pub const fn used(&self) -> usize {
        self.used
    }

    pub fn groups(all: &'a Groups) -> Self {
        Self::new("groups", all.len(), groups::GROUPS_MAX, all.iter().map(|(id, _)| (id.as_str(), 1)))
    }

    pub fn member_bytes(all: &'a Groups) -> Self {
        let sizes =
            move || all.iter().filter_map(|(id, group)| Some((id.as_str(), group.classic()?.bytes())));
        Self::new(
            "member_bytes",
            sizes().map(|(_, size)| size).sum(),
            classic::COORDINATOR_MAX_BYTES,
            sizes(),
        )
    }

    pub fn queue_groups(state: &'a Controller) -> Self {
        let all = state.queue_groups().all();
        Self::new(
            "queue_groups",
            all.len(),
            controller::QUEUE_GROUPS_MAX,
            all.keys().map(|id| (id.as_str(), 1)),
        )
    }

    pub fn queue_groups_of(state: &'a Controller, topic: TopicId) -> Self {
        let all = move || state.queue_groups().of_topic(topic);
        Self::new("queue_groups", all().count(), queue::GROUPS_MAX, all().map(|(id, _)| (id.as_str(), 1)))
    }

    pub fn group_configs(state: &'a Controller) -> Self {
        let all = state.group_configs();
        Self::new(
            "group_configs",
            all.len(),
            controller::CONFIGURED_GROUPS_MAX,
            all.keys().map(|id| (id.as_str(), 1)),
        )
    }

    pub fn schedules(state: &'a Controller) -> Self {
        let all = state.schedules();
        Self::new(
            "schedules",
            all.len(),
            controller::SCHEDULES_MAX,
            all.keys().map(|name| (name.as_str(), 1)),
        )
        .with_class(None)
    }

    pub fn schema_bytes(state: &'a Controller) -> Self {
        let sizes = state.schemas().subject_sizes().map(|(name, size)| (name.as_str(), size));
        Self::new("schema_bytes", state.schemas().bytes(), controller::schemas::REGISTRY_MAX_BYTES, sizes)
            .with_class(Some(ResourceClass::Subject))
    }

    pub fn subscriptions(counts: &'a BTreeMap<String, usize>) -> Self {
        let entries = counts.iter().map(|(name, count)| (name.as_str(), *count));
        Self::new("subscriptions", counts.values().sum(), SUBSCRIPTIONS_MAX, entries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_names_belong_to_one_application() {
        for (name, expected) in [
            ("payments", "payments"),
            ("prod.job-f81d4fae-7dec", "prod.job-"),
            ("console-consumer-4711", "console-consumer-"),
            ("job17", "job"),
            ("db2-sync", "db"),
            ("f81d4fae-7dec", ""),
            ("größe/ä1", "größe/"),
        ] {
            assert_eq!([application(name), application(expected)], [expected; 2]);
        }
    }

    #[test]
    fn each_application_leaves_a_part_of_what_the_others_leave() {
        for (percent, expected) in [(0, [1000, 0, 0]), (5, [950, 48, 2]), (50, [500, 250, 125])] {
            let (mut entries, reserve) = (Vec::new(), Reserve { percent, access: Arc::default() });
            for (name, expected) in ["a", "b", "c"].into_iter().zip(expected) {
                let before = entries.len();
                while entries.len() < 1000
                    && Table::new("t", entries.len(), 1000, entries.iter().copied())
                        .admit(name, &reserve)
                        .is_ok()
                {
                    entries.push((name, 1));
                }
                assert_eq!(entries.len() - before, expected, "{name} at {percent} %");
            }
        }
    }
}
