//! Converts the messages of `Cluster.Scrub`.

use flotilla_broker::repair::{ScrubPage, ScrubbedReplica};
use flotilla_proto::convert::{self, Invalid};
use flotilla_proto::v1::{self, scrub_response};
use flotilla_types::{NodeId, TopicName};

/// The topic and the page token.
pub(super) fn from_wire(wire: v1::ScrubRequest) -> Result<(Option<TopicName>, String), Invalid> {
    let topic = if wire.topic.is_empty() { None } else { Some(convert::topic_name(&wire.topic)?) };
    Ok((topic, wire.page_token))
}

pub(super) fn to_wire(page: ScrubPage) -> v1::ScrubResponse {
    let replica = |replica: ScrubbedReplica| scrub_response::Replica {
        log: replica.log,
        node_id: replica.node.get() as i32,
        checked_bytes: replica.checked_bytes as i64,
        repaired_entries: replica.repaired_entries as i64,
        damage: replica.damage.unwrap_or_default(),
    };
    let skipped =
        |(node, reason): (NodeId, String)| scrub_response::SkippedNode { node_id: node.get() as i32, reason };
    v1::ScrubResponse {
        replicas: page.replicas.into_iter().map(replica).collect(),
        skipped_nodes: page.skipped_nodes.into_iter().map(skipped).collect(),
        remaining_replicas: page.remaining_replicas as i64,
        next_page_token: page.next_page_token,
    }
}
