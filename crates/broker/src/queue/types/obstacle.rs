//! Why a partition's leader withholds available records.

use serde::{Deserialize, Serialize};

/// A limit that the lease table of a partition has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    /// Every tenant with a ready record has reached its limit of leases.
    TenantLimit,
    /// The circuit breakers of tenants are open.
    FailingTenants { tenants: u64 },
    /// A record that has crashed workers is delivered alone.
    Isolation,
    /// Only a node of 0.4.0 reports this, until it next delivers after its upgrade was finalized. It is ignored.
    Ranges,
}

/// The open circuit breakers of a group on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenBreakers {
    /// That of all stable workers.
    pub queue: bool,
    /// That of all canary workers.
    pub canary: bool,
    /// The number of workers whose own is open.
    pub workers: u64,
    /// The number of tenants that are paused for any worker.
    pub tenants: u64,
}

impl OpenBreakers {
    /// Combines two partitions, which usually have the same workers and tenants.
    pub(in crate::queue) fn merge(self, other: Self) -> Self {
        Self {
            queue: self.queue || other.queue,
            canary: self.canary || other.canary,
            workers: self.workers.max(other.workers),
            tenants: self.tenants.max(other.tenants),
        }
    }
}
