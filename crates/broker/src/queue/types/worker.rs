//! The identity of a worker.

/// The holder of leases.
#[derive(Clone, Debug)]
pub(in crate::queue) struct Worker {
    /// The hash of its member ID, or a random number.
    pub holder: u64,
    /// Its member ID or address.
    pub name: String,
    /// That of its stream, or 0.
    pub sequence: u64,
    /// Some Kafka clients discard their acknowledgements when the leader changes, which must not cost an attempt.
    pub is_share_consumer: bool,
}
