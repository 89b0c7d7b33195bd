//! The names that dead-lettering uses: each group's dead-letter topic, and the internal group that tracks its content.

use super::error::Error;
use flotilla_machine::queue::Policy;
use flotilla_types::{GroupId, PartitionId, TopicName, limits};
use xxhash_rust::xxh3::xxh3_64;

/// The group whose open records are the dead letters of a dead-letter topic.
pub(crate) const LETTERS_GROUP: &str = "__dead_letters";
/// The label of a dead-letter topic that the cluster created.
pub(super) const LABEL: &str = "dead-letters-of";
/// The partition of a dead-letter topic that has the dead letters.
pub(super) const PARTITION: PartitionId = PartitionId(0);

/// Refuses a group's name that stands for something else.
pub(super) fn check_group(group: &GroupId) -> Result<(), Error> {
    if group.as_str() == LETTERS_GROUP {
        return Err(Error::invalid(
            "group_id",
            group.as_str(),
            "a different name; this one is reserved for dead letters",
        ));
    }
    Ok(())
}

pub(super) fn letters_group() -> Result<GroupId, Error> {
    GroupId::new(LETTERS_GROUP).map_err(|error| Error::invalid("group_id", LETTERS_GROUP, error.to_string()))
}

/// Where a group's dead letters of a topic go. Not to that topic: the group would get them there, again and again.
pub(super) fn topic_of(policy: &Policy, topic: &TopicName, group: &GroupId) -> TopicName {
    if let Some(named) = policy.dead_letter_topic.as_ref().filter(|named| *named != topic) {
        return named.clone();
    }
    let name = format!("{topic}.{group}.dlq");
    TopicName::new(&name).unwrap_or_else(|_| {
        // Too long: as much of both as there is room for, and a hash that keeps them apart.
        let hash = format!(".{:016x}.dlq", xxh3_64(name.as_bytes()));
        let cut = format!("{}{hash}", &name[..limits::NAME_MAX_LEN - hash.len()]);
        TopicName::new(&cut).unwrap_or_else(|_| topic.clone())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_group_has_a_dead_letter_topic_of_its_own() {
        let name = |topic: &str, group: &str| {
            let (topic, group) = (TopicName::new(topic).unwrap(), GroupId::new(group).unwrap());
            topic_of(&Policy::default(), &topic, &group).to_string()
        };
        assert_eq!(name("orders", "mail"), "orders.mail.dlq");
        let (long, longer) = (name(&"t".repeat(249), "a"), name(&"t".repeat(249), "b"));
        assert!(
            long != longer && long.len() == 249 && long.strip_suffix(".dlq").is_some(),
            "{long} {longer}"
        );
        let named = Policy { dead_letter_topic: TopicName::new("dead").ok(), ..Policy::default() };
        let (topic, group) = (TopicName::new("orders").unwrap(), GroupId::new("mail").unwrap());
        assert_eq!(topic_of(&named, &topic, &group).as_str(), "dead");
        let dead = TopicName::new("dead").unwrap();
        assert_eq!(
            topic_of(&named, &dead, &group).as_str(),
            "dead.mail.dlq",
            "not where the group takes it from"
        );
    }
}
