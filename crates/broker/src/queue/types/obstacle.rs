//! Why a partition's leader withholds available records.

use serde::{Deserialize, Serialize};

/// A limit that the lease table of a partition has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    /// Every tenant with a ready record has reached its limit of leases.
    TenantLimit,
    /// Workers have paused tenants after consecutive failures.
    FailingTenants { tenants: u64 },
    /// A record that has crashed workers is delivered alone.
    Isolation,
    /// Only a node of 0.4.0 reports this, until it next delivers after its upgrade was finalized. It is ignored.
    Ranges,
}
