//! The names that dead-lettering uses: each group's dead-letter topic, and the internal group that tracks its content.

use super::error::Error;
use flotilla_machine::queue::Policy;
use flotilla_types::{GroupId, PartitionId, TopicName, dead_letter};

pub(in crate::queue) use flotilla_types::dead_letter::LABEL;

pub(crate) use crate::core::LETTERS_GROUP;

/// The only partition of a dead-letter topic that is used.
pub(in crate::queue) const PARTITION: PartitionId = PartitionId(0);

/// Rejects the reserved group name.
pub(crate) fn check_group(group: &GroupId) -> Result<(), Error> {
    if group.as_str() == LETTERS_GROUP {
        return Err(Error::invalid(
            "group_id",
            group.as_str(),
            "a different name; this one is reserved for dead letters",
        ));
    }
    Ok(())
}

pub(crate) fn letters_group() -> Result<GroupId, Error> {
    GroupId::new(LETTERS_GROUP).map_err(|error| Error::invalid("group_id", LETTERS_GROUP, error.to_string()))
}

/// The dead-letter topic for a group and a source topic.
pub(crate) fn topic_of(policy: &Policy, topic: &TopicName, group: &GroupId) -> TopicName {
    let configured = policy.dead_letter_topic.as_ref().map(TopicName::as_str);
    let name = dead_letter::topic_name(configured, topic.as_str(), group.as_str());
    TopicName::new(&name).expect("invalid characters are replaced, and the length is limited")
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
