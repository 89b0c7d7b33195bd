//! Validates admin requests before anything is proposed.

use super::{CreateTopic, Error, UpdateTopic, mask};
use crate::core::Core;
use crate::core::control::check_labels;
use crate::forward::RequestError;
use crate::placement::Nodes;
use flotilla_types::topic::{Entry, TopicSettings, Value, required_level};
use flotilla_types::{NodeId, limits, name};

pub(crate) fn create(core: &Core, create: &CreateTopic) -> Result<(), Error> {
    if name::KAFKA_INTERNAL_TOPICS.contains(&create.name.as_str()) {
        let expected = "expected another name, because this one is reserved for an internal topic of Kafka";
        return Err(Error::invalid("name", create.name.as_str(), expected));
    }
    partition_count(create.partition_count)?;
    if create.replication_factor > limits::REPLICATION_MAX {
        let expected = format!("expected 1 to {}", limits::REPLICATION_MAX);
        return Err(Error::invalid("replication_factor", create.replication_factor, expected));
    }
    check_labels(&create.labels)?;
    settings(core, &create.config)
}

/// Validates the mask and the settings that it selects. This must precede forwarding, because JSON encodes NaN and
/// infinity as null, which the leader would apply as a reset.
pub(crate) fn update(core: &Core, update: &UpdateTopic) -> Result<(), Error> {
    mask::check(&update.fields)?;
    if let Some(factor) = update.new_replication_factor()
        && !(1..=limits::REPLICATION_MAX).contains(&factor)
    {
        let expected = format!("expected 1 to {}", limits::REPLICATION_MAX);
        return Err(Error::invalid("replication_factor", factor, expected));
    }
    settings(core, &update.selected_settings())
}

fn settings(core: &Core, config: &TopicSettings) -> Result<(), Error> {
    let entries = config.entries();
    for (setting, value) in &entries {
        if let Some(Value::Size(bytes)) = *value
            && setting.must_fit_message
            && bytes as usize > core.max_batch_bytes
        {
            let expected =
                format!("expected at most {} (limits.message_bytes of this node)", core.max_batch_bytes);
            return Err(Error::invalid(setting.path, bytes, expected));
        }
    }
    config.check()?;
    level(core, &entries)
}

/// Rejects settings above the cluster's feature level, which a leader with an older build would silently ignore.
pub(super) fn level(core: &Core, entries: &[Entry]) -> Result<(), Error> {
    core.require_level(required_level(entries)).map_err(Error::remote)
}

pub(crate) fn partition_count(count: u32) -> Result<(), Error> {
    if count > limits::TOPIC_MAX_PARTITIONS {
        let expected = format!("expected 1 to {}", limits::TOPIC_MAX_PARTITIONS);
        return Err(Error::invalid("partition_count", count, expected));
    }
    Ok(())
}

/// Nothing, or the beginning of a name.
pub(crate) fn prefix(prefix: &str) -> Result<(), Error> {
    part("filter", prefix)
}

/// Nothing, or what an earlier page gave.
pub(crate) fn page_token(token: &str) -> Result<(), Error> {
    part("page_token", token)
}

fn part(field: &'static str, text: &str) -> Result<(), Error> {
    match name::check(text) {
        Ok(()) | Err(name::InvalidName::Empty | name::InvalidName::Reserved { .. }) => Ok(()),
        Err(error) => {
            let text: String = text.chars().take(80).collect();
            Err(Error::invalid(field, text, error.to_string()))
        }
    }
}

/// Checks a manual replica assignment, and returns it as the placement.
pub(super) fn assignment(
    assignment: &[Vec<NodeId>],
    members: &Nodes,
    partitions: u32,
    replication: u32,
) -> Result<Vec<Vec<NodeId>>, Error> {
    if assignment.len() != partitions as usize {
        let expected = format!("expected {partitions}, one for each new partition");
        return Err(Error::invalid("assignment.length", assignment.len(), expected));
    }
    for nodes in assignment {
        let active = || members.iter().filter(|(id, node)| node.is_active() && nodes.contains(id));
        let expected = if nodes.len() != replication as usize {
            format!("expected as many nodes as the replication factor, {replication}")
        } else if active().count() != nodes.len() {
            let ids: Vec<_> =
                members.iter().filter(|(_, node)| node.is_active()).map(|(id, _)| id.get()).collect();
            format!("expected different nodes out of the active ones, {ids:?}")
        } else if active().filter(|(_, node)| node.is_online()).count() * 2 <= nodes.len() {
            "expected a majority of the nodes to be online".to_owned()
        } else if active().filter(|(_, node)| node.is_available()).count() * 2 <= nodes.len()
            && let Some((full, _)) = active().find(|(_, node)| !node.has_room)
        {
            return Err(Error::DiskFull(full.get()));
        } else {
            continue;
        };
        let ids: Vec<_> = nodes.iter().map(|node| node.get()).collect();
        return Err(Error::invalid("assignment", ids, expected));
    }
    Ok(assignment.to_vec())
}
