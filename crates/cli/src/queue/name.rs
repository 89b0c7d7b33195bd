//! Resolves the name of a queue to its group and topic.
//!
//! | Arguments | Group | Topic |
//! | --- | --- | --- |
//! | `TOPIC -g GROUP` | `GROUP` | `TOPIC` |
//! | `NAME`, or `-g NAME` | `NAME` | that of an address, or else the group's only topic, or else `NAME` |
//! | `TOPIC/0@3` | `-g`, or else `TOPIC` | `TOPIC` |

use crate::confirm::visible;
use crate::exit::Failed;
use clap::Args;
use flotilla_client::Admin;
use flotilla_input::position::{Address, address};
use flotilla_types::{Offset, PartitionId, Reason};

/// The name of a queue, for a command that concerns all its topics.
#[derive(Debug, Args)]
pub(crate) struct GroupArgs {
    /// Queue name, which is the id of its group
    #[arg(required_unless_present = "group", conflicts_with = "group", add = crate::completion::queue_groups())]
    name: Option<String>,
    /// Queue group id, instead of NAME
    #[arg(short = 'g', long, value_name = "GROUP", add = crate::completion::queue_groups())]
    group: Option<String>,
}

impl GroupArgs {
    pub(crate) fn group(&self) -> &str {
        self.group.as_ref().or(self.name.as_ref()).expect("clap requires one of them")
    }
}

/// The name of a queue, for a command that concerns one topic.
#[derive(Debug, Args)]
pub(crate) struct QueueArgs {
    /// Queue name, or with --group the topic of the jobs
    #[arg(value_name = "NAME", required_unless_present = "group", add = crate::completion::topics())]
    pub(crate) topic: Option<String>,
    /// Queue group id [default: NAME]
    #[arg(short = 'g', long, value_name = "GROUP", add = crate::completion::queue_groups())]
    pub(crate) group: Option<String>,
}

/// What the command line specifies.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Target {
    group: String,
    topic: Option<String>,
    pub(crate) positions: Vec<(PartitionId, Offset)>,
}

/// A queue group in one of its topics.
#[derive(Debug)]
pub(crate) struct Queue {
    pub(crate) group: String,
    pub(crate) topic: String,
}

impl QueueArgs {
    /// Combines the name with the addresses of the command's jobs. The first argument may be an address too.
    pub(crate) fn target(&self, addresses: &[Address]) -> Result<Target, Failed> {
        let first = self.topic.as_deref().and_then(|text| address(text).ok());
        // A group id may look like a short address, but a topic name cannot.
        let first = first.filter(|first| first.topic.is_some() || self.group.is_some());
        let name = self.topic.as_deref().filter(|_| first.is_none());
        let addresses = || first.iter().chain(addresses);
        let named = addresses().filter_map(|address| Some(address.topic.as_ref()?.as_str()));
        let mut topics = name.filter(|_| self.group.is_some()).into_iter().chain(named);
        let topic = topics.next();
        if let Some((one, other)) = topic.zip(topics.find(|other| Some(*other) != topic)) {
            return Err(Failed::Usage(format!(
                "the arguments name the topics {one} and {other}; run the command once for each topic"
            )));
        }
        let group = self.group.as_deref().or(name).or(topic).expect("clap requires a name or a group");
        Ok(Target {
            group: group.to_owned(),
            topic: topic.map(str::to_owned),
            positions: addresses().map(|address| address.position).collect(),
        })
    }
}

impl Target {
    pub(crate) async fn resolve(&self, admin: &Admin) -> Result<Queue, Failed> {
        let group = self.group.clone();
        let topic = match &self.topic {
            Some(topic) => topic.clone(),
            None => match admin.queue_group(&group).await {
                // The command may be permitted without the lookup.
                Err(error) if error.reason() == Some(Reason::PermissionDenied) => group.clone(),
                found => only_topic(&group, &found?.topics, "specify one, followed by -g and the group")?,
            },
        };
        Ok(Queue { group, topic })
    }
}

/// The topic with the queue's name, or else its only topic.
pub(super) fn only_topic(name: &str, topics: &[String], remedy: &str) -> Result<String, Failed> {
    match topics {
        [only] => Ok(only.clone()),
        _ if topics.is_empty() || topics.iter().any(|topic| topic == name) => Ok(name.to_owned()),
        _ => Err(Failed::Usage(format!("queue {name} has the topics {}; {remedy}", topics.join(", ")))),
    }
}

/// The topics of a queue, or `None` if its group does not exist or is hidden from the caller.
pub(super) async fn topics_of(admin: &Admin, name: &str) -> Result<Option<Vec<String>>, Failed> {
    Ok(visible(admin.queue_group(name).await)?.map(|group| group.topics).filter(|topics| !topics.is_empty()))
}

/// The group of a command that takes a list of topics. Without `-g`, the list is the queue's name, and is emptied.
pub(super) fn take_group(topics: &mut Vec<String>, group: Option<&str>) -> Result<String, Failed> {
    match (group, topics.len()) {
        (Some(group), _) => Ok(group.to_owned()),
        (None, 1) => Ok(topics.remove(0)),
        (None, _) => Err(Failed::Usage(format!(
            "{} are several names; specify one queue, or add -g GROUP for a group that reads these topics",
            topics.join(", ")
        ))),
    }
}

/// A job's address, such as `emails/0@3`.
pub(crate) fn address_of(topic: &str, partition: PartitionId, offset: Offset) -> String {
    format!("{topic}/{partition}@{offset}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_name_or_an_address_is_enough() {
        // The first argument, -g, the addresses, and the group, topic and number of jobs that they select.
        for (name, group, addresses, expected) in [
            ("emails", "", "", "emails - 0"),
            ("", "billing", "", "billing - 0"),
            ("orders", "billing", "0:3", "billing orders 1"),
            ("orders", "billing", "orders/0@3 1@4", "billing orders 2"),
            ("billing", "", "orders/0@3", "billing orders 1"),
            ("emails/0@3", "", "emails/0@4", "emails emails 2"),
            ("orders/0@3", "billing", "", "billing orders 1"),
            ("0:3", "billing", "", "billing - 1"),
            ("0:3", "", "", "0:3 - 0"),
            ("orders", "billing", "other/0@3", "the topics orders and other"),
            ("emails", "", "a/0@3 b/0@3", "the topics a and b"),
        ] {
            let specified = |text: &str| (!text.is_empty()).then(|| text.to_owned());
            let addresses: Vec<_> = addresses.split_whitespace().map(|text| address(text).unwrap()).collect();
            let found =
                match (QueueArgs { topic: specified(name), group: specified(group) }).target(&addresses) {
                    Ok(Target { group, topic, positions }) => {
                        format!("{group} {} {}", topic.as_deref().unwrap_or("-"), positions.len())
                    }
                    Err(failed) => failed.to_string(),
                };
            assert!(found.contains(expected), "{name} -g {group}: {found}");
        }
    }

    #[test]
    fn a_queue_with_several_topics_needs_one_with_its_name() {
        for (topics, expected) in [("a", Some("a")), ("a q", Some("q")), ("", Some("q")), ("a b", None)] {
            let topics: Vec<String> = topics.split_whitespace().map(str::to_owned).collect();
            assert_eq!(only_topic("q", &topics, "").ok().as_deref(), expected, "{topics:?}");
        }
    }
}
