//! Why a group does not advance: what stands between each of its partitions and a member that reads it.

use super::blockers::Blocker;
use super::classic::{consumer, view};
use super::describe::{Timed, by_id, stands, subscribed};
use super::lead::look;
use super::memory::MemberKey;
use super::routing::Coordinator;
use super::{Error, Finding, GroupCoordinator};
use crate::context::Context;
use crate::core::clock::approximately;
use crate::forward::{Component, Retry, Wire, declare_request};
use crate::routes::Routes;
use flotilla_machine::groups::{Member, PendingTransaction};
use flotilla_types::{GroupId, MemberId, PartitionId, TimestampMs, TopicName};
use std::collections::BTreeMap;

/// Causes of findings.
pub mod cause {
    /// The group has no members.
    pub const NO_MEMBERS: &str = "NO_MEMBERS";
    /// The group has offsets of the partition, but no member subscribes to its topic, so it cannot be
    /// assigned.
    pub const NOT_SUBSCRIBED: &str = "NOT_SUBSCRIBED";
    /// A member subscribes to a topic that does not exist.
    pub const NO_TOPIC: &str = "NO_TOPIC";
    /// The partition's next owner waits until the present one has revoked it.
    pub const UNREVOKED: &str = "UNREVOKED";
    /// The partition has no owner, though a member subscribes to its topic.
    pub const UNASSIGNED: &str = "UNASSIGNED";
    /// Its owner is a static member that is away and is expected back.
    pub const AWAY: &str = "AWAY";
    /// The partition has no leader: it cannot be read.
    pub const NO_LEADER: &str = "NO_LEADER";
    /// The partition has records that its owner does not consume: nothing was committed for a while.
    pub const NOT_POLLING: &str = "NOT_POLLING";
    /// A subscription has not acknowledged its oldest record.
    pub const UNACKNOWLEDGED: &str = "UNACKNOWLEDGED";
    /// A transaction is open: records after its first, or offsets that it stored, wait for its end.
    pub const OPEN_TRANSACTION: &str = "OPEN_TRANSACTION";
    /// A queue group delivers at its rate limit.
    pub const THROTTLED: &str = "THROTTLED";
    /// A queue group lacks its canary workers or its stable workers.
    pub const CANARY: &str = "CANARY";
    /// The group is paused.
    pub const PAUSED: &str = "PAUSED";
    /// A queue group has reached its limit of leased records in the partition.
    pub const MAX_IN_FLIGHT: &str = "MAX_IN_FLIGHT";
    /// Workers are connected, but request no records.
    pub const NO_CREDIT: &str = "NO_CREDIT";
    /// No record is available, and some wait for an earlier record with the same key.
    pub const KEY_BLOCKED: &str = "KEY_BLOCKED";
    /// No record is available, and some wait for a backoff or their delivery time.
    pub const DELAYED: &str = "DELAYED";
    /// Records wait to be stored as dead letters.
    pub const ARCHIVING: &str = "ARCHIVING";
    /// The group's backlog throttles the partition's producers.
    pub const MAX_BACKLOG: &str = "MAX_BACKLOG";
    /// A queue group's topic was restored, and is still read-only.
    pub const RESTORING: &str = "RESTORING";
    /// Every tenant that has available records has reached its limit of leased records.
    pub const TENANT_LIMIT: &str = "TENANT_LIMIT";
    /// A circuit breaker lets only probes through, because the attempts keep failing.
    pub const BREAKER_OPEN: &str = "BREAKER_OPEN";
    /// Circuit breakers have paused tenants whose jobs keep failing.
    pub const TENANT_FAILING: &str = "TENANT_FAILING";
    /// The latest attempts of a queue group have all failed.
    pub const FAILING: &str = "FAILING";
    /// A job that has crashed workers is delivered alone.
    pub const ISOLATED: &str = "ISOLATED";
    /// A schedule cannot produce its record to one of a queue group's topics.
    pub const SCHEDULE_FAILING: &str = "SCHEDULE_FAILING";
}

/// An owner that has records to read and has committed nothing for this long does not seem to read.
const SILENCE_MS: i64 = 60_000;

/// What is looked up of a partition under the lock.
struct Looked {
    findings: Vec<Finding>,
    /// Partitions that are owned, and since when nothing was committed.
    owned: BTreeMap<(TopicName, PartitionId), (MemberId, Option<TimestampMs>)>,
}

