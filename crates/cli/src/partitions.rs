//! The output row of a partition, which `flotilla topic` and `flotilla cluster` share.

use crate::output::{Column, Shape};
use flotilla_client::admin::{PartitionState, TopicDescription};
use serde_json::{Value, json};

/// The most partitions that a note names.
const NAMED_MAX: usize = 8;

pub(crate) const PARTITION: Shape = Shape {
    what: "a partition",
    columns: &[
        Column::new("topic", "topic name"),
        Column::new("partition", "partition number"),
        Column::new("leader_node_id", "node id of the leader; 0 if there is no leader"),
        Column::new("leader_epoch", "Raft term of the current leader"),
        Column::new("replica_node_ids", "nodes that host a replica"),
        Column::new("offline_node_ids", "nodes whose replica is unreachable"),
        Column::new("log_start_offset", "earliest retained offset"),
        Column::new("high_watermark", "end offset of the records that consumers can read"),
        Column::wide("last_stable_offset", "end offset for read-committed consumers"),
        Column::wide("log_end_offset", "end offset of the leader's log"),
        Column::wide("size_bytes", "size of the retained records"),
    ],
};

/// A partition with records that are only in the archive also has `remote_end_offset`.
pub(crate) fn described_rows(described: &TopicDescription) -> Vec<Value> {
    let row = |state: &PartitionState| {
        let mut row = partition_row(state);
        if let Some(end) = described.remote_ends.get(&state.partition) {
            row["remote_end_offset"] = json!(end);
        }
        row
    };
    described.topic.partitions.iter().map(row).collect()
}

pub(crate) fn remote_note(described: &TopicDescription) -> Option<String> {
    let ends = &described.remote_ends;
    let named: Vec<String> = ends
        .iter()
        .take(NAMED_MAX)
        .map(|(partition, end)| format!("{end} in partition {partition}"))
        .collect();
    let more = if ends.len() > NAMED_MAX { "; -o json shows all partitions" } else { "" };
    (!named.is_empty())
        .then(|| format!("only the archive has the records before offset {}{more}", named.join(", ")))
}

pub(crate) fn partition_row(partition: &PartitionState) -> Value {
    let replicas: Vec<Value> = partition
        .replicas
        .iter()
        .map(|r| {
            json!({
                "node_id": r.node, "role": r.role.name(), "match_index": r.match_index,
                "lag_ms": r.lag.map(|lag| lag.as_millis() as u64), "online": r.online,
            })
        })
        .collect();
    let nodes = |keep: fn(bool) -> bool| -> Vec<u32> {
        partition.replicas.iter().filter(|r| keep(r.online)).map(|r| r.node.get()).collect()
    };
    json!({
        "topic": partition.topic,
        "partition": partition.partition,
        "leader_node_id": partition.leader.map_or(0, |node| node.get()),
        "leader_epoch": partition.leader_epoch,
        "replicas": replicas,
        "replica_node_ids": nodes(|_| true),
        "offline_node_ids": nodes(|online| !online),
        "log_start_offset": partition.log_start_offset,
        "last_stable_offset": partition.last_stable_offset,
        "high_watermark": partition.high_watermark,
        "log_end_offset": partition.log_end_offset,
        "size_bytes": partition.size_bytes,
    })
}
