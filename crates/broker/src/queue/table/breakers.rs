//! The circuit breakers of one group on this node. They keep an outage from using up the attempts of a backlog.
//!
//! | State | Deliveries | It ends with |
//! | --- | --- | --- |
//! | counting | all | a series of failed attempts, which opens it |
//! | open | one probe after each pause | any acknowledgement |
//!
//! All partitions that the node leads share them, so the number of probes does not grow with the partitions. They are not
//! replicated: each node finds an outage and its end by itself, which is why the longest pause is short.
//!
//! The failure of a probe that has failed before does not distinguish an outage from a bad job, so it does not lengthen the
//! pause for fresh jobs. Neither does a crash or a released poll, which fails many jobs at once, so the first probe follows
//! it without a pause.

use crate::queue::types::request::{BreakerPause, Side, TenantBreaker};
use flotilla_types::{Offset, TimestampMs};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::watch;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The options of the group's breakers, and of workers without their own.
pub(super) const DEFAULTS: TenantBreaker =
    TenantBreaker { failures: 10, pause: Duration::from_secs(1), pause_max: Duration::from_secs(10) };
/// The limit on a group's open breakers, and on those that count. The one that failed longest ago is removed.
const BREAKERS_MAX: usize = 1_024;
/// The tenants that a series remembers. Each failure of a further one counts.
const SERIES_TENANTS_MAX: usize = 256;
/// A breaker is removed this long after its last failure, in addition to its longest pause.
const KEPT_FOR: Duration = Duration::from_secs(600);

/// Whose failures a breaker counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    Group(Side),
    /// The holder of its leases.
    Worker(u64),
}

/// An owner with one of its tenants, or with all of them.
pub(super) type Scope = (Owner, Option<u64>);

/// A job in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Job {
    pub partition: u64,
    pub offset: Offset,
}

/// A failed attempt.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failure {
    pub job: Job,
    pub at: TimestampMs,
    /// It was the job's first attempt.
    pub is_fresh: bool,
    /// Another job of its worker may have caused it.
    pub may_be_collateral: bool,
}

/// The deliveries that a breaker allows, from the fewest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Allowed {
    Nothing,
    /// One job without a failed attempt.
    FreshProbe,
    Probe,
    #[default]
    All,
}

impl Allowed {
    pub fn admits(self, failures: u32) -> bool {
        self >= if failures == 0 { Self::FreshProbe } else { Self::Probe }
    }
}

#[derive(Debug, Default)]
pub(in crate::queue) struct Breakers {
    /// Locked after a partition's state.
    scopes: Mutex<Scopes>,
    /// Signals that a breaker has opened or closed, or that its probe has ended.
    changed: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct Scopes {
    counting: BTreeMap<Scope, Series>,
    open: BTreeMap<Scope, Open>,
    /// The number of breakers that have opened.
    openings: u64,
}

/// The failures since the last acknowledgement.
#[derive(Debug, Default)]
struct Series {
    failures: u32,
    /// Each counts once, so that one failing tenant does not pause the others.
    tenants: BTreeSet<u64>,
    failed_at: TimestampMs,
}

/// An open breaker.
#[derive(Debug)]
pub(super) struct Open {
    /// It is higher for each breaker that opens.
    pub number: u64,
    options: TenantBreaker,
    failures: u32,
    failed_at: TimestampMs,
    /// When it opened, or its last probe failed. `None` if the first probe has no pause.
    paused_at: Option<TimestampMs>,
    /// The latest probe and its start, until it ends.
    probe: Option<(Job, TimestampMs)>,
    failed_probes: u32,
    failed_fresh_probes: u32,
}

impl Breakers {
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Visits the open breakers of these owners, including those of their tenants.
    pub(super) fn visit(&self, owners: impl IntoIterator<Item = Owner>, mut visit: impl FnMut(Scope, &Open)) {
        let scopes = self.scopes.lock();
        for owner in owners {
            for (scope, open) in scopes.open.range((owner, None)..=(owner, Some(u64::MAX))) {
                visit(*scope, open);
            }
        }
    }

    /// The number of open breakers.
    pub(super) fn open_count(&self) -> usize {
        self.scopes.lock().open.len()
    }

    /// Closes the breakers of an acknowledged job.
    pub(super) fn record_success(&self, of_job: impl Iterator<Item = Scope>) {
        let mut scopes = self.scopes.lock();
        for scope in of_job {
            scopes.counting.remove(&scope);
            if scopes.open.remove(&scope).is_some() {
                self.changed.send_replace(());
            }
        }
    }

    /// Counts a failed attempt for one owner.
    pub(super) fn record_failure(&self, (owner, tenant): Scope, options: TenantBreaker, failure: Failure) {
        let mut scopes = self.scopes.lock();
        for scope in scopes_of(owner, tenant) {
            let has_changed = match scopes.open.get_mut(&scope) {
                Some(open) => open.record_failure(failure),
                None => scopes.count_failure(scope, tenant.filter(|_| scope.1.is_none()), options, failure),
            };
            if has_changed {
                self.changed.send_replace(());
            }
        }
    }

    /// Makes a job with this many failures the probe of its open breakers. Fails if another partition was first.
    pub(super) fn start_probe(&self, of_job: &[Scope], job: Job, failures: u32, now: TimestampMs) -> bool {
        let mut scopes = self.scopes.lock();
        let mut open = scopes.open.iter_mut().filter(|(scope, _)| of_job.contains(scope)).collect::<Vec<_>>();
        let is_allowed = open.iter().all(|(_, open)| open.allowed(job.partition, now).admits(failures));
        if is_allowed {
            open.iter_mut().for_each(|(_, open)| open.probe = Some((job, now)));
        }
        is_allowed
    }

