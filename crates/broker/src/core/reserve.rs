//! Keeps a part of each shared table free of its largest application.
//!
//! An application may fill the capacity that the others leave, except for `broker.reserve_percent` of it. That reserve is added
//! to the table's limit, so one application can use the whole limit. Entries belong to an application by their names, and to a
//! principal by its ACLs. Leaders check this before they propose a new entry, so it needs no stored state. The state machines
//! enforce [an upper bound](flotilla_machine::level::shared_limit).
//!
//! Names identify an application because a table usually fills with generated names, and many clusters have only one
//! principal. If several principals may use a name, the one with the fewest entries counts. Fixed shares would waste the
//! capacity of a cluster with one application, and evicting offsets that are in use would cause reprocessing.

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

/// A character that follows a prefix in more than this fraction of the entries is not random.
const FIXED_DIVISOR: usize = 5;

/// Identifies the application of a name by the part before its first word with a digit: `job-` for `job-f81d4fae`.
pub(crate) fn application(name: &str) -> &str {
    let Some(digit) = name.find(|c: char| c.is_ascii_digit()) else { return name };
    let words = name[..digit].trim_end_matches(char::is_alphabetic);
    let is_generated = name.bytes().take_while(u8::is_ascii_hexdigit).count() >= GENERATED_DIGITS;
    if words.is_empty() && !is_generated { &name[..digit] } else { words }
}

/// Finds the point at which `name` varies like the suffixes of many other entries, which need no digits. Returns the prefix
/// before it, and the size of those entries.
fn generated_prefix<'a>(name: &'a str, mut entries: Vec<(&str, usize)>) -> (&'a str, usize) {
    let mut length = 0;
    loop {
        let next = |name: &str| name[length..].chars().next();
        let mut sizes = BTreeMap::<Option<char>, usize>::new();
        for (other, size) in &entries {
            *sizes.entry(next(other)).or_default() += size;
        }
        let total: usize = sizes.values().sum();
        let is_fixed = |size: usize| size > total / FIXED_DIVISOR;
        match next(name) {
            Some(own) if sizes.get(&Some(own)).copied().is_some_and(is_fixed) => {
                entries.retain(|(other, _)| next(other) == Some(own));
                length += own.len_utf8();
            }
            _ => return (&name[..length], sizes.into_values().filter(|size| !is_fixed(*size)).sum()),
        }
    }
}

/// The size of the reserves, and the ACLs that assign names to principals.
pub(crate) struct Reserve {
    percent: u32,
    access: Arc<Access>,
}

impl Reserve {
    /// The size of a table, including its reserve.
    pub fn capacity(&self, limit: usize) -> usize {
        limit * 100 / (100 - self.percent as usize)
    }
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

    /// Refuses a new entry if the table is full, or if its application or its principal would use the reserve.
    pub fn admit(self, entry: &str, reserve: &Reserve) -> Result<(), Failure> {
        let Self { name, class, used, max, entries } = self;
        let (max, percent) = (reserve.capacity(max), u128::from(reserve.percent));
        if used >= max {
            let message =
                format!("{name} has reached its limit of {max}; reuse or delete some of these entries");
            return Err(Failure::new(Reason::QuotaExceeded, message).action(Action::Fail));
        }
        let exceeds =
            |held: usize, whole: u128| held as u128 * percent >= (max - used) as u128 * (whole - percent);
        if !exceeds(used, 100) {
            return Ok(());
        }
        let entries: Vec<(&str, usize)> = entries.collect();
        let size_of = |is_selected: &dyn Fn(&str) -> bool| -> usize {
            entries.iter().filter(|(other, _)| is_selected(other)).map(|(_, size)| size).sum()
        };
        let refusal = |holder: &str, held: usize, others: &str| {
            let message = format!(
                "{name} is at {used} of {max}, of which {holder} use {}, and the rest is reserved for other {others}; \
                 reuse or delete these entries",
                held.min(used)
            );
            // Most Kafka responses have only an error code.
            tracing::warn!(entry, "{message}");
            Err(Failure::new(Reason::QuotaExceeded, message).action(Action::Fail))
        };
        let own = application(entry);
        let held = size_of(&|other| application(other) == own);
        if exceeds(held, 100) {
            return refusal(&format!("the names `{own}*`"), held, "applications");
        }
        // The following sets can contain several applications. They get half of the reserve, so that one of those does not
        // lock out the others.
        if !exceeds(used, 200) {
            return Ok(());
        }
        // The request may come from any owner. The message names none, because only administrators may see ACLs.
        let smallest_owner = class.and_then(|class| {
            let owners = reserve.access.acls().owners(Resource::named(class, entry)).into_iter();
            owners.map(|owned| size_of(&|other| owned.contains(Resource::named(class, other)))).min()
        });
        if let Some(held) = smallest_owner.filter(|held| exceeds(*held, 200)) {
            return refusal("the names in this principal's ACLs", held, "principals");
        }
        match generated_prefix(entry, entries) {
            (prefix, held) if !prefix.is_empty() && exceeds(held, 200) => {
                refusal(&format!("the names `{prefix}*`"), held, "applications")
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
        let sizes = move || {
            all.iter().map(|(id, group)| (id.as_str(), group.classic_bytes())).filter(|(_, size)| *size > 0)
        };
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
        let level = state.level();
        let weights =
            state.schedules().iter().map(move |(name, of)| (name.as_str(), of.definition.weight(level)));
        Self::new("schedules", state.schedules_weight(), controller::schedules_max(level), weights)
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
    use flotilla_types::random::{Random, Seeded};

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
    fn random_suffixes_leave_capacity_for_similar_names() {
        let reserve = Reserve { percent: 5, access: Arc::default() };
        for (prefix, alphabet, length, neighbor) in [
            ("worker-", "bcdfghjklmnpqrstvwxz2456789", 5, "web"),
            ("prod.test-", "abcdefghijklmnopqrstuvwxyz0123456789", 6, "prod.payments"),
            ("ws-", "ABCDEFGHabcdefgh0123_-", 21, "wsgi"),
            ("prod.myapp", "0123456789abcdef", 32, "prod.mail"),
            ("größe.", "äöüßéèêàçñ", 8, "größer"),
        ] {
            let (random, alphabet) = (Seeded::new(1), alphabet.chars().collect::<Vec<_>>());
            let mut names: Vec<String> = (0..300).map(|number| format!("prod.orders-{number}")).collect();
            let admits = |names: &[String], name: &str| {
                let entries = names.iter().map(|name| (name.as_str(), 1));
                names.len() < 1000 && Table::new("t", names.len(), 950, entries).admit(name, &reserve).is_ok()
            };
            for _ in 0..1200 {
                let suffix: String =
                    (0..length).map(|_| alphabet[random.bits() as usize % alphabet.len()]).collect();
                let name = format!("{prefix}{suffix}");
                names.extend(admits(&names, &name).then_some(name));
            }
            assert!(names.len() > 950 && admits(&names, neighbor), "{prefix}: {} entries", names.len());
        }
    }

    #[test]
    fn each_application_leaves_a_part_of_what_the_others_leave() {
        for (percent, expected) in [(0, [1000, 0, 0]), (5, [1000, 50, 2]), (50, [1000, 500, 250])] {
            let (mut entries, reserve) = (Vec::new(), Reserve { percent, access: Arc::default() });
            for (name, expected) in ["a", "b", "c"].into_iter().zip(expected) {
                let before = entries.len();
                while Table::new("t", entries.len(), 1000, entries.iter().copied())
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
