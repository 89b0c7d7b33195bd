//! The quota usage of principals on this node. `broker/api` decides what is charged.
//!
//! Quotas throttle and never reject. A principal may burst for one second. Its usage is stored as the time at which the
//! quota's rate will have covered it.

use flotilla_types::{Monotonic, Quota};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// What quotas limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

    const fn limit(self, quota: &Quota) -> u64 {
        match self {
            Self::Produced => quota.produce_bytes,
            Self::Fetched => quota.fetch_bytes,
            Self::Requests => quota.requests,
        }
    }
}

/// So far ahead of its quota a principal does not wait.
const AHEAD: Duration = Duration::from_secs(1);
/// When so many are remembered, those are forgotten that have nothing to pay.
const REMEMBERED: usize = 1000;

/// What principals with a quota have used.
#[derive(Debug, Default)]
pub(crate) struct Quotas(Mutex<HashMap<Arc<str>, Account>>);

#[derive(Clone, Copy, Debug)]
struct Account {
    quota: Quota,
    /// One for each [`Used`].
    paid_at: [Monotonic; 3],
}

impl Quotas {
    /// Adds what a principal has used, and answers how long it has to wait now.
    pub fn charge(
        &self,
        principal: &Arc<str>,
        quota: &Quota,
        (used, amount): (Used, u64),
        now: Monotonic,
    ) -> Duration {
        let limit = used.limit(quota);
        if limit == 0 {
            return Duration::ZERO;
        }
        let mut accounts = self.0.lock();
        if accounts.len() >= REMEMBERED && !accounts.contains_key(principal) {
            accounts.retain(|_, account| account.paid_at.iter().any(|at| *at > now));
        }
        let new = Account { quota: *quota, paid_at: [now; 3] };
        let account = accounts.entry(Arc::clone(principal)).or_insert(new);
        if account.quota != *quota {
            *account = new;
        }
        let paid_at = &mut account.paid_at[used as usize];
        *paid_at = (*paid_at).max(now).plus(Duration::from_secs_f64(amount as f64 / limit as f64));
        paid_at.since(now).saturating_sub(AHEAD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUOTA: Quota = Quota { produce_bytes: 100, fetch_bytes: 0, requests: 10 };

    fn at(seconds: u64) -> Monotonic {
        Monotonic(Duration::from_secs(seconds))
    }

    #[test]
    fn who_is_ahead_waits_until_the_average_is_right() {
        let (quotas, billing) = (Quotas::default(), Arc::from("billing"));
        let charge = |used, now| quotas.charge(&billing, &QUOTA, used, at(now)).as_secs();
        assert_eq!(charge((Used::Produced, 100), 5), 0, "a second ahead");
        assert_eq!(charge((Used::Produced, 400), 5), 4);
        assert_eq!(charge((Used::Produced, 0), 7), 2);
        assert_eq!(charge((Used::Requests, 10), 7), 0, "each is paid for by itself");
        assert_eq!(charge((Used::Fetched, 1 << 40), 7), 0, "no limit");
        assert_eq!(charge((Used::Produced, 200), 60), 1, "what was not used is not saved up");
        let more = Quota { produce_bytes: 200, ..QUOTA };
        assert_eq!(quotas.charge(&billing, &more, (Used::Produced, 200), at(60)), Duration::ZERO);
    }

    #[test]
    fn who_has_paid_is_forgotten() {
        let quotas = Quotas::default();
        let charge = |place: usize, amount, now| {
            quotas.charge(&Arc::from(place.to_string()), &QUOTA, (Used::Requests, amount), at(now))
        };
        charge(0, 1000, 0);
        (1..REMEMBERED).for_each(|place| _ = charge(place, 1, 0));
        charge(REMEMBERED, 1, 10);
        assert_eq!(quotas.0.lock().len(), 2);
        assert!(!charge(0, 0, 10).is_zero());
    }
}
