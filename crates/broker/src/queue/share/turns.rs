//! Lets the nodes take turns at a member of a group whose records have only one attempt.
//!
//! A consumer combines the responses of all nodes in one poll, and commonly releases all of it for one bad record. A leader
//! delivers an only attempt alone, so it remains to keep the leaders apart. Each session leases its record before it queries the
//! other nodes, so of two concurrent deliveries at least one is withdrawn.

use crate::queue::QueueManager;
use crate::queue::delivery::isolation::{GetLoad, Load};
use crate::queue::table::Holder;
use flotilla_types::{GroupId, Monotonic, NodeId};
use std::collections::BTreeSet;
use std::time::Duration;

/// A node that does not respond in time counts as having no record of the member.
const TIMEOUT: Duration = Duration::from_millis(500);
/// A consumer fetches only after its application has taken the records that it received this long before.
const POLL_TIME: Duration = Duration::from_secs(1);
/// The backoff while another node has its turn is random, from this to twice this.
const BACKOFF_MS: u64 = 15;
/// A session that has delivered for this long waits for more than a backoff, so that another node can start.
const TURN_TIME: Duration = Duration::from_millis(500);
const YIELD_TIME: Duration = Duration::from_millis(3 * BACKOFF_MS);

/// The other nodes from which a member can receive an only attempt during one fetch.
pub(super) struct OtherLeaders<'a> {
    manager: &'a QueueManager,
    group: GroupId,
    holder: Holder,
    nodes: BTreeSet<NodeId>,
    fetched_at: Monotonic,
}

/// The turn of a session.
#[derive(Debug, Default)]
pub(super) struct Turn {
    /// The time of its first delivery.
    started: Option<Monotonic>,
    /// The session delivers nothing before this time.
    resume_at: Monotonic,
}

impl<'a> OtherLeaders<'a> {
    /// `None` if there are none.
    pub fn of(manager: &'a QueueManager, group: &GroupId, holder: Holder) -> Option<Self> {
        let record = manager.queue_record(group);
        let (policy, settings) = (&record.definition.policy, &record.definition.settings);
        if settings.max_attempts(policy.max_deliveries) > 1 || settings.isolate_after == Some(0) {
            return None;
        }
        let mut nodes: BTreeSet<NodeId> =
            manager.leaders_among(manager.partitions_of(group).iter()).into_keys().collect();
        nodes.remove(&manager.info.id);
        if nodes.is_empty() {
            return None;
        }
        Some(Self { manager, group: group.clone(), holder, nodes, fetched_at: manager.clock.monotonic() })
    }

    /// Whether one of them has leased a record that could share a poll with the response to this fetch.
    async fn have_delivered(&self) -> bool {
        let within = Some(self.manager.clock.monotonic().since(self.fetched_at) + POLL_TIME);
        let requests: Vec<_> =
            self.nodes.iter().map(|node| (*node, GetLoad::new(&self.group, self.holder, within))).collect();
        let (loads, _) = self.manager.gather(self.manager, TIMEOUT, requests).await.partial();
        loads.into_values().any(|load| load != Load::Idle)
    }
}

impl Turn {
    /// Waits until the session may lease a record. Returns the rest of the wait, or `None` if it has ended first.
    pub async fn wait(&mut self, others: &OtherLeaders<'_>, wait: Duration) -> Option<Duration> {
        let clock = &others.manager.clock;
        let now = clock.monotonic();
        let until = now.plus(wait);
        if self.started.take_if(|started| now.since(*started) >= TURN_TIME).is_some() {
            self.resume_at = now.plus(YIELD_TIME);
        }
        loop {
            if self.resume_at > clock.monotonic() {
                tokio::time::sleep(self.resume_at.min(until).since(clock.monotonic())).await;
                if self.resume_at > until {
                    return None;
                }
            }
            if !others.have_delivered().await {
                return Some(until.since(clock.monotonic()));
            }
            self.back_off(others.manager);
        }
    }

    /// Whether the session may send the record that it has leased.
    pub async fn confirm(&mut self, others: &OtherLeaders<'_>) -> bool {
        if others.have_delivered().await {
            self.back_off(others.manager);
            return false;
        }
        self.started = self.started.or(Some(others.manager.clock.monotonic()));
        true
    }

    fn back_off(&mut self, manager: &QueueManager) {
        let backoff = Duration::from_millis(BACKOFF_MS + manager.random.below(BACKOFF_MS));
        (self.started, self.resume_at) = (None, manager.clock.monotonic().plus(backoff));
    }
}
