//! Scrubs all nodes for an operator.
//!
//! Each call runs one slice on every node and returns their cursors as a page token. No node keeps state for the request, so
//! any node can continue it, and it ends when the client stops calling.

use super::Repairer;
use super::scrub::{Cursor, Slice};
use crate::core::control::{Error, find_topic};
use crate::forward::{RequestError, Wire, declare_request};
use flotilla_types::{NodeId, ShardId, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A slice may end with a repair, which waits for other nodes.
const SLICE_TIMEOUT: Duration = Duration::from_secs(8);

/// The result of one call.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubPage {
    /// What this call has read. A large replica appears in several pages.
    pub replicas: Vec<ScrubbedReplica>,
    /// The nodes that did not respond, with the reasons. Later pages omit them.
    pub skipped_nodes: Vec<(NodeId, String)>,
    /// Replicas that are not completely scrubbed yet.
    pub remaining_replicas: u64,
    /// Empty after the last page.
    pub next_page_token: String,
}

/// The part of one replica that a call has read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScrubbedReplica {
    /// `orders/3`, `coordinator 2` or `controller`.
    pub log: String,
    /// The node that stores the replica.
    pub node: NodeId,
    /// Bytes that passed their checksums.
    pub checked_bytes: u64,
    /// Entries and chunks that were replaced with a copy from another replica.
    pub repaired_entries: u64,
    /// The damage that remains.
    pub damage: Option<String>,
}

declare_request! {
    /// Scrubs a node's replicas of `shards`, or of all shards, for one slice.
    struct ScrubNode { shards: Option<BTreeSet<ShardId>>, from: Cursor }
    wire: Wire::new("Scrub", "Scrubbed"),
    handle: |request, repairer: &Repairer| -> Slice {
        repairer.serving().map_err(Error::quarantined)?;
        Ok(repairer.scrub_slice(request.shards.as_ref(), request.from).await)
    }
}

impl Repairer {
    pub(crate) async fn scrub(
        &self,
        topic: Option<&TopicName>,
        page_token: &str,
    ) -> Result<ScrubPage, Error> {
        self.serving().map_err(Error::quarantined)?;
        if page_token.is_empty() {
            self.core.freshen().await?;
        }
        let routes = self.routes();
        let mut nodes: BTreeSet<NodeId> = routes.nodes.keys().copied().collect();
        let mut shards: Option<BTreeSet<ShardId>> = None;
        if let Some(topic) = topic {
            let partitions = &find_topic(&routes, topic)?.partitions;
            shards = Some(partitions.iter().map(|placed| placed.shard).collect());
            // A node that is offline matters only if it should have a replica.
            nodes.retain(|node| {
                self.is_online(*node) || partitions.iter().any(|placed| placed.replicas.contains(node))
            });
        }
        let mut cursors: BTreeMap<NodeId, Cursor> = if page_token.is_empty() {
            nodes.iter().map(|node| (*node, Cursor::default())).collect()
        } else {
            let shown: String = page_token.chars().take(40).collect();
            serde_json::from_str(page_token).map_err(|_| {
                Error::invalid("page_token", shown, "expected the token of the previous response")
            })?
        };
        cursors.retain(|node, _| routes.nodes.contains_key(node));
        let requests: Vec<_> = cursors
            .into_iter()
            .map(|(node, from)| (node, ScrubNode { shards: shards.clone(), from }))
            .collect();
        let responses = self.core.gather(self, SLICE_TIMEOUT, requests).await.results();
        let (mut page, mut next) = (ScrubPage::default(), BTreeMap::<NodeId, Cursor>::new());
        for (node, response) in responses {
            let slice = match response {
                Ok(slice) => slice,
                Err(error) => {
                    page.skipped_nodes.push((node, error.to_string()));
                    continue;
                }
            };
            next.extend(slice.next.map(|cursor| (node, cursor)));
            page.remaining_replicas += slice.remaining;
            page.replicas.extend(slice.shards.into_iter().map(|scrubbed| ScrubbedReplica {
                log: routes.log_name(scrubbed.shard),
                node,
                checked_bytes: scrubbed.bytes,
                repaired_entries: scrubbed.repaired,
                damage: scrubbed.damage,
            }));
        }
        if !next.is_empty() {
            page.next_page_token = serde_json::to_string(&next).expect("numbers are valid keys");
        }
        Ok(page)
    }
}
