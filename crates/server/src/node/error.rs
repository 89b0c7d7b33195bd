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
