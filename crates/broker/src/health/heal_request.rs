//! The checks and errors of `HealNode`. The server delivers the request, because a quarantined node accepts no requests
//! from other brokers.

use crate::access::Denied;
use crate::core::Core;
use crate::routes::Routes;
use flotilla_types::error::Describe;
use flotilla_types::{Action, Failure, NodeId, Reason};

/// Why a request to heal a node failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum HealError {
    /// The caller is not authenticated or not authorized.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The node is not a member of the cluster.
    #[error("node {0} does not exist")]
    UnknownNode(NodeId),
    /// The node is quarantined and has no peers.
    #[error(
        "cannot heal node {0}: it is the only node, so there are no replicas to rebuild from; restore its data directory"
    )]
    OnlyNode(NodeId),
    /// The node that received a request for another node is quarantined.
    #[error("node {0} is quarantined and cannot handle this request; send it to another node")]
    ReceiverQuarantined(NodeId),
    /// The node is not waiting for the request. The message names the node and its state.
    #[error("{0}; `flotilla cluster health` lists the nodes that are out of service")]
    Refused(String),
    /// The connection to the node failed. The message names the node and the cause.
    #[error("{0}; start the node, then retry")]
    Unreachable(String),
    /// The node may have received the request.
    #[error("node {0} did not confirm the request to heal ({1}); check `flotilla cluster health`")]
    Unconfirmed(NodeId, String),
}

impl Describe for HealError {
    fn describe(&self) -> Failure {
        let failure = |reason| Failure::new(reason, self.to_string()).with("resource", "node");
        match self {
            Self::Denied(denied) => denied.describe(),
            Self::UnknownNode(_) => failure(Reason::NotFound),
            Self::OnlyNode(_) | Self::Refused(_) => failure(Reason::InvalidArgument),
            // Clients retry on the next node.
            Self::ReceiverQuarantined(_) => failure(Reason::StorageFailure),
            Self::Unreachable(_) => failure(Reason::LeaderNotAvailable).action(Action::Fail),
            Self::Unconfirmed(..) => failure(Reason::RequestTimedOut).outcome_unknown(),
        }
    }
}

/// Rejects a request that cannot succeed, without contacting `node`.
pub(crate) fn check_heal_request(core: &Core, node: NodeId) -> Result<(), HealError> {
    check_nodes(&core.routes(), core.info.id, core.quarantined().is_some(), node)
}

fn check_nodes(
    routes: &Routes,
    receiver: NodeId,
    is_quarantined: bool,
    node: NodeId,
) -> Result<(), HealError> {
    let has_peers = routes.nodes.len() > 1;
    // A quarantined node has no current list of members, so it handles only requests for itself.
    if is_quarantined && has_peers && node != receiver {
        Err(HealError::ReceiverQuarantined(receiver))
    } else if !routes.nodes.contains_key(&node) {
        Err(HealError::UnknownNode(node))
    } else if is_quarantined && !has_peers {
        Err(HealError::OnlyNode(node))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routes::Node;
    use crate::testing::{Cluster, context};
    use std::future::ready;
    use std::sync::Arc;

    #[test]
    fn a_quarantined_node_accepts_a_request_for_itself_and_redirects_others() {
        // The number of nodes, whether node 1 is quarantined, the node to heal, and node 1's error.
        let cases = [
            (3, false, 2, None),
            (3, true, 1, None),
            (3, false, 9, Some((Reason::NotFound, Action::Fail, "node 9 does not exist"))),
            (3, true, 2, Some((Reason::StorageFailure, Action::Retry, "send it to another node"))),
            (3, true, 9, Some((Reason::StorageFailure, Action::Retry, "send it to another node"))),
            (1, true, 1, Some((Reason::InvalidArgument, Action::Fail, "it is the only node"))),
            (1, true, 9, Some((Reason::NotFound, Action::Fail, "node 9 does not exist"))),
        ];
        for (count, is_quarantined, target, expected) in cases {
            let node = Node {
                client: String::new(),
                peer: String::new(),
                rack: String::new(),
                online: true,
                is_draining: false,
            };
            let nodes = Arc::new((1..=count).map(|id| (NodeId(id), node.clone())).collect());
            let routes = Routes { nodes, ..Routes::default() };
            let result = check_nodes(&routes, NodeId(1), is_quarantined, NodeId(target));
            match (result.err().map(|error| error.describe()), expected) {
                (None, None) => {}
                (Some(failure), Some((reason, action, text))) => {
                    assert_eq!((failure.reason, failure.action), (reason, action), "{failure}");
                    assert!(failure.message.contains(text), "{failure}");
                }
                (actual, _) => panic!("{actual:?}, expected {expected:?}"),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_for_a_node_that_is_down_is_not_retried() {
        let undelivered = HealError::Unreachable("node 2 is not running".to_owned());
        let mut cluster = Cluster::start(3, |_| {}).await;
        let broker = Arc::clone(cluster.broker(NodeId(1)));
        cluster.kill(NodeId(2));
        cluster.until("node 2 offline", |_| !broker.core.is_online(NodeId(2))).await;
        let result = broker.heal_node(&context(), NodeId(2), ready(Err(undelivered.clone()))).await;
        let failure = result.unwrap_err().describe();
        assert_eq!(
            (failure.reason, failure.action, failure.message),
            (Reason::LeaderNotAvailable, Action::Fail, undelivered.to_string())
        );
    }
}
