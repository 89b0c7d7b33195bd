//! Why a partition's leader withholds available records, or delivers them in another order than the group specifies.

use serde::{Deserialize, Serialize};

/// A limit that the lease table of a partition has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    /// Every tenant with a ready record has reached its limit of leases.
    TenantLimit,
    /// The settled offsets form too many ranges for another record to overtake.
    Ranges,
    /// The table is full, so the leader does not read later records.
    TableFull {
        /// Its capacity.
        records: u64,
    },
}
