//! Why a partition's leader withholds available records, or delivers them in another order than the group specifies.

use flotilla_types::FeatureLevel;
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
    /// Below feature level 17, the settled offsets form too many ranges for another record to overtake.
    Ranges,
    /// Only a node of an earlier release reports this: its table is full, so it does not read later records.
    TableFull {
        /// Its capacity.
        records: u64,
    },
}

impl Obstacle {
    /// The feature level from which all nodes can read it.
    pub(in crate::queue) const fn level(self) -> FeatureLevel {
        match self {
            Self::FailingTenants { .. } | Self::Isolation => FeatureLevel::V0_3,
            Self::TenantLimit | Self::Ranges | Self::TableFull { .. } => FeatureLevel::BASE,
        }
    }
}
