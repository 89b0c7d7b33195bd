//! The queue and the topics that a call applies to, and the positions of its jobs.
//!
//! Without `group`, the argument `topic` is the name of a queue, and a node resolves it to the queue's topics.

use super::{connect, existing};
use crate::args::{Arg, Args, Dialect};
use crate::failure::{Failure, Result};
use crate::session::Session;
use crate::value::Value;
use flotilla_client::Admin;
use flotilla_client::queue::admin::JobAddress;
use flotilla_types::{Offset, PartitionId, name};

/// The arguments `topic` and `group`.
pub(super) struct Scope {
    dialect: Dialect,
    pub(super) group: String,
    /// `None` for all topics of the queue.
    topic: Option<String>,
}

/// A job as the caller has named it.
pub(super) struct Position {
    /// `None` for the queue's default topic.
    topic: Option<String>,
    partition: PartitionId,
    offset: Offset,
}

/// A resolved [`Scope`].
pub(super) struct Queue {
    pub(super) admin: Admin,
    pub(super) group: String,
    /// Ordered by name.
    pub(super) topics: Vec<String>,
    default_topic: Result<String>,
}

impl Scope {
    pub(super) fn read(args: &Args) -> Result<Self> {
        let name = args.required("topic", |arg| arg.topic())?;
        Ok(match args.optional("group", |arg| arg.id())? {
            Some(group) => Self { dialect: args.dialect, group, topic: Some(name) },
            None => Self::of_queue(args, name),
        })
    }

    pub(super) fn of_queue(args: &Args, name: String) -> Self {
        Self { dialect: args.dialect, group: name, topic: None }
    }

    /// Also fails if a topic does not exist, which a node would report as an empty result or a transient error.
    pub(super) async fn resolve(self, session: &Session) -> Result<Queue> {
        let (admin, group) = (connect(session).await?, self.group);
        let topic = match self.topic {
            Some(topic) => topic,
            None => {
                let queue = admin.resolve_queue(&group).await?;
                let default_topic = queue.default_topic().map(str::to_owned).map_err(Failure::from);
                if queue.exists {
                    return Ok(Queue { admin, group, topics: queue.topics, default_topic });
                }
                default_topic?
            }
        };
        admin.cached_partition_count(&topic).await?;
        Ok(Queue { admin, group, topics: vec![topic.clone()], default_topic: Ok(topic) })
    }

    /// Reads an address, or a partition and an offset.
    pub(super) fn position(&self, arg: Arg) -> Result<Position> {
        match arg.value {
            Value::List(pair) if pair.len() == 2 => Ok(Position {
                topic: None,
                partition: Arg::new(self.dialect, "partition", &pair[0]).partition()?,
                offset: Arg::new(self.dialect, "offset", &pair[1]).offset()?,
            }),
            Value::Text(address) => match self.parse(address) {
                Some((topic, partition @ ..=9999, offset)) if i64::try_from(offset).is_ok() => Ok(Position {
                    topic: Some(topic.to_owned()),
                    partition: PartitionId(partition as u32),
                    offset: Offset(offset),
                }),
                Some(_) => {
                    Err(arg.invalid(format!("partition 0 to 9999 and offset 0 to {} (2^63 - 1)", i64::MAX)))
                }
                None => {
                    let example = format!("{}/0@3", self.topic.as_ref().unwrap_or(&self.group));
                    let example = existing::show(self.dialect, &example.into());
                    let topic = self.topic.as_deref().unwrap_or("TOPIC");
                    Err(arg.invalid(format!("{topic}/PARTITION@OFFSET, such as {example}")))
                }
            },
            _ => Err(arg.wrong_type("a receipt, a job, an address or (partition, offset)")),
        }
    }

    pub(super) fn positions(&self, arg: Arg) -> Result<Vec<Position>> {
        match arg.value {
            Value::List(_) => arg.list(|item| self.position(item)),
            _ => Err(arg.wrong_type("a list of addresses, of receipts or of (partition, offset)")),
        }
    }

    fn parse<'a>(&self, address: &'a str) -> Option<(&'a str, u64, u64)> {
        let (topic, numbers) = address.split_once('/')?;
        let (partition, offset) = numbers.split_once('@')?;
        let number = |text: &str| text.parse::<u64>().ok().filter(|_| !text.starts_with('+'));
        let is_valid = self.topic.as_ref().map_or_else(|| name::check(topic).is_ok(), |own| own == topic);
        is_valid.then_some((topic, number(partition)?, number(offset)?))
    }
}

impl Queue {
    pub(super) fn address(&self, Position { topic, partition, offset }: Position) -> Result<JobAddress> {
        let topic = topic.map_or_else(|| self.default_topic.clone(), Ok)?;
        let address = JobAddress { topic, partition, offset };
        if !self.topics.contains(&address.topic) {
            let (group, topics) = (&self.group, self.topics.join(", "));
            return Err(Failure::invalid(format!(
                "job {address} is not in queue {group}, which reads {topics}"
            )));
        }
        Ok(address)
    }
}
