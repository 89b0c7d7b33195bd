//! The session timeout and the heartbeat interval that a group can set for its KIP-848 members.

use crate::core::Core;
use crate::groups::GroupCoordinator;
use flotilla_types::GroupId;
use std::str::FromStr;
use std::time::Duration;

/// The names of the group configs.
pub(crate) const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";
pub(crate) const HEARTBEAT_INTERVAL: &str = "consumer.heartbeat.interval.ms";

/// Heartbeats cannot be held, because commits wait behind them on the connection. A short interval keeps rebalances fast.
const INTERVAL_DEFAULT: Duration = Duration::from_secs(1);
const INTERVAL_MIN: Duration = Duration::from_millis(100);

impl Core {
    /// A Kafka config that is set for a group, as far as this node's replica of the controller knows.
    pub(crate) fn group_config<T: FromStr>(&self, group: &GroupId, name: &str) -> Option<T> {
        self.read_controller(|state| state.group_configs().get(group)?.get(name)?.parse().ok()).ok().flatten()
    }
}

impl GroupCoordinator {
    pub(in crate::groups) fn configured_session_timeout(&self, group: &GroupId) -> Option<Duration> {
        self.group_config(group, SESSION_TIMEOUT).map(Duration::from_millis)
    }

    /// The node's interval is the longest, because a static member can be replaced after three of them.
    pub(super) fn kafka_heartbeat_interval(&self, group: &GroupId) -> Duration {
        let config = &self.config.groups;
        let interval = self.group_config(group, HEARTBEAT_INTERVAL).map_or(INTERVAL_DEFAULT, |ms| {
            let session_timeout = self.configured_session_timeout(group).unwrap_or(config.session_timeout);
            bounded_interval(Duration::from_millis(ms), session_timeout)
        });
        interval.min(config.heartbeat_interval)
    }
}

/// A session must survive the loss of a heartbeat.
pub(crate) fn bounded_interval(interval: Duration, session_timeout: Duration) -> Duration {
    interval.min(session_timeout / 3).max(INTERVAL_MIN)
}
