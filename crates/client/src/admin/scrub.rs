//! Verifies and repairs stored data. The call is a method of [`Admin`].

use super::{Admin, cluster};
use crate::call::{Repeat, anywhere};
use crate::error::{Error, Result};
use flotilla_proto::v1;
use flotilla_types::{NodeId, Reason};
use std::collections::BTreeMap;

/// The progress or the result of [`Admin::scrub`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubReport {
    /// The replicas that were read, by the name of their log (`orders/3`, `coordinator 2`, `controller`) and their node.
    pub replicas: BTreeMap<(String, NodeId), ScrubbedReplica>,
    /// The nodes that were not completely scrubbed because they did not respond, with the reasons.
    pub skipped_nodes: BTreeMap<NodeId, String>,
    /// The number of replicas that are not completely scrubbed yet.
    pub remaining_replicas: u64,
}

/// The result for one replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubbedReplica {
    /// Bytes that passed their checksums.
    pub checked_bytes: u64,
    /// Entries that were replaced with a copy from another replica.
    pub repaired_entries: u64,
    /// Describes the damage that remains.
    pub damage: Option<String>,
}

impl ScrubReport {
    /// Adds a response, and returns its token for the next request.
    fn add(&mut self, response: v1::ScrubResponse) -> String {
        for part in response.replicas {
            let replica = self.replicas.entry((part.log, NodeId(part.node_id as u32))).or_default();
            replica.checked_bytes += part.checked_bytes as u64;
            replica.repaired_entries += part.repaired_entries as u64;
            if !part.damage.is_empty() {
                replica.damage = Some(part.damage);
            }
        }
        let skipped = response.skipped_nodes.into_iter();
        self.skipped_nodes.extend(skipped.map(|node| (NodeId(node.node_id as u32), node.reason)));
        self.remaining_replicas = response.remaining_replicas as u64;
        response.next_page_token
    }
}

impl Admin {
    /// Verifies the checksums of all replicas of `topic`, or of all data in the cluster, and repairs damaged entries. Calls
    /// `on_progress` about once a second. Dropping the future stops the scrub.
    ///
    /// Damage is not an error: check [`ScrubbedReplica::damage`] and [`ScrubReport::skipped_nodes`].
    pub async fn scrub(
        &self,
        topic: Option<&str>,
        mut on_progress: impl FnMut(&ScrubReport),
    ) -> Result<ScrubReport> {
        if topic == Some("") {
            return Err(Error::fatal(
                Reason::InvalidArgument,
                "the topic name is empty; omit it to scrub all topics",
            ));
        }
        let topic = topic.unwrap_or_default().to_owned();
        let mut request = v1::ScrubRequest { topic, page_token: String::new() };
        let mut report = ScrubReport::default();
        loop {
            let response = anywhere(&self.client, Repeat::Freely, |channel| {
                let request = request.clone();
                async move { cluster(channel).scrub(request).await }
            })
            .await?;
            request.page_token = report.add(response);
            if request.page_token.is_empty() {
                return Ok(report);
            }
            on_progress(&report);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_a_replica_are_added_up() {
        let mut report = ScrubReport::default();
        for damage in ["", "a state row is corrupt"] {
            let (log, damage) = ("t/0".to_owned(), damage.to_owned());
            let part = v1::scrub_response::Replica {
                log,
                node_id: 2,
                checked_bytes: 10,
                repaired_entries: 1,
                damage,
            };
            report.add(v1::ScrubResponse { replicas: vec![part], ..v1::ScrubResponse::default() });
        }
        let damage = Some("a state row is corrupt".to_owned());
        let expected = ScrubbedReplica { checked_bytes: 20, repaired_entries: 2, damage };
        assert_eq!(report.replicas, BTreeMap::from([(("t/0".to_owned(), NodeId(2)), expected)]));
    }
}
