//! The call metadata with which a client names its cluster, and the error for a node of another one.

use flotilla_types::{Failure, Reason};

/// In a request, the cluster that the call is for. In the response to a refused call, the node's cluster.
pub const HEADER: &str = "flotilla-cluster-id";
/// A value of [`HEADER`] that matches no cluster, so that the node responds with its id.
pub const QUERY: &str = "?";
/// The key in an error's metadata that marks a [`mismatch`].
pub const EXPECTED: &str = "expected_cluster_id";

/// The node at `endpoint` belongs to cluster `found`.
pub fn mismatch(endpoint: &str, expected: &str, found: &str) -> Failure {
    let message = format!(
        "the node at {endpoint} belongs to cluster {found}, but this client is connected to cluster {expected}: \
         check the endpoints and the client addresses that the nodes advertise"
    );
    Failure::new(Reason::InvalidArgument, message)
        .with("address", endpoint)
        .with(EXPECTED, expected)
        .with("cluster_id", found)
}
