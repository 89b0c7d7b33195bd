//! The arguments that name a queue and its jobs. The node resolves a queue's name to its topics.
//!
//! | Arguments | Group | Topics |
//! | --- | --- | --- |
//! | `TOPIC -g GROUP` | `GROUP` | `TOPIC` |
//! | `NAME`, or `-g NAME` | `NAME` | those of the addresses, or else all that the queue reads |
//! | `TOPIC/0@3` | `-g`, or else `TOPIC` | `TOPIC` |

use crate::exit::Failed;
use clap::Args;
use flotilla_client::Admin;
use flotilla_client::queue::admin::JobAddress;
use flotilla_input::position::{Address, address};
use flotilla_types::{Offset, PartitionId};
use std::collections::BTreeMap;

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

/// The name of a queue, for a command that can be limited to one topic.
#[derive(Debug, Args)]
pub(crate) struct QueueArgs {
    /// Queue name, or with --group the topic of the jobs
    #[arg(value_name = "NAME", required_unless_present = "group", add = crate::completion::queues_and_topics())]
    pub(crate) topic: Option<String>,
    /// Queue group id [default: NAME]
    #[arg(short = 'g', long, value_name = "GROUP", add = crate::completion::queue_groups())]
    pub(crate) group: Option<String>,
}

/// What the command line specifies.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) group: String,
    /// The only topic that the arguments name.
    topic: Option<String>,
    pub(crate) addresses: Vec<Address>,
}

/// A queue group in one of its topics.
#[derive(Debug)]
pub(crate) struct Queue {
    pub(crate) group: String,
    pub(crate) topic: String,
    /// The addressed jobs in that topic.
    pub(crate) positions: Vec<(PartitionId, Offset)>,
}

impl QueueArgs {
    /// Combines the name with the addresses of the command's jobs. The first argument may be an address too.
    pub(crate) fn target(&self, addresses: &[Address]) -> Result<Target, Failed> {
        let first = self.topic.as_deref().and_then(|text| address(text).ok());
        // A group id may look like a short address, but a topic name cannot.
        let first = first.filter(|first| first.topic.is_some() || self.group.is_some());
        let name = self.topic.as_deref().filter(|_| first.is_none());
        let addresses: Vec<Address> = first.iter().chain(addresses).cloned().collect();
        let (group, limit) = match self.group.as_deref() {
            Some(group) => (Some(group), name),
            None => (name, None),
        };
        let named = || addresses.iter().filter_map(|address| Some(address.topic.as_ref()?.as_str()));
        let topic = limit.or(named().next());
        let other = named().find(|other| Some(*other) != topic);
        if let Some((one, other)) = topic.zip(other).filter(|_| limit.is_some() || group.is_none()) {
            return Err(Failed::Usage(format!(
                "the arguments name the topics {one} and {other}; specify only the queue's name before the addresses"
            )));
        }
        Ok(Target {
            group: group.or(topic).expect("clap requires a name or a group").to_owned(),
            topic: topic.filter(|_| other.is_none()).map(str::to_owned),
            addresses,
        })
    }
}

impl Target {
    /// The queue in each topic that the command concerns. There is at least one.
    pub(crate) async fn resolve(&self, admin: &Admin) -> Result<Vec<Queue>, Failed> {
        let mut topics: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for JobAddress { topic, partition, offset } in self.jobs(admin).await? {
            topics.entry(topic).or_default().push((partition, offset));
        }
        if topics.is_empty() {
            let all = match &self.topic {
                Some(topic) => vec![topic.clone()],
                None => admin.resolve_queue(&self.group).await?.topics,
            };
            topics.extend(all.into_iter().map(|topic| (topic, Vec::new())));
        }
        let queue = |(topic, positions)| Queue { group: self.group.clone(), topic, positions };
        Ok(topics.into_iter().map(queue).collect())
    }

    /// The complete addresses, in the order of the arguments.
    pub(crate) async fn jobs(&self, admin: &Admin) -> Result<Vec<JobAddress>, Failed> {
        let has_short = self.addresses.iter().any(|address| address.topic.is_none());
        let default = if has_short { self.default_topic(admin).await? } else { String::new() };
        let complete = |address: &Address| JobAddress {
            topic: address.topic.as_ref().map_or(default.as_str(), |topic| topic.as_str()).to_owned(),
            partition: address.position.0,
            offset: address.position.1,
        };
        Ok(self.addresses.iter().map(complete).collect())
    }

    /// The topic of a position that names none.
    pub(crate) async fn default_topic(&self, admin: &Admin) -> Result<String, Failed> {
        if let Some(topic) = &self.topic {
            return Ok(topic.clone());
        }
        let hint = "use addresses such as emails/0@3, or specify TOPIC -g QUEUE";
        let resolved = admin.resolve_queue(&self.group).await?;
        Ok(resolved.default_topic().map_err(|error| Failed::from(error).hinted(hint.to_owned()))?.to_owned())
    }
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
            ("emails", "", "a/0@3 b/0@3", "emails - 2"),
            ("a/0@3", "emails", "b/0@3", "emails - 2"),
            ("a/0@3", "", "b/0@3", "the topics a and b"),
        ] {
            let specified = |text: &str| (!text.is_empty()).then(|| text.to_owned());
            let addresses: Vec<_> = addresses.split_whitespace().map(|text| address(text).unwrap()).collect();
            let found =
                match (QueueArgs { topic: specified(name), group: specified(group) }).target(&addresses) {
                    Ok(Target { group, topic, addresses }) => {
                        format!("{group} {} {}", topic.as_deref().unwrap_or("-"), addresses.len())
                    }
                    Err(failed) => failed.to_string(),
                };
            assert!(found.contains(expected), "{name} -g {group}: {found}");
        }
    }
}
