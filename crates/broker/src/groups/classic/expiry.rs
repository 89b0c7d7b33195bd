//! Timeouts of classic members, and the expiry of offsets that they no longer subscribe to.

use super::sessions::after;
use super::{State, consumer};
use crate::groups::GroupCoordinator;
use crate::groups::lead::look;
use flotilla_machine::groups::Command;
use flotilla_machine::groups::classic::{Request, Timeout};
use flotilla_raft::Shard;
use flotilla_types::{GroupId, ShardId, TimestampMs};
use futures::stream::{self, StreamExt};
use std::collections::BTreeSet;

/// Maximum number of concurrent proposals.
const CONCURRENCY: usize = 64;
/// Minimum interval between two proposals for the same timeout.
const BACKOFF_MS: u32 = 1_000;

impl GroupCoordinator {
    /// Starts the missing timers of all groups after this node has become the leader, or of one that has become classic.
    pub(in crate::groups) fn start_classic_timers(&self, shard: &Shard, only: Option<&GroupId>) {
        let found = look(shard, |groups| {
            let selected = groups.iter().filter(|(id, _)| only.is_none_or(|only| only == *id));
            selected
                .filter_map(|(id, group)| Some((id.clone(), group.classic()?.timeouts())))
                .collect::<Vec<_>>()
        });
        let now = self.clock.monotonic();
        self.local.memory.classic(shard.id(), |sessions| {
            for (group, timeouts) in found.unwrap_or_default() {
                for (timeout, ms) in timeouts {
                    sessions.timers.set_if_absent((group.clone(), timeout), after(now, ms));
                }
            }
        });
    }

    pub(in crate::groups) async fn expire_classic(&self, due: Vec<(ShardId, GroupId, Timeout)>) {
        let expire = |(shard, group, timeout)| self.propose_timeout(shard, group, timeout);
        stream::iter(due).for_each_concurrent(CONCURRENCY, expire).await;
    }

    async fn propose_timeout(&self, id: ShardId, group: GroupId, timeout: Timeout) {
        let Some(shard) = self.led_coordinator(id) else { return };
        let timer = (group.clone(), timeout.clone());
        let duration_ms =
            || look(&shard, |groups| groups.classic(&group)?.timeout_ms(&timeout)).ok().flatten();
        let is_due = self.local.memory.classic(id, |sessions| sessions.timers.at(&timer).is_none());
        if is_due != Some(true) || duration_ms().is_none() {
            return;
        }
        let result = self.propose_classic(&shard, &group, Request::Expire(timeout.clone())).await;
        // The timeout still applies after a failure, or if only absent static members remain.
        let Some(ms) = duration_ms() else { return };
        let delay_ms = match result {
            Ok(_) => ms.max(BACKOFF_MS),
            Err(error) => {
                tracing::warn!(%group, ?timeout, %error, "cannot apply a group timeout yet");
                BACKOFF_MS
            }
        };
        let deadline = after(self.clock.monotonic(), delay_ms);
        self.local.memory.classic(id, |sessions| sessions.timers.set_if_absent(timer, deadline));
        self.local.nudge();
    }

    /// One command for each stable group with offsets to expire. Groups with opaque subscriptions keep their offsets.
    pub(in crate::groups) fn classic_expiry_commands(
        &self,
        shard: &Shard,
        now: TimestampMs,
        retention_ms: u64,
    ) -> Vec<Command> {
        let routes = self.routes();
        let log_time = shard.read(flotilla_machine::Shard::log_time).map_or(now, |time| time.max(now));
        let commands = look(shard, |groups| {
            let commands = groups.iter().filter_map(|(id, group)| {
                let classic = group.classic().filter(|classic| classic.state() == State::Stable)?;
                // A topic that this node does not know yet would appear to be unsubscribed.
                group
                    .offsets()
                    .keys()
                    .next_back()
                    .filter(|(topic, _)| topic.get() <= routes.version.get())?;
                let names = consumer::subscribed(classic)?;
                let subscribed: BTreeSet<_> =
                    names.into_iter().filter_map(|name| Some(routes.topics.get(name)?.id)).collect();
                groups.has_topics_to_expire_in(id, &subscribed, log_time, retention_ms).then(|| {
                    let request =
                        Request::ExpireTopics { generation: classic.generation(), subscribed, retention_ms };
                    Command::Classic { group: id.clone(), request: Box::new(request), now }
                })
            });
            commands.collect::<Vec<_>>()
        });
        commands.unwrap_or_default()
    }
}
