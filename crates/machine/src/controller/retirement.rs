//! Whether the cluster is retired: read-only, because another one continues from its last restore point.

use super::Controller;
use super::outcome::Outcome;
use crate::encoding::fields;
use crate::row::{self, RowKind};
use flotilla_types::{ClusterId, WriteSet};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retirement {
    /// While this is above 0, the cluster refuses new work, but accepted work can complete.
    pub grace_ms: u64,
    /// The restore point that has everything that the cluster has acknowledged.
    pub last_point: Option<u64>,
    /// The cluster that has taken over.
    pub successor: Option<ClusterId>,
}

fields!(Retirement { grace_ms, last_point, successor });

impl Retirement {
    /// Whether the cluster refuses every change of application data.
    pub const fn is_frozen(&self) -> bool {
        self.grace_ms == 0
    }
}

impl Controller {
    pub fn retirement(&self) -> Option<Retirement> {
        self.retirement
    }
}

pub(super) fn set(
    current: &mut Option<Retirement>,
    new: Option<Retirement>,
    changes: &mut WriteSet,
) -> Outcome {
    if std::mem::replace(current, new) != new {
        match new {
            Some(new) => row::put(changes, RowKind::Retirement, &[], &new),
            None => row::delete(changes, RowKind::Retirement, &[]),
        }
    }
    Outcome::SettingSet
}
