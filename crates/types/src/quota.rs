//! Quotas: rate limits per principal.

/// A principal's rate limits, per second and per node. 0 means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Quota {
    /// Bytes of batches that it produces.
    pub produce_bytes: u64,
    /// Bytes of batches that it fetches, and of records that it receives as a worker.
    pub fetch_bytes: u64,
    /// Calls, and batches within a produce stream.
    pub requests: u64,
}
