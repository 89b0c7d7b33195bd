//! The reasons why a node fails to start.

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// An address is in use or does not belong to this host.
    #[error("cannot listen on {address} ({key}): {error}")]
    Listen {
        /// The setting.
        key: &'static str,
        /// Its value.
        address: String,
        /// The error from the operating system.
        error: std::io::Error,
    },
    /// A new node has an address that cannot work.
    #[error("cannot initialize the node: {0}")]
    Address(String),
    /// The settings do not match the cluster or the data directory.
    #[error("cannot join the cluster: {0}")]
    Join(String),
    /// The TLS files cannot be used.
    #[error("{}: {error}", .error.part.setting())]
    Tls {
        /// The file and its problem.
        #[from]
        error: flotilla_tls::Unusable,
    },
    /// The data directory cannot be used.
    #[error("{0}")]
    Store(#[from] flotilla_broker::store::OpenError),
    /// The data directory needs a migration that would cut this node off from a running peer.
    #[error(
        "the data directory has format {format} and must be migrated, but node {peer} runs an earlier release ({why}); \
         the directory is unchanged. Either upgrade all nodes to 0.4.0 and run `flotilla cluster upgrade finalize` first, \
         or stop all nodes before you start this release"
    )]
    OldPeer {
        /// The format in the identity file.
        format: u32,
        /// The first such peer.
        peer: flotilla_types::NodeId,
        /// Why it does not accept this node.
        why: String,
    },
    /// Raft did not start.
    #[error("{0}")]
    Raft(#[from] flotilla_raft::Error),
    /// Any other failure, such as creating a thread pool.
    #[error("cannot start: {0}")]
    System(String),
}

impl StartError {
    pub(super) fn system(error: impl std::fmt::Display) -> Self {
        Self::System(error.to_string())
    }
}
