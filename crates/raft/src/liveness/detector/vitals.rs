//! Whether the request threads and the disk of this node make progress. Both are measured in liveness intervals.

use crate::config::Config;
use crate::status::Fault;
use crate::wire::liveness::{Condition, Report};
use std::time::Duration;

/// A disk counts as stalled for at most this many stall timeouts after an operation has returned. A node without leaders
/// reads little, so a disk that is still slow would otherwise look healthy at once.
const DISK_HOLD_TIMEOUTS: u32 = 8;

#[derive(Debug, Default)]
pub(super) struct Vitals {
    /// The time since the request threads last ran, if they are watched.
    request_lag: Option<Duration>,
    /// Follows `request_lag` up at once, and down slowly.
    recent_request_lag: Duration,
    /// The oldest running disk operation, and for how long it has been the oldest.
    operation: Option<(u64, Duration)>,
    /// Follows that time up at once, and down slowly.
    recent_disk_lag: Duration,
}

/// What a node reports about itself.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Conditions {
    pub requests: Condition,
    pub disk: Condition,
}

impl Vitals {
    pub fn watch_requests(&mut self, is_watched: bool) {
        self.request_lag = is_watched.then_some(Duration::ZERO);
    }

    pub fn record_disk(&mut self, oldest: Option<u64>, config: &Config) {
        let before = self.operation.filter(|(number, _)| Some(*number) == oldest);
        let age = before.map_or(Duration::ZERO, |(_, age)| age + config.liveness());
        self.operation = oldest.map(|number| (number, age));
        let lag = age.min((DISK_HOLD_TIMEOUTS + 1) * config.stall_timeout());
        self.recent_disk_lag = self.recent_disk_lag.saturating_sub(config.liveness()).max(lag);
    }

    pub fn tick(&mut self, config: &Config) {
        self.request_lag = self.request_lag.map(|lag| lag + config.liveness());
        let lag = self.request_lag.unwrap_or_default().min(2 * config.stall_timeout());
        self.recent_request_lag = self.recent_request_lag.saturating_sub(config.liveness()).max(lag);
    }

    pub fn conditions(&self, config: &Config) -> Conditions {
        let condition = |lag: Duration, recent: Duration| {
            if lag > config.stall_timeout() {
                Condition::Stalled
            } else if recent > config.liveness_timeout() {
                Condition::Slow
            } else {
                Condition::Running
            }
        };
        Conditions {
            requests: condition(self.request_lag.unwrap_or_default(), self.recent_request_lag),
            disk: condition(self.recent_disk_lag, self.recent_disk_lag),
        }
    }
}

impl Conditions {
    pub fn of(report: &Report) -> Self {
        Self { requests: report.requests, disk: report.disk.condition }
    }

    /// The node has the first of these faults that another node relieves.
    pub fn stalls(self) -> impl Iterator<Item = Fault> {
        let all = [(self.requests, Fault::RequestsStalled), (self.disk, Fault::DiskStalled)];
        all.into_iter().filter(|(condition, _)| *condition == Condition::Stalled).map(|(_, fault)| fault)
    }

    /// Whether this node would be a better leader than one with `fault`.
    pub fn relieves(self, fault: Fault) -> bool {
        let condition = if fault == Fault::DiskStalled { self.disk } else { self.requests };
        self.stalls().next().is_none() && condition == Condition::Running
    }
}
