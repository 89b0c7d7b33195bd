//! The call metadata with which a client asks a node to forward its requests to partition leaders.

/// In a request, enables forwarding. In the response to a handshake, reports that the node supports it.
pub const HEADER: &str = "flotilla-forward";
/// The value of [`HEADER`].
pub const ENABLED: &str = "true";
