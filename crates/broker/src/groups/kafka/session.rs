//! The session timeout that a group can set for its KIP-848 members.

use crate::groups::GroupCoordinator;
use flotilla_types::GroupId;
use std::time::Duration;

/// The name of the group config.
pub(crate) const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";

impl GroupCoordinator {
    pub(in crate::groups) fn configured_session_timeout(&self, group: &GroupId) -> Option<Duration> {
        let ms = self
            .read_controller(|state| state.group_configs().get(group)?.get(SESSION_TIMEOUT)?.parse().ok());
        ms.ok().flatten().map(Duration::from_millis)
    }
}
