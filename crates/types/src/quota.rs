//! Quotas: rate limits per principal and per Kafka client id.

use serde::{Deserialize, Serialize};
use std::fmt;

/// In a [`QuotaEntity`], each principal or each client id.
pub const DEFAULT: &str = "*";
/// The maximum length of a client id, in bytes. Nodes truncate the ids of requests to it.
pub const CLIENT_ID_MAX_BYTES: usize = 255;

/// A principal's rate limits, per second and per node. 0 means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// Bytes of batches that it produces.
    pub produce_bytes: u64,
    /// Bytes of batches that it fetches, and of records that it receives as a worker.
    pub fetch_bytes: u64,
    /// Calls, and batches within a produce stream.
    pub requests: u64,
}

/// The clients that a quota applies to. Each part is a name, [`DEFAULT`], or empty if the quota does not depend on it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct QuotaEntity {
    /// If it is empty, all principals and anonymous clients share the quota.
    pub principal: String,
    /// If it is empty, all clients of the principal share the quota. Otherwise, it applies only to Kafka clients.
    pub client_id: String,
}

/// The limits of a [`Quota`], each of which may be absent. `None` inherits the limit, and 0 is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaLimits {
    /// Bytes produced per second.
    pub produce_bytes: Option<u64>,
    /// Bytes fetched per second.
    pub fetch_bytes: Option<u64>,
    /// Requests per second.
    pub requests: Option<u64>,
}

/// A stored quota.
pub type QuotaEntry = (QuotaEntity, QuotaLimits);

/// A change of one quota. A quota that inherits all limits is removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaChange {
    /// Selects the quota.
    pub entity: QuotaEntity,
    /// The new limits.
    pub limits: QuotaLimits,
    /// The limits that keep their stored values instead, in the order of [`QuotaLimits::each`].
    pub kept: [bool; 3],
}

impl QuotaEntity {
    /// Does not validate the parts.
    pub fn new(principal: &str, client_id: &str) -> Self {
        Self { principal: principal.to_owned(), client_id: client_id.to_owned() }
    }

    /// Validates both parts.
    pub fn check(&self) -> Result<(), String> {
        let Self { principal, client_id } = self;
        if client_id.len() > CLIENT_ID_MAX_BYTES || client_id.contains(char::is_control) {
            let id: String = client_id.chars().take(80).collect();
            return Err(format!(
                "{id:?} is not a valid client id, expected at most {CLIENT_ID_MAX_BYTES} bytes without control characters"
            ));
        }
        match principal.as_str() {
            "" if client_id.is_empty() => Err("expected a principal, a client id, or both".to_owned()),
            "" | DEFAULT => Ok(()),
            name => crate::principal::check(name),
        }
    }
}

impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id: String = self.client_id.chars().take(CLIENT_ID_MAX_BYTES).collect();
        match self.principal.as_str() {
            principal if id.is_empty() => write!(f, "{principal:.255}"),
            "" => write!(f, "client id {id:?}"),
            principal => write!(f, "{principal:.255} with client id {id:?}"),
        }
    }
}

impl QuotaLimits {
    /// The limits on produced bytes, fetched bytes and requests.
    pub const fn each(self) -> [Option<u64>; 3] {
        [self.produce_bytes, self.fetch_bytes, self.requests]
    }

    /// The inverse of [`QuotaLimits::each`].
    pub const fn from_each([produce_bytes, fetch_bytes, requests]: [Option<u64>; 3]) -> Self {
        Self { produce_bytes, fetch_bytes, requests }
    }

    /// The effective limits, if absent ones are inherited from `defaults`.
    pub fn resolve(self, defaults: Self) -> Quota {
        Quota {
            produce_bytes: self.produce_bytes.or(defaults.produce_bytes).unwrap_or(0),
            fetch_bytes: self.fetch_bytes.or(defaults.fetch_bytes).unwrap_or(0),
            requests: self.requests.or(defaults.requests).unwrap_or(0),
        }
    }

    /// The [`Quota`] that has the same effect on this entity, if there is one.
    pub fn as_quota(self, entity: &QuotaEntity) -> Option<Quota> {
        let quota = self.resolve(Self::default());
        (entity.client_id.is_empty() && Self::from(quota) == self).then_some(quota)
    }
}

/// A quota inherits nothing, unless it has no limit, which removes it.
impl From<Quota> for QuotaLimits {
    fn from(quota: Quota) -> Self {
        let exists = quota != Quota::default();
        Self::from_each(
            [quota.produce_bytes, quota.fetch_bytes, quota.requests].map(|limit| exists.then_some(limit)),
        )
    }
}

impl QuotaChange {
    /// Replaces all limits.
    pub const fn replacing(entity: QuotaEntity, limits: QuotaLimits) -> Self {
        Self { entity, limits, kept: [false; 3] }
    }

    /// The limits after the change. A partial change that removes the last rate removes the quota, because Kafka's tools
    /// would not show the exemptions that remain.
    pub fn apply(&self, before: QuotaLimits) -> QuotaLimits {
        let limit =
            |index: usize| if self.kept[index] { before.each()[index] } else { self.limits.each()[index] };
        let (after, none) = (QuotaLimits::from_each(std::array::from_fn(limit)), QuotaLimits::default());
        let has_rate = |limits: QuotaLimits| limits.resolve(none) != Quota::default();
        if self.kept.contains(&true) && has_rate(before) && !has_rate(after) { none } else { after }
    }
}
