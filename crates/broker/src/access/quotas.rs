//! The quota usage of clients on this node. `broker/api` decides what is charged.
//!
//! A client may burst for one second. Its usage is stored as the time at which the quota's rate will have covered it.
//!
//! Quotas throttle instead of rejecting, because a rejected client retries immediately. Each node enforces them
//! independently: exact cluster-wide accounting would require a round trip per batch.

use flotilla_machine::controller::AppliedLimit;
use flotilla_types::Monotonic;
use flotilla_types::quota::{DEFAULT, QuotaLimits};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// What quotas limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Used {
    /// Bytes of batches from producers.
    Produced,
    /// Bytes of batches and records for readers.
    Fetched,
    /// Calls, and batches within a produce stream.
    Requests,
}

impl Used {
    pub(crate) const ALL: [Self; 3] = [Self::Produced, Self::Fetched, Self::Requests];

    /// As metrics name it.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Produced => "produce_bytes",
            Self::Fetched => "fetch_bytes",
            Self::Requests => "requests",
        }
    }

    pub(crate) const fn limit(self, quota: QuotaLimits) -> Option<u64> {
        match self {
            Self::Produced => quota.produce_bytes,
            Self::Fetched => quota.fetch_bytes,
            Self::Requests => quota.requests,
        }
    }
}

const BURST: Duration = Duration::from_secs(1);
/// How often the buckets without usage are removed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// With this many buckets, further client ids that have only a default quota share a bucket.
const BUCKETS_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(crate) struct Quotas {
    buckets: Mutex<Buckets>,
    /// Whether anonymous clients manage the quotas of client ids. Set by the server if authentication is off.
    pub is_open: AtomicBool,
}

#[derive(Debug, Default)]
struct Buckets {
    all: HashMap<Key, Bucket>,
    swept_at: Option<Monotonic>,
}

/// Has the caller's values for the parts that the quota's entity has, as in Kafka.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Key {
    principal: Option<Arc<str>>,
    client_id: Option<Arc<str>>,
    used: Used,
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    rate: u64,
    paid_at: Monotonic,
}

impl Quotas {
    /// Adds usage, and returns the throttle time.
    pub fn charge(
        &self,
        (principal, client_id): (Option<&Arc<str>>, Option<&Arc<str>>),
        limit: AppliedLimit<'_>,
        (used, amount): (Used, u64),
        now: Monotonic,
    ) -> Duration {
        let mut key = Key {
            principal: principal.filter(|_| !limit.principal.is_empty()).cloned(),
            client_id: client_id.filter(|_| !limit.client_id.is_empty()).cloned(),
            used,
        };
        let mut buckets = self.buckets.lock();
        if buckets.swept_at.is_none_or(|at| now.since(at) >= SWEEP_INTERVAL) {
            buckets.all.retain(|_, bucket| bucket.paid_at > now);
            buckets.swept_at = Some(now);
        }
        if limit.client_id == DEFAULT && buckets.all.len() >= BUCKETS_MAX && !buckets.all.contains_key(&key) {
            key.client_id = Some(DEFAULT.into());
        }
        let new = Bucket { rate: limit.rate, paid_at: now };
        let bucket = buckets.all.entry(key).or_insert(new);
        if bucket.rate != limit.rate {
            *bucket = new;
        }
        bucket.paid_at =
            bucket.paid_at.max(now).plus(Duration::from_secs_f64(amount as f64 / limit.rate as f64));
        bucket.paid_at.since(now).saturating_sub(BURST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: AppliedLimit<'static> = AppliedLimit { rate: 100, principal: "", client_id: DEFAULT };

    fn charge(quotas: &Quotas, id: &str, limit: AppliedLimit<'_>, used: (Used, u64), second: u64) -> u64 {
        quotas
            .charge((None, Some(&Arc::from(id))), limit, used, Monotonic(Duration::from_secs(second)))
            .as_secs()
    }

    #[test]
    fn a_client_is_throttled_until_its_average_meets_the_rate() {
        let quotas = Quotas::default();
        for (why, rate, used, second, throttle) in [
            ("a burst", 100, (Used::Produced, 100), 5, 0),
            ("an excess", 100, (Used::Produced, 400), 5, 4),
            ("time passes", 100, (Used::Produced, 0), 7, 2),
            ("each limit has its own bucket", 100, (Used::Requests, 100), 7, 0),
            ("unused capacity is not saved", 100, (Used::Produced, 200), 60, 1),
            ("a new rate resets the usage", 200, (Used::Produced, 200), 60, 0),
        ] {
            assert_eq!(charge(&quotas, "a", AppliedLimit { rate, ..LIMIT }, used, second), throttle, "{why}");
        }
    }

    #[test]
    fn new_client_ids_neither_exhaust_memory_nor_erase_usage() {
        let quotas = Quotas::default();
        charge(&quotas, "large", LIMIT, (Used::Produced, 10_000), 0);
        for id in 1..BUCKETS_MAX + 5 {
            let throttle = charge(&quotas, &id.to_string(), LIMIT, (Used::Produced, 100), 0);
            assert_eq!(throttle as usize, id.saturating_sub(BUCKETS_MAX));
        }
        assert_eq!(quotas.buckets.lock().all.len(), BUCKETS_MAX + 1);
        assert_eq!(
            charge(&quotas, "named", AppliedLimit { client_id: "named", ..LIMIT }, (Used::Produced, 1), 0),
            0
        );
        assert_eq!(charge(&quotas, "large", LIMIT, (Used::Produced, 0), 10), 89);
        assert_eq!(quotas.buckets.lock().all.len(), 1);
    }
}