    /// Follows the end of a probe's lease. If it had no result, the next probe is due at once.
    pub(super) fn end_probe(&self, job: Job) {
        for open in self.scopes.lock().open.values_mut() {
            if open.probe.take_if(|(probe, _)| *probe == job).is_some() {
                self.changed.send_replace(());
            }
        }
    }

    /// Removes the breakers without a recent failure, so that an old one does not delay new jobs that take long.
    pub fn expire(&self, now: TimestampMs) {
        let mut scopes = self.scopes.lock();
        let before = scopes.open.len();
        scopes.counting.retain(|_, series| elapsed(series.failed_at, now) < KEPT_FOR);
        scopes.open.retain(|_, open| elapsed(open.failed_at, now) < KEPT_FOR + open.options.pause_max);
        if scopes.open.len() < before {
            self.changed.send_replace(());
        }
    }

    /// Closes all breakers.
    pub fn reset(&self) {
        let mut scopes = self.scopes.lock();
        scopes.counting.clear();
        if !std::mem::take(&mut scopes.open).is_empty() {
            self.changed.send_replace(());
        }
    }
}

impl Scopes {
    /// Returns whether the breaker has opened.
    fn count_failure(
        &mut self,
        scope: Scope,
        tenant: Option<u64>,
        options: TenantBreaker,
        Failure { at: now, may_be_collateral, .. }: Failure,
    ) -> bool {
        let mut series = self.counting.remove(&scope).unwrap_or_default();
        series.failures += u32::from(tenant.is_none_or(|tenant| !series.tenants.contains(&tenant)));
        series.tenants.extend(tenant.filter(|_| series.tenants.len() < SERIES_TENANTS_MAX));
        if series.failures < options.failures {
            insert(&mut self.counting, scope, Series { failed_at: now, ..series }, |of| of.failed_at);
            return false;
        }
        self.openings += 1;
        let open = Open {
            number: self.openings,
            options,
            failures: series.failures,
            failed_at: now,
            paused_at: (!may_be_collateral).then_some(now),
            probe: None,
            failed_probes: 0,
            failed_fresh_probes: 0,
        };
        insert(&mut self.open, scope, open, |of| of.failed_at);
        true
    }
}

impl Open {
    /// Returns whether the job was the latest probe. Other failures start no pause, or those of expired leases would
    /// delay the recovery.
    fn record_failure(&mut self, Failure { job, at: now, is_fresh, .. }: Failure) -> bool {
        (self.failures, self.failed_at) = (self.failures.saturating_add(1), now);
        let was_probe = self.probe.take_if(|(probe, _)| *probe == job).is_some();
        if was_probe {
            self.paused_at = Some(now);
            self.failed_probes = self.failed_probes.saturating_add(1);
            self.failed_fresh_probes = self.failed_fresh_probes.saturating_add(u32::from(is_fresh));
        }
        was_probe
    }

    pub fn allowed(&self, partition: u64, now: TimestampMs) -> Allowed {
        match self.until_probes(partition, now).map(|left| left.is_zero()) {
            [_, true] => Allowed::Probe,
            [true, false] => Allowed::FreshProbe,
            [false, false] => Allowed::Nothing,
        }
    }

    /// The time until a partition may deliver a fresh job as a probe, and until it may deliver any.
    pub fn until_probes(&self, partition: u64, now: TimestampMs) -> [Duration; 2] {
        let (start, pauses) = match (self.probe, self.paused_at) {
            // A probe may run for hours, or its worker may be gone.
            (Some((_, started)), _) => (started, [self.options.pause_max.max(DEFAULTS.pause_max); 2]),
            (None, Some(at)) => (at, [self.failed_fresh_probes, self.failed_probes].map(|of| self.pause(of))),
            (None, None) => return [Duration::ZERO; 2],
        };
        // Each partition waits up to an eighth longer, so that no partition always gets the probe.
        let jitter = (xxh3_64_with_seed(&start.to_le_bytes(), partition) % 1_024) as u32;
        pauses.map(|pause| (pause + pause * jitter / 8_192).saturating_sub(elapsed(start, now)))
    }

    fn pause(&self, failed_probes: u32) -> Duration {
        self.options.pause.saturating_mul(1 << failed_probes.min(31)).min(self.options.pause_max)
    }

    pub fn report(&self) -> BreakerPause {
        BreakerPause { failures: self.failures, pause: self.pause(self.failed_fresh_probes) }
    }
}

/// The breakers of an owner that apply to a job.
pub(super) fn scopes_of(owner: Owner, tenant: Option<u64>) -> impl Iterator<Item = Scope> {
    std::iter::once((owner, None)).chain(tenant.map(|tenant| (owner, Some(tenant))))
}

fn insert<T>(all: &mut BTreeMap<Scope, T>, scope: Scope, breaker: T, failed_at: fn(&T) -> TimestampMs) {
    if all.len() >= BREAKERS_MAX
        && let Some((&oldest, _)) = all.iter().min_by_key(|(_, other)| failed_at(other))
    {
        all.remove(&oldest);
    }
    all.insert(scope, breaker);
}

/// A clock that was set back does not lengthen a pause by that step.
fn elapsed(since: TimestampMs, now: TimestampMs) -> Duration {
    Duration::from_millis(now.abs_diff(since))
}