declare_request! {
    struct ExplainGroup { group: GroupId }
    wire: Wire::group("Explain", "Explained"),
    leader: Coordinator = |request| Coordinator::of(&request.group),
    retry: |_| Retry::Safe,
    handle: |request, groups: &GroupCoordinator| -> Vec<Finding> { groups.explain_here(&request.group).await }
}

/// The subject and verb of a finding about this many records.
pub(crate) fn records_are(count: u64) -> String {
    if count == 1 { "1 record is".to_owned() } else { format!("{count} records are") }
}

impl GroupCoordinator {
    pub async fn explain_group(&self, context: &Context, group: GroupId) -> Result<Vec<Finding>, Error> {
        self.counted_group(self.call_for(context, ExplainGroup { group }).await)
    }

    fn unacknowledged_finding(&self, key: &MemberKey) -> Option<Finding> {
        let super::Unacknowledged { partition, offset, since } = *self.local.memory.unacknowledged(key)?;
        Some(Finding {
            partition: Some(partition),
            cause: cause::UNACKNOWLEDGED.to_owned(),
            detail: format!(
                "member {} has not acknowledged offset {offset}, so no later offset is committed",
                key.member
            ),
            since: Some(since),
        })
    }

    async fn explain_here(&self, id: &GroupId) -> Result<Vec<Finding>, Error> {
        let shard = self.coordinator(id)?;
        self.settled(id, &shard).await?;
        let routes = self.routes();
        let now = self.clock.wall();
        let looked = look(&shard, |groups| {
            let group = groups.get(id)?;
            let mut looked = Looked { findings: Vec::new(), owned: BTreeMap::new() };
            let mut find =
                |partition: Option<(&TopicName, PartitionId)>, cause: &str, detail: String, since| {
                    let partition = partition.map(|(topic, partition)| (topic.clone(), partition));
                    looked.findings.push(Finding { partition, cause: cause.to_owned(), detail, since });
                };
            if let Some(until) = group.paused_until().filter(|until| *until > now) {
                find(None, cause::PAUSED, format!("paused for another {}", approximately(until - now)), None);
            }
            if group.member_count() == 0 {
                find(None, cause::NO_MEMBERS, "the group has no members".to_owned(), group.empty_since());
            }
            for PendingTransaction { id, producer, epoch, touched_at } in groups.pendings(id) {
                let detail = format!(
                    "transaction {id} (producer {producer}, epoch {epoch}) has pending offsets and is \
                     not committed or aborted yet"
                );
                find(None, cause::OPEN_TRANSACTION, detail, Some(touched_at));
            }
            if let Some(detail) = group.classic().and_then(view::blocker) {
                find(None, cause::UNREVOKED, detail, None);
            }
            let is_opaque = group.classic().is_some_and(|classic| consumer::subscribed(classic).is_none());
            let topics = subscribed(groups, group);
            for topic in topics.iter().filter(|topic| !routes.topics.contains_key(*topic)) {
                if group.has_classic_members() {
                    let detail = format!("a member subscribes to {topic}, which does not exist");
                    find(Some((topic, PartitionId(0))), cause::NO_TOPIC, detail, None);
                    continue;
                }
                let mut members =
                    group.members().iter().filter(|(_, m)| m.subscription().topics.contains(topic));
                // Else it is gone, and a pattern that matched it does not know yet.
                let Some((name, _)) = members.next() else { continue };
                let who = match members.count() {
                    0 => format!("member {name} subscribes"),
                    others => format!("member {name} and {others} more subscribe"),
                };
                let detail = format!("{who} to {topic}, which does not exist");
                find(Some((topic, PartitionId(0))), cause::NO_TOPIC, detail, None);
            }
            let stands = stands(groups, group, (&routes, &by_id(&routes)));
            for stand in &stands {
                let at = Some((&stand.topic, stand.partition));
                let leader = stand.leader.filter(|leader| self.is_online(*leader));
                if leader.is_none() {
                    find(at, cause::NO_LEADER, "it has no reachable leader".to_owned(), None);
                }
                if group.member_count() == 0 || is_opaque {
                    continue;
                }
                if !topics.contains(&stand.topic) {
                    let detail =
                        "the group has a committed offset for it, but no member subscribes to its topic";
                    find(at, cause::NOT_SUBSCRIBED, detail.to_owned(), None);
                    continue;
                }
                let Some(owner) = &stand.owner else {
                    let target = group.target_of(stand.topic_id, stand.partition);
                    let detail = match target {
                        Some(target) => {
                            format!("it is being assigned to member {target}, which has not received it yet")
                        }
                        None => "it is not assigned to any member".to_owned(),
                    };
                    find(at, cause::UNASSIGNED, detail, None);
                    continue;
                };
                // `None` for a classic member.
                let member = group.members().get(owner);
                let revoking = member.and_then(|member| member.revoking().get(&stand.topic_id));
                if revoking.is_some_and(|all| all.contains_key(&stand.partition)) {
                    let next = group.target_of(stand.topic_id, stand.partition);
                    let next = next.map_or_else(|| "no member".to_owned(), ToString::to_string);
                    let detail = format!("member {owner} has not revoked it yet; its next owner is {next}");
                    find(at, cause::UNREVOKED, detail, None);
                } else if member.is_some_and(Member::away) {
                    let detail = format!("member {owner} has left temporarily and is expected to rejoin");
                    find(at, cause::AWAY, detail, None);
                } else {
                    let committed = group.offset(stand.topic_id, stand.partition);
                    let committed_at = committed.map(|committed| committed.committed_at);
                    looked
                        .owned
                        .insert((stand.topic.clone(), stand.partition), (owner.clone(), committed_at));
                }
            }
            Some((looked, stands))
        })?;
        let (Looked { mut findings, owned }, stands) = looked.ok_or_else(|| Error::NotFound(id.clone()))?;
        let owners: std::collections::BTreeSet<_> =
            stands.iter().filter_map(|stand| stand.owner.clone()).collect();
        findings.extend(owners.into_iter().filter_map(|member| {
            self.unacknowledged_finding(&MemberKey { shard: shard.id(), group: id.clone(), member })
        }));
        let placed: Vec<_> = stands.iter().map(|stand| (stand.shard, stand.leader)).collect();
        let (blockers, positions) =
            futures::future::join(self.blockers(&placed), self.positions(&stands, Timed::Yes)).await;
        for stand in &stands {
            let Some(Blocker { id, producer, epoch, since, records }) = blockers.get(&stand.shard) else {
                continue;
            };
            let detail = format!(
                "transaction {id} (producer {producer}, epoch {epoch}) is open: {} blocked until it ends",
                records_are(*records)
            );
            findings.push(Finding {
                partition: Some((stand.topic.clone(), stand.partition)),
                cause: cause::OPEN_TRANSACTION.to_owned(),
                detail,
                since: Some(*since),
            });
        }
        for position in positions {
            let backlog = position.lag.unwrap_or(0);
            findings.extend(backlog_finding(&routes, &position.topic, position.partition, backlog));
            let key = (position.topic.clone(), position.partition);
            let Some((owner, committed_at)) = owned.get(&key) else { continue };
            let waits = position.time_lag.map_or(0, |lag| lag.as_millis() as i64);
            let silent = committed_at.map_or(waits, |at| now.saturating_sub(at));
            if position.lag.is_some_and(|lag| lag > 0) && waits > SILENCE_MS && silent > SILENCE_MS {
                let lag = position.lag.unwrap_or(0);
                let detail = format!(
                    "member {owner} owns it and {} waiting, but no offset was committed recently; the partition receives \
                     {:.1}/s, and the member is slow or stuck",
                    records_are(lag),
                    lag as f64 * 1000.0 / waits as f64
                );
                let since = Some(now.saturating_sub(silent));
                findings.push(Finding {
                    partition: Some(key),
                    cause: cause::NOT_POLLING.to_owned(),
                    detail,
                    since,
                });
            }
        }
        Ok(findings)
    }
}

/// The finding for a group whose backlog in a partition throttles producers.
pub(crate) fn backlog_finding(
    routes: &Routes,
    topic: &TopicName,
    partition: PartitionId,
    backlog: u64,
) -> Option<Finding> {
    let limit = routes.topics.get(topic)?.resolved.max_backlog.filter(|limit| backlog >= *limit)?;
    Some(Finding {
        partition: Some((topic.clone(), partition)),
        cause: cause::MAX_BACKLOG.to_owned(),
        detail: format!(
            "producers are throttled: the backlog is {backlog}, and the topic's max_backlog is {limit}"
        ),
        since: None,
    })
}
