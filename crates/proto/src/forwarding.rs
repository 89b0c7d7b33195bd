//! The call metadata with which a client asks a node to forward its requests to partition leaders.

/// In a request, enables forwarding. Clients of 0.4.0 also require it in the response to a handshake.
pub const HEADER: &str = "flotilla-forward";
/// The value of [`HEADER`].
pub const ENABLED: &str = "true";
